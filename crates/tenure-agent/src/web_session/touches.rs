//! Renewals of web sessions that are in use. Many requests can belong to one session, and many sessions are in use at a time. So renewals are
//! collected, and sent together, unless a session is about to expire.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::future::join_all;
use tenure_client::{
    Client, ClientError, Deadline, LeaseId, Outcome,
    leases::{LEASES_PER_REQUEST_MAX, Renewals},
};
use tokio::time;

/// Renewals are collected for this part of the idle timeout.
const BATCHES_PER_IDLE: u32 = 10;

/// A session that has less than this part of its idle timeout left is renewed at once.
const URGENT_PART: u32 = 5;

/// The pause before a retry is this part of the idle timeout, but not longer than the maximum.
const RETRY_PAUSES_PER_IDLE: u32 = 50;
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A flush retries sooner, because the exit of the program waits for it.
const FLUSH_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Below this size, it is not worth to look for sessions that have ended.
const KNOWN_MIN: usize = 1000;

#[derive(Debug)]
pub(super) struct Touches {
    client: Client,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// How long sessions last at least. Another process may have renewed them for longer.
    known: HashMap<LeaseId, Deadline>,
    /// When `known` has this size, ended sessions are removed.
    known_max: usize,
    /// The sessions to renew, by their idle timeout. A task waits to renew those with the same one.
    touched: BTreeMap<Duration, BTreeSet<LeaseId>>,
    /// The batches that background tasks are renewing, by their number. A flush repeats them, because these tasks end with the process.
    sending: BTreeMap<u64, Arc<Batch>>,
    batch_count: u64,
    /// The sessions that a task of their own renews now, or has just renewed.
    urgent: BTreeSet<LeaseId>,
}

#[derive(Debug)]
struct Batch {
    number: u64,
    ids: Vec<LeaseId>,
    idle: Duration,
}

