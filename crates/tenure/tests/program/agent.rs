//! `tenure agent`, with real sockets. compat/programs tests it with real clients. `tenure-testkit` has the tests of timing and faults.

mod access;
mod alone;
mod checks;
mod config;
mod console;
mod consul_checks;
mod definitions;
mod dns;
mod failures;
mod faults;
mod holds;
mod kv;
mod kv_locks;
mod kv_sets;
mod limits;
mod locks;
mod memory;
mod nodes;
mod operators;
mod separate_checks;
mod services;
mod sessions;

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::{Agent, wait_for};

/// Registers an instance, which must succeed. The agent answers after 2 s even if the instance is not listed yet. This function then waits.
#[track_caller]
fn register(agent: &Agent, registration: Value) {
    let started = Instant::now();
    agent.put("/v1/agent/service/register", registration.clone()).ok();
    if started.elapsed() >= Duration::from_secs(2) {
        let mut fields = registration.as_object().expect("an object").iter();
        let name = fields.clone().find(|(key, _)| key.eq_ignore_ascii_case("name")).expect("a name").1;
        let id = fields.find(|(key, _)| key.eq_ignore_ascii_case("id")).map_or(name, |(_, id)| id);
        let path = name
            .as_str()
            .expect("a text")
            .bytes()
            .map(|byte| format!("%{byte:02x}"))
            .collect::<Vec<_>>()
            .concat();
        wait_for("the instance is listed", || ids(agent, &path).iter().any(|listed| id == listed));
    }
}

/// An instance of `web` whose health the test reports.
fn with_ttl(id: &str) -> Value {
    json!({"Name": "web", "ID": id, "Port": 8080, "Check": {"TTL": "1h", "Status": "passing"}})
}

/// The IDs of the instances that a query of `/v1/health/service/` returns.
#[track_caller]
fn ids(agent: &Agent, query: &str) -> Vec<String> {
    let entries = agent.get(&format!("/v1/health/service/{query}")).json();
    let id = |entry: &Value| entry["Service"]["ID"].as_str().expect("an ID").to_owned();
    entries.as_array().expect("a list").iter().map(id).collect()
}

#[track_caller]
fn wait_for_ids(agent: &Agent, query: &str, expected: &[&str]) {
    wait_for(&format!("{query} has the instances {expected:?}"), || {
        let found = ids(agent, query);
        (found == expected).then_some(()).ok_or(format!("{found:?}"))
    });
}

/// Reads a list with one row on each page.
fn all_pages(agent: &Agent, path: &str) -> Vec<Value> {
    let (mut rows, mut page) = (Vec::new(), String::new());
    loop {
        let reply = agent.get(&format!("{path}&limit=1&page={page}"));
        let next = reply.header("Tenure-Next-Page").map(str::to_owned);
        rows.extend(reply.json().as_array().expect("a list").clone());
        let Some(next) = next else { return rows };
        page = next;
    }
}
