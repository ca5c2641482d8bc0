//! The lock protocol: enters the queue of a lock, waits for the lock, and leaves the queue.
//!
//! A *claim* is an entry in this queue: a key on the lease of a session, or on a child of that lease. Claims are ordered by create
//! revision, which is also the fencing token. etcd's clients use the same keys, so all clients share one queue.

mod conversion;
mod waiting;

use std::{mem, time::Duration};

use bytes::Bytes;
use tenure_proto::{
    etcdserverpb::{TxnResponse, range_request::SortOrder, response_op::Response},
    mvccpb::KeyValue,
};
use tokio::{runtime, task::JoinSet, time};

use super::{
    queue::{Mode, below, by_age, is_in_queue, is_of_rw_mutex, key_of_chosen},
    queue_slot::{QueueSlot, UseGuards},
    session::Session,
};
use crate::{
    channel::{Client, Rules},
    claim_key::{claim_key, deletion},
    error::{ClientError, Reason},
    kv::{Compare, Delete, Get, KeyRange, Put, Txn, records},
    lease_id::LeaseId,
    panics::log,
    renew::loss::Loss,
    watch::{Notice, Watch},
};

/// Pause before retrying a request that no member could answer.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// With more names, the reads get a transaction of their own, because servers limit the number of operations.
const ENTRY_READ_NAMES_MAX: usize = 1;

/// Places in the queues for one or more names. One transaction creates all of them, so claims have the same order in all queues and never
/// wait for each other. Dropping this value gives them up.
pub(crate) struct Claim {
    pub(crate) session: Session,
    pub(crate) names: Vec<Bytes>,
    pub(crate) mode: Mode,
    /// The revision that created the keys. 0 until it is known.
    pub(crate) token: i64,
    /// What was in the queues when it entered, until that is used.
    entry_read: Option<Box<TxnResponse>>,
    slot: QueueSlot,
    in_use: UseGuards,
}

/// When a claim enters its queues.
#[derive(Clone, Copy)]
enum Entry {
    Always,
    IfFree { permits: usize },
}

/// The result of an attempt to enter.
enum Attempt {
    Entered { token: i64, read: Option<Box<TxnResponse>> },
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
        Claim { session, names, mode, token: 0, entry_read: None, slot, in_use }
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
        Claim {
            session,
            names,
            mode,
            token,
            entry_read: None,
            slot: QueueSlot::Inherited(lease),
            in_use: UseGuards::new(),
        }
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
            let entered = self.try_enter(&value, entry).await.map_err(|error| self.explain_denial(error));
            let refusal = entered.as_ref().err().filter(|error| error.reason() == Some(Reason::LocksWait));
            self.session.set_lock_wait(refusal.map(ToString::to_string));
            // After such a refusal, only the caller knows whether it still wants to wait.
            let may_repeat = refusal.is_none() && entered.as_ref().is_err_and(ClientError::is_transient);
            if may_repeat {
                self.expect_orphans();
            }
            match entered {
                Ok(Attempt::Entered { token, read }) => {
                    self.entry_read = read;
                    self.token = token;
                    return Ok(self);
                }
                Ok(Attempt::Blocked) => return Ok(self),
                Ok(Attempt::Again) => entry = Entry::Always,
                // If the request was applied anyway, the next attempt finds the keys.
                Err(_) if may_repeat && !self.session.remaining().is_zero() => {
                    time::sleep(PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// The server names only the first key that it has refused. A key in a queue is of no use, because it differs for each lease.
    fn explain_denial(&self, error: ClientError) -> ClientError {
        let prefixes = self.names.iter().map(|name| format!("{}/", String::from_utf8_lossy(name)));
        if error.missing_permission().is_some_and(|key| !prefixes.clone().any(|prefix| key.contains(&prefix)))
        {
            return error;
        }
        let queues: Vec<_> = prefixes.map(|prefix| format!("{prefix} --prefix")).collect();
        error.needing(format!("readwrite permission for {}", queues.join(" and ")))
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
        // The reads come before the puts, so they find only the keys ahead.
        let has_reads = self.names.len() <= ENTRY_READ_NAMES_MAX;
        let reads = if has_reads { self.read_queues(0, 1) } else { Txn::new() };
        // A late copy of this request must not change a key that exists.
        let mut txn = self.keys().fold(reads, |txn, key| {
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
            return Ok(Attempt::Entered {
                token: revision(&response),
                read: has_reads.then(|| Box::new(response)),
            });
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
            return Ok(if is_kept { Attempt::Entered { token, read: None } } else { Attempt::Again });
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

    /// Fails unless this claim exists now. A key that was overwritten without its lease is no longer a claim.
    pub(crate) async fn confirm(&self) -> Result<TxnResponse, Failure> {
        // A transaction without a read would be serializable, so its result could be out of date.
        let own = Get::key(claim_key(&self.names[0], self.lease())).count_only();
        let txn =
            self.keys().fold(Txn::new(), |txn, key| txn.when(Compare::lease(key).equal(self.lease().0)));
        self.if_claim_exists(txn.then(own)).await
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
            () = self.gone() => {
                log!(warn, names = ?self.names, token = self.token, "a lock was lost, because its key was deleted");
                Loss::Unclaimed { id: self.session.id() }
            }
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
