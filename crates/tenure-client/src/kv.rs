//! Requests about keys. Each request is a value: the same `Put` can be sent alone or as part of a transaction, and can be tested without a
//! server.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use bytes::Bytes;
use tenure_proto::etcdserverpb::{
    self as pb, compare, kv_client::KvClient, range_request::SortOrder, range_request::SortTarget,
    request_op, response_op,
};
use tenure_proto::{leases::CallWait, mvccpb::KeyValue};

use crate::{
    channel::{CallChannel, Client, MESSAGE_BYTES_MAX, Repeat, Rules},
    clock::Deadline,
    error::{ClientError, Reason},
    lease_id::LeaseId,
};

/// A range of keys, in etcd's encoding: an empty end means a single key, and an end of one zero byte means "all following keys".
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key of the range.
    pub key: Bytes,
    /// The first key after the range, or one of the two special values above.
    pub range_end: Bytes,
}

const NO_END: Bytes = Bytes::from_static(b"\0");

impl KeyRange {
    /// Exactly this key.
    pub fn one(key: impl Into<Bytes>) -> KeyRange {
        KeyRange { key: key.into(), range_end: Bytes::new() }
    }

    /// From `key` up to, but not including, `range_end`.
    pub fn between(key: impl Into<Bytes>, range_end: impl Into<Bytes>) -> KeyRange {
        KeyRange { key: key.into(), range_end: range_end.into() }
    }

    /// All keys that start with `prefix`. An empty prefix selects all keys.
    pub fn prefix(prefix: impl Into<Bytes>) -> KeyRange {
        let prefix = prefix.into();
        if prefix.is_empty() {
            return KeyRange::all();
        }
        // The range ends at the first key without the prefix. To get it, drop trailing 0xff bytes and increment the last byte.
        let mut end = prefix.to_vec();
        while let Some(last) = end.pop() {
            if last < u8::MAX {
                end.push(last + 1);
                return KeyRange { key: prefix, range_end: end.into() };
            }
        }
        KeyRange { key: prefix, range_end: NO_END }
    }

    /// `key` and all keys after it.
    pub fn from(key: impl Into<Bytes>) -> KeyRange {
        let key = key.into();
        // An empty key is refused by servers; the zero byte is the first key that can exist.
        KeyRange { key: if key.is_empty() { NO_END } else { key }, range_end: NO_END }
    }

    /// All keys of the store.
    pub fn all() -> KeyRange {
        KeyRange::from(Bytes::new())
    }
}

/// A request to write one key. Send it with [`Client::put`], or add it to a [`Txn`].
#[derive(Debug, Clone, PartialEq)]
#[must_use = "a request does nothing until a client sends it"]
pub struct Put(pb::PutRequest);

impl Put {
    /// Creates or overwrites the key. By default, the key has no lease afterwards, even if it had one before.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Put {
        Put(pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() })
    }

    /// Attaches the key to a lease. When the lease ends, the key is deleted.
    pub fn lease(mut self, id: LeaseId) -> Put {
        self.0.lease = id.0;
        self
    }

    /// Also return the previous value.
    pub fn prev_kv(mut self) -> Put {
        self.0.prev_kv = true;
        self
    }

    /// Changes only the lease. The request fails with [`Reason::KeyNotFound`] if the key does not exist.
    pub fn ignore_value(mut self) -> Put {
        self.0.ignore_value = true;
        self.0.value = Bytes::new();
        self
    }

    /// Changes only the value. The request fails with [`Reason::KeyNotFound`] if the key does not exist.
    pub fn ignore_lease(mut self) -> Put {
        self.0.ignore_lease = true;
        self.0.lease = 0;
        self
    }
}

/// A request to read keys. Send it with [`Client::get`], or add it to a [`Txn`]. By default, the read is linearizable: it sees all writes
/// that were acknowledged before it.
#[derive(Debug, Clone, PartialEq)]
#[must_use = "a request does nothing until a client sends it"]
pub struct Get(pb::RangeRequest);

impl Get {
    /// Reads all keys in the range.
    pub fn new(range: KeyRange) -> Get {
        let KeyRange { key, range_end } = range;
        Get(pb::RangeRequest { key, range_end, ..Default::default() })
    }

    /// Reads one key.
    pub fn key(key: impl Into<Bytes>) -> Get {
        Get::new(KeyRange::one(key))
    }

    /// Reads all keys that start with `prefix`.
    pub fn prefix(prefix: impl Into<Bytes>) -> Get {
        Get::new(KeyRange::prefix(prefix))
    }

