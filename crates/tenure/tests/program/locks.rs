//! Sessions, locks, elections and caches of the client, and the `lock` commands, against a real server.
//!
//! If `TENURE_TEST_ETCD` is the path of etcd's server, `recipes`, `queues`, `elections` and `caches` run against it. `scripts/compat.sh` does
//! this. The other tests always need Tenure.

mod caches;
mod children;
mod elections;
mod queues;
mod recipes;
mod run;
mod strict_caches;
mod tenure_only;

use tenure_client::{Client, Get, Session};

use crate::harness::eventually;

async fn open(client: &Client) -> Session {
    client.session("tester").open().await.expect("a session")
}

/// Returns once exactly this many keys queue for the lock `a`.
async fn queued(client: &Client, count: usize) {
    let has_count = async || client.get(Get::prefix("a/")).await.expect("keys").kvs.len() == count;
    eventually(&format!("{count} keys are queued"), has_count).await;
}
