//! Dangerous starts: `--force-new-cluster` while the other members are alive, copies of data directories, and different
//! settings.

use tenure_client::Put;

use crate::harness::{Cluster, Endpoints, QUICK, block_on, wait_for};

#[test]
fn a_new_cluster_cannot_be_forced_while_a_member_is_paused() {
    let mut cluster = Cluster::start_durable(3, &QUICK);
    cluster.kill(0);
    cluster.kill(1);
    cluster.pause(2);
    let said = cluster.force(0).expect_err("one is paused");
    let paused = format!("something listens at {}, the address of member", cluster.members[2].peer_url);
    assert!(said.contains(&paused) && said.contains("end its process first"), "{said}");
    cluster.kill(2);
    cluster.force(0).expect("nobody is left");
    let client = cluster.members[0].client();
    block_on(async { client.put(Put::new("alone", "v")).await }).expect("it goes on");
}

#[test]
fn a_leftover_flag_removes_nobody_until_a_start_without_it() {
    const IGNORED: &str = "--force-new-cluster is ignored";
    let mut cluster = Cluster::start_durable(3, &QUICK);
    (0..3).for_each(|at| cluster.kill(at));
    cluster.force(0).expect("the others are down");
    cluster.members.truncate(1);
    cluster.add();
    cluster.add();
    cluster.kill(0);
    wait_for("the others write", || cluster.members[1].run(&["put", "last", "acknowledged"]).0 == Some(0));
    cluster.kill(1);
    cluster.kill(2);
    cluster.launch(0, &["--force-new-cluster"]);
    cluster.wait_for(0, IGNORED);
    cluster.restart_all();
    wait_for("it has the write", || cluster.members[0].run(&["get", "last"]).1.contains("acknowledged"));

    // The others are lost again. This is what the log advises.
    cluster.stop(0);
    cluster.restart(0);
    (0..3).for_each(|at| cluster.kill(at));
    cluster.force(0).expect("the others are down");
    cluster.members[0].done(&["put", "alone", "again"]);
}

#[test]
fn a_flag_that_all_members_had_from_their_first_start_removes_nobody() {
    let mut cluster = Cluster::start_durable(3, &[&QUICK[..], &["--force-new-cluster"]].concat());
    let backup = cluster.file("backup");
    cluster.done(&["snapshot", "save", backup.to_str().expect("text")]);
    let is_whole = |cluster: &Cluster| (0..3).all(|at| cluster.said(at, "removing all other members") == 0);
    (0..3).for_each(|at| cluster.kill(at));
    cluster.restart_all();
    assert!(is_whole(&cluster));
    cluster.restore(&backup, &[]);
    assert!(is_whole(&cluster));
}

/// The exit code of a member that must not be restarted.
const HALTED: Option<i32> = Some(78);

#[test]
fn a_server_on_a_copy_of_a_members_directory_exits_and_does_no_harm() {
    let mut cluster = Cluster::start_durable(3, &QUICK);
    let at = cluster.follower();
    cluster.copy(at, "copy");
    for _ in 0..2 {
        let (status, log) = cluster.spawn_copy(at, "copy").ends();
        assert_eq!(status.code(), HALTED, "{log}");
        assert!(log.contains("was started on a copy of the directory"), "{log}");
    }
    // The copy did no harm, and the member can restart.
    for key in ["one", "two"] {
        let client = cluster.members[at].client();
        block_on(async { client.put(Put::new(key, "v")).await }).expect("it is a member as before");
        cluster.stop(at);
        cluster.restart(at);
    }
    // The copy is outdated now. It cannot replace the stopped member, no matter how often it is started.
    cluster.stop(at);
    for _ in 0..3 {
        let (status, log) = cluster.spawn_copy(at, "copy").ends();
        assert_eq!(status.code(), HALTED, "{log}");
        assert!(log.contains("restored from an old copy"), "{log}");
    }
    cluster.restart(at);
}

#[test]
fn members_that_were_started_with_other_intervals_say_so_once() {
    const SAYS: &str = "they must be the same on all members";
    let mut cluster = Cluster::start_durable(3, &QUICK);
    assert!((0..3).all(|at| cluster.said(at, SAYS) == 0), "they are the same");
    let at = cluster.follower();
    cluster.stop(at);
    cluster.restart_with(at, &["--election-timeout=1500"]);
    for other in (0..3).filter(|other| *other != at) {
        cluster.wait_for(other, "--election-timeout=1500, and this member 100 and 500");
    }
    // After another restart, the message does not appear again.
    cluster.stop(at);
    cluster.restart_with(at, &["--election-timeout=1500"]);
    let client = cluster.members[at].client();
    block_on(async { client.put(Put::new("k", "v")).await }).expect("it works all the same");
    for other in (0..3).filter(|other| *other != at) {
        assert_eq!(cluster.said(other, SAYS), 1);
    }
}
