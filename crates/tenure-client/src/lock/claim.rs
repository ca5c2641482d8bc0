//! The lock protocol: enters the queue of a lock, waits for the lock, and leaves the queue.
//!
//! A *claim* is an entry in this queue: a key on the lease of a session, or on a child of that lease. Claims are ordered by create
//! revision, which is also the fencing token. etcd's clients use the same keys, so all clients share one queue. A waiter reads the queue
//! again when its own key or a key that blocks it changes, and every few seconds.

mod conversion;

use std::{collections::HashSet, mem, ops::Range, time::Duration};

use bytes::Bytes;
use tenure_proto::{
    etcdserverpb::{TxnResponse, range_request::SortOrder, response_op::Response},
    mvccpb::KeyValue,
};
use tokio::{runtime, task::JoinSet, time};

use super::{
    queue::{Mode, PERMITTED, below, by_age, is_in_queue, is_of_rw_mutex, key_of_chosen, number, permits},
    queue_slot::{QueueSlot, UseGuards},
    session::Session,
};
use crate::{
    channel::{Client, Rules},
    claim_key::{claim_key, deletion},
    error::ClientError,
    kv::{Compare, Delete, Get, KeyRange, Put, Txn, records},
    lease::LeaseId,
    renew::loss::Loss,
    watch::{Notice, Watch},
};

/// Pause before retrying a request that no member could answer.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// How often a waiter reads its queue without an event. One that missed its turn would block the lock for all others.
const READ_PAUSE_MS: Range<u64> = 4000..5000;

/// Places in the queues for one or more names. One transaction creates all of them, so claims have the same order in all queues and never
/// wait for each other. Dropping this value gives them up.
pub(crate) struct Claim {
    pub(crate) session: Session,
    pub(crate) names: Vec<Bytes>,
    pub(crate) mode: Mode,
    /// The revision that created the keys. 0 until it is known.
    pub(crate) token: i64,
    slot: QueueSlot,
    in_use: UseGuards,
}

/// What a waiter waits for: a change to one of these keys, or to its own, after this revision.
struct Blocker {
    keys: HashSet<Bytes>,
    /// Contains the keys.
    range: KeyRange,
    revision: i64,
    /// The holder has chosen a later claim as the next holder.
    is_passed_over: bool,
}

/// When a claim enters its queues.
#[derive(Clone, Copy)]
enum Entry {
    Always,
    IfFree { permits: usize },
}

/// The result of an attempt to enter.
enum Attempt {
    Entered { token: i64 },
    Blocked,
    Again,
}

impl Claim {
    /// A claim that is in no queue yet.
    pub(crate) fn new(
        session: Session,
        names: Vec<Bytes>,
        mode: Mode,
        (slot, in_use): (QueueSlot, UseGuards),
    ) -> Claim {
        Claim { session, names, mode, token: 0, slot, in_use }
    }

    /// Goes to the end of the queues. If the session has unused places of this kind from an earlier process or request, it keeps them.
    pub(crate) async fn enter(self, value: Bytes) -> Result<Claim, ClientError> {
        self.enter_in_task(value, Entry::Always).await
    }

    /// `None` if it would have to wait. Callers that try again and again would otherwise keep the queue from ever being empty.
    pub(crate) async fn enter_if_free(
        self,
        value: Bytes,
        permits: usize,
    ) -> Result<Option<Claim>, ClientError> {
        let claim = self.enter_in_task(value, Entry::IfFree { permits }).await?;
        Ok((claim.token != 0).then_some(claim))
    }

    async fn enter_in_task(mut self, value: Bytes, entry: Entry) -> Result<Claim, ClientError> {
        let in_use = mem::take(&mut self.in_use);
        // In a task, because the keys must be deleted even if the caller gives up before the answer.
        let mut claim = tokio::spawn(self.enter_with_retries(value, entry))
            .await
            .unwrap_or(Err(ClientError::SHUT_DOWN))?;
        claim.in_use = in_use;
        Ok(claim)
    }

