//! Guarantees of leases that need a test without other load.

use std::{
    pin::pin,
    thread::sleep,
    time::{Duration, Instant},
};

use tenure_client::{Client, Get, LeaseId, Put, etcdserverpb as pb};
use tenure_proto::leases::{RunRequest, transactions_client::TransactionsClient};
use tokio::{sync::mpsc, task::JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::in_full;
use crate::harness::{
    Cluster, Endpoints, PATIENCE, QUICK, Weight, block_on, eventually, eventually_within, put_when_possible,
    reserve, say, without_strace_attach,
};

const AT_ONCE: i64 = 64;

/// A change of leader neither expires a lease early nor restarts its TTL.
#[test]
fn a_new_leader_does_not_restart_the_ttl_of_a_lease() {
    let (ttl, kill_after) = if in_full() { (20, 12) } else { (5, 3) };
    let (ttl, kill_after) = (Duration::from_secs(ttl), Duration::from_secs(kill_after));
    let mut cluster = Cluster::start_durable(3, &QUICK);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let (sent, received) = block_on(async {
        let other = cluster.members[follower].client();
        let sent = Instant::now();
        let grant = other.grant(ttl).await.expect("it is live");
        let received = Instant::now();
        other.put(Put::new("leased", "v").lease(grant.id)).await.expect("it is live");
        (sent, received)
    });
    sleep(kill_after.saturating_sub(sent.elapsed()));
    cluster.kill(leader);
    let killed = Instant::now();
    let (outage, seen, gone) = block_on(async {
        let other = cluster.members[follower].client();
        put_when_possible(&other, "other").await;
        let outage = killed.elapsed();
        let mut seen = Instant::now();
        eventually("the lease expires", async || {
            let asked = Instant::now();
            let exists = !other.get(Get::key("leased")).await.ok()?.kvs.is_empty();
            if exists {
                seen = asked;
            }
            (!exists).then(|| (outage, seen, Instant::now()))
        })
        .await
    });
    let lived = seen - received;
    say(&format!(
        "a lease of {ttl:?}, leader killed after {kill_after:?}: lived {lived:.2?}, without a leader for {outage:.2?}"
    ));
    assert!(gone - sent >= ttl, "it ended {:?} early", ttl - (gone - sent));
    assert!(lived <= ttl + outage + Duration::from_secs(1), "it lived {lived:?}; the outage took {outage:?}");
}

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
        let last_gone = eventually_within(ttl + PATIENCE, "all leases expire", async || {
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

/// The fsync takes longer than the request timeout of the server.
#[test]
fn a_write_waits_for_a_slow_fsync_as_long_as_its_client() {
    if without_strace_attach() {
        return;
    }
    let cluster = Cluster::start_durable(1, &QUICK);
    block_on(async {
        let client = cluster.members[0].client_with_timeout(PATIENCE);
        put_when_possible(&client, "before").await;
        let _stall = cluster.stall(0, Duration::from_millis(6500));
        let (called, streamed) =
            tokio::join!(client.put(Put::new("k", "slowly")), put_on_a_stream(cluster.members[0].channel()));
        called.expect("the write is only slow");
        streamed.expect("the write is only slow").expect("a response");
    });
}

async fn put_on_a_stream(channel: Channel) -> tonic::Result<Option<pb::TxnResponse>> {
    let put = pb::request_op::Request::RequestPut(pb::PutRequest { key: "s".into(), ..Default::default() });
    let txn = pb::TxnRequest { success: vec![pb::RequestOp { request: Some(put) }], ..Default::default() };
    let mut request = tonic::Request::new(tokio_stream::once(RunRequest { txn: Some(txn), wait_for: None }));
    request.set_timeout(PATIENCE);
    TransactionsClient::new(channel).run(request).await?.into_inner().message().await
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

/// A member that cannot reach a majority acknowledges nothing. Writes, reads and open keep-alive streams all get an
/// error.
#[test]
fn a_member_without_a_majority_acknowledges_nothing() {
    for leads in [true, false] {
        block_on(alone(&Cluster::start_durable(3, &QUICK), leads));
    }
}

async fn alone(cluster: &Cluster, leads: bool) {
    let leader = cluster.leader();
    let left = if leads { leader } else { (leader + 1) % 3 };
    let client = cluster.members[left].client();
    let lease = client.grant(Duration::from_secs(60)).await.expect("it is live").id;
    let (sender, requests) = mpsc::channel(1);
    let mut leases = pb::lease_client::LeaseClient::new(cluster.members[left].channel());
    let renewal = pb::LeaseKeepAliveRequest { id: lease.0 };
    sender.send(renewal).await.expect("it is open");
    let answers = leases.lease_keep_alive(ReceiverStream::new(requests)).await;
    let mut answers = answers.expect("it is live").into_inner();
    let answer = answers.message().await.expect("it is live").expect("an answer");
    assert_eq!(answer.ttl, 60);

    (0..3).filter(|at| *at != left).for_each(|at| cluster.pause(at));
    let paused = Instant::now();
    sender.send(renewal).await.expect("it is open");
    let write = tokio::spawn({
        let client = client.clone();
        async move { (client.put(Put::new("alone", "v")).await.map(drop), paused.elapsed()) }
    });
    let told = tokio::time::timeout(PATIENCE, answers.message()).await.expect("it is told");
    let stream = paused.elapsed();
    assert_eq!(told.expect_err("nobody else has it").code(), tonic::Code::Unavailable);
    let (written, write) = write.await.expect("no panic");
    assert!(written.is_err(), "a write was acknowledged");
    let (of_it, read) = (cluster.members[left].client_with_timeout(Duration::from_secs(1)), Instant::now());
    assert!(of_it.get(Get::key("alone")).await.is_err(), "a read was answered");
    let by_now = of_it.get(Get::key("alone").serializable()).await.expect("this needs nobody");
    assert!(by_now.kvs.is_empty());
    say(&format!(
        "alone, {}: its stream was told after {stream:.2?}, a write after {write:.2?}; a read was tried for {:.2?}",
        if leads { "the leader" } else { "a follower" },
        read.elapsed()
    ));

    (0..3).filter(|at| *at != left).for_each(|at| cluster.resume(at));
    put_when_possible(&client, "other").await;
    let renewed = client.keep_alive_once(lease).await.expect("it lives");
    assert!(renewed.ttl > Duration::from_secs(50), "{renewed:?}");
}
