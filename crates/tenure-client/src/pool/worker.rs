//! A worker of a pool: it runs the program's work for each slot that the cluster assigns to it, and releases the slot when that work has
//! ended. A *term* is one period of membership, and has its own session.

use std::{collections::BTreeMap, convert::Infallible, future, pin::pin, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tenure_pool::{BATCH_LEN_MAX, Keys, Order};
use tenure_proto::leases::{JoinPoolRequest, ReleaseSlotsRequest, SlotToken};
use tokio::{
    sync::{mpsc, watch},
    time::sleep,
};

use super::assignments::{Assignment, Assignments, Update};
use crate::{
    error::ClientError,
    flag::Flag,
    lease_id::LeaseId,
    lock::{
        Lock, LockError,
        leader_loop::{StopSignal, end_term, ends_only_term},
        session::{Session, SessionOptions},
    },
    panics::log,
    renew::loss::Loss,
    retry_pause::RetryPause,
};

const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_millis(100), Duration::from_secs(2));

/// Before work that has returned by itself is started again.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// Options for a worker; see [`SessionOptions::pool`].
#[derive(Clone)]
#[must_use = "the worker joins only when `run_until` is called"]
pub struct WorkerOptions {
    session: SessionOptions,
    slot_count: Option<u32>,
    request: JoinPoolRequest,
    problems: watch::Sender<Option<String>>,
}

/// A slot that this worker holds. All clones share it.
#[derive(Debug, Clone)]
pub struct Slot {
    number: u32,
    lock: Arc<Lock>,
}

impl Slot {
    /// From 0 to one less than the number of slots.
    pub fn number(&self) -> u32 {
        self.number
    }

    /// The fencing token. It is higher than that of each earlier holder of this slot.
    pub fn token(&self) -> i64 {
        self.lock.token()
    }

    /// The slot's lock, for [`Txn::held`](crate::Txn::held).
    pub fn lock(&self) -> &Lock {
        &self.lock
    }
}

impl SessionOptions {
    /// Prepares a worker that shares the slots of a pool with others.
    ///
    /// ```no_run
    /// # async fn process_next(partition: u32, token: i64) {}
    /// # async fn demo(client: tenure_client::Client) -> Result<(), tenure_client::LockError> {
    /// let work = async |slot: tenure_client::pool::Slot, stop: tenure_client::StopSignal| {
    ///     while !stop.is_set() {
    ///         process_next(slot.number(), slot.token()).await;
    ///     }
    /// };
    /// client.session("orders").pool("orders").slots(64).run_until(tokio::signal::ctrl_c(), work).await?;
    /// # Ok(()) }
    /// ```
    pub fn pool(self, pool: impl Into<String>) -> WorkerOptions {
        let request = JoinPoolRequest { pool: pool.into(), ..JoinPoolRequest::default() };
        WorkerOptions { session: self, slot_count: None, request, problems: watch::Sender::default() }
    }
}

impl WorkerOptions {
    /// Creates the pool with this number of slots. If it exists with another number, the worker fails. Without this, the pool must exist.
    pub fn slots(mut self, count: u32) -> WorkerOptions {
        self.slot_count = Some(count);
        self
    }

    /// The name under which the worker gets its slots back, within the pool's [return delay](crate::Client::set_pool). While an older worker
    /// has the same name, this one stands by.
    pub fn name(mut self, name: impl Into<String>) -> WorkerOptions {
        self.request.name = name.into();
        self
    }

    /// Where others reach this worker; see [`Client::follow_pool`](crate::Client::follow_pool).
    pub fn address(mut self, address: impl Into<String>) -> WorkerOptions {
        self.request.address = address.into();
        self
    }

    /// Asks for exactly one slot, such as a worker ID, instead of a share. The worker waits while all slots are taken.
    pub fn one(mut self) -> WorkerOptions {
        self.request.one = true;
        self
    }

    /// Why the worker is not in the pool, such as an outage. It is `None` before the first attempt, and while all is well.
    pub fn problem(&self) -> watch::Receiver<Option<String>> {
        self.problems.subscribe()
    }

