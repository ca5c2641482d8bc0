//! What explains a lease: whether it was released, whether it waits, and why it lost a claim.

use tenure_proto::etcdserverpb as etcd;
use tenure_proto::etcdserverpb::lease_client::LeaseClient;
use tenure_proto::leases::{self as pb, State};
use tenure_proto::v3lockpb::lock_client::LockClient;
use tenure_proto::v3lockpb::{LockRequest, UnlockRequest};
use tonic::Code;

use super::api::{
    Watch, ended, get, grant, grant_one, ids, key_value, leases, list, minute, queuing, renew, revoke,
};
use crate::gateway::post;
use crate::logged;
use crate::served::{Served, check};

/// Whether the lease that ended last was released.
async fn is_released(served: &Served) -> bool {
    let lease = ended(served).await.remove(0);
    let end = lease.end.as_ref().expect("it ended");
    assert_eq!((lease.state(), end.cause()), (State::Revoked, pb::end::Cause::RevokedByClient));
    end.released
}

#[tokio::test]
async fn a_holder_says_that_it_releases_its_lease() {
    let served = Served::start().await;
    for release in [false, true] {
        grant_one(&served, minute(1)).await;
        let request = pb::RevokeRequest { ids: vec![1, 9], release, ..Default::default() };
        assert_eq!(leases(&served).revoke(request).await.expect("it ends").into_inner().not_found, [9]);
        assert_eq!(is_released(&served).await, release);
    }
}

#[tokio::test]
async fn with_the_api_of_etcd_the_connection_that_renewed_a_lease_releases_it() {
    let served = Served::start().await;
    grant(&served, vec![minute(1), minute(2), minute(3)]).await;
    renew(&served, &[1, 2], 0).await;
    let other = LeaseClient::new(served.connect().await);
    for (id, mut client, released) in
        [(1, served.lease(), true), (2, other, false), (3, served.lease(), false)]
    {
        client.lease_revoke(etcd::LeaseRevokeRequest { id }).await.expect("it ends");
        assert_eq!(is_released(&served).await, released, "{id}");
        let again = client.lease_revoke(etcd::LeaseRevokeRequest { id }).await;
        check(again, Code::NotFound, "etcdserver: requested lease not found");
    }
}

#[tokio::test]
async fn unlock_releases_the_lease_that_lock_granted() {
    let served = Served::start().await;
    let mut locks = LockClient::new(served.channel());
    let key =
        locks.lock(LockRequest { name: "l".into(), lease: 0 }).await.expect("it is free").into_inner().key;
    locks.unlock(UnlockRequest { key }).await.expect("it is held");
    assert!(is_released(&served).await);
}

#[tokio::test]
async fn leases_that_hold_none_of_their_locks_are_waiting() {
    let served = Served::start().await;
    let shared = |id| pb::NewLease { value: "\0shared".into(), ..queuing(id, "s") };
    for lease in [minute(1), queuing(2, "x"), queuing(3, "x"), shared(4), shared(5), queuing(6, "s")] {
        let waiting = [3, 6].contains(&lease.id);
        assert_eq!(grant_one(&served, lease).await.waiting, waiting);
    }
    for waiting in [&[3, 6][..], &[6]] {
        let request = pb::ListRequest { waiting: true, counts: true, ..Default::default() };
        let page = leases(&served).list(request).await.expect("a page").into_inner();
        assert_eq!(ids(&page.leases), waiting);
        assert_eq!(page.live_counts.expect("counts").waiting, waiting.len() as u64);
        revoke(&served, vec![2], "").await;
    }
}

#[tokio::test]
async fn a_broken_claim_keeps_its_reason_and_is_found_by_its_resource() {
    let served = Served::start().await;
    let token = grant_one(&served, queuing(1, "l")).await.claims[0].token;
    for (token, broken) in [(token + 1, false), (token, true), (token, false)] {
        let request = format!(r#"{{"resource":"bA==","lease":1,"token":{token},"reason":"it hangs"}}"#);
        let (status, body) = post(&served, "/tenure/v1/leases/break", &request).await;
        assert_eq!((status, body.contains(r#""broken":true"#)), (200, broken), "{body}");
    }
    let live = get(&served, 1).await.expect("only its claim is gone");
    assert_eq!((live.claims.len(), served.keys().await.len()), (0, 0));
    revoke(&served, vec![1], "").await;
    let ended = list(&served, pb::ListRequest { ended: true, resource: "l".into(), ..Default::default() })
        .await
        .remove(0);
    for lease in [live, ended] {
        let broken = lease.broken.expect("it remembers");
        assert_eq!((&broken.resource[..], broken.token, &*broken.reason), (&b"l"[..], token, "it hangs"));
        assert!(lease.granted_at_unix_ms <= broken.at_unix_ms);
        assert!(lease.end.is_none_or(|end| broken.at_unix_ms <= end.at_unix_ms));
    }
}

#[tokio::test]
async fn an_expired_override_is_logged_however_many_other_leases_end() {
    logged::record();
    let served = Served::start().await;
    let mut watch = Watch::start(&served).await;
    grant_one(
        &served,
        pb::NewLease { keys: vec![key_value("/config-overrides/checkout/undone")], ..minute(99) },
    )
    .await;
    revoke(&served, vec![99], "").await;
    let mut short: Vec<_> = (1..=50).map(|id| pb::NewLease { ttl_ms: 100, ..minute(id) }).collect();
    short[49].keys = vec![key_value("/config-overrides/checkout/db/timeout")];
    grant(&served, short).await;
    watch.until(50, State::Expired).await;
    let lines = logged::lines_with(r#"set="checkout""#);
    assert!(lines.len() == 1 && lines[0].contains(r#"item="db/timeout""#), "{lines:?}");
}
