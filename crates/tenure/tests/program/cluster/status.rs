//! What `tenure status` tells about the version, the lag and the disk of each member.

use std::time::Duration;

use crate::harness::{Agent, Cluster, Endpoints, Member, QUICK, wait_for, without_strace_attach};

#[test]
fn a_follower_with_a_hung_disk_is_shown_with_its_lag() {
    if without_strace_attach() {
        return;
    }
    let cluster = Cluster::start_durable(3, &QUICK);
    let agent = Agent::start(&cluster, &[]);
    let (leader, hung) = (&cluster.members[cluster.leader()], cluster.follower());
    let name = cluster.members[hung].name.as_str();
    let of_hung = |status: serde_json::Value| {
        let members = status["members"].as_array().expect("members");
        members.iter().find(|one| one["name"] == name).expect("it is listed").clone()
    };
    let stall = cluster.stall(hung, Duration::from_secs(600));
    wait_for("the disk counts as hung", || {
        leader.run(&["put", "k", "v"]);
        let one = of_hung(leader.json(&["status"]));
        (one["disk"]["is_hung"] == true && one["lag"].as_u64() > Some(0)).then_some(()).ok_or(one.to_string())
    });
    let (code, table, said) = leader.run(&["status"]);
    assert!(code == Some(0) && said.contains(&format!("the disk of {name} does not respond")), "{said}");
    let row = table.lines().find(|row| row.contains(&format!(" {name} "))).expect("its row");
    assert!(row.contains(" hung ") && row.contains(env!("CARGO_PKG_VERSION")), "{table}");
    wait_for("the agent tells it", || {
        let reply = agent.get("/api/v1/cluster");
        reply.status == 200 && of_hung(reply.json())["disk"]["is_hung"] == true
    });

    drop(stall);
    wait_for("it has caught up", || {
        let one = of_hung(leader.json(&["status"]));
        one["disk"]["is_hung"] == false && one["lag"] == 0
    });
}

#[test]
fn a_learner_tells_its_version_and_its_disk() {
    let mut cluster = Cluster::start(1, &[]);
    cluster.add_learner(Member::new("n2"));
    wait_for("both members tell them", || {
        let status = cluster.members[0].json(&["status"]);
        let tells = |one: &&serde_json::Value| one["version"].is_string() && one["disk"].is_object();
        let count = status["members"].as_array().expect("members").iter().filter(tells).count();
        (count == 2).then_some(()).ok_or(status.to_string())
    });
}
