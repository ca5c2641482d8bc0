//! Renews many leases of a process with few messages. Leases with the same TTL and secret are renewed together.
//!
//! Such a lease is gone only when the server says so. Holders of locks must stop earlier: they use a [`Session`](crate::Session).

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use tokio::{runtime::Handle, sync::Semaphore, time};

use super::{CHILD_CHECK_INTERVAL, RENEWALS_PER_TTL, keep_alive::renew_after, loss::Loss};
use crate::{
    channel::Client,
    clock::{Deadline, Moment},
    error::ClientError,
    lease_id::LeaseId,
    leases::{Grant, LEASES_PER_REQUEST_MAX, Renewals, Renewed, State},
    panics::{contain, log},
    retry_pause::RetryPause,
};

/// The first pause before a retry is this part of the longest one. That is this part of the TTL, but not longer than the maximum.
const RETRY_PAUSE_GROWTH: u32 = 4;
const RETRY_PAUSES_PER_TTL: u32 = 20;
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Timers stop while the machine is suspended, so a wait for a deadline looks at the clock this often.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Leases that are renewed together; see [`Client::lease_group`].
#[derive(Clone)]
#[must_use = "nothing is renewed until `keep` is called"]
pub struct LeaseGroup {
    client: Client,
    batches: Arc<Mutex<BTreeMap<Arc<Batch>, Members>>>,
    stall_wait: Duration,
    runtime: Option<Handle>,
}

/// What the leases of one message have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Batch {
    ttl: Duration,
    secret: String,
}

type Members = BTreeMap<LeaseId, Member>;

struct Member {
    /// It has no permits, and is closed when the lease is lost. A channel would take six times the memory.
    kept: Arc<Semaphore>,
    condition: Option<Box<dyn Fn() -> bool + Send>>,
    deadline: Deadline,
}

/// A lease of a group. Dropping it stops the renewals but does not revoke the lease, which then expires.
#[must_use = "dropping it stops the renewals"]
pub struct GroupLease {
    id: LeaseId,
    batch: Arc<Batch>,
    group: LeaseGroup,
    kept: Arc<Semaphore>,
}

impl Client {
    /// Renews leases of `tenure.v1` together. One group is enough for a process.
    pub fn lease_group(&self) -> LeaseGroup {
        LeaseGroup {
            client: self.clone(),
            batches: Arc::default(),
            stall_wait: Duration::ZERO,
            runtime: None,
        }
    }
}

impl LeaseGroup {
    /// If the process was suspended for more than a TTL, the next renewal waits for this time. The process can then catch up, before
    /// the group tests the conditions of [`GroupLease::renew_only_if`].
    pub fn wait_after_stall(self, stall_wait: Duration) -> LeaseGroup {
        LeaseGroup { stall_wait, ..self }
    }

    /// Runs the renewals on this runtime, instead of the current one.
    #[doc(hidden)]
    pub fn on_runtime(self, runtime: Option<Handle>) -> LeaseGroup {
        LeaseGroup { runtime, ..self }
    }

    /// Renews a lease that was just granted. Holder-only leases share messages if they have the same secret; see
    /// [`Client::with_lease_secret`]. Children without a TTL are checked together every 2 s.
    pub fn keep(&self, granted: &Grant) -> GroupLease {
        let id = granted.id;
        let ttl = Duration::from_millis(granted.lease.ttl_ms);
        let kept = Arc::new(Semaphore::new(0));
        let mut batches = self.lock();
        let entry = batches.entry(Arc::new(Batch { ttl, secret: granted.lease.secret.clone() }));
        let batch = Arc::clone(entry.key());
        let members = entry.or_insert_with(|| {
            self.runtime
                .clone()
                .unwrap_or_else(Handle::current)
                .spawn(self.clone().renew(Arc::clone(&batch)));
            Members::new()
        });
        let member = Member { kept: Arc::clone(&kept), condition: None, deadline: granted.deadline };
        members.insert(id, member).inspect(|replaced| replaced.kept.close());
        GroupLease { id, batch, group: self.clone(), kept }
    }