    /// Places that another process has taken with this lease, and will give up.
    pub(crate) fn inherited(
        session: Session,
        lease: LeaseId,
        names: Vec<Bytes>,
        mode: Mode,
        token: i64,
    ) -> Claim {
        Claim { session, names, mode, token, slot: QueueSlot::Inherited(lease), in_use: UseGuards::new() }
    }

    pub(crate) fn is_inherited(&self) -> bool {
        matches!(self.slot, QueueSlot::Inherited(_))
    }

    /// The lease of its keys.
    pub(crate) fn lease(&self) -> LeaseId {
        match self.slot {
            QueueSlot::Session(_) => self.session.id(),
            QueueSlot::Child { id, .. } | QueueSlot::Inherited(id) => id,
        }
    }

    async fn enter_with_retries(mut self, value: Bytes, mut entry: Entry) -> Result<Claim, ClientError> {
        let value = self.mode.value().unwrap_or(value);
        loop {
            let entered = self.try_enter(&value, entry).await;
            if entered.as_ref().is_err_and(ClientError::is_permission_denied) {
                crate::error::denial::remember_for_locks(&self.names);
            }
            if entered.as_ref().is_err_and(ClientError::is_transient) {
                self.expect_orphans();
            }
            match entered {
                Ok(Attempt::Entered { token }) => {
                    self.token = token;
                    return Ok(self);
                }
                Ok(Attempt::Blocked) => return Ok(self),
                Ok(Attempt::Again) => entry = Entry::Always,
                // If the request was applied anyway, the next attempt finds the keys.
                Err(error) if error.is_transient() && !self.session.remaining().is_zero() => {
                    time::sleep(PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn expect_orphans(&self) {
        // A late request cannot use a child that was revoked.
        if self.lease() == self.session.id() {
            self.session.expect_orphans(&self.names);
        }
    }

    /// Creates or adopts the keys. It deletes places that cannot be kept: those of another kind, behind which others may hold the
    /// lock, those that the session has used before, and those of different ages, which could have another order in another queue.
    async fn try_enter(&self, value: &Bytes, entry: Entry) -> Result<Attempt, ClientError> {
        let client = self.session.client();
        let put = |key| Put::new(key, value.clone()).lease(self.lease());
        // A late copy of this request must not change a key that exists.
        let mut txn = self.keys().fold(Txn::new(), |txn, key| {
            txn.when(Compare::create_revision(key.clone()).equal(0))
                .then(put(key.clone()))
                .otherwise(Get::key(key))
        });
        if let Entry::IfFree { permits } = entry {
            for name in &self.names {
                let KeyRange { key, range_end } = KeyRange::prefix(below(name));
                let latest = by_age(name, SortOrder::Descend).limit(i64::try_from(permits).unwrap_or(0));
                txn = txn.when(Compare::create_revision(key).equal(0).up_to(range_end)).otherwise(latest);
            }
        }
        // With an ID, a late copy does nothing. But an ID costs a receipt, and often another call.
        let (response, is_repeated) = if self.session.expects_many_orphans() {
            (Box::pin(client.txn_by(Rules::WRITE_WITH_ID, txn)).await, false)
        } else {
            client.hedged_txn(txn).await
        };
        if is_repeated {
            self.expect_orphans();
        }
        let response = response?;
        if response.succeeded {
            self.session.used_tokens().created(revision(&response));
            return Ok(Attempt::Entered { token: revision(&response) });
        }
        let existing: Vec<_> =
            (0..self.names.len()).filter_map(|at| records(&response, at).first()).collect();
        if let Entry::IfFree { permits } = entry
            && existing.is_empty()
        {
            let is_blocked = self
                .names
                .iter()
                .zip(self.names.len()..)
                .any(|(name, at)| self.is_blocked_by(name, records(&response, at), permits));
            return Ok(if is_blocked { Attempt::Blocked } else { Attempt::Again });
        }
        let token = existing.first().map_or(0, |kv| kv.create_revision);
        if existing.len() == self.names.len()
            && existing.iter().all(|kv| kv.create_revision == token && Mode::of(kv) == self.mode)
            && self.session.used_tokens().adopt(&self.names, token)
        {
            // A late copy of this request must not undo an upgrade.
            let update = existing.iter().fold(Txn::new(), |txn, kv| {
                txn.when(Compare::mod_revision(kv.key.clone()).equal(kv.mod_revision))
                    .then(put(kv.key.clone()))
            });
            let is_kept = client.txn_by(Rules::WRITE_WITH_ID, update).await?.succeeded;
            return Ok(if is_kept { Attempt::Entered { token } } else { Attempt::Again });
        }
        let deletions = existing.iter().map(|kv| deletion(kv.key.clone(), kv.create_revision));
        client.hedged_txn(deletions.fold(Txn::new(), Txn::then)).await.0?;
        Ok(Attempt::Again)
    }

    /// Whether this claim would have to wait behind these keys. Those of `RWMutex` cause an error later.
    fn is_blocked_by(&self, name: &[u8], ahead: &[KeyValue], permits: usize) -> bool {
        let mut claims = ahead.iter().filter(|key| is_in_queue(name, key) && !is_of_rw_mutex(name, &key.key));
        claims.clone().count() >= self.mode.holder_count_max(permits)
            || claims.any(|other| Mode::of(other) != self.mode)
    }

    fn keys(&self) -> impl Iterator<Item = Bytes> {
        self.names.iter().map(|name| claim_key(name, self.lease()))
    }

    /// Returns when this claim holds the lock. Fails if its key was deleted: it must never get the lock then.
    pub(crate) async fn wait(&self) -> Result<(), Failure> {
        let mut has_waited = false;
        loop {
            match self.blocker().await {
                Ok(None) => break,
                Ok(Some(Blocker { is_passed_over: true, .. })) => return Err(Failure::PassedOver),
                Ok(Some(blocker)) => {
                    has_waited = true;
                    match self.changed(blocker).await {
                        Err(error) if !error.is_transient() => return Err(error.into()),
                        Err(_) => time::sleep(PAUSE).await,
                        Ok(()) => {}
                    }
                }
                Err(Failure::Client(error)) if error.is_transient() => time::sleep(PAUSE).await,
                Err(failure) => return Err(failure),
            }
        }
        // Waiters of older versions watch for this write. The permit does not depend on it, for example if the store is full.
        if has_waited
            && self.mode == Mode::Permits
            && let Err(Failure::Gone) = self.set_value(PERMITTED.into()).await
        {
            return Err(Failure::Gone);
        }
        Ok(())
    }

    /// Whether this claim holds the lock now.
    pub(crate) async fn is_first(&self) -> Result<bool, Failure> {
        self.blocker().await.map(|blocker| blocker.is_none())
    }

    /// What this claim waits for, if anything.
    async fn blocker(&self) -> Result<Option<Blocker>, Failure> {
        let response = self.ahead().await?;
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

    /// Reads the older keys in the queue of each name, newest first. Then reads the *setting* of each name: the chosen next holder of an
    /// exclusive lock, or the number of permits. An ephemeral semaphore has no setting.
    async fn ahead(&self) -> Result<TxnResponse, Failure> {
        // An exclusive claim needs only the key before it, unless that belongs to another lock.
        if self.is_exclusive() {
            let response = self.read_ahead(1).await?;
            let mut names = self.names.iter().enumerate();
            if names.all(|(at, name)| records(&response, at).iter().all(|key| is_in_queue(name, key))) {
                return Ok(response);
            }
        }
        self.read_ahead(0).await
    }

    /// A limit of 0 reads all older keys.
    async fn read_ahead(&self, limit: i64) -> Result<TxnResponse, Failure> {
        let ahead =
            |name: &Bytes| by_age(name, SortOrder::Descend).created_until(self.token - 1).limit(limit);
        let setting = |name: &Bytes| match self.mode {
            Mode::Exclusive => Some(Get::key(key_of_chosen(name))),
            Mode::Shared | Mode::Permits => Some(Get::key(name.clone())),
            Mode::Ephemeral(_) => None,
        };
        let txn = self
            .names
            .iter()
            .map(ahead)
            .chain(self.names.iter().filter_map(setting))
            .fold(Txn::new(), Txn::then);
        self.if_claim_exists(txn).await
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
            match self.blocker().await {
                Ok(Some(blocker)) if blocker.keys == *keys && !blocker.is_passed_over => {}
                Err(Failure::Client(error)) if error.is_transient() => {}
                _ => return,
            }
        }
    }

    async fn own_key_changed(&self, revision: i64) -> Result<(), ClientError> {
        let keys = self.keys().collect();
        self.any_changed(keys, revision).await
    }

    async fn any_changed(&self, keys: Vec<Bytes>, revision: i64) -> Result<(), ClientError> {
        let mut watches = JoinSet::new();
        for key in keys {
            let client = self.session.client().clone();
            watches.spawn(async move { changed(&client, KeyRange::one(key), revision, |_| true).await });
        }
        watches.join_next().await.and_then(Result::ok).unwrap_or(Err(ClientError::SHUT_DOWN))
    }

    /// Adds the condition that this claim exists.
    pub(crate) fn require_claim(&self, txn: Txn) -> Txn {
        self.keys().fold(txn, |txn, key| txn.when(Compare::create_revision(key).equal(self.token)))
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.mode == Mode::Exclusive
    }

    pub(crate) async fn set_value(&self, value: Bytes) -> Result<(), Failure> {
        let put = |key| Put::new(key, value.clone()).ignore_lease();
        self.if_claim_exists(self.keys().fold(Txn::new(), |txn, key| txn.then(put(key)))).await.map(drop)
    }

    /// Fails unless this claim exists now. A transaction without a read would be serializable, so its result could be out of date.
    pub(crate) async fn confirm(&self) -> Result<TxnResponse, Failure> {
        let own = Get::key(claim_key(&self.names[0], self.lease())).count_only();
        self.if_claim_exists(Txn::new().then(own)).await
    }

    /// Executes a transaction if this claim exists.
    async fn if_claim_exists(&self, txn: Txn) -> Result<TxnResponse, Failure> {
        let response = self.session.client().txn_by(Rules::WRITE_WITH_ID, self.require_claim(txn)).await?;
        if response.succeeded { Ok(response) } else { Err(Failure::Gone) }
    }

    /// Makes the oldest claim with this value the next one. Those before it are told to queue again, so tokens still increase from holder to
    /// holder.
    pub(crate) async fn choose_next(&self, value: &[u8]) -> Result<(), Failure> {
        for name in &self.names {
            self.choose_next_for(name, value).await?;
        }
        Ok(())
    }

    async fn choose_next_for(&self, name: &Bytes, value: &[u8]) -> Result<(), Failure> {
        let client = self.session.client();
        let queue = by_age(name, SortOrder::Ascend);
        let mut told = 0;
        loop {
            let response = client.get(queue.clone()).await?;
            let waiting: Vec<_> = response
                .kvs
                .iter()
                .filter(|claim| claim.create_revision > self.token && is_in_queue(name, claim))
                .collect();
            let place = waiting.iter().position(|claim| claim.value == value).ok_or(Failure::NoCandidate)?;
            let chosen = waiting[place].create_revision;
            if place == 0 {
                return self
                    .if_claim_exists(Txn::new().then(Delete::key(key_of_chosen(name))))
                    .await
                    .map(drop);
            }
            if chosen == told {
                let revision = response.header.map_or(0, |header| header.revision);
                changed(client, KeyRange::prefix(below(name)), revision, |_| true).await?;
                continue;
            }
            let setting = Put::new(key_of_chosen(name), chosen.to_string()).lease(self.lease());
            // The next one in the queue watches this key. When it leaves, the one after it reads the setting, and so on.
            let own_key = Put::new(claim_key(name, self.lease()), "").ignore_value().ignore_lease();
            self.if_claim_exists(Txn::new().then(setting).then(own_key)).await?;
            told = chosen;
        }
    }

    /// Waits until the session is lost or the key is deleted.
    pub(crate) async fn lost(&self) -> Loss {
        tokio::select! {
            biased;
            loss = self.session.lost() => loss,
            () = self.gone() => Loss::Unclaimed { id: self.session.id() },
        }
    }

    async fn gone(&self) {
        loop {
            let watched = match self.confirm().await {
                Ok(response) => self.own_key_changed(revision(&response)).await.is_ok(),
                Err(Failure::Gone) => return,
                Err(_) => false,
            };
            if !watched {
                time::sleep(PAUSE).await;
            }
        }
    }

    /// Deletes those keys that still exist.
    fn deletion(&self) -> Txn {
        self.keys().fold(Txn::new(), |txn, key| txn.then(deletion(key, self.token)))
    }

    /// Returns whether all keys still existed. If it fails, it is repeated in the background.
    pub(crate) async fn release(mut self) -> Result<bool, ClientError> {
        if self.is_inherited() {
            return Ok(true);
        }
        let (response, is_repeated) = self.session.client().hedged_txn(self.deletion()).await;
        let deletions = response?.responses;
        if let QueueSlot::Session(guards) = &mut self.slot {
            guards.clear();
        }
        // Another attempt may have deleted the keys.
        if is_repeated && !self.session.remaining().is_zero() {
            return Ok(true);
        }
        Ok(deletions
            .iter()
            .all(|op| matches!(&op.response, Some(Response::ResponseTxn(txn)) if txn.succeeded)))
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let QueueSlot::Session(guards) = &mut self.slot else { return };
        let guards = mem::take(guards);
        // Without a runtime, or after the session ended, the keys are deleted with the lease.
        if !guards.is_empty()
            && self.token != 0
            && let Ok(runtime) = runtime::Handle::try_current()
        {
            let session = self.session.clone();
            let names = self.names.clone();
            let deletion = self.deletion();
            runtime.spawn(async move {
                while !session.remaining().is_zero()
                    && let Err(error) = session.client().hedged_txn(deletion.clone()).await.0
                {
                    if !error.is_transient() {
                        // The permission may come back. Until then, the next lock call must fail, and not wait for these guards.
                        return session.expect_orphans(&names);
                    }
                    time::sleep(PAUSE).await;
                }
                drop(guards);
            });
        }
    }
}

/// Why a claim failed.
pub(crate) enum Failure {
    /// One of its keys was deleted.
    Gone,
    /// The holder has chosen a later claim as the next one.
    PassedOver,
    /// No claim has the value of the chosen candidate.
    NoCandidate,
    /// This key belongs to a lock that does not respect these claims.
    RwMutex {
        key: Bytes,
    },
    Client(ClientError),
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        Failure::Client(error)
    }
}

fn revision(response: &TxnResponse) -> i64 {
    response.header.as_ref().map_or(0, |header| header.revision)
}

/// Returns once a key that matters has changed after `revision`, or if that history was compacted.
async fn changed(
    client: &Client,
    range: KeyRange,
    revision: i64,
    matters: impl Fn(&Bytes) -> bool,
) -> Result<(), ClientError> {
    let mut watcher = client.watch(Watch::new(range).start_revision(revision + 1)).await?;
    loop {
        match watcher.next().await {
            Ok(Notice::Events { events, .. })
                if events.iter().filter_map(|event| event.kv.as_ref()).any(|kv| matters(&kv.key)) =>
            {
                return Ok(());
            }
            Err(ClientError::Compacted { .. }) => return Ok(()),
            Ok(_) => {}
            Err(error) => return Err(error),
        }
    }
}
