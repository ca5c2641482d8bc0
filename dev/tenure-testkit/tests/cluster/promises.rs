//! Guarantees of the server while its leader dies, its disk is slow, or it has no quorum.

use std::time::{Duration, Instant};

use tenure_client::{Client, Get, Options, Put, etcdserverpb as pb};
use tenure_proto::leases::RunRequest;
use tenure_proto::leases::transactions_client::TransactionsClient;
use tenure_testkit::{LONG_TIMEOUT, TestCluster, eventually, simulate};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

pub const QUICK: [&str; 2] = ["--heartbeat-interval=100", "--election-timeout=500"];
const SECOND: Duration = Duration::from_secs(1);

fn client_of(cluster: &TestCluster, member: &str) -> Client {
    cluster.client_with("a", &[member], Options { request_timeout: LONG_TIMEOUT, ..Options::default() })
}

/// A new connection for plain gRPC clients.
pub async fn channel(cluster: &TestCluster, member: &str) -> Channel {
    client_of(cluster, member).open_channel().await.expect("the member runs")
}

/// Writes a key. During a change of leader, the outcome of a write can be unknown, so it is repeated.
pub async fn put_when_possible(client: &Client, key: &'static str) {
    let put = async || {
        client.put(Put::new(key, "v")).await.inspect_err(|error| assert!(error.is_transient(), "{error}"))
    };
    eventually("a write succeeds", put).await;
}

/// A change of leader neither expires a lease early nor restarts its TTL.
#[test]
fn a_new_leader_does_not_restart_the_ttl_of_a_lease() {
    simulate(async || kill_the_leader_of_a_lease(5 * SECOND, 3 * SECOND).await);
    simulate(async || kill_the_leader_of_a_lease(20 * SECOND, 12 * SECOND).await);
}

async fn kill_the_leader_of_a_lease(ttl: Duration, kill_after: Duration) {
    let cluster = TestCluster::start_with(3, &QUICK).await;
    let leader = cluster.leader().await;
    let other = client_of(&cluster, cluster.followers().await[0]);
    let sent = Instant::now();
    let grant = other.grant(ttl).await.expect("it is live");
    let received = Instant::now();
    other.put(Put::new("leased", "v").lease(grant.id)).await.expect("it is live");
    sleep(kill_after.saturating_sub(sent.elapsed())).await;
    cluster.kill(leader);
    let killed = Instant::now();
    put_when_possible(&other, "other").await;
    let outage = killed.elapsed();
    let mut seen = Instant::now();
    let gone = eventually("the lease expires", async || {
        let asked = Instant::now();
        let exists = !other.get(Get::key("leased")).await.ok()?.kvs.is_empty();
        if exists {
            seen = asked;
        }
        (!exists).then(Instant::now)
    })
    .await;
    let lived = seen - received;
    assert!(gone - sent >= ttl, "it ended {:?} early", ttl - (gone - sent));
    assert!(lived <= ttl + outage + SECOND, "it lived {lived:?}; the outage took {outage:?}");
}

/// The fsync takes longer than the request timeout of the server.
#[test]
fn a_write_waits_for_a_slow_fsync_as_long_as_its_client() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &QUICK).await;
        let client = cluster.patient_client("a");
        let channel = channel(&cluster, "m1").await;
        put_when_possible(&client, "before").await;
        cluster.slow_disk("m1", Duration::from_millis(6500));
        let (called, streamed) = tokio::join!(client.put(Put::new("k", "slowly")), put_on_a_stream(channel));
        called.expect("the write is only slow");
        streamed.expect("the write is only slow").expect("a response");
    });
}

async fn put_on_a_stream(channel: Channel) -> tonic::Result<Option<pb::TxnResponse>> {
    let put = pb::request_op::Request::RequestPut(pb::PutRequest { key: "s".into(), ..Default::default() });
    let txn = pb::TxnRequest { success: vec![pb::RequestOp { request: Some(put) }], ..Default::default() };
    let mut request = tonic::Request::new(tokio_stream::once(RunRequest { txn: Some(txn), wait_for: None }));
    request.set_timeout(LONG_TIMEOUT);
    TransactionsClient::new(channel).run(request).await?.into_inner().message().await
}

/// A member that cannot reach a majority acknowledges nothing. Writes, reads and open keep-alive streams all get an
/// error.
#[test]
fn a_member_without_a_majority_acknowledges_nothing() {
    for leads in [true, false] {
        simulate(async move || alone(&TestCluster::start_with(3, &QUICK).await, leads).await);
    }
}

async fn alone(cluster: &TestCluster, leads: bool) {
    let left = if leads { cluster.leader().await } else { cluster.followers().await[0] };
    let others = || cluster.members().iter().filter(|member| **member != left);
    let client = client_of(cluster, left);
    let lease = client.grant(Duration::from_secs(60)).await.expect("it is live").id;
    let (sender, requests) = mpsc::channel(1);
    let mut leases = pb::lease_client::LeaseClient::new(channel(cluster, left).await);
    let renewal = pb::LeaseKeepAliveRequest { id: lease.0 };
    sender.send(renewal).await.expect("it is open");
    let answers = leases.lease_keep_alive(ReceiverStream::new(requests)).await;
    let mut answers = answers.expect("it is live").into_inner();
    let answer = answers.message().await.expect("it is live").expect("an answer");
    assert_eq!(answer.ttl, 60);

    others().for_each(|member| cluster.pause(member));
    sender.send(renewal).await.expect("it is open");
    let write = tokio::spawn({
        let client = client.clone();
        async move { client.put(Put::new("alone", "v")).await }
    });
    let told = timeout(LONG_TIMEOUT, answers.message()).await.expect("it is told");
    assert_eq!(told.expect_err("nobody else has it").code(), tonic::Code::Unavailable);
    let written = write.await.expect("no panic");
    assert!(written.is_err(), "a write was acknowledged");
    let of_it = client_of(cluster, left).with_request_timeout(SECOND);
    assert!(of_it.get(Get::key("alone")).await.is_err(), "a read was answered");
    let by_now = of_it.get(Get::key("alone").serializable()).await.expect("this needs nobody");
    assert!(by_now.kvs.is_empty());

    others().for_each(|member| cluster.resume(member));
    put_when_possible(&client, "other").await;
    let renewed = client.keep_alive_once(lease).await.expect("it lives");
    assert!(renewed.ttl > Duration::from_secs(50), "{renewed:?}");
}
