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
fn a_second_agent_with_the_same_name_exits() {
    let server = Server::start();
    let one = Agent::start(&server.admin(), &["--address=10.0.0.1"]);
    wait_for("it has joined", || one.get("/v1/catalog/node/a").json()["Node"]["Node"] == "a");
    let mut twin = Agent::start(&server.admin(), &["--address=10.0.0.2"]);
    assert!(twin.process.stderr.wait_for("already runs as the node").contains("10.0.0.1"));
    assert_eq!(twin.process.wait().code(), Some(2));
}

#[test]
fn a_user_who_may_list_services_may_list_nodes_and_checks() {
    let server = Server::start();
    server.allow(&["--list=service"]);
    let agent = Agent::start(&server, &[]);
    agent.get("/v1/catalog/nodes").ok();
    agent.get("/v1/health/state/critical").ok();
}

#[test]
fn an_agent_exits_if_it_is_refused_or_leaves() {
    let server = Server::start();
    let flags = ["--ttl=1h", "--node-meta=rack:r=1", "--node-meta=url=http://a"];
    let mut one = Agent::start(&server.admin(), &flags);
    assert_eq!(one.get("/v1/agent/self").json()["Meta"], json!({"rack": "r=1", "url": "http://a"}));
    one.put("/v1/session/create", json!({})).ok();
    let mut twin = Agent::launch(&server.admin(), &flags);
    assert_eq!(twin.process.wait().code(), Some(2));
    twin.process.stderr.wait_for("give each agent its own --node");
    one.put("/v1/agent/leave", json!({})).ok();
    assert!(one.process.wait().success());
}

#[test]
fn an_agent_can_leave_when_it_is_terminated() {
    let server = Server::start();
    let other = Agent::start(&server.admin(), &["--node=other"]);
    let mut spare = Agent::start(&server.admin(), &["--node=spare", "--leave-on-terminate"]);
    let is_listed = || !other.get("/v1/catalog/node/spare").json().is_null();
    spare.put("/v1/agent/service/register", json!({"Name": "web"})).ok();
    wait_for("the node is listed", is_listed);
    spare.process.signal(rustix::process::Signal::TERM);
    assert!(spare.process.wait().success());
    wait_for("the node has left", || !is_listed());
}

#[test]
fn an_explicit_grace_period_replaces_that_of_consul() {
    let server = Server::start();
    let other = Agent::start(&server.admin(), &["--node=other"]);
    let one = Agent::start(&server.admin(), &["--ttl=1s", "--grace=100ms"]);
    let is_listed = || other.get("/v1/health/service/web").json() != json!([]);
    one.put("/v1/agent/service/register", json!({"Name": "web"})).ok();
    wait_for("the instance is listed", is_listed);
    one.process.signal(rustix::process::Signal::KILL);
    wait_for("the instance is removed", || !is_listed());
}
