//! Sends the small transactions that arrive during a request together in the next one. A request costs agent and server much more CPU time
//! than one more key in it.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
};

use tenure_client::{
    Client, Txn,
    etcdserverpb::{RequestOp, TxnResponse, response_op::Response},
    mvccpb::KeyValue,
};
use tokio::sync::oneshot;

use crate::serve::problem::{Problem, Result};

/// Servers allow 128 operations on each path through nested transactions. This leaves room for three levels.
const OPERATIONS_MAX: usize = 40;

pub(super) struct Batches {
    client: Client,
    /// `None` while no request is in flight. The agent's connections limit it.
    waiting: Mutex<Option<VecDeque<Job>>>,
}

struct Job {
    txn: Txn,
    key: Option<String>,
    reply: oneshot::Sender<Result<TxnResponse>>,
}

impl Batches {
    pub(super) fn new(client: Client) -> Arc<Batches> {
        Arc::new(Batches { client, waiting: Mutex::default() })
    }

    /// The transaction may write only the records of this `key`, and must not depend on those of other keys.
    pub(super) async fn send(self: &Arc<Self>, txn: Txn, key: Option<&str>) -> Result<TxnResponse> {
        let (reply, replied) = oneshot::channel();
        let job = Job { txn, key: key.map(str::to_owned), reply };
        let start = || {
            tokio::spawn(Arc::clone(self).run());
            VecDeque::new()
        };
        self.waiting().get_or_insert_with(start).push_back(job);
        replied.await.map_err(Problem::unavailable)?
    }

    async fn run(self: Arc<Self>) {
        while let Some(jobs) = self.next() {
            let all = jobs.iter().fold(Txn::new(), |all, job| all.then(job.txn.clone()));
            match self.client.txn(all).await {
                Ok(TxnResponse { header, responses, .. }) => {
                    for (job, part) in jobs.into_iter().zip(responses) {
                        let Some(Response::ResponseTxn(response)) = part.response else { continue };
                        let _ = job.reply.send(Ok(TxnResponse { header, ..response }));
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
                    jobs.into_iter().for_each(|job| drop(job.reply.send(Err(problem.clone()))));
                }
            }
        }
    }

    fn next(&self) -> Option<Vec<Job>> {
        let (mut waiting, mut jobs) = (self.waiting(), Vec::<Job>::new());
        while jobs.len() < OPERATIONS_MAX
            && let Some(job) = waiting.as_mut()?.pop_front()
        {
            // A transaction cannot write a key twice.
            if job.key.is_some() && jobs.iter().any(|other| other.key == job.key) {
                self.send_alone(job);
            } else {
                jobs.push(job);
            }
        }
        if jobs.is_empty() {
            *waiting = None;
            return None;
        }
        Some(jobs)
    }

    fn send_alone(&self, Job { txn, reply, .. }: Job) {
        let client = self.client.clone();
        tokio::spawn(async move { drop(reply.send(client.txn(txn).await.map_err(Problem::from))) });
    }

    fn waiting(&self) -> MutexGuard<'_, Option<VecDeque<Job>>> {
        self.waiting.lock().expect("nothing panics while it is locked")
    }
}

/// Groups operations, so that there can be more than servers allow in one transaction.
pub(super) fn grouped(operations: Vec<RequestOp>) -> Vec<RequestOp> {
    if operations.len() <= OPERATIONS_MAX {
        return operations;
    }
    let group = |group: &[RequestOp]| group.iter().cloned().fold(Txn::new(), Txn::then).into();
    operations.chunks(OPERATIONS_MAX).map(group).collect()
}

/// The records that all reads of a transaction have returned.
pub(super) fn all_records(response: TxnResponse) -> Vec<KeyValue> {
    let records = |part| match part {
        Response::ResponseRange(range) => range.kvs,
        Response::ResponseTxn(inner) => all_records(inner),
        Response::ResponsePut(_) | Response::ResponseDeleteRange(_) => Vec::new(),
    };
    response.responses.into_iter().filter_map(|part| part.response).flat_map(records).collect()
}

pub(super) fn revision(response: &TxnResponse) -> i64 {
    response.header.unwrap_or_default().revision
}
