//! Watches of the lease table: live changes, and leases that ended since a position.

use tenure_proto::etcdserverpb::PutRequest;
use tenure_proto::leases::{self as pb, State};
use tonic::Code;

use super::api::{Watch, get, grant, grant_one, ids, key_value, leases, minute, queuing, renew, revoke};
use crate::served::{Served, check, put_of, within};

#[tokio::test]
async fn changes_are_reported_with_the_new_values() {
    let served = Served::start().await;
    let mut watch = Watch::start(&served).await;
    grant(&served, vec![queuing(1, "r"), queuing(2, "r")]).await;
    let first = watch.next().await;
    assert_eq!(ids(&first.leases), [1, 2]);
    assert_eq!(
        first.leases.iter().map(pb::Lease::state).collect::<Vec<_>>(),
        [State::Active, State::Pending]
    );

    revoke(&served, vec![1], "deploy").await;
    let ended = watch.until(1, State::Revoked).await.end.expect("it ended");
    assert_eq!((ended.cause(), ended.reason.as_str()), (pb::end::Cause::RevokedByClient, "deploy"));
}

#[tokio::test]
async fn a_waiting_lease_is_told_when_it_starts_to_hold_its_resource() {
    let served = Served::start().await;
    grant(&served, vec![queuing(1, "r"), queuing(2, "r"), queuing(3, "r")]).await;
    let request = pb::WatchRequest { ids: vec![3], ..Default::default() };
    let mut watch = Watch::of(&served, request).await;
    assert_eq!(watch.next().await.leases, []);
    // Number 3 moves up, but still waits.
    revoke(&served, vec![1], "").await;
    revoke(&served, vec![2], "").await;
    let told = watch.next().await.leases;
    assert_eq!((ids(&told), told[0].state(), told[0].claims[0].ahead), (vec![3], State::Active, 0));
}

#[tokio::test]
async fn responses_about_one_of_many_claims_omit_the_others() {
    let served = Served::start().await;
    let claim = |n| pb::KeyValue { key: format!("r{n}/2").into(), value: "v".into() };
    // Renewals list the lease, because its lifetime shortens them.
    let session =
        pb::NewLease { keys: (0..100).map(claim).collect(), lifetime_ms: 60_000, ..queuing(2, "own") };
    grant(&served, vec![queuing(1, "r7"), session]).await;
    let resources = |lease: &pb::Lease| {
        assert!(lease.claims_omitted && lease.state() == State::Active);
        lease.claims.iter().map(|claim| claim.resource.clone()).collect::<Vec<_>>()
    };

    let mut watch = Watch::start(&served).await;
    revoke(&served, vec![1], "").await;
    assert_eq!(resources(&watch.until(2, State::Active).await), ["own", "r7"]);
    assert_eq!(resources(&renew(&served, &[2], 0).await[0]), ["own"]);
    let request = pb::GrantRequest { leases: vec![pb::NewLease { only_if_free: true, ..queuing(3, "r9") }] };
    let mut results = leases(&served).grant(request).await.expect("results").into_inner().results;
    let Some(pb::result::Result::Refusal(refusal)) = results.remove(0).result else { panic!("it is held") };
    assert_eq!(resources(&refusal.held_by.expect("the holder is named")), ["own", "r9"]);

    let listed = get(&served, 2).await.expect("it exists");
    assert_eq!((listed.claims.len(), listed.claims_omitted), (101, false));
}

