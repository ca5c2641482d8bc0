//! Runs Consul's operations as one transaction of the cluster: it reads their keys, plans the writes, and sends them on the condition that
//! the keys are unchanged.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use tenure_client::{
    Compare, Delete, Get, KeyRange, LeaseId, Put, Reason, Txn,
    etcdserverpb::{RequestOp, TxnResponse},
    mvccpb::KeyValue,
};
use tokio::time::Instant;

use super::{
    Store,
    batches::{BatchingClient, all_records, conditional, grouped, is_failed_guard, revision, txn},
    delays::Delay,
    entry::{Entry, Meta},
    keys::{self, HOLDER, META, SESSIONS},
    plan::{Failure, Operation, Plan, Refusal, Snapshot, Verb, decode},
    recent::RecordsGuard,
    session::SessionId,
};
use crate::problem::{Problem, Result};

/// How long a transaction is repeated while others change its keys.
const CONTENTION_TIME_MAX: Duration = Duration::from_secs(10);

/// A batch of such operations fits into a request, although each can have its value twice.
const BATCHED_BYTES_MAX: usize = 4096;

/// An operation that the caller sends as part of its own transaction.
pub(crate) struct Prepared<'a> {
    operations: &'a [Operation],
    snapshot: Snapshot,
    pub(crate) conditions: Vec<Compare>,
    pub(crate) writes: Vec<RequestOp>,
}

