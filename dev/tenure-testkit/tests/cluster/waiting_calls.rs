//! What becomes of the claim of a waiting `Lock` call if its member crashes, while the client keeps its lease.

use std::time::Duration;

use tenure_client::{Client, Get, KeyRange, LeaseId, Options};
use tenure_proto::etcdserverpb::{self as pb, auth_client::AuthClient, lease_client::LeaseClient};
use tenure_proto::v3lockpb::{LockRequest, lock_client::LockClient};
use tenure_testkit::{SMALL_QUOTA, TestCluster, simulate};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Request, Status};

const SECOND: Duration = Duration::from_secs(1);
/// The time for which a claim waits for a retry, an election, and the interval of the leader's checks.
const WITHDRAWN_WITHIN: Duration = Duration::from_secs(16);

/// A client of etcd's API that uses one member.
#[derive(Clone)]
struct Caller {
    channel: Channel,
    token: Option<String>,
}

impl Caller {
    async fn at(cluster: &TestCluster, member: &str, user: Option<&str>) -> Caller {
        let options = Options { request_timeout: 600 * SECOND, ..Options::default() };
        let channel =
            cluster.client_with("a", &[member], options).open_channel().await.expect("a connection");
        let Some(user) = user else { return Caller { channel, token: None } };
        let login = pb::AuthenticateRequest { name: user.into(), password: user.into() };
        let token =
            AuthClient::new(channel.clone()).authenticate(login).await.expect("a token").into_inner().token;
        Caller { channel, token: Some(token) }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.parse().expect("it is ASCII"));
        }
        request
    }

    /// Returns once the call has its place in the queue.
    async fn lock(&self, lease: i64) -> JoinHandle<Result<(), Status>> {
        self.grant(lease).await;
        let call = self.call(lease);
        sleep(SECOND).await;
        call
    }

    async fn grant(&self, lease: i64) {
        let grant = self.request(pb::LeaseGrantRequest { id: lease, ttl: 3600 });
        // A retry finds its lease.
        let _ = LeaseClient::new(self.channel.clone()).lease_grant(grant).await;
    }

    fn call(&self, lease: i64) -> JoinHandle<Result<(), Status>> {
        let request = self.request(LockRequest { name: "db".into(), lease });
        let mut locks = LockClient::new(self.channel.clone());
        tokio::spawn(async move { locks.lock(request).await.map(drop) })
    }
}

/// The leases of the claims, in the order of the queue.
async fn queue(client: &Client) -> Vec<i64> {
    let mut claims = client.get(Get::prefix("db/")).await.expect("keys").kvs;
    claims.sort_by_key(|claim| claim.create_revision);
    claims.iter().map(|claim| claim.lease).collect()
}

/// Lease 1 holds the lock. Lease 2 waits at `doomed`, and lease 3 at `other`. Returns the call of lease 3.
async fn line_up(doomed: &Caller, other: &Caller) -> JoinHandle<Result<(), Status>> {
    other.lock(1).await;
    doomed.lock(2).await;
    other.lock(3).await
}

#[test]
fn the_claim_is_withdrawn_and_no_marker_stays() {
    for crashes_leader in [false, true] {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            let followers = cluster.followers().await;
            let doomed = if crashes_leader { cluster.leader().await } else { followers[1] };
            let other = Caller::at(&cluster, followers[0], None).await;
            let third = line_up(&Caller::at(&cluster, doomed, None).await, &other).await;
            let admin = cluster.admin();
            sleep(60 * SECOND).await;
            assert_eq!(queue(&admin).await, [1, 2, 3], "their members run");

            cluster.kill(doomed);
            sleep(WITHDRAWN_WITHIN).await;
            assert_eq!(queue(&admin).await, [1, 3]);
            admin.revoke(LeaseId(1)).await.unwrap();
            timeout(SECOND, third).await.unwrap().unwrap().unwrap();
            assert_eq!(admin.leases().await.unwrap(), [LeaseId(2), LeaseId(3)]);
        });
    }
}

