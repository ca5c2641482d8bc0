//! The commands for members and clusters, run against clusters of real processes: their output, effects and exit codes.

use std::process::Output;

use serde_json::Value;

use crate::harness::{Cluster, Endpoints, QUICK, Signal, is_secured, output_of, wait_for};

fn run(endpoints: &str, arguments: &[&str]) -> Output {
    output_of(endpoints.command(arguments))
}

fn json(endpoints: &str, arguments: &[&str]) -> Value {
    let output = run(endpoints, &[arguments, &["-o", "json"]].concat());
    serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{arguments:?}: {error}: {output:?}"))
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn endpoints_but(cluster: &Cluster, skip: usize) -> String {
    let others = cluster.members.iter().enumerate().filter(|(at, _)| *at != skip);
    others.map(|(_, member)| member.endpoint.clone()).collect::<Vec<_>>().join(",")
}

fn id_of(endpoints: &str, name: &str) -> String {
    let list = json(endpoints, &["member", "list"]);
    let member = list["members"].as_array().expect("a list").iter().find(|member| member["name"] == name);
    member.expect("it is one")["id"].as_str().expect("text").to_owned()
}

#[test]
fn the_program_shows_members_and_changes_them() {
    let cluster = Cluster::start_durable(3, &QUICK);
    let one = cluster.members[0].endpoint.clone();
    let shown = json(&one, &["status"]);
    assert_eq!((&shown["voters"], &shown["voters_reached"]), (&3.into(), &3.into()), "{shown}");
    assert_eq!(json(&one, &["endpoint", "health", "--cluster"]).as_array().map(Vec::len), Some(3));

    // Transfer the leadership to a follower, and send the command to a follower, which must find the leader.
    let to = cluster.follower();
    let id = id_of(&one, &cluster.members[to].name);
    cluster.members[to].done(&["move-leader", &id]);
    assert_eq!(cluster.leader(), to);

    // The name is in use, so the new member could not start. The command refuses to add it.
    for kind in [&["--learner"][..], &[]] {
        let add = ["member", "add", "n2", "--peer-urls=http://127.0.0.1:1"];
        let output = run(&one, &[&add, kind].concat());
        assert_eq!(output.status.code(), Some(4), "{output:?}");
        assert!(stderr(&output).contains("n2 is the name of member"), "{output:?}");
    }
    assert!(!one.done(&["member", "list"]).contains("http://127.0.0.1:1 "));

    let added = one.done(&["member", "add", "n9", "--peer-urls=http://127.0.0.1:1", "--learner"]);
    assert!(added.contains("ETCD_NAME=\"n9\"") && added.contains("n9=http://127.0.0.1:1"), "{added}");
    let listed = one.done(&["member", "list"]);
    let row = listed.lines().find(|line| line.contains("http://127.0.0.1:1 ")).expect("it is listed");
    assert!(row.contains("(not started)") && row.ends_with("yes"), "{row}");
    let learner = row.split(' ').next().expect("an id").to_owned();
    let output = run(&one, &["member", "promote", &learner]);
    assert_eq!(output.status.code(), Some(4), "it has nothing yet: {output:?}");
    assert!(stderr(&output).contains("has not been started yet"), "{output:?}");
    one.done(&["member", "update", &learner, "--peer-urls=http://127.0.0.1:2"]);
    let output = run(&one, &["move-leader", &learner]);
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    assert!(stderr(&output).contains("is a learner"), "{output:?}");
    one.done(&["member", "remove", &learner]);
    assert!(!one.done(&["member", "list"]).contains("(not started)"));
    for words in [&["member", "remove"][..], &["member", "promote"], &["move-leader"]] {
        let output = run(&one, &[words, &[&learner]].concat());
        assert_eq!(output.status.code(), Some(3), "{words:?}: it is gone: {output:?}");
        let text = stderr(&output);
        assert!(text.contains(&learner) && text.contains("tenure member list"), "{text}");
    }
    let output = run(&one, &["member", "update", &learner, "--peer-urls=http://127.0.0.1:2"]);
    assert_eq!(output.status.code(), Some(3), "{output:?}");

    let freed = json(&one, &["defrag", "--cluster"]);
    let freed = freed.as_array().expect("one for each");
    assert!(freed.len() == 3 && freed.iter().all(|one| one["size"].as_i64() > Some(0)), "{freed:?}");
}

/// A leader that is removed may exit before it can respond.
#[test]
fn a_leader_can_be_removed_through_its_own_endpoint() {
    let mut cluster = Cluster::start_durable(3, &QUICK);
    let all = cluster.endpoints();
    let leader = cluster.leader();
    let id = id_of(&all, &cluster.members[leader].name);
    // The command knows only the endpoint of the removed leader. It asks the other members for the outcome.
    let removed = cluster.members[leader].done(&["member", "remove", &id]);
    assert_eq!(removed, format!("member {id} removed\n"));
    let left = json(&all, &["member", "list"]);
    assert_eq!(left["members"].as_array().map(Vec::len), Some(2), "{left}");
    cluster.members.remove(leader);
    cluster.leader();
}

/// A paused process still accepts connections, but does not respond.
#[test]
fn a_first_endpoint_that_hangs_makes_no_command_fail() {
    let cluster = Cluster::start_durable(3, &QUICK);
    let all = cluster.endpoints();
    all.done(&["put", "k", "v"]);
    // The first endpoint hangs, and another member is the leader.
    let id_of_member = |at: usize| id_of(&all, &cluster.members[at].name);
    let (second, third) = (id_of_member(1), id_of_member(2));
    all.done(&["move-leader", &third]);
    assert_eq!(cluster.leader(), 2);
    cluster.pause(0);
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("backup");
    let file = file.to_str().expect("text");
    // A command that waits for the paused member does not exit before the deadline of the test.
    let with_long_timeout = |words: &[&str]| all.done(&[words, &["--command-timeout=1h"]].concat());
    with_long_timeout(&["put", "k", "w"]);
    assert_eq!(with_long_timeout(&["get", "k", "--value-only"]), "w\n");
    with_long_timeout(&["member", "list"]);
    with_long_timeout(&["alarm", "list"]);
    let lease = with_long_timeout(&["lease", "grant", "60s", "-o", "name"]);
    with_long_timeout(&["lease", "keepalive", "--once", lease.trim()]);
    with_long_timeout(&["lease", "ls", "-o", "name"]);
    with_long_timeout(&["put", "k2", "v", "--ttl=60s"]);
    with_long_timeout(&["snapshot", "save", file]);
    with_long_timeout(&["del", "k"]);
    with_long_timeout(&["move-leader", &second]);

    // Commands that ask every member wait for the paused one, and name it.
    let output = run(&all, &["status"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(stderr(&output).contains("n1 is unreachable: no answer within 5s"), "{output:?}");
    let output = run(&all, &["endpoint", "health", "--cluster"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    cluster.resume(0);
}

#[test]
fn adding_a_second_voter_needs_confirmation() {
    let cluster = Cluster::start_durable(1, &QUICK);
    let one = cluster.members[0].endpoint.clone();
    let voter = ["member", "add", "n2", "--peer-urls=http://127.0.0.1:1"];
    let output = run(&one, &voter);
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    assert!(stderr(&output).contains("--learner") && stderr(&output).contains("--yes"), "{output:?}");
    one.done(&["put", "k", "v"]);

    let added = json(&one, &["member", "add", "n2", "--peer-urls=http://127.0.0.1:1", "--learner"]);
    let start = &added["start"];
    assert_eq!(start["ETCD_NAME"], "n2", "{added}");
    assert_eq!(start["ETCD_INITIAL_CLUSTER_STATE"], "existing");
    let initial = start["ETCD_INITIAL_CLUSTER"].as_str().expect("text");
    assert!(initial.contains("n2=http://127.0.0.1:1"), "{initial}");
    // A learner does not vote, so the cluster still has one voter.
    assert_eq!(run(&one, &voter).status.code(), Some(4));
    let output = run(&one, &["member", "remove", &id_of(&one, "n1")]);
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    assert!(stderr(&output).contains("is the only voter"), "{output:?}");
    one.done(&["member", "remove", added["member"]["id"].as_str().expect("text")]);

    let added = one.done(&["member", "add", "n2", "--peer-urls=http://127.0.0.1:1", "--yes"]);
    assert!(added.contains("added as voter"), "{added}");
}

#[test]
fn status_fails_when_no_majority_follows_a_leader_and_names_who_is_gone() {
    let mut cluster = Cluster::start_durable(3, &QUICK);
    let last = cluster.members[2].endpoint.clone();
    let all = cluster.endpoints();
    all.done(&["put", "k", "v"]);
    cluster.kill(0);
    cluster.leader();
    // A read waits for the new leader, so the next commands find it.
    all.done(&["get", "k"]);
    let output = run(&all, &["status"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("n1 is unreachable: Connection refused"));
    assert_eq!(run(&all, &["endpoint", "status"]).status.code(), Some(1));

    cluster.kill(1);
    let output = run(&last, &["status"]);
    assert_eq!(output.status.code(), Some(69), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("no quorum: 1 of 3 voters answer"));
    let output = run(&last, &["endpoint", "health", "--command-timeout=30s"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    last.done(&["get", "k", "--serializable"]);
    last.done(&["member", "list", "--serializable"]);
}

/// The other members answer at once, but still follow the paused leader. When its request times out, they have elected
/// a new one.
#[test]
fn status_shows_who_leads_after_a_leader_that_hangs() {
    let cluster = Cluster::start_durable(3, &QUICK);
    let hung = cluster.leader();
    let others = endpoints_but(&cluster, hung);
    // Wait until each of them follows the leader.
    others.done(&["endpoint", "health", "--command-timeout=30s"]);
    cluster.pause(hung);
    let each = ["endpoint", "status", "--cluster", "--command-timeout=20s"];
    let (shown, rows) = std::thread::scope(|scope| {
        let rows = scope.spawn(|| json(&others, &each));
        (json(&others, &["status", "--command-timeout=20s"]), rows.join().expect("it ended"))
    });
    let new = cluster.leader_but(hung);
    cluster.resume(hung);
    let members = shown["members"].as_array().expect("a list");
    let leads: Vec<_> = members.iter().filter(|one| one["status"]["is_leader"] == true).collect();
    assert!(leads.len() == 1 && leads[0]["id"] == shown["leader"], "{shown}");
    assert_eq!(leads[0]["name"], *cluster.members[new].name, "{shown}");
    let rows = rows.as_array().expect("one for each endpoint");
    assert!(rows.iter().any(|one| one["status"]["is_leader"] == true), "{rows:?}");
}

/// In the secured pass, the members use mutual TLS, and the users must survive each step.
#[test]
fn a_cluster_is_restored_forced_and_extended() {
    let mut cluster = Cluster::start_durable(3, &[]);
    let all_have = |cluster: &Cluster, value: &str| {
        for member in &cluster.members {
            wait_for("the member has the value", || {
                member.run(&["get", "k", "--value-only"]).1.trim() == value
            });
            assert_eq!(member.json(&["auth", "status"])["enabled"], is_secured());
        }
    };
    let backup = cluster.file("backup");
    cluster.done(&["put", "k", "saved"]);
    cluster.done(&["snapshot", "save", backup.to_str().expect("text")]);
    cluster.done(&["put", "k", "lost"]);
    cluster.restore(&backup, &[]);
    all_have(&cluster, "saved");

    cluster.members.truncate(1);
    cluster.kill(0);
    cluster.force(0).expect("it starts");
    cluster.done(&["put", "k", "forced"]);
    cluster.add();
    cluster.add();
    all_have(&cluster, "forced");
}

#[test]
fn a_holder_releases_its_lock_although_its_member_has_just_begun_to_hang() {
    let cluster = Cluster::start_durable(3, &QUICK);
    let hung = cluster.follower();
    let others = endpoints_but(&cluster, hung);
    let all = format!("{},{others}", cluster.members[hung].endpoint);
    let mut holder = all.spawn(&["lock", "run", "a", "--ttl=1h", "--", "sleep", "3600"]);
    holder.stderr.wait_for("acquired");
    cluster.pause(hung);
    holder.signal(Signal::TERM);
    holder.wait();
    others.done(&["lock", "run", "a", "--wait=0s", "--", "true"]);
}