impl Store {
    /// Reads the key of an operation, and plans its writes. It must not acquire a lock or concern a tree.
    pub(crate) async fn prepare<'a>(
        &self,
        operation: &'a Operation,
    ) -> Result<Result<Prepared<'a>, Refusal>> {
        let operations = std::slice::from_ref(operation);
        let response = self.usual.reads.read(key_reads(operations)).await?;
        let read_at = revision(&response);
        let snapshot = snapshot(all_records(response));
        let mut plan = Plan::of(operations, &snapshot, i64::MAX);
        if let Some((_, refusal)) = plan.failures.pop() {
            return Ok(Err(refusal));
        }
        let (conditions, writes) = (conditions(operations, &snapshot, read_at), writes(&plan));
        Ok(Ok(Prepared { operations, snapshot, conditions, writes }))
    }

    /// The entries that Consul reports for an operation that was committed at this revision.
    pub(crate) fn results(&self, prepared: &Prepared, revision: i64) -> Vec<Entry> {
        Plan::of(prepared.operations, &prepared.snapshot, self.watches.note(revision)).results
    }

    /// Applies all operations or none. Returns the entries that Consul reports for them.
    pub(crate) async fn apply(&self, operations: &[Operation]) -> Result<Result<Vec<Entry>, Vec<Failure>>> {
        match self.apply_planned(operations).await {
            Err(problem) if problem.reason == Some(Reason::LockDelay) => {
                let locks =
                    operations.iter().enumerate().filter(|(_, operation)| operation.verb == Verb::Lock);
                Ok(Err(locks.map(|(place, lock)| (place, Refusal::lock_delay(&lock.key))).collect()))
            }
            applied => applied,
        }
    }

    async fn apply_planned(&self, operations: &[Operation]) -> Result<Result<Vec<Entry>, Vec<Failure>>> {
        if let Some(results) = self.apply_without_read(operations).await? {
            return Ok(Ok(results));
        }
        let trees = operations.iter().filter(|operation| operation.verb == Verb::GetTree);
        self.check_trees(trees.map(|operation| &*operation.key).collect()).await?;
        let is_read_only = !operations.iter().any(|operation| operation.verb.writes());
        let deadline = Instant::now() + CONTENTION_TIME_MAX;
        while Instant::now() < deadline {
            let trees = if is_read_only { tree_reads(operations) } else { Vec::new() };
            let reads = [key_reads(operations), trees].concat();
            let response = match batched_key(operations) {
                Some(_) => self.client_for(operations).reads.read(reads).await?,
                None => self.client_for(operations).client.txn(txn(grouped(reads))).await?,
            };
            let read_at = revision(&response);
            let snapshot = snapshot(all_records(response));
            let sessions = snapshot.values().filter(|record| record.key.starts_with(SESSIONS.as_bytes()));
            sessions.for_each(|record| self.recent.note_session(record));
            if self.start_due_delays(operations, &snapshot).await? {
                continue;
            }
            let plan = Plan::of(operations, &snapshot, i64::MAX);
            if !plan.failures.is_empty() {
                return Ok(Err(plan.failures));
            }
            if is_read_only || !plan.has_writes() && tree_reads(operations).is_empty() {
                return Ok(Ok(plan.results));
            }
            if let Some(results) = self.commit(operations, &plan, &snapshot, read_at, None).await? {
                return Ok(Ok(results));
            }
        }
        Err(Problem::unavailable("other requests change these keys all the time; nothing was written"))
    }

    /// Like [`Store::apply`] for one [`Verb::Set`]. It needs only one request if the key is not a lock, and keeps its flags.
    pub(crate) async fn set(&self, operation: Operation) -> Result<()> {
        let Operation { key, value, flags, .. } = &operation;
        let has_same_meta = match (Meta { flags: *flags, ..Meta::default() }).encode() {
            Some(meta) => Compare::value(keys::beside(key, META)).equal(meta),
            None => Compare::version(keys::beside(key, META)).equal(0),
        };
        let put = Txn::new().when(Compare::value(keys::value(key)).equal(value.clone()));
        let txn =
            Txn::new().when(has_same_meta).then(put.otherwise(Put::new(keys::value(key), value.clone())));
        let operations = [operation];
        if !self.write(txn, &operations).await?.succeeded {
            Box::pin(self.apply(&operations)).await?.expect("a plain write has no conditions");
        }
        Ok(())
    }

    /// Acquires or releases a lock that is still as the agent has last seen it. Otherwise, it writes nothing and returns `None`.
    async fn apply_without_read(&self, operations: &[Operation]) -> Result<Option<Vec<Entry>>> {
        let [Operation { verb: Verb::Lock | Verb::Unlock, key, session, .. }] = operations else {
            return Ok(None);
        };
        let Some(mut guard) = self.recent.lock(key).await else { return Ok(None) };
        let Some(mut records) = guard.clone() else { return Ok(None) };
        records.extend(session.parse().ok().and_then(|id: SessionId| self.recent.session(&id.key())));
        let snapshot = snapshot(records);
        let plan = Plan::of(operations, &snapshot, i64::MAX);
        if !plan.failures.is_empty() || !plan.has_writes() {
            return Ok(None);
        }
        // If the write fails, the next writer reads.
        *guard = None;
        // Nothing is known about a lock delay. At revision 0, there was none.
        self.commit(operations, &plan, &snapshot, 0, Some(guard)).await
    }

    /// Sends the writes of a plan. Returns `None` if its snapshot is outdated.
    async fn commit(
        &self,
        operations: &[Operation],
        plan: &Plan<'_>,
        snapshot: &Snapshot,
        read_at: i64,
        guard: Option<RecordsGuard>,
    ) -> Result<Option<Vec<Entry>>> {
        // No write depends on the content of a tree, so trees are read at the revision of the writes.
        let txn = conditional(
            &conditions(operations, snapshot, read_at),
            tree_reads(operations).into_iter().chain(writes(plan)).collect(),
        );
        let key = batched_key(operations);
        let queries = key.and_then(|key| self.own_writes.take_queries(key));
        match self.write(txn, operations).await {
            Ok(response) if response.succeeded => {
                let written_at = self.watches.note(revision(&response));
                let mut with_trees = self::snapshot(all_records(response));
                with_trees.extend(snapshot.clone());
                let mut written = Plan::of(operations, &with_trees, written_at);
                if let Some(entry) = key.and_then(|key| written.entries.remove(key)?) {
                    self.recent.note_lock(&entry.key, &entry.encode(), guard);
                    if let Some(queries) = queries {
                        queries.send_replace(Some(entry));
                    }
                }
                Ok(Some(written.results))
            }
            // A session has just ended.
            Err(problem) if problem.reason != Some(Reason::LeaseNotFound) => Err(problem),
            _ => Ok(None),
        }
    }

    fn client_for(&self, operations: &[Operation]) -> &BatchingClient {
        if operations.iter().any(|operation| operation.verb == Verb::Unlock) {
            &self.releases
        } else {
            &self.usual
        }
    }

    async fn write(&self, txn: Txn, operations: &[Operation]) -> Result<TxnResponse> {
        match batched_key(operations) {
            Some(key) => self.client_for(operations).writes.write(txn, key).await,
            None => match Box::pin(self.client_for(operations).client.txn(txn)).await {
                Err(error) if is_failed_guard(&error) => {
                    Ok(TxnResponse { succeeded: false, ..TxnResponse::default() })
                }
                response => Ok(response?),
            },
        }
    }

    /// Starts the delays of the wanted locks whose sessions have ended. Returns whether there were any.
    async fn start_due_delays(&self, operations: &[Operation], snapshot: &Snapshot) -> Result<bool> {
        let is_free = |key: &&str| decode(snapshot, keys::entry(key)).all(|entry| entry.session.is_none());
        let delays = lock_keys(operations)
            .into_iter()
            .filter(is_free)
            .filter_map(|key| snapshot.get(&keys::delay(key)));
        let due: Vec<_> = delays.filter(|record| !Delay::is_running(record)).collect();
        if !due.is_empty() {
            Box::pin(self.start_delays(&due)).await?;
        }
        Ok(!due.is_empty())
    }
}