    /// Runs `work` for each slot that the worker gets, until `shutdown` completes. All of it runs in the calling task, so it must not block.
    ///
    /// The work's [`StopSignal`] is set when the slot must move, when the session is at risk, and at the shutdown. The slot passes on after
    /// the work has returned. Work that returns without the signal is started again after a second. If the slot is lost, the future of its work
    /// is dropped.
    ///
    /// After a risk or a loss of the session, the worker joins again. It waits through outages, and fails only if a retry is useless, for
    /// example without a permission. If work still runs at the [close timeout](SessionOptions::close_timeout), it is dropped, and its
    /// slots pass on after the TTL. At a shutdown, the result is then [`LockError::Lost`].
    pub async fn run_until<F: Future<Output = ()>>(
        mut self,
        shutdown: impl Future,
        work: impl Fn(Slot, StopSignal) -> F,
    ) -> Result<(), LockError> {
        let keys = super::keys(&self.request.pool)?;
        self.request.slots = super::checked(self.slot_count)?;
        let is_shut_down = Flag::default();
        let report_shutdown = async {
            shutdown.await;
            is_shut_down.set();
            future::pending().await
        };
        tokio::select! {
            biased;
            never = report_shutdown => never,
            served = Box::pin(self.serve(&keys, &is_shut_down, &work)) => served,
        }
    }

    async fn serve<F: Future<Output = ()>>(
        &mut self,
        keys: &Keys,
        shutdown: &Flag,
        work: &impl Fn(Slot, StopSignal) -> F,
    ) -> Result<(), LockError> {
        let mut pause = RETRY_PAUSE;
        while let Some(joined) = shutdown.unless_set(self.join()).await {
            let error = match joined {
                Ok((session, assignments)) => {
                    pause.reset();
                    self.problems.send_replace(None);
                    let term =
                        Term { pool: &self.request.pool, keys, session: &session, slots: BTreeMap::new() };
                    let ended = term.run(assignments, shutdown, self.session.close_timeout, work).await;
                    let id = session.id();
                    let cause = if session.is_safe() {
                        Loss::Gone { id }
                    } else {
                        Loss::Unanswered { id, last_error: None }
                    };
                    end_term(session, !shutdown.is_set()).await;
                    if shutdown.is_set() {
                        return ended.map_err(LockError::Lost);
                    }
                    LockError::Lost(ended.err().unwrap_or(cause))
                }
                Err(error) if error.is_lease_not_found() => {
                    LockError::Lost(Loss::Gone { id: LeaseId(self.request.lease) })
                }
                Err(error) => error.into(),
            };
            if !ends_only_term(&error) {
                return Err(error);
            }
            let problem = Some(error.to_string());
            if self.problems.send_replace(problem.clone()) != problem {
                log!(warn, pool = ?self.request.pool, %error, "joining the pool again");
            }
            shutdown.unless_set(pause.wait()).await;
        }
        Ok(())
    }

    /// If it fails or is cancelled, dropping the session revokes it.
    async fn join(&mut self) -> Result<(Session, Assignments), ClientError> {
        let session = self.session.clone().open().await?;
        self.request.lease = session.id().0;
        let joined = async {
            session.client().join_pool(&self.request).await?;
            self.request.rejoin = true;
            session.client().assignments(&self.request.pool, session.id()).await
        };
        match joined.await {
            Ok(assignments) => Ok((session, assignments)),
            Err(error) => {
                // The program may exit after the error.
                end_term(session, false).await;
                Err(error)
            }
        }
    }
}

struct Term<'a> {
    pool: &'a str,
    keys: &'a Keys,
    session: &'a Session,
    /// The last assignment of each slot that the worker has had.
    slots: BTreeMap<u32, Held>,
}

#[derive(Clone, Default)]
struct Held {
    token: i64,
    is_running: bool,
    stop: Flag,
    lost: Flag,
}

