//! Grants: fields, keys, queues, trees, and refused leases in a batch.

use std::time::{SystemTime, UNIX_EPOCH};

use tenure_proto::leases as pb;
use tonic::Code;

use super::api::{ended, get, grant, grant_one, ids, key_value, leases, list, minute, queuing, revoke};
use crate::served::{Served, check, get as get_key, put};

#[tokio::test]
async fn a_lease_is_granted_with_its_claim_and_keys_in_one_revision() {
    let served = Served::start().await;
    let request = pb::NewLease {
        holder: "billing@node-5".to_owned(),
        grace_ms: 30_000,
        value: "here".into(),
        keys: vec![key_value("a"), key_value("b")],
        lifetime_ms: 3_600_000,
        ..queuing(0x2a, "locks/orders")
    };
    let lease = grant_one(&served, request).await;
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis() as i64;
    assert!((now_ms - 50_000..=now_ms + 1_000).contains(&lease.granted_at_unix_ms), "{lease:?}");
    assert!((50_000..=60_000).contains(&lease.remaining_ms), "{lease:?}");
    let expected = pb::Lease {
        id: 0x2a,
        state: pb::State::Active.into(),
        ttl_ms: 60_000,
        remaining_ms: lease.remaining_ms,
        holder: "billing@node-5".to_owned(),
        claims: vec![pb::Claim { resource: "locks/orders".into(), token: 2, ahead: 0 }],
        grace_ms: 30_000,
        key_count: 3,
        granted_at_unix_ms: lease.granted_at_unix_ms,
        lifetime_ms: 3_600_000,
        ..Default::default()
    };
    assert_eq!(lease, expected);
    assert_eq!(get(&served, 0x2a).await.expect("it exists").keys, ["a", "b", "locks/orders/2a"]);
    let claim = get_key(&mut served.kv(), "locks/orders/2a").await.kvs.remove(0);
    assert_eq!((claim.lease, claim.create_revision, &claim.value[..]), (0x2a, 2, &b"here"[..]));
    assert_eq!(get_key(&mut served.kv(), "a").await.kvs[0].mod_revision, 2);
}

#[tokio::test]
async fn leases_queue_in_the_order_of_the_request() {
    let served = Served::start().await;
    let granted =
        grant(&served, vec![queuing(9, "r"), queuing(3, "r"), queuing(5, "other"), queuing(4, "r")]).await;
    let places: Vec<_> = granted
        .iter()
        .map(|lease| lease.as_ref().expect("it is granted"))
        .map(|lease| (lease.id, lease.state(), lease.claims[0].token, lease.claims[0].ahead))
        .collect();
    use pb::State::{Active, Pending};
    assert_eq!(places, [(9, Active, 2, 0), (3, Pending, 3, 1), (5, Active, 4, 0), (4, Pending, 5, 2)]);
    let queue = list(&served, pb::ListRequest { resource: "r".into(), ..Default::default() }).await;
    assert_eq!(ids(&queue), [9, 3, 4]);
}

#[tokio::test]
async fn a_held_resource_is_refused_and_its_holder_is_named() {
    let served = Served::start().await;
    let holder = pb::NewLease { holder: "node-1".to_owned(), ..queuing(1, "locks/a") };
    grant_one(&served, holder).await;
    put(&mut served.kv(), "locks/b/x", "without a lease").await;
    let free = |id, resource| pb::NewLease { only_if_free: true, ..queuing(id, resource) };
    let request =
        pb::GrantRequest { leases: vec![free(2, "locks/a"), free(3, "locks/b"), free(4, "locks/c")] };
    let results = leases(&served).grant(request).await.expect("results").into_inner().results;
    let refusals: Vec<_> = results
        .into_iter()
        .map(|result| match result.result {
            Some(pb::result::Result::Refusal(refusal)) => {
                Some((refusal.code, refusal.message, refusal.held_by.map(|lease| lease.id)))
            }
            _ => None,
        })
        .collect();
    let held = "resource locks/a is held by node-1 (lease 0000000000000001)".to_owned();
    let expected = [Some((9, held, Some(1))), None, None];
    assert_eq!(refusals, expected);
    assert_eq!(served.keys().await, ["locks/a/1", "locks/b/3", "locks/b/x", "locks/c/4"]);
}

#[tokio::test]
async fn a_repeated_grant_finds_the_lease_unless_its_fields_differ() {
    let served = Served::start().await;
    let request = || pb::NewLease { keys: vec![key_value("a")], ..queuing(7, "locks/a") };
    let first = grant_one(&served, request()).await;
    let again = grant_one(&served, request()).await;
    assert_eq!((again.claims, again.key_count), (first.claims, 2));
    assert_eq!(get_key(&mut served.kv(), "a").await.kvs[0].version, 1, "it is not written again");
    let other = pb::NewLease { holder: "other".to_owned(), ..request() };
    let differs = "lease 0000000000000007 already exists with other fields".to_owned();
    assert_eq!(grant(&served, vec![other]).await, [Err((Code::AlreadyExists, differs))]);
}