    /// Renews all leases of this batch, until there are none.
    async fn renew(self, batch: Arc<Batch>) {
        let ttl = if batch.ttl.is_zero() { CHILD_CHECK_INTERVAL * RENEWALS_PER_TTL } else { batch.ttl };
        let client = self.client.with_lease_secret(&batch.secret);
        let new_stream =
            || Renewals::new(&client, ttl / RENEWALS_PER_TTL).in_background(ttl).with_late_hedging();
        let mut renewals = new_stream();
        let mut pause = renew_after(ttl);
        let mut began = Moment::now();
        let retry_pause_max = (ttl / RETRY_PAUSES_PER_TTL).min(RETRY_PAUSE_MAX);
        let mut retry_pause = RetryPause::new(retry_pause_max / RETRY_PAUSE_GROWTH, retry_pause_max);
        loop {
            time::sleep(pause).await;
            if !self.stall_wait.is_zero() && began.until(Moment::now()) > ttl {
                time::sleep(self.stall_wait).await;
            }
            let Some(ids) = self.members(&batch) else { return };
            began = Moment::now();
            pause = match self.renew_once(&mut renewals, &batch, &ids).await {
                Ok(()) => {
                    retry_pause.reset();
                    renew_after(ttl).saturating_sub(began.until(Moment::now()))
                }
                Err(ClientError::OtherCluster { .. }) if renewals.is_cluster_replaced() => {
                    self.lose(&batch, &ids);
                    renewals = new_stream();
                    continue;
                }
                Err(error) => {
                    log!(debug, %error, leases = ids.len(), "renewal failed");
                    let fleet_pause =
                        (client.fleet_pause() / RENEWALS_PER_TTL).min(ttl / (2 * RENEWALS_PER_TTL));
                    (retry_pause.take() * client.backoff_factor()).max(fleet_pause)
                }
            };
        }
    }

    async fn renew_once(
        &self,
        renewals: &mut Renewals,
        batch: &Batch,
        ids: &[LeaseId],
    ) -> Result<(), ClientError> {
        for ids in ids.chunks(LEASES_PER_REQUEST_MAX) {
            // A refused lease exists until it expires, and the permission may come back.
            let renewed = match renewals.renew(ids, None).await {
                Err(error) if error.is_permission_denied() => continue,
                renewed => renewed?,
            };
            let gone = renewed.exceptions.iter().filter(|lease| lease.state() == State::Unspecified);
            let gone = gone.map(|lease| LeaseId(lease.id)).filter(|id| !renewed.refused.contains(id));
            self.lose(batch, &gone.collect::<Vec<_>>());
            self.move_deadlines(batch, ids, &renewed);
        }
        Ok(())
    }

    fn move_deadlines(&self, batch: &Batch, ids: &[LeaseId], renewed: &Renewed) {
        let exceptions =
            renewed.exceptions.iter().map(|lease| (lease.id, Duration::from_millis(lease.remaining_ms)));
        let exceptions = BTreeMap::from_iter(exceptions);
        let mut batches = self.lock();
        let Some(members) = batches.get_mut(batch) else { return };
        for id in ids {
            if let Some(member) = members.get_mut(id) {
                let remaining = exceptions.get(&id.0).copied().unwrap_or(batch.ttl);
                member.deadline = member.deadline.max(renewed.deadline(remaining));
            }
        }
    }

    /// The leases of this batch that may be renewed. `None` means that it is empty, and that the next one needs a new task.
    fn members(&self, batch: &Batch) -> Option<Vec<LeaseId>> {
        let mut batches = self.lock();
        let members = batches.get(batch)?;
        if members.is_empty() {
            batches.remove(batch);
            return None;
        }
        let allowed = members.iter().filter(|(_, member)| {
            member.condition.as_ref().is_none_or(|is_met| contain(is_met) == Some(true))
        });
        Some(allowed.map(|(id, _)| *id).collect())
    }

    fn lose(&self, batch: &Batch, ids: &[LeaseId]) {
        if let Some(members) = self.lock().get_mut(batch) {
            ids.iter().filter_map(|id| members.remove(id)).for_each(|member| member.kept.close());
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Arc<Batch>, Members>> {
        self.batches.lock().expect("nothing panics while it is locked")
    }
}

impl GroupLease {
    /// The ID of the lease.
    pub fn id(&self) -> LeaseId {
        self.id
    }

    /// Skips each renewal at which `condition` returns false or panics. It must not block or use the group.
    pub fn renew_only_if(&self, condition: impl Fn() -> bool + Send + 'static) {
        if let Some(member) =
            self.group.lock().get_mut(&self.batch).and_then(|members| members.get_mut(&self.id))
        {
            member.condition = Some(Box::new(condition));
        }
    }

    /// Waits until the server no longer knows the lease, or until another cluster has taken the place of the one that granted it.
    pub async fn gone(&self) {
        let _ = self.kept.acquire().await;
    }

    /// Like [`GroupLease::gone`], but it also returns when the lease may have expired, because no renewal was answered in time.
    #[doc(hidden)]
    pub async fn lost(&self) -> Loss {
        let id = self.id;
        loop {
            let deadline =
                self.group.lock().get(&self.batch).and_then(|members| Some(members.get(&id)?.deadline));
            match deadline.map(|deadline| deadline.remaining()) {
                None => return Loss::Gone { id },
                Some(Duration::ZERO) => return Loss::Unanswered { id, last_error: None },
                Some(remaining) => _ = time::timeout(remaining.min(CLOCK_CHECK_INTERVAL), self.gone()).await,
            }
        }
    }
}

impl Drop for GroupLease {
    fn drop(&mut self) {
        self.group.lose(&self.batch, &[self.id]);
    }
}
