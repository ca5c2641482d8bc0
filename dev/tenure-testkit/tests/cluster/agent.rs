//! The agent. crates/tenure/tests/program/agent has the tests that need processes, probes or DNS.

mod alone;
mod catalog_reads;
mod checks;
mod config;
mod definitions;
mod events;
mod external;
mod failures;
mod faults;
mod holds;
mod indexes;
mod kv;
mod kv_locks;
mod kv_sets;
mod large_fleet;
mod membership;
mod missing;
mod nodes;
mod operators;
mod partial_copy;
mod registrations;
mod separate_checks;
mod services;
mod session_namespaces;
mod sessions;
mod set_indexes;
mod tokens;
pub(crate) mod xds;

use std::time::Duration;

use serde_json::{Value, json};
use tenure_agent::services::Services;
use tenure_client::Get;
use tenure_client::mvccpb::KeyValue;
use tenure_reports::view;
use tenure_testkit::{TestAgent, TestCluster, eventually};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

/// If the cluster cannot accept the instance, the agent answers after 2 s and keeps trying.
async fn register(agent: &TestAgent, registration: Value) {
    agent.put("/v1/agent/service/register", registration).await.ok();
}

/// An instance of `web` whose health the test reports.
fn with_ttl(id: &str) -> Value {
    json!({"Name": "web", "ID": id, "Port": 8080, "Check": {"TTL": "1h", "Status": "passing"}})
}

/// The IDs of the instances that a query of `/v1/health/service/` returns.
async fn ids(agent: &TestAgent, query: &str) -> Vec<String> {
    let entries = agent.get(&format!("/v1/health/service/{query}")).await.json();
    let id = |entry: &Value| entry["Service"]["ID"].as_str().expect("an ID").to_owned();
    entries.as_array().expect("a list").iter().map(id).collect()
}

async fn wait_for_ids(agent: &TestAgent, query: &str, expected: &[&str]) {
    eventually(&format!("{query} has the instances {expected:?}"), async || {
        let found = ids(agent, query).await;
        (found == expected).then_some(()).ok_or(format!("{found:?}"))
    })
    .await;
}

async fn wait_for_log(cluster: &TestCluster, host: &str, text: &str) {
    eventually(&format!("{host} logs {text:?}"), async || cluster.log(host).contains(text)).await;
}

/// The instances of `web`, as `tenure service get` reads them from the cluster.
async fn instances(cluster: &TestCluster) -> Value {
    let instances = Services::new(cluster.admin()).list(Some("web")).await.expect("a list");
    instances.into_iter().map(|one| json!(view::Instance::from(one))).collect()
}

/// It is false if `web` has no instances.
async fn all_are(cluster: &TestCluster, state: &str) -> bool {
    let instances = instances(cluster).await;
    let instances = instances.as_array().expect("a list");
    !instances.is_empty() && instances.iter().all(|one| one["state"] == state)
}

async fn keys(cluster: &TestCluster, prefix: &'static str) -> Vec<KeyValue> {
    cluster.admin().get(Get::prefix(prefix)).await.expect("an answer").kvs
}
