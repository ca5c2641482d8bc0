//! Members with empty directories never replace a cluster, and members with different histories refuse each other (M4).

use std::fs;

use crate::harness::{Cluster, Endpoints, QUICK, wait_for};

const WAITS: &str = "waits for other members";

fn wipe(cluster: &Cluster, at: usize) {
    fs::remove_dir_all(cluster.data_dir(at)).expect("a directory");
}

#[test]
fn a_new_cluster_waits_for_all_its_members_and_answers_no_read() {
    let mut cluster = Cluster::stopped(3, &QUICK);
    let all = cluster.initial_flag();
    (0..2).for_each(|at| cluster.launch(at, &[&all]));
    cluster.wait_for(0, WAITS);
    wait_for("it names only the third", || {
        cluster
            .log(0)
            .lines()
            .any(|line| line.contains(WAITS) && line.contains("n3 (") && !line.contains("n2 ("))
    });
    // Until then, a request gets no response at all.
    cluster.wait_for(0, "ready to serve client requests");
    assert_eq!(cluster.members[0].fails(&["get", "k", "--serializable", "--command-timeout=1s"]).0, 69);
    cluster.restart_with(2, &[&all]);
    cluster.done(&["put", "k", "v", "--ttl", "1h"]);
}

#[test]
fn two_empty_members_exit_and_the_third_keeps_its_data() {
    let mut cluster = Cluster::start_durable(3, &QUICK);
    cluster.members[2].done(&["put", "k", "kept"]);
    (0..3).for_each(|at| cluster.kill(at));
    let all = cluster.initial_flag();
    for at in 0..2 {
        wipe(&cluster, at);
        cluster.launch(at, &[&all]);
    }
    cluster.wait_for(0, WAITS);
    cluster.launch(2, &[&all]);
    for at in 0..2 {
        assert_eq!(cluster.ends(at).0.code(), Some(78));
    }
    cluster.wait_for(2, "restart this member with --force-new-cluster");
    cluster.kill(2);
    cluster.force(2).expect("the others are down");
    assert!(cluster.members[2].done(&["get", "k"]).contains("kept"));
}

#[test]
fn a_member_of_another_history_exits_and_keeps_its_data() {
    let mut cluster = Cluster::start_durable(3, &QUICK);
    cluster.members[2].done(&["put", "k", "old"]);
    (0..3).for_each(|at| cluster.stop(at));
    cluster.copy(2, "old");
    (0..3).for_each(|at| wipe(&cluster, at));
    let all = cluster.initial_flag();
    (0..2).for_each(|at| cluster.launch(at, &[&all]));
    cluster.restart_with(2, &[&all]);
    cluster.stop(2);
    wipe(&cluster, 2);
    fs::rename(cluster.file("old"), cluster.data_dir(2)).expect("a directory");

    cluster.launch(2, &[]);
    let (status, log) = cluster.ends(2);
    assert!(status.code() == Some(78) && log.contains("This directory keeps its data"), "{log}");
    wait_for("the others go on", || cluster.members[0].run(&["put", "k", "new"]).0 == Some(0));
    (0..2).for_each(|at| cluster.kill(at));
    cluster.force(2).expect("the others are down");
    assert!(cluster.members[2].done(&["get", "k"]).contains("old"));
}