    /// Reads as of this revision. The default, 0, is the latest one. A compacted revision fails with [`Reason::Compacted`].
    pub fn revision(mut self, revision: i64) -> Get {
        self.0.revision = revision;
        self
    }

    /// Returns at most this many keys. The default, 0, is no limit. The field `more` of the response tells whether keys were left out.
    pub fn limit(mut self, limit: i64) -> Get {
        self.0.limit = limit;
        self
    }

    /// Sorts the keys before the limit applies. The default is ascending by key.
    pub fn sort(mut self, target: SortTarget, order: SortOrder) -> Get {
        self.0.sort_target = target.into();
        self.0.sort_order = order.into();
        self
    }

    /// Returns the keys without their values.
    pub fn keys_only(mut self) -> Get {
        self.0.keys_only = true;
        self
    }

    /// Returns only the number of keys, in the field `count` of the response.
    pub fn count_only(mut self) -> Get {
        self.0.count_only = true;
        self
    }

    /// Reads only the keys that were created up to this revision.
    pub fn created_until(mut self, revision: i64) -> Get {
        self.0.max_create_revision = revision;
        self
    }

    /// Reads the data of the connected member. This works without a leader, but the data may be out of date.
    pub fn serializable(mut self) -> Get {
        self.0.serializable = true;
        self
    }

    /// Whether it may return many keys.
    fn is_bulk(&self) -> bool {
        const KEY_COUNT_MAX: i64 = 100;
        !self.0.range_end.is_empty() && !self.0.count_only && !(1..=KEY_COUNT_MAX).contains(&self.0.limit)
    }
}

/// A request to delete keys. Send it with [`Client::delete`], or add it to a [`Txn`].
#[derive(Debug, Clone, PartialEq)]
#[must_use = "a request does nothing until a client sends it"]
pub struct Delete(pb::DeleteRangeRequest);

impl Delete {
    /// Deletes all keys in the range.
    pub fn new(range: KeyRange) -> Delete {
        let KeyRange { key, range_end } = range;
        Delete(pb::DeleteRangeRequest { key, range_end, prev_kv: false })
    }

    /// Deletes one key.
    pub fn key(key: impl Into<Bytes>) -> Delete {
        Delete::new(KeyRange::one(key))
    }

    /// Also returns the deleted keys with their values.
    pub fn prev_kv(mut self) -> Delete {
        self.0.prev_kv = true;
        self
    }
}

/// A comparison of a transaction: `Compare::version("k").equal(0)`, or `equal("text")` for a value.
#[derive(Debug, Clone, PartialEq)]
#[must_use = "a condition does nothing until it is passed to `Txn::when`"]
pub struct Compare(pb::Compare);

/// A comparison without its operator yet; see [`Compare`].
#[derive(Debug, Clone)]
#[must_use = "a condition does nothing until it is passed to `Txn::when`"]
pub struct Subject<V> {
    key: Bytes,
    target: compare::CompareTarget,
    union: fn(V) -> compare::TargetUnion,
}

impl Compare {
    /// Compares the version of the key. It is 1 for a new key, grows with each write, and is 0 if the key does not exist.
    pub fn version(key: impl Into<Bytes>) -> Subject<i64> {
        Subject {
            key: key.into(),
            target: compare::CompareTarget::Version,
            union: compare::TargetUnion::Version,
        }
    }

    /// Compares the revision that created the key. It is 0 if the key does not exist.
    pub fn create_revision(key: impl Into<Bytes>) -> Subject<i64> {
        Subject {
            key: key.into(),
            target: compare::CompareTarget::Create,
            union: compare::TargetUnion::CreateRevision,
        }
    }

    /// Compares the revision that last wrote the key. It is 0 if the key does not exist.
    pub fn mod_revision(key: impl Into<Bytes>) -> Subject<i64> {
        Subject {
            key: key.into(),
            target: compare::CompareTarget::Mod,
            union: compare::TargetUnion::ModRevision,
        }
    }

    /// Compares the ID of the key's lease. It is 0 if the key has no lease or does not exist.
    pub fn lease(key: impl Into<Bytes>) -> Subject<i64> {
        Subject { key: key.into(), target: compare::CompareTarget::Lease, union: compare::TargetUnion::Lease }
    }

    /// Compares the value of the key, byte by byte. If the key does not exist, the comparison is false with every operator.
    pub fn value(key: impl Into<Bytes>) -> Subject<Bytes> {
        Subject { key: key.into(), target: compare::CompareTarget::Value, union: compare::TargetUnion::Value }
    }

