//! Measures how fast a cluster with default settings recovers from the loss of its leader. It checks no limits, because
//! the machine may be busy. `scripts/failover.sh` runs it.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use tenure_client::{LeaseId, Put};
use tokio::task::JoinSet;

use crate::harness::{Cluster, Endpoints, WAIT_TIMEOUT, block_on};

/// With an election timeout of 1 s, this is enough for a new leader to take over and for the old one to return.
const SETTLED: Duration = Duration::from_secs(2);

fn print(what: &str, mut took: Vec<Duration>) {
    took.sort();
    let ms = |part: usize| took[(took.len() * part / 100).min(took.len() - 1)].as_millis();
    println!("{what}: p50 {} ms, p90 {} ms, max {} ms of {}", ms(50), ms(90), ms(100), took.len());
}

/// What the survivors do after `harm`: when the first of them accepts a write, and when each of them answers a renewal
/// that was sent after `harm`.
fn recovery(
    cluster: &mut Cluster,
    leader: usize,
    lease: i64,
    harm: impl FnOnce(&mut Cluster),
) -> (Duration, Vec<Duration>) {
    block_on(async {
        let survivors = cluster.members.iter().enumerate().filter(|(at, _)| *at != leader);
        let clients: Vec<_> =
            survivors.map(|(_, member)| member.client_with_timeout(Duration::from_secs(5))).collect();
        for client in &clients {
            client.put(Put::new("connected", "v")).await.expect("it is live");
        }
        let began = Instant::now();
        harm(cluster);
        let mut writes = JoinSet::new();
        let mut renewals = JoinSet::new();
        for client in clients {
            let writer = client.clone();
            writes.spawn(async move {
                while writer.put(Put::new("after", "v")).await.is_err() {
                    assert!(began.elapsed() < WAIT_TIMEOUT, "nobody takes over");
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                began.elapsed()
            });
            renewals.spawn(async move {
                while client.keep_alive_once(LeaseId(lease)).await.is_err() {
                    assert!(began.elapsed() < WAIT_TIMEOUT, "nobody takes over");
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                began.elapsed()
            });
        }
        let first = writes.join_next().await.expect("two").expect("no panic");
        writes.join_all().await;
        (first, renewals.join_all().await)
    })
}

#[test]
#[ignore = "it measures, for scripts/failover.sh"]
fn after_a_leader_is_gone() {
    let rounds = 20;
    let mut cluster = Cluster::start_durable(3, &[]);
    let lease = block_on(async {
        let client = cluster.members[0].client();
        client.grant(Duration::from_secs(600)).await.expect("it is live").id.0
    });
    let (mut writes, mut renewals) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let leader = cluster.leader();
        let (write, renewed) = recovery(&mut cluster, leader, lease, |cluster| cluster.kill(leader));
        writes.push(write);
        renewals.extend(renewed);
        cluster.restart(leader);
        sleep(SETTLED);
    }
    print("kill -9 of the leader: first write", writes);
    print("kill -9 of the leader: first renewal through each survivor", renewals);

    let (mut writes, mut renewals, mut leads) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..rounds / 2 {
        let leader = cluster.leader();
        let began = Instant::now();
        cluster.pause(leader);
        cluster.leader_but(leader);
        leads.push(began.elapsed());
        cluster.resume(leader);
        sleep(SETTLED);
        let leader = cluster.leader();
        let (write, renewed) = recovery(&mut cluster, leader, lease, |cluster| cluster.pause(leader));
        writes.push(write);
        renewals.extend(renewed);
        cluster.resume(leader);
        sleep(SETTLED);
    }
    print("SIGSTOP of the leader: somebody else says it leads", leads);
    print("SIGSTOP of the leader: first write", writes);
    print("SIGSTOP of the leader: first renewal through each survivor", renewals);
}
