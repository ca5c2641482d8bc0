//! Finds out whether a claim holds its lock, and waits until it does, for `LockRequest`.
//!
//! Only a read of the queues decides this. The first read is part of the transaction that enters them. In its first second, a waiter
//! lets the member delay the next read until the key ahead of it changes. Later, or without a stream for that, it watches the keys.

use std::{collections::HashSet, ops::Range, time::Duration};

use bytes::Bytes;
use tenure_proto::{
    etcdserverpb::{TxnResponse, range_request::SortOrder, response_op::Response},
    leases::CallWait,
    multiplex::WAIT_MS_MAX,
    mvccpb::KeyValue,
};
use tokio::{sync::Notify, time};

use super::{Claim, Failure, changed, revision};
use crate::{
    clock::Moment,
    error::ClientError,
    kv::{Get, KeyRange, Txn, records},
    lock::queue::{Mode, below, by_age, is_in_queue, is_of_rw_mutex, key_of_chosen, number, permits},
    retry_pause::RetryPause,
};

/// How often a waiter reads its queue if no heartbeats confirm its watches. One that missed its turn would block the lock for all others.
const READ_PAUSE_MS: Range<u64> = 4000..5000;

const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_millis(100), Duration::from_secs(1));

/// What a waiter waits for: a change to one of these keys, or to its own, after this revision.
struct Blocker {
    keys: HashSet<Bytes>,
    /// Contains the keys.
    range: KeyRange,
    revision: i64,
    /// The holder has chosen a later claim as the next holder.
    is_passed_over: bool,
}

