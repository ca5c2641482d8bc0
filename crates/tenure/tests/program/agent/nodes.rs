//! Tests the list of agents, which Consul's API calls nodes.

use serde_json::{Value, json};

use crate::harness::{Agent, Endpoints, Server, wait_for};

fn fields(agent: &Agent, path: &str, names: [&str; 2]) -> Value {
    let list = agent.get(path).json();
    list.as_array().expect("a list").iter().map(|row| json!(names.map(|name| &row[name]))).collect()
}

#[test]
fn all_agents_list_the_checks_of_a_node_without_instances() {
    let server = Server::start();
    let (one, other) = (Agent::start(&server.admin(), &[]), Agent::start(&server.admin(), &["--node=b"]));
    one.put("/v1/agent/maintenance?enable=true", json!({})).ok();
    let critical = || fields(&other, "/v1/health/state/critical", ["Node", "CheckID"]);
    wait_for("it is listed", || critical() == json!([["a", "_node_maintenance"]]));
    let checks = || fields(&other, "/v1/health/node/a", ["CheckID", "Status"]);
    assert_eq!(checks(), json!([["serfHealth", "passing"], ["_node_maintenance", "critical"]]));
    one.put("/v1/agent/maintenance?enable=false", json!({})).ok();
    wait_for("it has ended", || checks() == json!([["serfHealth", "passing"]]));
}

#[test]
fn an_agent_warns_if_its_node_is_listed_with_another_address() {
    let server = Server::start();
    let one = Agent::start(&server.admin(), &["--address=10.0.0.1"]);
    wait_for("it has joined", || one.get("/v1/catalog/nodes").json() != json!([]));
    let twin = Agent::start(&server.admin(), &["--address=10.0.0.2"]);
    assert!(twin.process.stderr.wait_for("change --node").contains("10.0.0.1"));
}

#[test]
fn a_user_who_may_list_services_may_list_nodes_and_checks() {
    let server = Server::start();
    server.allow(&["--list=service"]);
    let agent = Agent::start(&server, &[]);
    agent.get("/v1/catalog/nodes").ok();
    agent.get("/v1/health/state/critical").ok();
}
