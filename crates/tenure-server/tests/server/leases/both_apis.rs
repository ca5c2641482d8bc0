//! Both APIs use the same leases: what each sees of those that the other granted.

use tenure_proto::etcdserverpb as etcd;
use tenure_proto::leases::{self as pb, State};

use super::api::{Watch, ended, get, grant, grant_one, ids, key_value, list, minute, queuing, revoke};
use crate::served::{Served, op_put, put_of, then, within};

async fn time_to_live(served: &Served, id: i64) -> etcd::LeaseTimeToLiveResponse {
    let request = etcd::LeaseTimeToLiveRequest { id, keys: true };
    served.lease().lease_time_to_live(request).await.expect("an answer").into_inner()
}

/// Renews a lease through etcd's API, and returns its TTL.
async fn keep_alive(served: &Served, id: i64) -> i64 {
    let requests = tokio_stream::once(etcd::LeaseKeepAliveRequest { id });
    let mut answers = served.lease().lease_keep_alive(requests).await.expect("a stream").into_inner();
    within(answers.message()).await.expect("no error").expect("an answer").ttl
}

#[tokio::test]
async fn each_api_lists_and_revokes_the_leases_of_the_other() {
    let served = Served::start().await;
    served.lease().lease_grant(etcd::LeaseGrantRequest { id: 1, ttl: 60 }).await.expect("a lease");
    grant_one(&served, pb::NewLease { keys: vec![key_value("a")], ..minute(2) }).await;
    served.kv().put(etcd::PutRequest { lease: 1, ..put_of("b", "v") }).await.expect("a put");

    let table = list(&served, pb::ListRequest { keys: true, ..Default::default() }).await;
    let seen: Vec<_> = table.iter().map(|lease| (lease.id, lease.ttl_ms, &lease.keys[0][..])).collect();
    assert_eq!(seen, [(1, 60_000, &b"b"[..]), (2, 60_000, b"a")]);
    let leases = served.lease().lease_leases(etcd::LeaseLeasesRequest {}).await.expect("a list").into_inner();
    assert_eq!(leases.leases.len(), 2);
    let other = time_to_live(&served, 2).await;
    assert_eq!((other.granted_ttl, other.ttl >= 50, &other.keys[..]), (60, true, &["a".into()][..]));

    served.lease().lease_revoke(etcd::LeaseRevokeRequest { id: 2 }).await.expect("it exists");
    assert_eq!(revoke(&served, vec![1], "").await, [0; 0]);
    assert_eq!(served.keys().await, [""; 0]);
    assert_eq!(ids(&ended(&served).await), [1, 2]);
}

#[tokio::test]
async fn etcd_sees_a_late_lease_with_a_ttl_of_one_second_and_can_renew_it() {
    let served = Served::start().await;
    let mut watch = Watch::start(&served).await;
    let late = pb::NewLease { ttl_ms: 2_000, grace_ms: 600_000, ..minute(1) };
    grant_one(&served, late).await;
    watch.until(1, State::Late).await;
    let seen = time_to_live(&served, 1).await;
    assert_eq!((seen.granted_ttl, seen.ttl), (2, 1));
    assert_eq!(keep_alive(&served, 1).await, 2);
    watch.until(1, State::Active).await;
}

#[tokio::test]
async fn a_renewal_by_etcd_makes_a_shorter_lease_last_for_a_second() {
    let served = Served::start().await;
    let short = pb::NewLease { ttl_ms: 100, grace_ms: 600_000, ..minute(1) };
    grant_one(&served, short).await;
    let seen = time_to_live(&served, 1).await;
    assert_eq!((seen.granted_ttl, seen.ttl), (1, 1));
    assert_eq!(keep_alive(&served, 1).await, 1);
    // The TTL itself does not change.
    assert_eq!(get(&served, 1).await.expect("it exists").ttl_ms, 100);
}

#[tokio::test]
async fn etcd_sees_a_child_without_a_ttl_with_that_of_its_parent() {
    let served = Served::start().await;
    let child = pb::NewLease { parent: 1, ttl_ms: 0, ..minute(2) };
    grant(&served, vec![minute(1), child]).await;
    let seen = time_to_live(&served, 2).await;
    assert_eq!((seen.granted_ttl, seen.ttl >= 50), (60, true));
    assert!((50..=60).contains(&keep_alive(&served, 2).await));
}