impl Claim {
    /// Returns when this claim holds the lock. Fails if its key was deleted: it must never get the lock then.
    pub(crate) async fn wait(&mut self, is_blocked: &Notify) -> Result<(), Failure> {
        let mut read = self.entry_read.take();
        let delays_until = Moment::now().plus(Duration::from_millis(WAIT_MS_MAX.into()));
        let mut delayed_for = HashSet::new();
        let mut pause = RETRY_PAUSE;
        loop {
            match self.blocker(read.take()).await {
                Ok(None) => return Ok(()),
                Ok(Some(Blocker { is_passed_over: true, .. })) => return Err(Failure::PassedOver),
                Ok(Some(blocker)) => {
                    is_blocked.notify_one();
                    // Only once for a key, because the member may end a delay at once.
                    if blocker.keys != delayed_for {
                        read = Box::pin(self.delayed_read(&blocker, delays_until)).await;
                        delayed_for.clone_from(&blocker.keys);
                    }
                    if read.is_some() {
                        continue;
                    }
                    match self.changed(blocker).await {
                        Err(error) if !error.is_transient() => return Err(error.into()),
                        Err(_) => pause.wait().await,
                        Ok(()) => pause.reset(),
                    }
                }
                Err(Failure::Client(error)) if error.is_transient() => pause.wait().await,
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Whether this claim, which has just entered, holds the lock.
    pub(crate) async fn is_first(&mut self) -> Result<bool, Failure> {
        let read = self.entry_read.take();
        self.blocker(read).await.map(|blocker| blocker.is_none())
    }

    /// What this claim waits for, if anything. `read` is a response to [`Claim::read_queues`] that has just arrived.
    async fn blocker(&self, read: Option<Box<TxnResponse>>) -> Result<Option<Blocker>, Failure> {
        let mut response = match read {
            Some(response) if response.succeeded => *response,
            Some(_) => return Err(Failure::Gone),
            None => self.if_claim_exists(self.read_ahead(self.usual_limit())).await?,
        };
        if !self.shows_enough(&response) {
            response = self.if_claim_exists(self.read_ahead(0)).await?;
        }
        for (at, name) in self.names.iter().enumerate() {
            let ahead: Vec<_> = records(&response, at).iter().filter(|key| is_in_queue(name, key)).collect();
            let setting = records(&response, self.names.len() + at).first();
            if let Some(other) = ahead.iter().find(|other| is_of_rw_mutex(name, &other.key)) {
                return Err(Failure::RwMutex { key: other.key.clone() });
            }
            if let Some((keys, range)) = self.waits_for(name, &ahead, setting) {
                let chosen = setting.filter(|_| self.is_exclusive()).and_then(number::<i64>);
                let is_passed_over = chosen > Some(self.token);
                return Ok(Some(Blocker { keys, range, revision: revision(&response), is_passed_over }));
            }
        }
        Ok(None)
    }

    /// An exclusive claim needs only the key before it, unless that is not in its queue.
    fn usual_limit(&self) -> i64 {
        i64::from(self.is_exclusive())
    }

    /// Whether the keys that the limit of a read has left out do not matter.
    fn shows_enough(&self, response: &TxnResponse) -> bool {
        self.names.iter().enumerate().all(|(at, name)| {
            match response.responses.get(at).and_then(|op| op.response.as_ref()) {
                Some(Response::ResponseRange(ahead)) => {
                    !ahead.more || (self.is_exclusive() && ahead.kvs.iter().any(|key| is_in_queue(name, key)))
                }
                _ => false,
            }
        })
    }

    /// Reads the queues when the blocker changes, or at `until`. `None` if that is not possible.
    async fn delayed_read(&self, blocker: &Blocker, until: Moment) -> Option<Box<TxnResponse>> {
        let timeout_ms = u32::try_from(Moment::now().until(until).as_millis()).ok()?;
        // The member waits for only one key. A semaphore also depends on its number of permits.
        if timeout_ms == 0 || blocker.keys.len() > 1 || self.mode == Mode::Permits {
            return None;
        }
        let wait =
            CallWait { key: blocker.keys.iter().next()?.clone(), revision: blocker.revision, timeout_ms };
        let read = self.require_claim(self.read_ahead(self.usual_limit()));
        self.session.client().txn_after(wait, read).await.map(Box::new)
    }

    /// Reads the keys that are older than this claim. A limit of 0 reads all of them.
    fn read_ahead(&self, limit: i64) -> Txn {
        self.read_queues(self.token - 1, limit)
    }

    /// Reads the keys in the queue of each name up to a create revision (0: all), newest first. Then reads the *setting* of each name: the
    /// chosen next holder of an exclusive lock, or the number of permits. An ephemeral semaphore has no setting.
    pub(super) fn read_queues(&self, created_until: i64, limit: i64) -> Txn {
        let ahead = |name: &Bytes| by_age(name, SortOrder::Descend).created_until(created_until).limit(limit);
        let setting = |name: &Bytes| match self.mode {
            Mode::Exclusive => Some(Get::key(key_of_chosen(name))),
            Mode::Shared | Mode::Permits => Some(Get::key(name.clone())),
            Mode::Ephemeral(_) => None,
        };
        self.names.iter().map(ahead).chain(self.names.iter().filter_map(setting)).fold(Txn::new(), Txn::then)
    }

    /// The keys of which one must change before this claim can hold the lock, and their range. `ahead` has the latest claim first.
    fn waits_for(
        &self,
        name: &Bytes,
        ahead: &[&KeyValue],
        setting: Option<&KeyValue>,
    ) -> Option<(HashSet<Bytes>, KeyRange)> {
        if let Some(other) = ahead.iter().find(|other| self.is_exclusive() || Mode::of(other) != self.mode) {
            return Some((HashSet::from([other.key.clone()]), KeyRange::one(other.key.clone())));
        }
        // These claims would take all permits, until one of them leaves or the number changes.
        let nearest = ahead.get(..self.mode.holder_count_max(permits(setting)))?;
        let keys = nearest.iter().map(|claim| claim.key.clone()).collect();
        Some((keys, KeyRange::prefix(below(name))))
    }

    async fn changed(&self, blocker: Blocker) -> Result<(), ClientError> {
        let Blocker { keys, range, revision, .. } = blocker;
        tokio::select! {
            changed = changed(self.session.client(), range, revision, |key| keys.contains(key)) => changed,
            changed = self.own_key_changed(revision) => changed,
            // The number of permits. One range with the claims would need permissions for other names, such as `NAME-2`.
            changed = self.any_changed(self.names.to_vec(), revision), if self.mode == Mode::Permits => changed,
            () = Box::pin(self.read_until_other(&keys)) => Ok(()),
        }
    }

    /// Returns once a read does not show that this claim still waits for these keys.
    async fn read_until_other(&self, keys: &HashSet<Bytes>) {
        loop {
            time::sleep(Duration::from_millis(rand::random_range(READ_PAUSE_MS))).await;
            if self.session.client().heartbeat().is_some() {
                continue;
            }
            match self.blocker(None).await {
                Ok(Some(blocker)) if blocker.keys == *keys && !blocker.is_passed_over => {}
                Err(Failure::Client(error)) if error.is_transient() => {}
                _ => return,
            }
        }
    }
}
