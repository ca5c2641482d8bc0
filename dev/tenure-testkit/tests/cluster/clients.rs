//! The client judges each call and each stream, so that one failed member or connection fails no recipe.

mod copies;
mod links;
mod multiplexed_locks;
mod multiplexing;
mod proxies;
mod streams;
mod writes;

use std::time::Duration;

use tenure_client::{Client, Get, Notice, Put, Watcher};
use tenure_testkit::TestCluster;

const SECOND: Duration = Duration::from_secs(1);
/// Within this time, a client must get past a silent stream.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(10);

/// How many calls of a method `m1` has received.
pub(crate) async fn call_count(cluster: &TestCluster, method: &str) -> usize {
    cluster.metric("m1", &format!(r#"grpc_server_started_total{{grpc_method="{method}""#)).await as usize
}

async fn put(client: &Client, value: &str) {
    client.put(Put::new("k", value.to_owned())).await.expect("a put");
}

/// How often `k` was written.
async fn version(cluster: &TestCluster) -> i64 {
    cluster.admin().get(Get::key("k")).await.expect("a read").kvs.first().map_or(0, |kv| kv.version)
}

async fn next_event(watcher: &mut Watcher) {
    while !matches!(watcher.next().await.expect("the watch goes on"), Notice::Events { .. }) {}
}
