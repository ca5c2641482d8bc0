//! Tests with one kind of fault each, under load, with all checkers.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use super::{check, check_with_load, in_full, load::LoadOptions};
use crate::harness::{Cluster, Endpoints, Random, say, wait_for, without_strace_attach};

const STEP_PAUSE: Duration = Duration::from_secs(1);

/// Number of entries: more than a leader keeps in its log for a member that does not receive them. The leader keeps 10,000. The
/// socket of a paused member also accepts 64 messages, each with up to one entry for each of the 64 writers.
const MISSED: i64 = 16_000;

/// Leases with this TTL must survive a pause of three times the TTL.
const SHORT: Duration = Duration::from_secs(3);

#[test]
fn a_leader_that_is_killed() {
    check(LoadOptions::default(), |cluster| {
        for _ in 0..2 {
            let leader = cluster.leader();
            cluster.kill(leader);
            cluster.leader();
            sleep(STEP_PAUSE);
            cluster.restart(leader);
        }
    });
}

#[test]
#[ignore = "`just long cluster` runs it"]
fn a_follower_that_is_killed() {
    check(LoadOptions::default(), |cluster| {
        let leader = cluster.leader();
        for at in (0..3).filter(|at| *at != leader) {
            cluster.kill(at);
            sleep(STEP_PAUSE);
            cluster.restart(at);
        }
    });
}

#[test]
fn all_members_killed_at_once() {
    check(LoadOptions::default(), |cluster| {
        for _ in 0..2 {
            (0..3).for_each(|at| cluster.kill(at));
            cluster.restart_all();
            cluster.leader();
            sleep(STEP_PAUSE);
        }
    });
}

#[test]
fn a_leader_that_is_paused() {
    check(LoadOptions::default(), |cluster| {
        for pause in [1_500, 6_000] {
            let leader = cluster.leader();
            cluster.pause(leader);
            cluster.leader_but(leader);
            sleep(Duration::from_millis(pause));
            cluster.resume(leader);
            sleep(STEP_PAUSE);
        }
    });
}

#[test]
fn all_members_paused_for_three_times_a_ttl() {
    let wanted = LoadOptions { kept_ttl: SHORT, ..LoadOptions::default() };
    check(wanted, |cluster| {
        (0..3).for_each(|at| cluster.pause(at));
        sleep(3 * SHORT);
        (0..3).for_each(|at| cluster.resume(at));
        sleep(STEP_PAUSE);
    });
}

#[test]
fn a_leader_whose_disk_stalls() {
    if without_strace_attach() {
        return;
    }
    check(LoadOptions::default(), |cluster| {
        // Several times the TTL of the leases.
        let delay = Duration::from_secs(if in_full() { 20 } else { 5 });
        let leader = cluster.leader();
        let stall = cluster.stall(leader, delay);
        cluster.leader_but(leader);
        sleep(delay + STEP_PAUSE);
        drop(stall);
        sleep(STEP_PAUSE);
    });
}

#[test]
#[ignore = "`just long cluster` runs it"]
fn a_follower_whose_disk_stalls() {
    if without_strace_attach() {
        return;
    }
    check(LoadOptions::default(), |cluster| {
        let follower = cluster.follower();
        let stall = cluster.stall(follower, Duration::from_secs(5));
        sleep(Duration::from_secs(6));
        drop(stall);
        sleep(STEP_PAUSE);
    });
}

#[test]
#[ignore = "`just long cluster` runs it"]
fn members_restarted_one_after_the_other() {
    check(LoadOptions::default(), |cluster| {
        for _ in 0..2 {
            for at in 0..3 {
                cluster.stop(at);
                sleep(STEP_PAUSE / 2);
                cluster.restart(at);
            }
        }
    });
}

#[test]
#[ignore = "`just long cluster` runs it"]
fn members_added_and_removed() {
    check(LoadOptions::default(), |cluster| {
        for _ in 0..2 {
            cluster.add();
            sleep(STEP_PAUSE);
            // Removes the leader first, then the next leader.
            let leader = cluster.leader();
            cluster.remove(leader);
            cluster.leader();
            sleep(STEP_PAUSE);
        }
    });
}

