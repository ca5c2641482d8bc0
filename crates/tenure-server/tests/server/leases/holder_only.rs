//! Leases that only their holder can renew.

use tenure_proto::etcdserverpb as etcd;
use tenure_proto::leases::leases_client::LeasesClient;
use tenure_proto::leases::{self as pb, State};
use tokio_stream::StreamExt;
use tonic::Code;

use super::api::{SECRET, Watch, ended, get, grant, grant_one, ids, leases, minute, renew_with, revoke};
use crate::gateway::post;
use crate::logged;
use crate::served::{Served, check, within};

const WRONG: &str = "somebody-else-guesses-this";

fn guarded(id: i64) -> pb::NewLease {
    pb::NewLease { holder_only: true, secret: SECRET.into(), ..minute(id) }
}

fn renewal(ids: &[i64], secret: &str, ttl_ms: u64) -> pb::KeepAliveRequest {
    pb::KeepAliveRequest {
        ids: ids.to_vec(),
        secret: secret.into(),
        ttl_ms,
        expected_ttl_ms: 0,
        max_delay_ms: None,
    }
}

#[tokio::test]
async fn only_the_secret_renews_a_lease_or_changes_its_ttl() {
    let served = Served::start().await;
    grant(&served, vec![guarded(1), minute(2)]).await;
    let served = served.restart().await;
    for (secret, ttl_ms) in [("", 0), ("", 900_000), (WRONG, 0), (WRONG, 900_000)] {
        let response = renew_with(&served, renewal(&[9, 2, 1, 8], secret, ttl_ms)).await;
        assert_eq!(
            (ids(&response.exceptions), response.refused),
            (vec![9, 1, 8], vec![1]),
            "{secret} {ttl_ms}"
        );
    }
    let ttl_ms = async |id| get(&served, id).await.expect("it lives").ttl_ms;
    assert_eq!((ttl_ms(1).await, ttl_ms(2).await), (60_000, 900_000));
    for ttl_ms in [0, 120_000] {
        let response = renew_with(&served, renewal(&[1, 2, 9], SECRET, ttl_ms)).await;
        assert_eq!((ids(&response.exceptions), response.refused), (vec![9], vec![]));
    }
    assert_eq!(ttl_ms(1).await, 120_000);
}

#[tokio::test]
async fn the_api_of_etcd_can_revoke_it_but_not_renew_it() {
    let served = Served::start().await;
    grant(&served, vec![guarded(1), minute(2)]).await;
    let renew = async |ids: &[i64]| {
        let requests: Vec<_> = ids.iter().map(|id| etcd::LeaseKeepAliveRequest { id: *id }).collect();
        let responses = served.lease().lease_keep_alive(tokio_stream::iter(requests)).await?.into_inner();
        within(responses.map(|response| response.map(|response| response.ttl)).collect::<Result<Vec<_>, _>>())
            .await
    };
    check(renew(&[1]).await, Code::PermissionDenied, "etcdserver: permission denied");
    assert_eq!(renew(&[2, 1, 2]).await.expect("the stream goes on"), [60, 0, 60]);
    served.lease().lease_revoke(etcd::LeaseRevokeRequest { id: 1 }).await.expect("operators may");
    assert!(!ended(&served).await.remove(0).end.expect("it ended").released, "its renewals were refused");
}

#[tokio::test]
async fn the_gateway_renews_it_with_the_secret_that_the_server_chose() {
    let served = Served::start().await;
    let grant = r#"{"leases":[{"id":1,"ttl_ms":60000,"holder_only":true}]}"#;
    let (_, body) = post(&served, "/tenure/v1/leases/grantholderonly", grant).await;
    let json: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    let secret = json["results"][0]["lease"]["secret"].as_str().expect("a secret");
    let (_, body) = post(&served, "/v3/lease/keepalive", r#"{"ID":1}"#).await;
    assert!(body.contains("permission denied"), "{body}");
    for (secret, is_refused) in [("", true), (secret, false)] {
        let renewal = format!(r#"{{"ids":[1],"secret":"{secret}"}}"#);
        let (status, body) = post(&served, "/tenure/v1/leases/keepalive", &renewal).await;
        assert_eq!((status, body.contains(r#""refused":["1"]"#)), (200, is_refused), "{body}");
    }
}

#[tokio::test]
async fn only_the_response_to_its_grant_has_the_secret() {
    logged::record();
    let served = Served::start().await;
    let mut watch = Watch::start(&served).await;
    for _retry in 0..2 {
        assert_eq!(grant_one(&served, guarded(1)).await.secret, SECRET);
    }
    for secret in ["", WRONG] {
        let refusal =
            grant(&served, vec![pb::NewLease { secret: secret.into(), ..guarded(1) }]).await.remove(0);
        assert_eq!(refusal.expect_err("it differs").0, Code::AlreadyExists);
    }
    let mut shown = vec![get(&served, 1).await.expect("it lives"), watch.until(1, State::Active).await];
    let exception = pb::KeepAliveRequest { expected_ttl_ms: 60_001, ..renewal(&[1], SECRET, 0) };
    shown.extend(renew_with(&served, exception).await.exceptions);
    revoke(&served, vec![1], "the secret stays hidden").await;
    shown.extend(ended(&served).await);
    assert_eq!(
        shown.iter().map(|lease| (lease.holder_only, &*lease.secret)).collect::<Vec<_>>(),
        [(true, ""); 4]
    );
    assert_eq!(
        (logged::lines_with("the secret stays hidden").len(), logged::lines_with(SECRET)),
        (1, vec![])
    );
}

#[tokio::test]
async fn a_refused_client_does_not_replace_the_connection_of_the_holder() {
    let served = Served::start().await;
    grant_one(&served, guarded(1)).await;
    let requests = tokio_stream::once(renewal(&[1], SECRET, 0)).chain(tokio_stream::pending());
    let mut holder =
        LeasesClient::new(served.connect().await).keep_alive(requests).await.expect("a stream").into_inner();
    within(holder.message()).await.expect("it is renewed");
    let address = get(&served, 1).await.expect("it lives").renewed_from;
    assert!(address.starts_with("127.0.0.1:"), "{address}");
    assert_eq!(renew_with(&served, renewal(&[1], WRONG, 0)).await.refused, [1]);
    assert_eq!(get(&served, 1).await.expect("it lives").renewed_from, address);
}

#[tokio::test]
async fn its_release_needs_the_secret() {
    let served = Served::start().await;
    for (secret, released) in [("", false), (WRONG, false), (SECRET, true)] {
        grant_one(&served, guarded(1)).await;
        let request =
            pb::RevokeRequest { ids: vec![1], release: true, secret: secret.into(), ..Default::default() };
        leases(&served).revoke(request).await.expect("it ends");
        assert_eq!(ended(&served).await.remove(0).end.expect("it ended").released, released, "{secret}");
    }
}
