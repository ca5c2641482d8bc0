//! Combines the reads with which the caches of a [`SharedStream`](super::SharedStream) check their copies. They all do that at the moment
//! when the stream has reconnected, and so do thousands of other clients.

use std::mem;

use tenure_proto::etcdserverpb::{RangeResponse, response_op::Response};
use tokio::sync::{mpsc, oneshot};

use crate::{
    channel::{Client, Rules},
    cluster::MemberHistory,
    error::ClientError,
    kv::{Get, Txn},
};

/// Half of the default of `--max-txn-ops`.
const READS_PER_TXN: usize = 64;

type Reply<T> = oneshot::Sender<Result<T, ClientError>>;

/// A task sends the requests, and ends when this is dropped. Each cache has one request at most in its queue.
#[derive(Debug)]
pub(crate) struct Checks(mpsc::UnboundedSender<Request>);

enum Request {
    History(Reply<Option<MemberHistory>>),
    Read(Get, Reply<RangeResponse>),
}

impl Checks {
    pub(super) fn start(client: Client) -> Checks {
        let (requests, queue) = mpsc::unbounded_channel();
        tokio::spawn(run(client, queue));
        Checks(requests)
    }

    /// Like [`Client::member_history`]. The answer is to a request that was sent after this call.
    pub(crate) async fn member_history(&self) -> Result<Option<MemberHistory>, ClientError> {
        self.ask(Request::History).await
    }

    /// Like [`Client::get`], for a small response.
    pub(crate) async fn get(&self, get: Get) -> Result<RangeResponse, ClientError> {
        self.ask(|reply| Request::Read(get, reply)).await
    }

    async fn ask<T>(&self, request: impl FnOnce(Reply<T>) -> Request) -> Result<T, ClientError> {
        let (reply, answer) = oneshot::channel();
        // If the runtime has shut down, this drops the reply.
        let _ = self.0.send(request(reply));
        answer.await.unwrap_or(Err(ClientError::SHUT_DOWN))
    }
}

/// The requests that arrive during one round form the next one.
async fn run(client: Client, mut queue: mpsc::UnboundedReceiver<Request>) {
    let mut requests = Vec::new();
    while queue.recv_many(&mut requests, READS_PER_TXN).await > 0 {
        let (mut histories, mut reads) = (Vec::new(), Vec::new());
        for request in mem::take(&mut requests) {
            match request {
                Request::History(reply) => histories.push(reply),
                Request::Read(get, reply) => reads.push((get, reply)),
            }
        }
        // Boxed, because the task mostly waits for its queue.
        Box::pin(async { tokio::join!(tell_history(&client, histories), read_all(&client, reads)) }).await;
    }
}

async fn tell_history(client: &Client, replies: Vec<Reply<Option<MemberHistory>>>) {
    if !replies.is_empty() {
        let history = client.member_history().await;
        replies.into_iter().for_each(|reply| _ = reply.send(history.clone()));
    }
}

async fn read_all(client: &Client, reads: Vec<(Get, Reply<RangeResponse>)>) {
    if reads.len() > 1 {
        let txn = reads.iter().map(|(get, _)| get.clone()).fold(Txn::new(), Txn::then);
        match client.txn_by(Rules::BULK_READ, txn).await {
            Ok(all) => {
                for ((_, reply), op) in reads.into_iter().zip(all.responses) {
                    let _ = reply.send(match op.response {
                        Some(Response::ResponseRange(range)) => Ok(range),
                        _ => Err(ClientError::Protocol { what: "a read has another kind of response" }),
                    });
                }
                return;
            }
            Err(error) if error.is_transient() => {
                return reads.into_iter().for_each(|(_, reply)| _ = reply.send(Err(error.clone())));
            }
            // One read can be the reason, for example because its revision is compacted.
            Err(_) => {}
        }
    }
    for (get, reply) in reads {
        let _ = reply.send(client.get(get).await);
    }
}