/// The follower gets a snapshot: first while clients watch there, then as a new process.
#[test]
#[ignore = "`just long cluster` runs it"]
fn a_follower_that_missed_more_than_the_log_keeps() {
    check_with_load(LoadOptions::default(), |cluster, load| {
        let follower = cluster.follower();
        cluster.pause(follower);
        load.fill(cluster, MISSED);
        wait_for_checkpoints(cluster, follower);
        cluster.resume(follower);
        cluster.wait_for(follower, "installed the snapshot");
        let follower = cluster.follower();
        cluster.kill(follower);
        load.fill(cluster, MISSED);
        wait_for_checkpoints(cluster, follower);
        cluster.restart(follower);
        cluster.wait_for(follower, "installed the snapshot");
    });
}

/// A log is cut only up to its checkpoint. The commit that is running now may lack the last entries, so this waits for the one after it.
fn wait_for_checkpoints(cluster: &Cluster, absent: usize) {
    for (_, member) in cluster.members.iter().enumerate().filter(|(at, _)| *at != absent) {
        let commits = || member.metric("etcd_disk_backend_commit_duration_seconds_count");
        let before = commits();
        wait_for("two more checkpoints", || commits() >= before + 2.0);
    }
}

#[test]
fn three_changes_of_leader_in_a_ttl() {
    let wanted = LoadOptions { kept_ttl: Duration::from_secs(6), ..LoadOptions::default() };
    check(wanted, |cluster| {
        for _ in 0..3 {
            let leader = cluster.leader();
            cluster.move_leader(leader, (leader + 1) % 3);
            sleep(STEP_PAUSE);
        }
    });
}

#[test]
#[ignore = "`just long cluster` runs it"]
fn leadership_that_moves_every_300_ms() {
    check(LoadOptions::default(), |cluster| {
        let began = Instant::now();
        let mut moves = 0;
        while began.elapsed() < Duration::from_secs(60) {
            let leader = cluster.leader();
            cluster.move_leader(leader, (leader + 1) % 3);
            moves += 1;
            sleep(Duration::from_millis(300));
        }
        say(&format!("leadership was asked to move {moves} times"));
    });
}

/// Several kinds of faults in random order, which overlap. `TENURE_SEED` repeats the order, but not the timing of the
/// processes.
#[test]
#[ignore = "`just long cluster` runs it"]
fn overlapping_faults_in_random_order() {
    let seed = std::env::var("TENURE_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.unwrap_or_else(|| u64::from(std::process::id()));
    say(&format!("TENURE_SEED={seed}"));
    let strace = !without_strace_attach();
    let wanted = LoadOptions { kept_ttl: Duration::from_secs(6), ..LoadOptions::default() };
    check(wanted, |cluster| {
        let mut random = Random(seed);
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(30) {
            let at = if random.below(3) > 0 { cluster.leader() } else { random.below(3) as usize };
            let other = (at + 1 + random.below(2) as usize) % 3;
            let lasts = Duration::from_millis(random.below(3_000));
            match random.below(7) {
                0 => {
                    cluster.kill(at);
                    sleep(lasts);
                }
                1 => {
                    cluster.kill(at);
                    cluster.kill(other);
                    sleep(lasts);
                }
                2 => {
                    cluster.pause(at);
                    sleep(lasts);
                    cluster.resume(at);
                }
                3 => {
                    // Pauses a second member while the first one is recovering.
                    cluster.pause(at);
                    sleep(lasts / 2);
                    cluster.kill(other);
                    sleep(lasts / 2);
                    cluster.resume(at);
                }
                4 if strace => {
                    let stall = cluster.stall(at, lasts);
                    sleep(lasts / 2);
                    cluster.move_leader(at, other);
                    sleep(lasts);
                    drop(stall);
                }
                5 => {
                    cluster.move_leader(at, other);
                    cluster.kill(if random.below(2) == 0 { at } else { other });
                }
                _ => (0..3).for_each(|at| {
                    cluster.stop(at);
                    cluster.restart(at);
                }),
            }
            cluster.restart_all();
        }
    });
}