impl Touches {
    pub(super) fn new(client: Client) -> Touches {
        Touches { client, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn touch(self: &Arc<Self>, id: LeaseId, idle: Duration) -> Result<(), ClientError> {
        if !self.collect(id, idle) {
            return self.renew(&[id], idle, None).await;
        }
        Ok(())
    }

    /// Like [`Touches::touch`], but an urgent renewal runs in the background.
    pub(super) fn touch_without_waiting(self: &Arc<Self>, id: LeaseId, idle: Duration) {
        if self.collect(id, idle) || !self.state().urgent.insert(id) {
            return;
        }
        let batch = self.state().start_sending(vec![id], idle);
        let touches = Arc::clone(self);
        tokio::spawn(async move {
            touches.renew_until_done(touches.client.renewals(), &batch).await;
            // Near the end of its lifetime, a session stays urgent.
            time::sleep(retry_pause(idle)).await;
            touches.state().urgent.remove(&id);
        });
    }

    /// Returns false if the session must be renewed at once.
    fn collect(self: &Arc<Self>, id: LeaseId, idle: Duration) -> bool {
        let mut state = self.state();
        let is_urgent = state.known.get(&id).is_none_or(|until| until.remaining() < idle / URGENT_PART);
        if !is_urgent {
            let touched = state.touched.entry(idle).or_default();
            if touched.is_empty() {
                tokio::spawn(Arc::clone(self).renew_later(idle));
            }
            touched.insert(id);
        }
        !is_urgent
    }

    async fn renew_later(self: Arc<Self>, idle: Duration) {
        time::sleep(idle / BATCHES_PER_IDLE).await;
        let batch = {
            let mut state = self.state();
            let touched = state.touched.remove(&idle).unwrap_or_default();
            state.start_sending(Vec::from_iter(touched), idle)
        };
        self.renew_until_done(self.client.renewals().in_background(idle), &batch).await;
    }

    async fn renew_until_done(&self, mut renewals: Renewals, batch: &Batch) {
        while let Err(error) = self.renew_on(renewals, &batch.ids, batch.idle, None).await {
            tracing::debug!(%error, "web sessions were not renewed");
            if !error.is_transient() {
                break;
            }
            time::sleep(retry_pause(batch.idle)).await;
            renewals = self.client.renewals();
        }
        self.state().sending.remove(&batch.number);
    }

    /// Renews all sessions with pending touches. They also stay scheduled, so a flush that fails or is cancelled loses nothing.
    pub(super) async fn flush(&self) -> Result<(), ClientError> {
        let pending = self.state().pending();
        let renewals = pending.into_iter().map(|(idle, ids)| self.flush_batch(Vec::from_iter(ids), idle));
        join_all(renewals).await.into_iter().collect()
    }

    /// Retries until the request timeout, for example while the cluster elects a leader.
    async fn flush_batch(&self, ids: Vec<LeaseId>, idle: Duration) -> Result<(), ClientError> {
        let after = self.client.options().request_timeout;
        let endpoint = self.client.endpoints().collect::<Vec<_>>().join(",");
        let mut result = Err(ClientError::Timeout { endpoint, after, of: Outcome::NothingChanged });
        let attempts = async {
            loop {
                result = self.renew(&ids, idle, None).await;
                if !result.as_ref().is_err_and(ClientError::is_transient) {
                    return;
                }
                time::sleep(FLUSH_RETRY_PAUSE).await;
            }
        };
        let _ = time::timeout(after, attempts).await;
        result
    }

    /// Renews sessions with the same idle timeout. With `ttl`, that is their TTL from now on.
    pub(super) async fn renew(
        &self,
        ids: &[LeaseId],
        idle: Duration,
        ttl: Option<Duration>,
    ) -> Result<(), ClientError> {
        self.renew_on(self.client.renewals(), ids, idle, ttl).await
    }

    async fn renew_on(
        &self,
        renewals: Renewals,
        ids: &[LeaseId],
        idle: Duration,
        ttl: Option<Duration>,
    ) -> Result<(), ClientError> {
        let mut renewals = renewals.needed_within(idle / BATCHES_PER_IDLE);
        for ids in ids.chunks(LEASES_PER_REQUEST_MAX) {
            let mut retries = self.client.endpoints().count();
            let renewed = loop {
                match renewals.renew(ids, ttl).await {
                    // The next attempt goes to another member.
                    Err(error) if error.is_unavailable() && retries > 0 => retries -= 1,
                    renewed => break renewed?,
                }
            };
            let mut state = self.state();
            for id in ids {
                state.record_deadline(*id, renewed.deadline(idle));
            }
            // Those that have ended, or whose lifetime is nearly over.
            for lease in &renewed.exceptions {
                state.record_deadline(
                    LeaseId(lease.id),
                    renewed.deadline(Duration::from_millis(lease.remaining_ms)),
                );
            }
        }
        Ok(())
    }

    pub(super) fn record_deadline(&self, id: LeaseId, until: Deadline) {
        self.state().record_deadline(id, until);
    }
}

fn retry_pause(idle: Duration) -> Duration {
    (idle / RETRY_PAUSES_PER_IDLE).min(RETRY_PAUSE_MAX)
}

impl State {
    fn start_sending(&mut self, ids: Vec<LeaseId>, idle: Duration) -> Arc<Batch> {
        self.batch_count += 1;
        let batch = Arc::new(Batch { number: self.batch_count, ids, idle });
        self.sending.insert(batch.number, Arc::clone(&batch));
        batch
    }

    /// The sessions whose touches the cluster has not acknowledged, by their idle timeout.
    fn pending(&self) -> BTreeMap<Duration, BTreeSet<LeaseId>> {
        let mut pending = self.touched.clone();
        for batch in self.sending.values() {
            pending.entry(batch.idle).or_default().extend(&batch.ids);
        }
        pending
    }

    fn record_deadline(&mut self, id: LeaseId, until: Deadline) {
        if self.known.len() >= self.known_max {
            self.known.retain(|_, until| !until.has_passed());
            self.known_max = (2 * self.known.len()).max(KNOWN_MIN);
        }
        self.known.insert(id, until);
    }
}