impl Term<'_> {
    /// Returns when the worker has left, and all work has returned.
    async fn run<F: Future<Output = ()>>(
        mut self,
        mut assignments: Assignments,
        shutdown: &Flag,
        close_timeout: Duration,
        work: &impl Fn(Slot, StopSignal) -> F,
    ) -> Result<(), Loss> {
        let Term { pool, keys, session, .. } = self;
        let is_leaving = Flag::default();
        // It has at most one entry for each assignment.
        let (ended, to_release) = mpsc::unbounded_channel();
        let mut releases = pin!(release(pool, session, to_release, &is_leaving));
        let mut must_leave = pin!(shutdown.unless_set(session.at_risk()));
        let mut lost = pin!(session.lost());
        let mut timed_out = pin!(async {
            is_leaving.wait().await;
            sleep(close_timeout).await;
        });
        let mut running = FuturesUnordered::new();
        while !(is_leaving.is_set() && running.is_empty()) {
            tokio::select! {
                biased;
                loss = &mut lost => return Err(loss),
                _ = &mut must_leave, if !is_leaving.is_set() => self.leave(&is_leaving),
                Some(slot) = running.next() => {
                    self.note_end(slot);
                    let _ = ended.send(slot);
                }
                never = &mut releases => match never {},
                update = assignments.next() => {
                    if update.has_left {
                        self.leave(&is_leaving);
                    }
                    for (slot, held) in self.apply(update, is_leaving.is_set(), &ended) {
                        let lock = Arc::new(Lock::assigned(session, keys.lock(slot).into(), held.token));
                        running.push(hold(Slot { number: slot, lock }, held, work));
                    }
                }
                () = &mut timed_out => {
                    log!(warn, pool, "work has not returned, so its slots will expire");
                    return Err(Loss::Stopped { id: session.id() });
                }
            }
        }
        Ok(())
    }

    fn leave(&self, is_leaving: &Flag) {
        is_leaving.set();
        self.slots.values().for_each(|held| held.stop.set());
    }

    fn note_end(&mut self, SlotToken { slot, token }: SlotToken) {
        if let Some(held) = self.slots.get_mut(&slot).filter(|held| held.token == token) {
            held.is_running = false;
        }
    }

    /// Returns the slots whose work must start.
    fn apply(
        &mut self,
        update: Update,
        is_leaving: bool,
        ended: &mpsc::UnboundedSender<SlotToken>,
    ) -> Vec<(u32, Held)> {
        let Update { is_complete, written, mut deleted, .. } = update;
        if is_complete {
            let remaining = BTreeMap::from_iter(written.iter().map(|one| (one.slot, one.token)));
            deleted.extend(
                self.slots
                    .iter()
                    .filter(|(slot, held)| remaining.get(slot) != Some(&held.token))
                    .map(|(slot, _)| *slot),
            );
        }
        deleted.iter().filter_map(|slot| self.slots.get(slot)).for_each(Held::lose);
        let mut started = Vec::new();
        for Assignment { slot, token, order } in written {
            let held = self.slots.entry(slot).or_default();
            if token > held.token {
                held.lose();
                *held = Held { token, is_running: order == Order::Work && !is_leaving, ..Held::default() };
                started.extend(held.is_running.then(|| (slot, held.clone())));
            }
            match order {
                // After a restore, the cluster can have an assignment again that the worker has given up.
                _ if token != held.token || !held.is_running => _ = ended.send(SlotToken { slot, token }),
                Order::Work => {}
                Order::Stop => held.stop.set(),
                Order::Lost => held.lose(),
            }
        }
        started
    }
}

impl Held {
    fn lose(&self) {
        self.stop.set();
        self.lost.set();
    }
}

/// Also runs if the work panics, or if the worker is dropped. The tasks and threads of unfinished work may still run.
impl Drop for Term<'_> {
    fn drop(&mut self) {
        if self.slots.values().any(|held| held.is_running) {
            self.session.abandon();
        }
        self.slots.values().for_each(|held| held.stop.set());
    }
}

/// Runs the work until the slot can be released.
async fn hold<F: Future<Output = ()>>(
    slot: Slot,
    held: Held,
    work: &impl Fn(Slot, StopSignal) -> F,
) -> SlotToken {
    let stop = StopSignal::new(held.stop, slot.lock.session());
    while !stop.is_set() {
        held.lost.unless_set(work(slot.clone(), stop.clone())).await;
        if !stop.is_set() {
            log!(warn, slot = slot.number, "the work on a slot has returned, and starts again");
            let _ = tokio::time::timeout(RESTART_PAUSE, stop.wait()).await;
        }
    }
    SlotToken { slot: slot.number, token: held.token }
}

/// Tells the cluster which work has ended, and that the worker is leaving.
async fn release(
    pool: &str,
    session: &Session,
    mut ended: mpsc::UnboundedReceiver<SlotToken>,
    is_leaving: &Flag,
) -> Infallible {
    let mut request =
        ReleaseSlotsRequest { pool: pool.to_owned(), lease: session.id().0, ..Default::default() };
    loop {
        request.slots.clear();
        tokio::select! {
            biased;
            _ = ended.recv_many(&mut request.slots, BATCH_LEN_MAX) => {}
            () = is_leaving.wait(), if !request.drain => {}
        }
        request.drain = is_leaving.is_set();
        // Without a permission, the renewals fail too, which ends the term.
        let mut pause = RETRY_PAUSE;
        while session.client().release_slots(&request).await.is_err() {
            pause.wait().await;
        }
    }
}