#[test]
fn a_claim_that_became_first_without_its_member_is_withdrawn() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let followers = cluster.followers().await;
        let other = Caller::at(&cluster, followers[0], None).await;
        let third = line_up(&Caller::at(&cluster, followers[1], None).await, &other).await;
        cluster.kill(followers[1]);
        cluster.admin().revoke(LeaseId(1)).await.unwrap();
        timeout(WITHDRAWN_WITHIN, third).await.unwrap().unwrap().unwrap();
    });
}

#[test]
fn a_single_server_withdraws_the_claim_after_its_restart() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let member = cluster.leader().await;
        let caller = Caller::at(&cluster, member, None).await;
        line_up(&caller, &caller).await;
        cluster.restart(member);
        sleep(WITHDRAWN_WITHIN).await;
        assert_eq!(queue(&cluster.admin()).await, [1]);
    });
}

#[test]
fn a_retry_keeps_its_place_and_then_its_lock() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let followers = cluster.followers().await;
        let other = Caller::at(&cluster, followers[0], None).await;
        line_up(&Caller::at(&cluster, followers[1], None).await, &other).await;
        cluster.kill(followers[1]);
        sleep(6 * SECOND).await;
        let retry = other.lock(2).await;
        let admin = cluster.admin();
        sleep(60 * SECOND).await;
        assert_eq!(queue(&admin).await, [1, 2, 3]);
        admin.revoke(LeaseId(1)).await.unwrap();
        timeout(SECOND, retry).await.unwrap().unwrap().unwrap();
        sleep(60 * SECOND).await;
        assert_eq!(queue(&admin).await, [2, 3]);
    });
}

#[test]
fn a_member_that_hung_for_too_long_does_not_grant_the_lock_when_it_continues() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let followers = cluster.followers().await;
        let other = Caller::at(&cluster, followers[0], None).await;
        other.lock(1).await;
        let second = Caller::at(&cluster, followers[1], None).await.lock(2).await;
        let third = other.lock(3).await;
        cluster.pause(followers[1]);
        cluster.admin().revoke(LeaseId(1)).await.unwrap();
        timeout(WITHDRAWN_WITHIN, third).await.unwrap().unwrap().unwrap();
        cluster.resume(followers[1]);
        timeout(WITHDRAWN_WITHIN, second).await.unwrap().unwrap().unwrap_err();
    });
}

#[test]
fn the_claim_of_a_limited_user_is_withdrawn_from_a_full_store() {
    simulate(async || {
        let cluster = TestCluster::start_with(3, &[SMALL_QUOTA]).await;
        let followers = cluster.followers().await;
        cluster.add_user("ann", [KeyRange::prefix("db/")]).await;
        let other = Caller::at(&cluster, followers[0], Some("ann")).await;
        line_up(&Caller::at(&cluster, followers[1], Some("ann")).await, &other).await;
        cluster.fill_store().await;
        cluster.kill(followers[1]);
        sleep(WITHDRAWN_WITHIN).await;
        assert_eq!(queue(&cluster.admin()).await, [1, 3]);
    });
}

#[test]
fn a_crash_at_any_moment_of_joining_the_queue_leaves_no_claim() {
    for crashes_leader in [false, true] {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            let followers = cluster.followers().await;
            let doomed = if crashes_leader { cluster.leader().await } else { followers[1] };
            Caller::at(&cluster, followers[0], None).await.lock(1).await;
            let caller = Caller::at(&cluster, doomed, None).await;
            for lease in 2..40 {
                caller.grant(lease).await;
            }
            // At the crash, each call is at another point of its way.
            for lease in 2..40 {
                sleep(Duration::from_millis(1)).await;
                caller.call(lease);
            }
            cluster.kill(doomed);
            let admin = cluster.admin();
            sleep(5 * SECOND).await;
            let length = queue(&admin).await.len();
            assert!((10..39).contains(&length), "the crash must come in the middle: {length}");
            sleep(WITHDRAWN_WITHIN).await;
            assert_eq!(queue(&admin).await, [1]);
        });
    }
}
