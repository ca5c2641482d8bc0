//! Batches small reads and transactions of Consul's KV store. Those that arrive while a request to the cluster is in flight are sent
//! together in the next one. A request costs much more CPU time than one more key in it.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
};

use tenure_client::{
    Client, ClientError, Compare, Get, Txn,
    etcdserverpb::{RequestOp, TxnResponse, response_op::Response},
    mvccpb::KeyValue,
};
use tokio::{sync::oneshot, task::yield_now};
use tonic::Code;

use super::keys::VALUES;
use crate::problem::{Problem, Result};

/// Servers allow this many operations on each path through nested transactions.
pub(crate) const OPERATIONS_MAX: usize = 128;

/// This leaves room for three levels, or for three reads in each job.
const GROUP_LEN_MAX: usize = 40;

/// A client with its batches.
pub(super) struct BatchingClient {
    pub(super) client: Client,
    pub(super) reads: Arc<Batches>,
    pub(super) writes: Arc<Batches>,
}

impl BatchingClient {
    pub(super) fn new(client: Client) -> BatchingClient {
        BatchingClient { reads: Batches::new(client.clone()), writes: Batches::new(client.clone()), client }
    }
}

pub(super) struct Batches {
    client: Client,
    /// `None` while no request is in flight. The agent's connections limit it.
    waiting: Mutex<Option<VecDeque<Job>>>,
}

struct Job {
    operations: Vec<RequestOp>,
    key: Option<String>,
    reply: Reply,
    /// Further callers of the same read.
    other_replies: Vec<Reply>,
}

type Reply = oneshot::Sender<Result<TxnResponse>>;

impl Job {
    fn is_abandoned_read(&self) -> bool {
        self.key.is_none() && self.reply.is_closed() && self.other_replies.iter().all(Reply::is_closed)
    }

    fn answer(self, result: Result<TxnResponse>) {
        self.other_replies.into_iter().for_each(|reply| drop(reply.send(result.clone())));
        let _ = self.reply.send(result);
    }
}

impl Batches {
    fn new(client: Client) -> Arc<Batches> {
        Arc::new(Batches { client, waiting: Mutex::default() })
    }

    /// Up to three reads at one revision. They are not nested, because a transaction with a nested one always goes through the log.
    pub(super) async fn read(self: &Arc<Self>, reads: Vec<RequestOp>) -> Result<TxnResponse> {
        self.send(reads, None).await
    }

    /// The transaction may write only the records of this `key`, and must not depend on those of other keys.
    pub(super) async fn write(self: &Arc<Self>, txn: Txn, key: &str) -> Result<TxnResponse> {
        let TxnResponse { header, mut responses, .. } = self.send(vec![txn.into()], Some(key)).await?;
        match responses.pop().and_then(|part| part.response) {
            Some(Response::ResponseTxn(response)) => Ok(TxnResponse { header, ..response }),
            _ => Err(Problem::unavailable("the cluster has not answered a transaction")),
        }
    }

    async fn send(self: &Arc<Self>, operations: Vec<RequestOp>, key: Option<&str>) -> Result<TxnResponse> {
        let (reply, replied) = oneshot::channel();
        self.enqueue(Job { operations, key: key.map(str::to_owned), reply, other_replies: Vec::new() });
        replied.await.map_err(Problem::unavailable)?
    }

    fn enqueue(self: &Arc<Self>, job: Job) {
        let start = || {
            tokio::spawn(Arc::clone(self).run());
            VecDeque::new()
        };
        let mut waiting = self.waiting();
        let jobs = waiting.get_or_insert_with(start);
        match jobs.back_mut() {
            // A change wakes all queries for its key in a row. The read is still unsent, so it is linearizable for each of them.
            Some(last) if job.key.is_none() && last.operations == job.operations => {
                last.other_replies.push(job.reply)
            }
            _ => jobs.push_back(job),
        }
    }