#[tokio::test]
async fn locks_of_etcd_clients_share_the_queue() {
    let served = Served::start().await;
    served.lease().lease_grant(etcd::LeaseGrantRequest { id: 0xab, ttl: 60 }).await.expect("a lease");
    // As etcd's clients do it: the prefix, and the ID of the lease in hex.
    served.kv().put(etcd::PutRequest { lease: 0xab, ..put_of("locks/a/ab", "") }).await.expect("a put");
    let mut watch = Watch::start(&served).await;
    let waiting = grant_one(&served, queuing(2, "locks/a")).await;
    assert_eq!((waiting.state(), waiting.claims[0].ahead), (State::Pending, 1));
    let holder = get(&served, 0xab).await.expect("it exists");
    assert_eq!(holder.claims, [pb::Claim { resource: "locks/a".into(), token: 2, ahead: 0 }]);
    served.lease().lease_revoke(etcd::LeaseRevokeRequest { id: 0xab }).await.expect("it exists");
    watch.until(2, State::Active).await;
}

#[tokio::test]
async fn a_write_with_the_token_of_a_former_holder_is_refused() {
    let served = Served::start().await;
    let write = async |claim: &'static str, token| {
        let compare = etcd::Compare {
            result: etcd::compare::CompareResult::Equal.into(),
            target: etcd::compare::CompareTarget::Create.into(),
            key: claim.into(),
            target_union: Some(etcd::compare::TargetUnion::CreateRevision(token)),
            ..Default::default()
        };
        let txn = etcd::TxnRequest { compare: vec![compare], ..then(vec![op_put("data", "v")]) };
        served.kv().txn(txn).await.expect("an answer").into_inner().succeeded
    };
    let first = grant_one(&served, queuing(1, "locks/a")).await.claims[0].token;
    let second = grant_one(&served, queuing(2, "locks/a")).await.claims[0].token;
    assert!(write("locks/a/1", first).await);
    revoke(&served, vec![1], "").await;
    assert!(!write("locks/a/1", first).await && write("locks/a/2", second).await);
}

#[tokio::test]
async fn the_connection_that_renews_a_lease_is_known_and_remembered() {
    let served = Served::start().await;
    let mut watch = Watch::start(&served).await;
    for (id, ttl) in [(1, 60), (2, 2)] {
        served.lease().lease_grant(etcd::LeaseGrantRequest { id, ttl }).await.expect("a lease");
    }
    let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
    let requests = tokio_stream::wrappers::UnboundedReceiverStream::new(receiver);
    let mut client = etcd::lease_client::LeaseClient::new(served.connect().await);
    let mut answers = client.lease_keep_alive(requests).await.expect("a stream").into_inner();
    for id in [1, 2] {
        sender.send(etcd::LeaseKeepAliveRequest { id }).expect("the stream is open");
        within(answers.message()).await.expect("no error").expect("an answer");
    }
    let address = get(&served, 1).await.expect("it exists").renewed_from;
    assert!(address.starts_with("127.0.0.1:"), "{address}");
    let connection = |lease: pb::Lease| lease.end.and_then(|end| end.connection).expect("it is remembered");
    revoke(&served, vec![1], "").await;
    let open = connection(watch.until(1, State::Revoked).await);
    assert_eq!(open, pb::Connection { address: address.clone(), closed_ms_before: 0 });

    drop((sender, answers, client));
    let closed = connection(watch.until(2, State::Expired).await);
    assert!(closed.address == address && closed.closed_ms_before > 0, "{closed:?}");
}

#[tokio::test]
async fn a_client_that_ends_its_stream_of_renewals_is_still_connected() {
    let served = Served::start().await;
    let mut watch = Watch::start(&served).await;
    let mut client = etcd::lease_client::LeaseClient::new(served.connect().await);
    client.lease_grant(etcd::LeaseGrantRequest { id: 1, ttl: 2 }).await.expect("a lease");
    let requests = tokio_stream::once(etcd::LeaseKeepAliveRequest { id: 1 });
    let mut answers = client.lease_keep_alive(requests).await.expect("a stream").into_inner();
    while within(answers.message()).await.expect("no error").is_some() {}
    let end = watch.until(1, State::Expired).await.end.expect("it has ended");
    assert_eq!(end.connection.expect("it is remembered").closed_ms_before, 0);
}
