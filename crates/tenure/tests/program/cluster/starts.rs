//! Dangerous starts: `--force-new-cluster` while the other members are alive, copies of data directories, and different
//! settings.

use tenure_client::Put;

use crate::harness::{Cluster, Endpoints, QUICK, block_on};

#[test]
fn a_new_cluster_cannot_be_forced_while_a_member_is_paused() {
    let mut cluster = Cluster::start(3, &QUICK);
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

/// The exit code of a member that must not be restarted.
const HALTED: Option<i32> = Some(78);

#[test]
fn a_server_on_a_copy_of_a_members_directory_exits_and_does_no_harm() {
    let mut cluster = Cluster::start(3, &QUICK);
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
    let mut cluster = Cluster::start(3, &QUICK);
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
