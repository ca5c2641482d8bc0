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
};
use tokio::time::Instant;

use super::{
    Store,
    batches::{all_records, grouped, revision},
    delays::Delay,
    entry::{Entry, Meta},
    keys::{self, HOLDER, META},
    plan::{Failure, Operation, Plan, Snapshot, Verb, decode},
    session::SessionId,
};
use crate::serve::problem::{Problem, Result};

/// How long a transaction is repeated while others change its keys.
const CONTENTION_TIME_MAX: Duration = Duration::from_secs(10);

/// A batch of such operations fits into a request, although each can have its value twice.
const BATCHED_BYTES_MAX: usize = 4096;

impl Store {
    /// Applies all operations or none. Returns the entries that Consul reports for them.
    pub(in crate::serve) async fn apply(
        &self,
        operations: &[Operation],
    ) -> Result<Result<Vec<Entry>, Vec<Failure>>> {
        let is_read_only = !operations.iter().any(|operation| operation.verb.writes());
        let deadline = Instant::now() + CONTENTION_TIME_MAX;
        while Instant::now() < deadline {
            let trees = if is_read_only { tree_reads(operations) } else { Vec::new() };
            let read =
                grouped([key_reads(operations), trees].concat()).into_iter().fold(Txn::new(), Txn::then);
            let response = self.send(read, operations, false).await?;
            let read_at = revision(&response);
            let mut snapshot = snapshot(response);
            if self.start_due_delays(operations, &snapshot).await? {
                continue;
            }
            let plan = Plan::of(operations, &snapshot, i64::MAX);
            let trees = if is_read_only { Vec::new() } else { tree_reads(operations) };
            if !plan.failures.is_empty() {
                return Ok(Err(plan.failures));
            }
            if !plan.has_writes() && trees.is_empty() {
                return Ok(Ok(plan.results));
            }
            // No write depends on the content of a tree, so trees are read at the revision of the writes.
            let txn = conditions(operations, &snapshot, read_at).into_iter().fold(Txn::new(), Txn::when);
            let txn = grouped([trees, writes(&plan)].concat()).into_iter().fold(txn, Txn::then);
            match self.send(txn, operations, true).await {
                Ok(response) if response.succeeded => {
                    let written_at = self.watches.note(revision(&response));
                    snapshot.extend(self::snapshot(response));
                    return Ok(Ok(Plan::of(operations, &snapshot, written_at).results));
                }
                // A session has just ended.
                Err(problem) if problem.reason != Some(Reason::LeaseNotFound) => return Err(problem),
                _ => {}
            }
        }
        Err(Problem::unavailable("other requests change these keys all the time; nothing was written"))
    }

    /// Like [`Store::apply`] for one [`Verb::Set`]. It needs only one request if the key is not a lock, and keeps its flags.
    pub(in crate::serve) async fn set(&self, operation: Operation) -> Result<()> {
        let Operation { key, value, flags, .. } = &operation;
        let has_same_meta = match (Meta { flags: *flags, ..Meta::default() }).encode() {
            Some(meta) => Compare::value(keys::beside(key, META)).equal(meta),
            None => Compare::version(keys::beside(key, META)).equal(0),
        };
        let put = Txn::new().when(Compare::value(keys::value(key)).equal(value.clone()));
        let txn =
            Txn::new().when(has_same_meta).then(put.otherwise(Put::new(keys::value(key), value.clone())));
        let operations = [operation];
        if !self.send(txn, &operations, true).await?.succeeded {
            self.apply(&operations).await?.expect("a plain write has no conditions");
        }
        Ok(())
    }

    async fn send(&self, txn: Txn, operations: &[Operation], writes: bool) -> Result<TxnResponse> {
        match operations {
            [Operation { verb, key, value, .. }]
                if !verb.is_for_tree() && key.len() + value.len() <= BATCHED_BYTES_MAX =>
            {
                match writes {
                    true => self.writes.send(txn, Some(key)).await,
                    false => self.reads.send(txn, None).await,
                }
            }
            _ => Ok(self.client.txn(txn).await?),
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
            self.start_delays(&due).await?;
        }
        Ok(!due.is_empty())
    }
}

fn snapshot(response: TxnResponse) -> Snapshot {
    all_records(response).into_iter().map(|record| (record.key.clone(), record)).collect()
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

/// They hold if a new snapshot would give the same plan. Each write to an entry also writes its value.
fn conditions(operations: &[Operation], snapshot: &Snapshot, read_at: i64) -> Vec<Compare> {
    let (mut conditions, mut holders) = (Vec::new(), BTreeMap::new());
    for key in keys_of(operations, |verb| !verb.is_for_tree()) {
        let (value, holder) = (keys::value(key), keys::beside(key, HOLDER));
        let written_at = snapshot.get(&value).map_or(0, |record| record.mod_revision);
        conditions.push(Compare::mod_revision(value).equal(written_at));
        // All keys of a session end together.
        holders.extend(snapshot.get(&holder).map(|record| (record.lease, holder)));
    }
    conditions.extend(holders.into_values().map(|holder| Compare::version(holder).greater(0)));
    // Another session may have come and gone with the key. One range needs only one of the conditions that servers allow.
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
        let session = entry.as_ref().and_then(|entry| entry.session);
        let is_ephemeral = entry.as_ref().is_some_and(|entry| entry.is_ephemeral);
        let lease = session.filter(|_| is_ephemeral).map_or(no_lease, SessionId::lease);
        let meta = entry.as_ref().and_then(|entry| entry.meta().encode());
        records.insert(keys::value(key), entry.as_ref().map(|entry| (entry.value.clone(), lease)));
        records.insert(keys::beside(key, META), meta.map(|meta| (meta.into(), lease)));
        records.insert(keys::beside(key, HOLDER), session.map(|id| (id.to_string().into(), id.lease())));
    }
    for (key, delay) in &plan.delays {
        records.insert(keys::delay(key), delay.as_ref().map(|delay| (delay.encode().into(), no_lease)));
    }
    let trees = plan
        .deleted_trees
        .iter()
        .flat_map(|prefix| [keys::tree(prefix), KeyRange::prefix(keys::delay(prefix))]);
    let mut writes: Vec<RequestOp> =
        trees.flat_map(|tree| gaps(tree, &records)).map(|gap| Delete::new(gap).into()).collect();
    writes.extend(records.into_iter().map(|(key, record)| match record {
        Some((value, lease)) => Put::new(key, value).lease(lease).into(),
        None => RequestOp::from(Delete::key(key)),
    }));
    writes
}

/// The parts of a range between these keys. A transaction must not delete a key that it writes.
fn gaps<T>(KeyRange { key: mut start, range_end }: KeyRange, keys: &BTreeMap<Bytes, T>) -> Vec<KeyRange> {
    let mut gaps = Vec::new();
    for (key, _) in keys.range(start.clone()..range_end.clone()) {
        gaps.push(KeyRange::between(start, key.clone()));
        start = [&key[..], b"\0"].concat().into();
    }
    gaps.push(KeyRange::between(start, range_end));
    gaps.retain(|gap| gap.key < gap.range_end);
    gaps
}