#[tokio::test]
async fn a_watch_continues_after_any_position_without_missing_an_ended_lease() {
    const COUNT: i64 = 2_500;
    let served = Served::start().await;
    let start = Watch::start(&served).await.position;
    grant(&served, (1..=COUNT).map(minute).collect()).await;
    for id in [COUNT, 1] {
        revoke(&served, vec![id], "").await;
    }
    revoke(&served, (1..=COUNT).collect(), "").await;

    let mut seen = Vec::new();
    let mut watch = Watch::of(&served, pb::WatchRequest { after: start, ..Default::default() }).await;
    let mut positions = Vec::new();
    while seen.len() < COUNT as usize {
        let response = watch.next().await;
        assert!(response.leases.len() <= 1_000 && !response.history_lost);
        seen.extend(ids(&response.leases));
        positions.push((response.position, seen.len()));
    }
    assert_eq!(seen[..2], [COUNT, 1], "the oldest come first");
    let mut sorted = seen.clone();
    sorted.sort_unstable();
    assert!(sorted.iter().copied().eq(1..=COUNT));
    grant_one(&served, minute(7)).await;
    assert_eq!(watch.until(7, State::Active).await.id, 7, "it goes on with live changes");

    for (after, count) in positions {
        let mut watch = Watch::of(&served, pb::WatchRequest { after, ..Default::default() }).await;
        assert_eq!(watch.next().await.leases.first().map(|lease| lease.id), seen.get(count).copied());
    }
}

#[tokio::test]
async fn an_unknown_position_is_reported_and_the_watch_continues() {
    let served = Served::start().await;
    let now = Watch::start(&served).await.position;
    let mut watch = Watch::of(&served, pb::WatchRequest { after: u64::MAX, ..Default::default() }).await;
    let first = watch.next().await;
    assert_eq!((first.history_lost, first.position, first.leases), (true, now, vec![]));
    grant_one(&served, minute(1)).await;
    let next = watch.next().await;
    assert_eq!((next.history_lost, ids(&next.leases)), (false, vec![1]));
}

#[tokio::test]
async fn a_watch_can_be_limited_to_leases_with_a_key_prefix() {
    let served = Served::start().await;
    let request = pb::WatchRequest { key_prefix: "x/".into(), ..Default::default() };
    let mut watch = Watch::of(&served, request).await;
    watch.next().await;
    let with = |id, key| pb::NewLease { keys: vec![key_value(key)], ..minute(id) };
    grant_one(&served, with(1, "y/1")).await;
    grant_one(&served, with(2, "x/2")).await;
    assert_eq!(ids(&watch.next().await.leases), [2]);
    revoke(&served, vec![1], "").await;
    revoke(&served, vec![2], "").await;
    assert_eq!(ids(&watch.next().await.leases), [2]);
}

#[tokio::test]
async fn open_streams_end_when_the_server_stops() {
    let mut served = Served::start().await;
    let mut client = leases(&served);
    let mut watch = client.watch(pb::WatchRequest::default()).await.expect("a stream").into_inner();
    within(watch.message()).await.expect("no error").expect("the position");
    let mut renewals = client.keep_alive(tokio_stream::pending()).await.expect("a stream").into_inner();
    served.stop().await;
    let text = "etcdserver: server stopped";
    check(within(watch.message()).await, Code::Unavailable, text);
    check(within(renewals.message()).await, Code::Unavailable, text);
}

#[tokio::test]
async fn a_lease_whose_key_follows_its_grant_is_reported_and_named() {
    let served = Served::start().await;
    let lease = served.grant(60).await;
    let mut plain = Watch::start(&served).await;
    let mut watches = Vec::new();
    for (prefix, first_keys) in [("x/", false), ("", true)] {
        let mut watch = Watch::of(
            &served,
            pb::WatchRequest { key_prefix: prefix.into(), first_keys, ..Default::default() },
        )
        .await;
        watch.next().await;
        watches.push(watch);
    }
    let key = format!("x/{}", "k".repeat(300));
    served.kv().put(PutRequest { lease, ..put_of(key.clone(), "v") }).await.expect("a put");
    assert_eq!(get(&served, lease).await.expect("it lives").first_key, key[..256]);
    for state in [State::Active, State::Revoked] {
        for watch in &mut watches {
            assert_eq!(watch.until(lease, state).await.first_key, key[..256]);
        }
        revoke(&served, vec![lease], "").await;
    }
    assert_eq!(plain.next().await.leases[0].state(), State::Revoked);
}
