//! The API for holds with certificates. `tenure-testkit` has its other tests.

use serde_json::json;

use crate::harness::{Agent, Endpoints, Server, is_secured};

#[test]
fn a_caller_without_a_login_does_not_act_with_the_agents_certificate() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    let lock = || agent.request("POST", "/api/v1/holds").json(&json!({"lock": "a", "wait": "0s"}));
    if is_secured() {
        lock().send().fails(401, "Authorization");
        server.add_users(&["a/"]);
    }
    // `ann:ann`
    let hold = lock().header("Authorization", "Basic YW5uOmFubg==").send().json();
    assert!(server.done(&["lock", "who", "a"]).contains(hold["lease"].as_str().unwrap()));
}
