//! What a member tells etcd's clients while its disk hangs or it starts, and what a hung disk on the leader costs.

use std::time::Duration;

use tenure_client::{Get, Options, Put};
use tenure_proto::etcdserverpb::{self as pb, kv_client::KvClient, watch_client::WatchClient};
use tenure_proto::etcdserverpb::{auth_client::AuthClient, lease_client::LeaseClient};
use tenure_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, lock_client::LockClient};
use tenure_testkit::{SMALL_QUOTA, TestCluster, simulate, simulate_seed};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

const SECOND: Duration = Duration::from_secs(1);
/// Five election timeouts, and the pause before a refusal.
const STUCK_WITHIN: Duration = Duration::from_secs(6);
/// etcd's Go client retries even a write after this error.
const NOT_SENT: &str = "there is no connection available";

async fn channel(cluster: &TestCluster, member: &str) -> Channel {
    let options = Options { request_timeout: 60 * SECOND, ..Options::default() };
    cluster.client_with("a", &[member], options).open_channel().await.expect("a connection")
}

/// The message of the error that ends a watch stream.
async fn end_of_watch(channel: Channel, requires_leader: bool) -> String {
    let mut request = Request::new(tokio_stream::pending());
    request.metadata_mut().insert("client-api-version", "3.6".parse().expect("it is ASCII"));
    request.metadata_mut().insert("hasleader", requires_leader.to_string().parse().expect("it is ASCII"));
    unavailable(async { WatchClient::new(channel).watch(request).await?.into_inner().message().await }.await)
}

fn unavailable<T: std::fmt::Debug>(result: Result<T, Status>) -> String {
    let status = result.expect_err("it fails");
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    status.message().to_owned()
}

async fn lock(channel: Channel, lease: i64) -> Result<LockResponse, Status> {
    Ok(LockClient::new(channel).lock(LockRequest { name: "db".into(), lease }).await?.into_inner())
}

#[test]
fn a_member_whose_disk_hangs_ends_its_streams_and_refuses_what_needs_current_data() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let follower = cluster.followers().await[0];
        let healthy = cluster.client_with("b", &[cluster.leader().await], Options::default());
        let channel = channel(&cluster, follower).await;
        let read = async |serializable| {
            let range = pb::RangeRequest { key: "k".into(), serializable, ..Default::default() };
            KvClient::new(channel.clone()).range(range).await
        };
        let put = async || {
            KvClient::new(channel.clone()).put(pb::PutRequest { key: "k".into(), ..Default::default() }).await
        };
        cluster.hang_disk(follower);
        healthy.put(Put::new("k", "v")).await.unwrap();
        // First calls that wait, then new ones.
        for limit in [STUCK_WITHIN, SECOND] {
            let both = async { tokio::join!(end_of_watch(channel.clone(), false), read(false)) };
            let (watched, read) = timeout(limit, both).await.unwrap();
            assert!(watched.contains("does not keep up"), "{watched}");
            assert_eq!(unavailable(read), NOT_SENT);
        }
        assert_eq!(unavailable(put().await), NOT_SENT);
        assert_eq!(read(true).await.unwrap().into_inner().count, 0);
        let client = cluster.client_with("a", &[follower], Options::default());
        client.status().await.unwrap();
        let refused = client.put(Put::new("k", "w")).await.unwrap_err();
        assert!(!refused.is_unknown(), "{refused}");

        cluster.repair_disk(follower);
        sleep(SECOND).await;
        assert_eq!(read(false).await.unwrap().into_inner().kvs[0].version, 1, "the refused put did nothing");
        put().await.unwrap();
    });
}

#[test]
fn a_login_does_not_keep_waiting_for_a_disk_that_hangs() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let follower = cluster.followers().await[0];
        let mut auth = AuthClient::new(channel(&cluster, follower).await);
        cluster.add_user("ann", []).await;
        sleep(SECOND).await;
        cluster.hang_disk(follower);
        let mut request =
            Request::new(pb::AuthenticateRequest { name: "ann".into(), password: "ann".into() });
        request.set_timeout(60 * SECOND);
        assert_eq!(unavailable(timeout(STUCK_WITHIN, auth.authenticate(request)).await.unwrap()), NOT_SENT);
    });
}

#[test]
fn a_lock_call_that_is_repeated_at_another_member_gets_and_keeps_its_lock() {
    for is_paused in [false, true] {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            let (follower, leader) = (cluster.followers().await[0], cluster.leader().await);
            let healthy = channel(&cluster, leader).await;
            let mut leases = LeaseClient::new(healthy.clone());
            for id in [1, 2] {
                leases.lease_grant(pb::LeaseGrantRequest { id, ttl: 600 }).await.unwrap();
            }
            lock(healthy.clone(), 1).await.unwrap();
            let first = tokio::spawn(lock(channel(&cluster, follower).await, 2));
            sleep(SECOND).await;
            if is_paused {
                cluster.pause(follower);
                first.abort();
            } else {
                cluster.hang_disk(follower);
                assert_eq!(unavailable(timeout(STUCK_WITHIN, first).await.unwrap().unwrap()), NOT_SENT);
            }
            let second = tokio::spawn(lock(healthy, 2));
            sleep(SECOND).await;
            leases.lease_revoke(pb::LeaseRevokeRequest { id: 1 }).await.unwrap();
            let key = timeout(SECOND, second).await.unwrap().unwrap().unwrap().key;
            cluster.resume(follower);
            cluster.repair_disk(follower);
            sleep(3 * SECOND).await;
            assert_eq!(cluster.admin().get(Get::key(key)).await.unwrap().count, 1);
        });
    }
}