    /// The lease is active: it exists, is not late, and does not wait for the resource that it was granted with. On etcd and older versions
    /// of Tenure, this never holds.
    pub fn lease_is_active(id: LeaseId) -> Compare {
        Compare::lease_has_left(id, Duration::ZERO)
    }

    /// The lease is active, and has more than this time left when the cluster applies the transaction.
    pub fn lease_has_left(id: LeaseId, time: Duration) -> Compare {
        Compare::version(format!("\0lease/{id}")).greater(i64::try_from(time.as_millis()).unwrap_or(i64::MAX))
    }

    /// Extends the comparison to a range: it must hold for all keys up to, but not including, `range_end`.
    pub fn up_to(mut self, range_end: impl Into<Bytes>) -> Compare {
        self.0.range_end = range_end.into();
        self
    }
}

impl<V> Subject<V> {
    /// Completes the comparison with an operator that is chosen at run time.
    pub fn is(self, result: compare::CompareResult, value: impl Into<V>) -> Compare {
        Compare(pb::Compare {
            result: result.into(),
            target: self.target.into(),
            key: self.key,
            target_union: Some((self.union)(value.into())),
            range_end: Bytes::new(),
        })
    }

    /// True if the compared field equals `value`.
    pub fn equal(self, value: impl Into<V>) -> Compare {
        self.is(compare::CompareResult::Equal, value)
    }

    /// True if the compared field differs from `value`.
    pub fn not_equal(self, value: impl Into<V>) -> Compare {
        self.is(compare::CompareResult::NotEqual, value)
    }

    /// True if the compared field is greater than `value`.
    pub fn greater(self, value: impl Into<V>) -> Compare {
        self.is(compare::CompareResult::Greater, value)
    }

    /// True if the compared field is less than `value`.
    pub fn less(self, value: impl Into<V>) -> Compare {
        self.is(compare::CompareResult::Less, value)
    }
}

/// A transaction: `Txn::new().when(…).then(…).otherwise(…)`. Each method can be called repeatedly to add more.
#[derive(Debug, Clone, Default, PartialEq)]
#[must_use = "a request does nothing until a client sends it"]
pub struct Txn(pb::TxnRequest, Locks);

/// The locks that a transaction depends on.
#[derive(Debug, Clone, Default, PartialEq)]
struct Locks {
    /// When the first of them may end.
    deadline: Option<Deadline>,
    at_least: Duration,
    /// The conditions that their claims exist. The transaction has them too, in case it is nested in another.
    guards: Vec<pb::Compare>,
    /// The session of the last one.
    session: Option<LeaseId>,
    /// One of them was already lost when it was added. The cluster may still have its claim.
    is_lost: bool,
}

impl Txn {
    /// Makes the conditions of `guards` those of a lock of this session.
    pub(crate) fn guarded(mut self, guards: Txn, session: LeaseId) -> Txn {
        self.0.compare.extend_from_slice(&guards.0.compare);
        self.1.guards.extend(guards.0.compare);
        self.1.session = Some(session);
        self
    }

    /// An empty transaction. Without conditions, it always succeeds.
    pub fn new() -> Txn {
        Txn::default()
    }

    /// Adds a condition. The transaction succeeds if all its conditions are true.
    pub fn when(mut self, condition: Compare) -> Txn {
        self.0.compare.push(condition.0);
        self
    }

    /// Adds an operation that runs if all conditions are true: a [`Put`], a [`Get`], a [`Delete`] or another transaction.
    pub fn then(mut self, operation: impl Into<pb::RequestOp>) -> Txn {
        self.0.success.push(operation.into());
        self
    }

    /// Adds an operation that runs if any condition is false.
    pub fn otherwise(mut self, operation: impl Into<pb::RequestOp>) -> Txn {
        self.0.failure.push(operation.into());
        self
    }

    pub(crate) fn until(mut self, deadline: Deadline) -> Txn {
        self.1.is_lost |= deadline.has_passed();
        self.1.deadline = Some(self.1.deadline.map_or(deadline, |other| other.min(deadline)));
        self
    }

    /// [`Client::txn`] refuses the transaction, without sending it, if a lock given to [`Txn::held`] lasts for less than this. Renewals
    /// after that call do not count, so build the transaction just before you send it. Transactions inside others are not checked.
    ///
    /// # Panics
    ///
    /// If no lock was given before.
    pub fn with_at_least(mut self, remaining: Duration) -> Txn {
        assert!(self.1.deadline.is_some(), "call `held` first: the transaction depends on no lock");
        self.1.at_least = remaining;
        self
    }

