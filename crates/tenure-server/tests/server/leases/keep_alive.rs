//! Renewals: what they change, and which leases they report.

use tenure_proto::leases::{self as pb, State};
use tonic::Code;

use super::api::{Watch, get, grant, grant_one, key_value, leases, minute, queuing, renew, renew_with};
use crate::served::{Served, check, delete_of, within};

#[tokio::test]
async fn only_incomplete_renewals_are_reported() {
    let served = Served::start().await;
    let child = pb::NewLease { parent: 1, ttl_ms: 300_000, ..minute(2) };
    let untimed = pb::NewLease { parent: 1, ttl_ms: 0, ..minute(3) };
    grant(&served, vec![minute(1), child, untimed, queuing(4, "locks/a"), queuing(5, "locks/a")]).await;
    assert_eq!(renew(&served, &[1, 3, 4, 5], 0).await, []);

    served.kv().delete_range(delete_of("locks/a/4", "")).await.expect("it is deleted");
    let exceptions = renew(&served, &[5, 4, 99, 2, 1], 0).await;
    assert_eq!(exceptions.iter().map(|lease| lease.id).collect::<Vec<_>>(), [4, 99, 2]);
    assert_eq!((exceptions[0].state(), &exceptions[0].claims[..]), (State::Pending, &[][..]));
    assert_eq!(exceptions[1], pb::Lease { id: 99, ..Default::default() });
    assert_eq!(exceptions[2].ttl_ms, 300_000);
    assert!((50_000..=60_000).contains(&exceptions[2].remaining_ms), "its parent ends then: {exceptions:?}");
}

#[tokio::test]
async fn a_renewal_can_change_the_ttl() {
    let served = Served::start().await;
    grant_one(&served, minute(1)).await;
    assert_eq!(renew(&served, &[1], 120_000).await, []);
    let lease = get(&served, 1).await.expect("it exists");
    assert_eq!((lease.ttl_ms, lease.remaining_ms > 100_000), (120_000, true));
}

#[tokio::test]
async fn a_late_lease_keeps_its_keys_until_it_is_renewed() {
    let served = Served::start().await;
    let mut watch = Watch::start(&served).await;
    let short = pb::NewLease { ttl_ms: 100, grace_ms: 600_000, keys: vec![key_value("a")], ..minute(1) };
    grant_one(&served, short).await;
    let late = watch.until(1, State::Late).await;
    assert_eq!(late.remaining_ms, 0);
    assert_eq!(served.keys().await, ["a"]);
    assert_eq!(renew(&served, &[1], 60_000).await, []);
    assert!(watch.until(1, State::Active).await.remaining_ms > 50_000);
}

#[tokio::test]
async fn a_lifetime_ends_even_a_renewed_lease() {
    let served = Served::start().await;
    let mut watch = Watch::start(&served).await;
    grant_one(&served, pb::NewLease { lifetime_ms: 1_000, ..minute(1) }).await;
    let exceptions = renew(&served, &[1], 0).await;
    assert!(exceptions[0].remaining_ms <= 1_000, "{exceptions:?}");
    let end = watch.until(1, State::Expired).await.end.expect("it ended");
    assert_eq!(end.cause(), pb::end::Cause::LifetimeOver);
}

#[tokio::test]
async fn an_invalid_renewal_ends_the_stream_after_the_responses_before_it() {
    let served = Served::start().await;
    let requests = [(3, 0), (10_001, 0), (3, 0)].map(|(count, ttl_ms)| pb::KeepAliveRequest {
        ids: vec![7; count],
        ttl_ms,
        ..Default::default()
    });
    let mut responses =
        leases(&served).keep_alive(tokio_stream::iter(requests)).await.expect("a stream").into_inner();
    assert_eq!(within(responses.message()).await.expect("no error").expect("a response").exceptions.len(), 3);
    let text = "tenure: 10001 IDs in one request; the maximum is 10000";
    check(within(responses.message()).await, Code::InvalidArgument, text);
}

#[tokio::test]
async fn a_holder_learns_that_its_ttl_was_shortened() {
    let served = Served::start().await;
    grant(&served, vec![minute(1), minute(2)]).await;
    assert_eq!(renew(&served, &[2], 30_000).await, []);
    let request = pb::KeepAliveRequest { ids: vec![1, 2], expected_ttl_ms: 60_000, ..Default::default() };
    let exceptions = renew_with(&served, request).await.exceptions;
    assert_eq!(exceptions.iter().map(|lease| (lease.id, lease.ttl_ms)).collect::<Vec<_>>(), [(2, 30_000)]);
}