#[tokio::test]
async fn refused_leases_do_not_affect_the_others_of_a_batch() {
    let served = Served::start().await;
    put(&mut served.kv(), "locks/a/7", "without a lease").await;
    grant_one(&served, minute(90)).await;
    revoke(&served, vec![90], "").await;
    let below = |id, parent| pb::NewLease { parent, ..minute(id) };
    let request = vec![
        minute(1),
        pb::NewLease { ttl_ms: 99, ..minute(2) },
        below(3, 1),
        below(4, 90),
        // Each is the parent of the other.
        below(5, 6),
        below(6, 5),
        queuing(7, "locks/a"),
        queuing(8, "locks//a"),
    ];
    let results = grant(&served, request).await;
    let no_parent = |parent| {
        let why = "does not exist or has ended; a parent must be granted before its children, so there are no cycles";
        Some((Code::NotFound, format!("parent lease {parent:016x} {why}")))
    };
    let invalid = |text: &str| Some((Code::InvalidArgument, text.to_owned()));
    let exists = "key locks/a/7 already exists, so lease 0000000000000007 cannot queue with it";
    let expected = [
        None,
        invalid("ttl_ms is 99; the minimum is 100"),
        None,
        no_parent(90),
        no_parent(6),
        no_parent(5),
        Some((Code::AlreadyExists, exists.to_owned())),
        invalid("resource locks//a has an empty segment; write it like locks/orders"),
    ];
    assert_eq!(results.into_iter().map(Result::err).collect::<Vec<_>>(), expected);
    assert_eq!(ids(&list(&served, pb::ListRequest::default()).await), [1, 3]);
}

#[tokio::test]
async fn a_tree_has_at_most_64_levels_below_its_root() {
    let served = Served::start().await;
    let chain = (1..=66).map(|id| pb::NewLease { parent: id - 1, ..minute(id) }).collect();
    let results = grant(&served, chain).await;
    assert!(results[..65].iter().all(Result::is_ok));
    let too_deep = "parent lease 0000000000000041 is 64 levels below its root, which is the maximum";
    assert_eq!(results[65], Err((Code::FailedPrecondition, too_deep.to_owned())));
}

#[tokio::test]
async fn a_tree_ends_in_one_revision() {
    let served = Served::start().await;
    let below =
        |id, parent, key| pb::NewLease { parent, ttl_ms: 0, keys: vec![key_value(key)], ..minute(id) };
    let tree = vec![minute(1), below(2, 1, "a"), below(3, 2, "b"), minute(4)];
    let granted = grant(&served, tree).await;
    let grandchild = granted[2].as_ref().expect("it is granted");
    assert_eq!((grandchild.ttl_ms, grandchild.remaining_ms > 50_000), (0, true), "it lasts like its parents");
    let tree = list(&served, pb::ListRequest { parent: 1, ..Default::default() }).await;
    assert_eq!(ids(&tree), [2, 3]);

    assert_eq!(revoke(&served, vec![1, 2, 99], "deploy").await, [99]);
    assert_eq!(served.keys().await, [""; 0]);
    let mut ended = ended(&served).await;
    ended.sort_unstable_by_key(|lease| lease.id);
    let ends: Vec<_> = ended
        .iter()
        .map(|lease| (lease, lease.end.as_ref().expect("it ended")))
        .map(|(lease, end)| (lease.id, lease.state(), end.cause(), end.reason.as_str()))
        .collect();
    use pb::end::Cause::{ParentEnded, RevokedByClient};
    let revoked = pb::State::Revoked;
    let expected = [
        (1, revoked, RevokedByClient, "deploy"),
        (2, revoked, ParentEnded, ""),
        (3, revoked, ParentEnded, ""),
    ];
    assert_eq!(ends, expected);
    let revisions: Vec<_> =
        ended[1..].iter().map(|lease| lease.end.as_ref().map(|end| end.revision)).collect();
    assert_eq!(revisions, [Some(4); 2]);
}

#[tokio::test]
async fn large_batches_are_granted_and_larger_ones_are_refused() {
    let served = Served::start().await;
    let results = grant(&served, (1..=10_000).map(minute).collect()).await;
    assert!(results.iter().zip(1..).all(|(lease, id)| lease.as_ref().is_ok_and(|lease| lease.id == id)));
    let request = pb::GrantRequest { leases: vec![minute(1); 10_001] };
    let text = "tenure: 10001 leases in one request; the maximum is 10000";
    check(leases(&served).grant(request).await, Code::InvalidArgument, text);
    let request = pb::GrantRequest {
        leases: vec![pb::NewLease { value: vec![0; 1_572_864].into(), ..queuing(0, "r") }],
    };
    let status = leases(&served).grant(request).await.expect_err("it is too large");
    assert!(status.message().ends_with(" bytes in one request; the maximum is 1572864"), "{status}");
}