/// The key of a single small operation, which can share a request with others.
fn batched_key(operations: &[Operation]) -> Option<&str> {
    let [Operation { verb, key, value, .. }] = operations else { return None };
    (!verb.is_for_tree() && key.len() + value.len() <= BATCHED_BYTES_MAX).then_some(key)
}

fn snapshot(records: Vec<KeyValue>) -> Snapshot {
    records.into_iter().map(|record| (record.key.clone(), record)).collect()
}

fn keys_of(operations: &[Operation], is_meant: fn(Verb) -> bool) -> BTreeSet<&str> {
    operations.iter().filter(|operation| is_meant(operation.verb)).map(|operation| &*operation.key).collect()
}

fn lock_keys(operations: &[Operation]) -> BTreeSet<&str> {
    keys_of(operations, |verb| verb == Verb::Lock)
}

fn key_reads(operations: &[Operation]) -> Vec<RequestOp> {
    let entries =
        keys_of(operations, |verb| !verb.is_for_tree()).into_iter().map(|key| Get::new(keys::entry(key)));
    let delays = lock_keys(operations).into_iter().map(|key| Get::key(keys::delay(key)));
    let locks = operations.iter().filter(|operation| operation.verb == Verb::Lock);
    let sessions = locks.filter_map(|lock| lock.session.parse().ok()).map(|id: SessionId| Get::key(id.key()));
    entries.chain(delays).chain(sessions).map(Into::into).collect()
}

fn tree_reads(operations: &[Operation]) -> Vec<RequestOp> {
    keys_of(operations, |verb| verb == Verb::GetTree)
        .into_iter()
        .map(|prefix| Get::new(keys::tree(prefix)).into())
        .collect()
}

/// Builds the comparisons that fail if a key has changed since the read. Each write to an entry writes both its value and its holder,
/// so comparing one of them is enough.
fn conditions(operations: &[Operation], snapshot: &Snapshot, read_at: i64) -> Vec<Compare> {
    let is_unchanged = |key| {
        let witness = Some(keys::beside(key, HOLDER)).filter(|holder| snapshot.contains_key(holder));
        let witness = witness.unwrap_or_else(|| keys::value(key));
        let written_at = snapshot.get(&witness).map_or(0, |record| record.mod_revision);
        Compare::mod_revision(witness).equal(written_at)
    };
    let mut conditions: Vec<_> =
        keys_of(operations, |verb| !verb.is_for_tree()).into_iter().map(is_unchanged).collect();
    // Another session may have acquired the key and ended since the read, which leaves a lock delay. One comparison covers the whole
    // range, because servers limit the number of comparisons.
    let locks = lock_keys(operations);
    if let Some((first, last)) = locks.first().zip(locks.last()) {
        let after_last = [&keys::delay(last)[..], b"\0"].concat();
        conditions.push(Compare::mod_revision(keys::delay(first)).less(read_at + 1).up_to(after_last));
    }
    conditions
}

fn writes(plan: &Plan) -> Vec<RequestOp> {
    // `None` deletes the record.
    let mut records = BTreeMap::<Bytes, Option<(Bytes, LeaseId)>>::new();
    let no_lease = LeaseId(0);
    for (key, entry) in &plan.entries {
        records.extend(["", META, HOLDER].map(|suffix| (keys::beside(key, suffix), None)));
        for record in entry.iter().flat_map(Entry::encode) {
            records.insert(record.key, Some((record.value, LeaseId(record.lease))));
        }
    }
    for (key, delay) in &plan.delays {
        records.insert(keys::delay(key), delay.as_ref().map(|delay| (delay.encode().into(), no_lease)));
    }
    // The records of delays stay, because the sessions of some may have ended.
    let gaps = plan.deleted_trees.iter().flat_map(|prefix| gaps(prefix, plan.entries.keys().copied()));
    let mut writes: Vec<RequestOp> = gaps.map(|gap| Delete::new(gap).into()).collect();
    writes.extend(records.into_iter().map(|(key, record)| match record {
        Some((value, lease)) => Put::new(key, value).lease(lease).into(),
        None => RequestOp::from(Delete::key(key)),
    }));
    writes
}

/// The parts of a tree between the entries of these keys, which must be in order. A transaction must not delete a key that it writes.
fn gaps<'a>(prefix: &str, written: impl Iterator<Item = &'a str>) -> Vec<KeyRange> {
    let KeyRange { key: mut start, range_end } = keys::tree(prefix);
    let mut gaps = Vec::new();
    for entry in written.filter(|key| key.starts_with(prefix)).map(keys::entry) {
        gaps.push(KeyRange::between(start, entry.key));
        start = entry.range_end;
    }
    gaps.push(KeyRange::between(start, range_end));
    gaps.retain(|gap| gap.key < gap.range_end);
    gaps
}
