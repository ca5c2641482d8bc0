//! Tests the lease guarantees that can only be checked on a cluster without other load.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use tenure_client::{Client, Get, LeaseId, Put, etcdserverpb as pb};
use tokio::{sync::mpsc, task::JoinSet};
use tokio_stream::wrappers::ReceiverStream;

use super::in_full;
use crate::harness::{
    Cluster, Endpoints, QUICK, WAIT_TIMEOUT, Weight, block_on, eventually, eventually_within,
    put_when_possible, reserve, say, without_strace_attach,
};

const AT_ONCE: i64 = 64;

/// Leases that expire together do not delay the renewal of others.
#[test]
fn leases_that_expire_together_do_not_delay_renewals() {
    // Unoptimized members must answer 150 renewals per second, each on a new stream.
    reserve(Weight::WholeCore);
    let many = if in_full() { 10_000 } else { 500 };
    let living = 200;
    let ttl = Duration::from_secs(if in_full() { 60 } else { 8 });
    let living_ttl = Duration::from_secs(4);
    let cluster = Cluster::start_durable(3, &QUICK);
    let clients: Vec<Client> = cluster.members.iter().map(|member| member.client()).collect();
    let follower = cluster.follower();
    block_on(async {
        // The other leases are renewed from the start.
        let mut holders = JoinSet::new();
        let (stop, stopped) = tokio::sync::watch::channel(false);
        for id in 1..=living {
            let client = clients[id as usize % 3].clone();
            client.grant_as(LeaseId(id), living_ttl).await.expect("it is live");
            let mut stopped = stopped.clone();
            holders.spawn(async move {
                let mut renewals = 0;
                loop {
                    tokio::select! {
                        _ = stopped.changed() => return Ok(renewals),
                        () = tokio::time::sleep(living_ttl / 3) => {}
                    }
                    if let Err(error) = client.keep_alive_once(LeaseId(id)).await {
                        return Err(format!("lease {id}: {error}"));
                    }
                    renewals += 1;
                }
            });
        }
        let first = 1_000_000;
        let mut granting = JoinSet::new();
        for part in 0..AT_ONCE {
            let client = clients[part as usize % 3].clone();
            granting.spawn(async move {
                for id in (first + part..first + many).step_by(AT_ONCE as usize) {
                    client.grant_as(LeaseId(id), ttl).await.expect("it is live");
                    client
                        .put(Put::new(format!("many/{id}"), "v").lease(LeaseId(id)))
                        .await
                        .expect("it lives");
                }
            });
        }
        // On a busy machine, the first leases would expire before the last ones are granted.
        let mut granted = pin!(granting.join_all());
        while tokio::time::timeout(ttl / 4, &mut granted).await.is_err() {
            renew_all(cluster.members[follower].channel(), first, many).await;
        }
        // Renew all of them at once, so that all expire at once.
        let sent = Instant::now();
        let channel = cluster.members[follower].channel();
        let renewed = renew_all(channel, first, many).await;
        let renewing = sent.elapsed();
        let due = sent + ttl;
        let mut first_gone = None;
        let last_gone = eventually_within(ttl + WAIT_TIMEOUT, "all leases expire", async || {
            let left = clients[follower].get(Get::prefix("many/").count_only()).await.expect("it is live");
            if left.count < renewed && first_gone.is_none() {
                first_gone = Some(Instant::now());
            }
            (left.count == 0).then(Instant::now)
        })
        .await;
        // A lease whose renewals were delayed expires within its TTL.
        tokio::time::sleep(living_ttl).await;
        stop.send_replace(true);
        let mut renewals = 0;
        let mut lost = Vec::new();
        for held in holders.join_all().await {
            match held {
                Ok(count) => renewals += count,
                Err(error) => lost.push(error),
            }
        }
        say(&format!(
            "{many} leases renewed within {renewing:.2?}, all ended {:.2?} after they were due; {} of {living} others lost, {renewals} renewals",
            last_gone.saturating_duration_since(due),
            lost.len()
        ));
        assert_eq!(renewed, many);
        assert!(first_gone.is_some_and(|gone| gone >= due), "some ended early");
        assert!(lost.is_empty(), "{lost:?}");
    });
}

/// Renews leases over one stream. Returns how many of them existed.
async fn renew_all(channel: tonic::transport::Channel, first: i64, many: i64) -> i64 {
    let (sender, requests) = mpsc::channel(AT_ONCE as usize);
    let sending = tokio::spawn(async move {
        for id in first..first + many {
            sender.send(pb::LeaseKeepAliveRequest { id }).await.expect("the stream is open");
        }
    });
    let mut leases = pb::lease_client::LeaseClient::new(channel);
    let answers = leases.lease_keep_alive(ReceiverStream::new(requests)).await.expect("it is live");
    let mut answers = answers.into_inner();
    let mut renewed = 0;
    for _ in 0..many {
        let answer = answers.message().await.expect("it is live").expect("one for each");
        renewed += i64::from(answer.ttl > 0);
    }
    sending.await.expect("no panic");
    renewed
}

/// Runtimes run turns, but heartbeats and expiries must not depend on them.
#[test]
fn a_leader_whose_runtime_is_busy_keeps_its_role() {
    if without_strace_attach() {
        return;
    }
    let cluster = Cluster::start(3, &["--runtimes=1", "--election-timeout=2000"]);
    let leader = cluster.leader();
    block_on(async {
        let direct = cluster.members[leader].client_with_timeout(Duration::from_secs(1));
        let other = cluster.members[(leader + 1) % 3].client();
        put_when_possible(&direct, "before").await;
        let term = other.status().await.expect("it is live").raft_term;
        let _stall = cluster.stall_runtime(leader);
        eventually("the runtime is stalled", async || direct.status().await.err()).await;

        // Without heartbeats, a follower would campaign within two election timeouts.
        let lease = other.grant(Duration::from_secs(5)).await.expect("it is live").id;
        other.put(Put::new("leased", "v").lease(lease)).await.expect("it is live");
        let is_gone = async || other.get(Get::key("leased")).await.ok()?.kvs.is_empty().then_some(());
        eventually("the lease expires", is_gone).await;
        assert_eq!(other.status().await.expect("it is live").raft_term, term);
    });
}
