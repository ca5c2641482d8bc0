//! Locks and elections as services: the server waits in the queue for the client.

use std::time::Duration;

use tenure_proto::etcdserverpb as pb;
use tenure_proto::v3electionpb::election_client::ElectionClient;
use tenure_proto::v3electionpb::{self, CampaignRequest, LeaderKey, LeaderRequest};
use tenure_proto::v3lockpb::lock_client::LockClient;
use tenure_proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::task::JoinHandle;
use tokio_stream::StreamExt;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::served::{Served, check, put, within};

/// The key of a lock, or an error.
type Locked = Result<String, Status>;

async fn lock(channel: Channel, lease: i64) -> Locked {
    let response = LockClient::new(channel).lock(LockRequest { name: "a".into(), lease }).await?;
    Ok(String::from_utf8(response.into_inner().key.to_vec()).expect("text"))
}

async fn unlock(served: &Served, key: &str) {
    let request = UnlockRequest { key: key.to_owned().into() };
    LockClient::new(served.channel()).unlock(request).await.expect("unlocked");
}

fn key_of(lease: i64) -> String {
    format!("a/{lease:x}")
}

/// Returns once exactly these leases queue for the lock.
async fn queued(served: &Served, leases: &[i64]) {
    let mut keys: Vec<_> = leases.iter().copied().map(key_of).collect();
    keys.sort_unstable();
    within(async {
        while served.keys().await != keys {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

/// Starts to wait for the lock, behind `ahead`.
async fn waiter(served: &Served, ahead: &[i64], lease: i64) -> JoinHandle<Locked> {
    let waiting = tokio::spawn(lock(served.channel(), lease));
    queued(served, &[ahead, &[lease]].concat()).await;
    waiting
}

async fn revoke(served: &Served, id: i64) {
    served.lease().lease_revoke(pb::LeaseRevokeRequest { id }).await.expect("it lived");
}

#[tokio::test]
async fn a_lock_passes_from_holder_to_holder_in_the_order_of_the_queue() {
    let served = Served::start().await;
    let [a, b, c] = [served.grant(60).await, served.grant(60).await, served.grant(60).await];
    assert_eq!(lock(served.channel(), a).await.expect("it was free"), key_of(a));
    assert_eq!(lock(served.channel(), a).await.expect("it holds it already"), key_of(a));
    let second = waiter(&served, &[a], b).await;
    let third = waiter(&served, &[a, b], c).await;
    unlock(&served, &key_of(a)).await;
    assert_eq!(second.await.expect("no panic").expect("it was next"), key_of(b));
    assert!(!third.is_finished());
    revoke(&served, b).await;
    assert_eq!(third.await.expect("no panic").expect("it was next"), key_of(c));
    check(lock(served.channel(), b).await, Code::Unknown, "etcdserver: requested lease not found");
}

#[tokio::test]
async fn a_waiter_whose_lease_ends_is_told_so_at_once() {
    let served = Served::start().await;
    let [a, b] = [served.grant(60).await, served.grant(60).await];
    lock(served.channel(), a).await.expect("it was free");
    let waiting = waiter(&served, &[a], b).await;
    revoke(&served, b).await;
    check(waiting.await.expect("no panic"), Code::Unknown, "mutex: session is expired");
}

#[tokio::test]
async fn a_cancelled_waiter_leaves_nothing_behind() {
    let served = Served::start().await;
    let [a, b] = [served.grant(60).await, served.grant(60).await];
    lock(served.channel(), a).await.expect("it was free");
    waiter(&served, &[a], b).await.abort();
    queued(&served, &[a]).await;
    // Cancelled at any time, also before its key is there.
    for delay in 0..20 {
        let waiting = lock(served.connect().await, b);
        let _ = tokio::time::timeout(Duration::from_micros(delay * 100), waiting).await;
    }
    queued(&served, &[a]).await;
    // Without a lease, the server grants one for the call, and revokes it.
    let waiting = tokio::spawn(lock(served.connect().await, 0));
    within(async {
        while served.keys().await.len() < 2 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    waiting.abort();
    queued(&served, &[a]).await;
    let leases = served.lease().lease_leases(pb::LeaseLeasesRequest {}).await.expect("a list").into_inner();
    assert_eq!(leases.leases.len(), 2);
}

#[tokio::test]
async fn a_waiter_that_does_not_renew_fails_and_loses_its_other_locks() {
    let served = Served::start().await;
    let holder = served.grant(600).await;
    lock(served.channel(), holder).await.expect("it was free");
    let [b, c] = [served.grant(3).await, served.grant(3).await];
    LockClient::new(served.channel())
        .lock(LockRequest { name: "other".into(), lease: b })
        .await
        .expect("it was free");
    let mut election = ElectionClient::new(served.channel());
    let campaign = election.campaign(CampaignRequest { name: "a".into(), lease: c, value: "c".into() });
    let both = async { tokio::join!(lock(served.channel(), b), campaign) };
    let (locked, elected) =
        tokio::time::timeout(Duration::from_secs(60), both).await.expect("the leases expire");
    check(locked, Code::Unknown, "mutex: session is expired");
    check(elected, Code::Unknown, "mutex: session is expired");
    assert_eq!(served.keys().await, [key_of(holder)]);
}

async fn leases(served: &Served) -> Vec<i64> {
    let list = served.lease().lease_leases(pb::LeaseLeasesRequest {}).await.expect("a list").into_inner();
    list.leases.iter().map(|lease| lease.id).collect()
}

#[tokio::test]
async fn the_lease_of_a_call_is_renewed_while_it_waits_and_ends_with_unlock() {
    let served = Served::start().await;
    let holder = served.grant(600).await;
    lock(served.channel(), holder).await.expect("it was free");
    let waiting = tokio::spawn(lock(served.channel(), 0));
    let renewed = async {
        let mut lowest = i64::MAX;
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let Some(id) = leases(&served).await.into_iter().find(|id| *id != holder) else { continue };
            let request = pb::LeaseTimeToLiveRequest { id, keys: false };
            let left = served.lease().lease_time_to_live(request).await.expect("a TTL").into_inner().ttl;
            if left > lowest {
                return;
            }
            lowest = left;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), renewed).await.expect("it is renewed");
    unlock(&served, &key_of(holder)).await;
    unlock(&served, &waiting.await.expect("no panic").expect("it was next")).await;
    assert_eq!(leases(&served).await, [holder], "only the client's lease is left");
}

#[tokio::test]
async fn the_lease_of_a_call_ends_with_resign_unless_it_has_another_claim() {
    let served = Served::start().await;
    let mut election = ElectionClient::new(served.channel());
    let campaign =
        |name: &'static str, lease| CampaignRequest { name: name.into(), lease, value: "v".into() };
    let first =
        election.campaign(campaign("a", 0)).await.expect("won").into_inner().leader.expect("a leader");
    let second = election.campaign(campaign("b", first.lease)).await.expect("won").into_inner().leader;
    let stale = LeaderKey { rev: first.rev - 1, ..first.clone() };
    for (leader, lease_count) in [(second, 1), (Some(stale), 1), (Some(first), 0)] {
        election.resign(v3electionpb::ResignRequest { leader }).await.expect("resigned");
        assert_eq!(leases(&served).await.len(), lease_count);
    }
}

#[tokio::test]
async fn a_leader_without_a_key_is_refused() {
    let served = Served::start().await;
    let mut election = ElectionClient::new(served.channel());
    let leader = || Some(LeaderKey::default());
    let proclaimed =
        election.proclaim(v3electionpb::ProclaimRequest { leader: leader(), value: "v".into() }).await;
    check(proclaimed, Code::Unknown, "etcdserver: key is not provided");
    let resigned = election.resign(v3electionpb::ResignRequest { leader: leader() }).await;
    check(resigned, Code::Unknown, "etcdserver: key is not provided");
}

#[tokio::test]
async fn an_election_has_one_leader_whose_values_are_observed() {
    let served = Served::start().await;
    let [a, b] = [served.grant(60).await, served.grant(60).await];
    let mut election = ElectionClient::new(served.channel());
    let name = || LeaderRequest { name: "a".into() };
    check(election.leader(name()).await, Code::Unknown, "election: no leader");
    let mut observed = election.observe(name()).await.expect("a stream").into_inner();

    let campaign = |lease, value: &'static str| {
        let request = CampaignRequest { name: "a".into(), lease, value: value.into() };
        let mut election = election.clone();
        async move { election.campaign(request).await.map(|won| won.into_inner().leader.expect("a leader")) }
    };
    let first = campaign(a, "one").await.expect("nobody else");
    assert_eq!((first.key.as_ref(), first.lease), (key_of(a).as_bytes(), a));
    let second = tokio::spawn(campaign(b, "two"));
    queued(&served, &[a, b]).await;
    let proclaim = |leader: &LeaderKey, value: &'static str| v3electionpb::ProclaimRequest {
        leader: Some(leader.clone()),
        value: value.into(),
    };
    election.proclaim(proclaim(&first, "one again")).await.expect("it leads");
    let leader = election.leader(name()).await.expect("a leader").into_inner().kv.expect("a key");
    assert_eq!((leader.value.as_ref(), leader.create_revision), (&b"one again"[..], first.rev));

    election.resign(v3electionpb::ResignRequest { leader: Some(first.clone()) }).await.expect("resigned");
    second.await.expect("no panic").expect("it was next");
    check(election.proclaim(proclaim(&first, "late")).await, Code::Unknown, "election: not leader");
    for value in ["one", "one again", "two"] {
        let kv = within(observed.next()).await.expect("a report").expect("no error").kv.expect("a key");
        assert_eq!(kv.value, value);
    }
    put(&mut served.kv(), "ab", "no candidate").await;
    revoke(&served, b).await;
    check(election.leader(name()).await, Code::Unknown, "election: no leader");
}