    /// Whether the transaction can change data. If not, it can be retried.
    fn is_read_only(txn: &pb::TxnRequest) -> bool {
        txn.success.iter().chain(&txn.failure).all(|op| match &op.request {
            Some(request_op::Request::RequestRange(_)) | None => true,
            Some(request_op::Request::RequestTxn(inner)) => Txn::is_read_only(inner),
            Some(request_op::Request::RequestPut(_) | request_op::Request::RequestDeleteRange(_)) => false,
        })
    }
}

macro_rules! operation {
    ($builder:ty, $request:ty, $variant:ident) => {
        impl From<$builder> for $request {
            fn from(builder: $builder) -> $request {
                builder.0
            }
        }

        impl From<$builder> for pb::RequestOp {
            fn from(builder: $builder) -> pb::RequestOp {
                pb::RequestOp { request: Some(request_op::Request::$variant(builder.0)) }
            }
        }
    };
}

operation!(Put, pb::PutRequest, RequestPut);
operation!(Get, pb::RangeRequest, RequestRange);
operation!(Delete, pb::DeleteRangeRequest, RequestDeleteRange);
operation!(Txn, pb::TxnRequest, RequestTxn);

const TXN: &str = "/etcdserverpb.KV/Txn";

fn kv(channel: CallChannel) -> KvClient<CallChannel> {
    KvClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

impl Client {
    /// Writes a key. The write has an ID, by which the cluster applies it at most once. So if a member fails, the client retries it.
    ///
    /// The outcome is [unknown](ClientError::is_unknown) only after the request timeout, or with etcd, which has no such IDs.
    pub async fn put(&self, put: Put) -> Result<pb::PutResponse, ClientError> {
        self.unary(Rules::WRITE_WITH_ID, |channel| channel.unary("/etcdserverpb.KV/Put", &put.0)).await
    }

    /// Reads keys. A missing key is no error: the response then has no `kvs`. If a member fails, the client retries within the request
    /// timeout.
    pub async fn get(&self, get: Get) -> Result<pb::RangeResponse, ClientError> {
        // A large response takes more CPU time on a stream, because it is split into parts and joined again.
        let ordinary = get.is_bulk().then(|| self.without_multiplexing());
        let client = ordinary.as_ref().unwrap_or(self);
        let rules = if get.is_bulk() { Rules::BULK_READ } else { Repeat::Harmless.into() };
        client.unary(rules, |channel| channel.unary("/etcdserverpb.KV/Range", &get.0)).await
    }

    /// Like [`Client::get`], but `None` if the response is larger than `bytes_max`. The client then does not receive it, so that a range with
    /// unexpectedly large values cannot exhaust its memory.
    pub async fn get_at_most(
        &self,
        get: Get,
        bytes_max: usize,
    ) -> Result<Option<pb::RangeResponse>, ClientError> {
        // Not multiplexed, because only an ordinary call tells the size before the response arrives.
        let answer = self.unary(Repeat::Harmless, |channel| {
            let get = get.0.clone();
            async move { kv(channel).max_decoding_message_size(bytes_max).range(get).await }
        });
        match answer.await {
            Err(error) if error.reason() == Some(Reason::ResponseTooLarge) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Deletes keys. A missing key is no error: the response tells how many were deleted. Retries are as for [`Client::put`].
    pub async fn delete(&self, delete: Delete) -> Result<pb::DeleteRangeResponse, ClientError> {
        self.unary(Rules::WRITE_WITH_ID, |channel| channel.unary("/etcdserverpb.KV/DeleteRange", &delete.0))
            .await
    }

    /// Runs a transaction atomically. A false condition is no error, so check the field `succeeded` of the response.
    ///
    /// A transaction that only reads is retried like [`Client::get`], and any other like [`Client::put`]. Fails with
    /// [`ClientError::LockLost`] if a [lock](Txn::held) is lost, and with [`ClientError::TooLate`] if one has less time left than
    /// [`Txn::with_at_least`] requires. Neither branch runs then.
    pub async fn txn(&self, Txn(mut request, locks): Txn) -> Result<pb::TxnResponse, ClientError> {
        let Locks { deadline, at_least, guards, session, is_lost } = locks;
        if let Some(remaining) = deadline.map(|deadline| deadline.remaining())
            && remaining < at_least
        {
            return Err(ClientError::TooLate { remaining, at_least });
        }
        let Some(session) = session else {
            return self.txn_by(Rules::WRITE_WITH_ID, Txn(request, Locks::default())).await;
        };
        if is_lost {
            return Err(ClientError::LockLost { id: session });
        }
        request.compare.retain(|compare| !guards.contains(compare));
        let mut guarded = Txn::new().then(Txn(request, Locks::default()));
        guarded.0.compare = guards;
        let pb::TxnResponse { header, mut responses, .. } =
            self.txn_by(Rules::WRITE_WITH_ID, guarded).await?;
        match responses.pop().and_then(|op| op.response) {
            Some(response_op::Response::ResponseTxn(inner)) => Ok(pb::TxnResponse { header, ..inner }),
            _ => Err(ClientError::LockLost { id: session }),
        }
    }

    /// The rules apply if the transaction writes.
    pub(crate) async fn txn_by(&self, rules: Rules, txn: Txn) -> Result<pb::TxnResponse, ClientError> {
        let rules = if Txn::is_read_only(&txn.0) { Repeat::Harmless.into() } else { rules };
        self.unary(rules, |channel| channel.unary(TXN, &txn.0)).await
    }

    /// Runs a transaction that only reads, once a key has changed or the wait has timed out. After `None`, the caller must use a watch.
    pub(crate) async fn txn_after(&self, wait: CallWait, txn: Txn) -> Option<pb::TxnResponse> {
        self.read_after(wait, TXN, &txn.0).await
    }

    /// Sends a transaction that may be applied several times. Also returns whether another attempt may have been applied, or may be later.
    pub(crate) async fn hedged_txn(&self, txn: Txn) -> (Result<pb::TxnResponse, ClientError>, bool) {
        let is_repeated = AtomicBool::new(false);
        let response = self.unary(Rules::HEDGED_WRITE, |channel| {
            is_repeated.fetch_or(channel.is_repeat, Ordering::Relaxed);
            channel.unary(TXN, &txn.0)
        });
        (response.await, is_repeated.into_inner())
    }

    /// Deletes the history before this revision. `physical` waits until the space is free.
    pub async fn compact(
        &self,
        revision: i64,
        physical: bool,
    ) -> Result<pb::CompactionResponse, ClientError> {
        self.unary(Rules::WRITE_WITH_ID, |channel| async move {
            kv(channel).compact(pb::CompactionRequest { revision, physical }).await
        })
        .await
    }
}

/// The keys that a read in a transaction returned. `place` is the index of the read in the branch that ran, from 0. The result is empty if
/// that operation is not a read.
pub fn records(response: &pb::TxnResponse, place: usize) -> &[KeyValue] {
    match response.responses.get(place).and_then(|op| op.response.as_ref()) {
        Some(response_op::Response::ResponseRange(range)) => &range.kvs,
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_is_the_first_key_without_it() {
        assert_eq!(KeyRange::prefix("ab"), KeyRange::between("ab", "ac"));
        assert_eq!(
            KeyRange::prefix(&b"a\xff\xff"[..]),
            KeyRange { key: Bytes::from_static(b"a\xff\xff"), range_end: Bytes::from_static(b"b") }
        );
        assert_eq!(KeyRange::prefix(&b"\xff"[..]).range_end, NO_END);
        assert_eq!(KeyRange::prefix(""), KeyRange::between(NO_END, NO_END));
    }

    #[test]
    fn a_transaction_is_built_in_the_order_of_its_calls() {
        let txn = Txn::new()
            .when(Compare::create_revision("k").equal(0))
            .when(Compare::value("v").not_equal("x").up_to("w"))
            .then(Put::new("k", "1").lease(LeaseId(7)))
            .then(Get::key("k"))
            .otherwise(Delete::new(KeyRange::prefix("k")));
        let request = pb::TxnRequest::from(txn);
        assert_eq!(request.compare.len(), 2);
        assert_eq!(request.compare[0].target(), compare::CompareTarget::Create);
        assert_eq!(request.compare[1].range_end, "w");
        assert_eq!(request.compare[1].result(), compare::CompareResult::NotEqual);
        assert!(matches!(
            &request.success[0].request,
            Some(request_op::Request::RequestPut(put)) if put.lease == 7
        ));
        assert!(matches!(&request.failure[0].request, Some(request_op::Request::RequestDeleteRange(_))));
    }

    #[test]
    #[should_panic = "the transaction depends on no lock"]
    fn only_a_transaction_with_a_lock_can_need_time() {
        let _ = Txn::new().with_at_least(Duration::from_secs(1));
    }

    #[test]
    fn only_a_transaction_without_writes_may_be_repeated() {
        let read = Txn::new().then(Get::key("k")).otherwise(Txn::new().then(Get::key("l")));
        assert!(Txn::is_read_only(&read.0));
        let write = Txn::new().then(Txn::new().otherwise(Put::new("k", "v")));
        assert!(!Txn::is_read_only(&write.0));
    }
}