    async fn run(self: Arc<Self>) {
        while let Some(jobs) = self.gather().await {
            match self.client.txn(txn(jobs.iter().flat_map(|job| job.operations.iter().cloned()))).await {
                Ok(TxnResponse { header, responses, succeeded }) => {
                    let mut parts = responses.into_iter();
                    for job in jobs {
                        let responses = parts.by_ref().take(job.operations.len()).collect();
                        job.answer(Ok(TxnResponse { header, responses, succeeded }));
                    }
                }
                // Nothing was applied, and the refusal may concern only one of them.
                Err(error) if jobs.len() > 1 && error.code().is_some() && !error.is_transient() => {
                    jobs.into_iter().for_each(|job| self.send_alone(job));
                }
                Err(error) => {
                    if error.is_transient() {
                        // Otherwise, each batch would wait for its own timeout after those before it.
                        let waiting = self.waiting().replace(VecDeque::new());
                        waiting.into_iter().flatten().for_each(|job| self.send_alone(job));
                    }
                    let problem = Problem::from(error);
                    jobs.into_iter().for_each(|job| job.answer(Err(problem.clone())));
                }
            }
        }
    }

    /// First lets the agent send its answers and read the requests that have arrived. It never waits for more.
    async fn gather(&self) -> Option<Vec<Job>> {
        let mut count = None;
        loop {
            yield_now().await;
            let now = self.waiting().as_ref().map(VecDeque::len);
            if now == count || now == Some(0) || now >= Some(GROUP_LEN_MAX) {
                return self.next();
            }
            count = now;
        }
    }

    fn next(&self) -> Option<Vec<Job>> {
        let mut waiting = self.waiting();
        let mut jobs = Vec::<Job>::new();
        while jobs.len() < GROUP_LEN_MAX
            && let Some(job) = waiting.as_mut()?.pop_front()
        {
            // A transaction cannot write a key twice.
            if job.key.is_some() && jobs.iter().any(|other| other.key == job.key) {
                self.send_alone(job);
            } else if !job.is_abandoned_read() {
                jobs.push(job);
            }
        }
        if jobs.is_empty() {
            *waiting = None;
            return None;
        }
        Some(jobs)
    }

    fn send_alone(&self, mut job: Job) {
        let client = self.client.clone();
        let txn = txn(job.operations.drain(..));
        tokio::spawn(async move { job.answer(client.txn(txn).await.map_err(Problem::from)) });
    }

    fn waiting(&self) -> MutexGuard<'_, Option<VecDeque<Job>>> {
        self.waiting.lock().expect("nothing panics while it is locked")
    }
}

pub(crate) fn txn(operations: impl IntoIterator<Item = RequestOp>) -> Txn {
    operations.into_iter().fold(Txn::new(), Txn::then)
}

/// Groups operations if there are more than servers allow in one transaction.
pub(super) fn grouped(operations: Vec<RequestOp>) -> Vec<RequestOp> {
    if operations.len() <= OPERATIONS_MAX {
        return operations;
    }
    groups(&operations).collect()
}

fn groups(operations: &[RequestOp]) -> impl Iterator<Item = RequestOp> {
    operations.chunks(GROUP_LEN_MAX).map(|group| txn(group.to_vec()).into())
}

/// A transaction that applies the operations only if all conditions hold. Otherwise, it does not succeed, or it fails with an error
/// that [`is_failed_guard`] recognizes.
///
/// Comparisons count toward [`OPERATIONS_MAX`] too. If there are too many for one path, *guards* share them: nested transactions next to
/// the operations. A guard cannot skip the operations. It reads a future revision instead, so the server refuses the whole request.
pub(super) fn conditional(conditions: &[Compare], operations: Vec<RequestOp>) -> Txn {
    let when = |conditions: &[Compare], txn| conditions.iter().cloned().fold(txn, Txn::when);
    if conditions.len() + GROUP_LEN_MAX <= OPERATIONS_MAX {
        return when(conditions, txn(grouped(operations)));
    }
    let guard = |some| when(some, Txn::new().otherwise(Get::key(VALUES).revision(i64::MAX))).into();
    txn(conditions.chunks(GROUP_LEN_MAX).map(guard).chain(groups(&operations)))
}

/// The other errors of a transaction with this code have a reason.
pub(super) fn is_failed_guard(error: &ClientError) -> bool {
    error.code() == Some(Code::OutOfRange) && error.reason().is_none()
}

/// The records that all reads of a transaction have returned.
pub(crate) fn all_records(response: TxnResponse) -> Vec<KeyValue> {
    let records = |part| match part {
        Response::ResponseRange(range) => range.kvs,
        Response::ResponseTxn(inner) => all_records(inner),
        Response::ResponsePut(_) | Response::ResponseDeleteRange(_) => Vec::new(),
    };
    response.responses.into_iter().filter_map(|part| part.response).flat_map(records).collect()
}

pub(crate) fn revision(response: &TxnResponse) -> i64 {
    response.header.unwrap_or_default().revision
}