#[test]
fn a_repeated_lock_call_gets_its_lock_on_a_full_store_but_not_after_an_unlock() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        let channel = channel(&cluster, cluster.leader().await).await;
        let mut calls = Vec::new();
        for id in [1, 2, 3] {
            LeaseClient::new(channel.clone())
                .lease_grant(pb::LeaseGrantRequest { id, ttl: 600 })
                .await
                .unwrap();
            tokio::spawn(lock(channel.clone(), id));
            sleep(SECOND).await;
            calls.push(tokio::spawn(lock(channel.clone(), id)));
            sleep(SECOND).await;
        }
        let unlock = async |key: &'static str| {
            LockClient::new(channel.clone()).unlock(UnlockRequest { key: key.into() }).await.unwrap()
        };
        unlock("db/3").await;
        assert_eq!(calls.remove(2).await.unwrap().unwrap_err().message(), "mutex: session is expired");
        cluster.fill_store().await;
        unlock("db/1").await;
        assert_eq!(calls.remove(1).await.unwrap().unwrap().key, "db/2");
    });
}

#[test]
fn locks_on_a_slow_cluster_do_not_leave_a_watch_each() {
    // Without a proxy, the client stops sending copies once a heartbeat has told it so.
    for (endpoint, watch_count) in [("proxy", 16.0), ("m1", 2.0)] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let member = cluster.leader().await;
            cluster.proxy("proxy", &[]);
            let options = Options { request_timeout: 60 * SECOND, ..Options::default() };
            let client = cluster.client_with("a", &[endpoint], options);
            let session = client.session("holder").ttl(600 * SECOND).open().await.unwrap();
            cluster.slow_disk(member, Duration::from_millis(1100));
            for number in 0..20 {
                session.lock(format!("order{number}")).acquire().await.unwrap().release().await.unwrap();
            }
            sleep(SECOND).await;
            assert_eq!(cluster.metric(member, "etcd_debugging_mvcc_watcher_total").await, watch_count);
        });
    }
}

#[test]
fn only_a_member_that_has_had_a_leader_makes_etcds_client_give_its_watch_up() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let &[first, second, third] = cluster.members() else { unreachable!() };
        cluster.kill(second);
        cluster.kill(third);
        assert_eq!(end_of_watch(channel(&cluster, first).await, true).await, "etcdserver: no leader");
        cluster.restart(first);
        sleep(SECOND / 2).await;
        // First an open stream, then a new one.
        for _ in 0..2 {
            let message = end_of_watch(channel(&cluster, first).await, true).await;
            assert_eq!(message, "etcdserver: no leader yet, because this member is starting");
        }
        let mut auth = AuthClient::new(channel(&cluster, first).await);
        let of_other_client =
            auth.authenticate(pb::AuthenticateRequest { name: "ann".into(), password: "ann".into() }).await;
        assert_eq!(unavailable(of_other_client), "etcdserver: no leader");
    });
}

#[test]
fn no_lock_is_at_risk_if_the_leaders_disk_hangs_and_the_others_are_slow() {
    // The default of `lock run`.
    const TTL: Duration = Duration::from_secs(10);
    for seed in [1, 4, 5, 11, 14, 17, 23] {
        simulate_seed(seed, async move || {
            let cluster = TestCluster::start(3).await;
            let (leader, followers) = (cluster.leader().await, cluster.followers().await);
            let mut members = cluster.members().to_vec();
            let mut locks = Vec::new();
            // Their renewals are spread over the members, and over a third of the TTL.
            for number in 0..18 {
                members.rotate_left(1);
                let client = cluster.client_with("a", &members, Options::default());
                let session = client.session("holder").ttl(TTL).open().await.unwrap();
                locks.push((session.lock(format!("job{number}")).acquire().await.unwrap(), session));
                sleep(TTL / 3 / 18).await;
            }
            let writer = cluster.client_with("b", &followers, Options::default());
            // If the fsyncs of the followers are out of step, a commit without the leader takes up to two.
            for (follower, drift) in followers.iter().zip([seed / 2 % 3 * 5, 0]) {
                cluster.slow_disk(follower, Duration::from_millis(600 + drift));
                sleep(Duration::from_millis(seed * 170 % 600)).await;
            }
            for round in 0..135 {
                if round == 30 + seed % 12 {
                    cluster.hang_disk(leader);
                }
                if seed % 2 == 1 && round % 2 == 0 {
                    let writer = writer.clone();
                    tokio::spawn(async move { writer.put(Put::new("k", "v")).await });
                }
                sleep(SECOND / 10).await;
                let least = locks.iter().map(|(lock, _)| lock.remaining()).min().unwrap();
                assert!(least > TTL / 3, "{least:?} in round {round} of seed {seed}");
            }
        });
    }
}
