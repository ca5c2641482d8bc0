//! Strict caches: their prefixes and leases, and the writes that wait for them.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tenure_proto::etcdserverpb as etcd;
use tenure_proto::leases as pb;
use tenure_proto::leases::caches_client::CachesClient;
use tenure_proto::v3electionpb::election_client::ElectionClient;
use tenure_proto::v3electionpb::{CampaignRequest, ProclaimRequest, ResignRequest};
use tenure_proto::v3lockpb::lock_client::LockClient;
use tenure_proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Code;
use tonic::transport::Channel;

use super::api::{SECRET, ended, grant, grant_one, key_value, leases, minute, queuing, renew_with, revoke};
use crate::gateway::{post, until};
use crate::logged;
use crate::served::{Served, check, delete_of, get, op_put, put, put_of, then, within};

/// Writes wait for this long, unless the test ends the wait.
const LONG_MS: u64 = 4_000;

fn caches(served: &Served) -> CachesClient<Channel> {
    CachesClient::new(served.channel())
}

fn of(prefix: &str) -> pb::AllowRequest {
    pb::AllowRequest { prefix: prefix.to_owned().into() }
}

/// A server that allows caches of `c/`.
async fn allowing(flags: &[&str]) -> Served {
    let served = Served::start_with(flags).await;
    caches(&served).allow(of("c/")).await.expect("it is allowed");
    served
}

fn cache(id: i64, ttl_ms: u64) -> pb::NewLease {
    pb::NewLease { id, ttl_ms, cache_prefix: "c/".into(), secret: SECRET.into(), ..Default::default() }
}

/// Starts a put. Returns its revision once it is applied, and the task that waits for the response.
async fn applied_put(served: &Served, key: &'static str) -> (i64, JoinHandle<i64>) {
    let mut kv = served.kv();
    let response = tokio::spawn(async move { put(&mut kv, key, "v").await });
    within(async { while get(&mut served.kv(), key).await.count == 0 {} }).await;
    (get(&mut served.kv(), key).await.kvs[0].mod_revision, response)
}

/// Checks that a write waits for the deadline of a cache that does not confirm it.
async fn awaited<T>(served: &Served, what: &str, write: impl Future<Output = T>) -> T {
    const TTL_MS: u64 = 200;
    let before_grant = Instant::now();
    grant_one(served, cache(0, TTL_MS)).await;
    // A write that changes nothing waits only if there is a change that the cache lacks.
    let mut kv = served.kv();
    let before = get(&mut kv, "c/earlier").await.kvs;
    tokio::spawn(async move { put(&mut kv, "c/earlier", "v").await });
    within(async { while get(&mut served.kv(), "c/earlier").await.kvs == before {} }).await;
    let response = within(write).await;
    assert!(before_grant.elapsed() >= Duration::from_millis(TTL_MS), "{what} did not wait");
    response
}

#[tokio::test]
async fn only_allowed_prefixes_have_caches() {
    let served = Served::start().await;
    let refusal = "the prefix c/ does not allow strict caches; allow them with `tenure cache allow c/`";
    let refused = [Err((Code::FailedPrecondition, refusal.to_owned()))];
    assert_eq!(grant(&served, vec![cache(1, 0)]).await, refused);
    for _retry in 0..2 {
        assert_eq!(post(&served, "/tenure/v1/caches/allow", r#"{"prefix":"Yy8="}"#).await.0, 200);
    }
    let revision = put(&mut served.kv(), "c/a", "v").await;
    put(&mut served.kv(), "other", "v").await;
    let lease = grant_one(&served, cache(1, LONG_MS)).await;
    assert_eq!(
        (lease.holder_only, &lease.cache_prefix[..], lease.cache_revision),
        (true, &b"c/"[..], revision)
    );
    let (_, body) = post(&served, "/tenure/v1/caches/listprefixes", "{}").await;
    assert!(
        body.contains(&format!(r#"[{{"prefix":"Yy8=","cache_count":1,"revision":"{revision}"}}]"#)),
        "{body}"
    );
    let attached = served.kv().put(etcd::PutRequest { lease: 1, ..put_of("k", "v") }).await;
    check(
        attached,
        Code::FailedPrecondition,
        "tenure: the lease of a cache can have no keys and no children",
    );

    assert_eq!(post(&served, "/tenure/v1/caches/disallow", r#"{"prefix":"Yy8="}"#).await.0, 200);
    assert_eq!(ended(&served).await.remove(0).end.expect("it ended").reason, "strict caches were disallowed");
    assert_eq!(grant(&served, vec![cache(1, 0)]).await, refused);
    assert_eq!(
        caches(&served)
            .list_prefixes(pb::ListPrefixesRequest {})
            .await
            .expect("a list")
            .into_inner()
            .prefixes,
        []
    );
    check(
        caches(&served).disallow(of("c/")).await,
        Code::FailedPrecondition,
        "tenure: the prefix does not allow strict caches",
    );
}

#[tokio::test]
async fn prefixes_and_their_caches_are_limited() {
    let served = allowing(&[]).await;
    let allow = async |number: usize| caches(&served).allow(of(&number.to_string())).await;
    assert!(join_all((1..100).map(allow)).await.iter().all(Result::is_ok));
    let text =
        "tenure: up to 100 prefixes can allow strict caches; disallow one that `tenure cache ls` shows";
    check(allow(100).await, Code::FailedPrecondition, text);
    caches(&served).disallow(of("1")).await.expect("it is allowed");
    allow(100).await.expect("a place has become free");
    let results = grant(&served, (1..=1_001).map(|id| cache(id, LONG_MS)).collect()).await;
    assert_eq!(
        results.into_iter().filter_map(Result::err).map(|(code, _)| code).collect::<Vec<_>>(),
        [Code::ResourceExhausted]
    );
}

#[tokio::test]
async fn a_write_waits_until_each_cache_has_confirmed_it_or_was_released() {
    let served = allowing(&[]).await;
    let (confirmations, queue) = mpsc::unbounded_channel();
    let stream = within(caches(&served).confirm(UnboundedReceiverStream::new(queue))).await;
    let mut stream = stream.expect("it opens before its first message").into_inner();
    let mut confirm = async |id, secret: &str, revision| {
        confirmations.send(pb::ConfirmRequest { id, secret: secret.into(), revision }).expect("it is open");
        within(stream.message()).await.expect("no error").expect("a response");
    };
    grant(&served, vec![cache(1, LONG_MS), cache(2, LONG_MS), cache(3, LONG_MS)]).await;
    let (revision, response) = applied_put(&served, "c/a").await;
    confirm(1, SECRET, revision).await;
    let release =
        pb::RevokeRequest { ids: vec![2], release: true, secret: SECRET.into(), ..Default::default() };
    leases(&served).revoke(release).await.expect("it ends");
    confirm(3, SECRET, revision - 1).await;
    confirm(3, "somebody-else-guesses-this", revision).await;

    // Other writes and renewals do not wait. The TTL of a cache is fixed.
    put(&mut served.kv(), "other", "v").await;
    let renewal = pb::KeepAliveRequest {
        ids: vec![3],
        ttl_ms: 60_000,
        secret: SECRET.into(),
        expected_ttl_ms: 0,
        max_delay_ms: None,
    };
    let renewed = renew_with(&served, renewal).await.exceptions.remove(0);
    assert_eq!((renewed.cache_revision, renewed.ttl_ms), (revision, LONG_MS));
    assert!(!response.is_finished());

    let confirmation = format!(r#"{{"id":3,"secret":"{SECRET}","revision":{revision}}}"#);
    assert_eq!(post(&served, "/tenure/v1/caches/confirm", &confirmation).await.0, 200);
    assert_eq!(within(response).await.expect("no panic"), revision);
    until(&served, "tenure_cache_wait_seconds_count 1").await;
    until(&served, "tenure_cache_deadline_waits_total 0").await;
}

#[tokio::test]
async fn a_cache_that_hangs_is_reported_and_the_write_is_not_slow() {
    logged::record();
    let served = allowing(&["--warning-unary-request-duration=2s"]).await;
    grant_one(&served, pb::NewLease { holder: "hanging-reader".into(), ..cache(1, 3_000) }).await;
    let request = put_of("c/a", vec![b'v'; 4_321]);
    let size = format!("request_bytes={} ", prost::Message::encoded_len(&request));
    served.kv().put(request).await.expect("it succeeds at the deadline");
    until(&served, "tenure_cache_deadline_waits_total 1").await;
    let mut lines = logged::lines_with("a write waited for a strict cache");
    lines.retain(|line| line.contains(r#"holder="hanging-reader" prefix="c/""#));
    assert_eq!((lines.len(), logged::lines_with(&size)), (1, vec![]));
}

#[tokio::test]
async fn writes_of_keys_wait_even_if_they_change_nothing() {
    let served = allowing(&[]).await;
    awaited(&served, "Txn", served.kv().txn(then(vec![op_put("c/a", "v")]))).await.expect("a put");
    for _retry in 0..2 {
        awaited(&served, "DeleteRange", served.kv().delete_range(delete_of("a", "z")))
            .await
            .expect("a delete");
    }
    assert_eq!(
        awaited(&served, "the gateway", post(&served, "/v3/kv/put", r#"{"key":"Yy9h"}"#)).await.0,
        200
    );
}

#[tokio::test]
async fn grants_revocations_and_breaks_wait() {
    let served = allowing(&[]).await;
    for _retry in 0..2 {
        awaited(
            &served,
            "Grant",
            grant_one(&served, pb::NewLease { keys: vec![key_value("c/a")], ..minute(1) }),
        )
        .await;
    }
    for exists in [true, false] {
        let revoked =
            awaited(&served, "LeaseRevoke", served.lease().lease_revoke(etcd::LeaseRevokeRequest { id: 1 }))
                .await;
        assert_eq!(revoked.is_ok(), exists);
    }
    let token = awaited(&served, "a claim", grant_one(&served, queuing(2, "c"))).await.claims[0].token;
    let request =
        pb::BreakRequest { resource: "c".into(), lease: 2, token, reason: String::new(), reason_lease: 0 };
    awaited(&served, "Break", leases(&served).r#break(request)).await.expect("it is broken");
    awaited(&served, "Revoke", revoke(&served, vec![9], "")).await;
}

#[tokio::test]
async fn locks_and_elections_wait() {
    let served = allowing(&[]).await;
    let mut locks = LockClient::new(served.channel());
    let lock = awaited(&served, "Lock", locks.lock(LockRequest { name: "c/l".into(), lease: 0 })).await;
    let key = lock.expect("it is free").into_inner().key;
    awaited(&served, "Unlock", locks.unlock(UnlockRequest { key })).await.expect("it is held");
    let mut elections = ElectionClient::new(served.channel());
    let campaign = elections.campaign(CampaignRequest { name: "c/e".into(), lease: 0, value: "a".into() });
    let leader = awaited(&served, "Campaign", campaign).await.expect("it is alone").into_inner().leader;
    let proclaim = elections.proclaim(ProclaimRequest { leader: leader.clone(), value: "b".into() });
    awaited(&served, "Proclaim", proclaim).await.expect("it leads");
    awaited(&served, "Resign", elections.resign(ResignRequest { leader })).await.expect("it leads");
}

#[tokio::test]
async fn writes_wait_for_a_cache_that_does_not_know_of_its_end() {
    let served = allowing(&[]).await;
    let revoked = async {
        let all = leases(&served).list(pb::ListRequest::default()).await.expect("a page").into_inner().leases;
        revoke(&served, all.iter().map(|lease| lease.id).collect(), "").await;
        put(&mut served.kv(), "c/a", "v").await
    };
    awaited(&served, "a put after Revoke", revoked).await;
    let disallowed = async {
        caches(&served).disallow(of("c/")).await.expect("it was allowed");
        put(&mut served.kv(), "c/a", "v").await
    };
    awaited(&served, "a put after Disallow", disallowed).await;
}

#[tokio::test]
async fn a_write_is_not_acknowledged_if_the_server_stops_during_its_wait() {
    let mut served = allowing(&[]).await;
    let before_grant = Instant::now();
    grant_one(&served, cache(1, LONG_MS)).await;
    let mut kv = served.kv();
    let response =
        tokio::spawn(async move { kv.put(put_of("c/a", "v")).await.map(|_| before_grant.elapsed()) });
    within(async { while get(&mut served.kv(), "c/a").await.count == 0 {} }).await;
    served.stop().await;
    let response = within(response).await.expect("no panic");
    assert!(!response.is_ok_and(|took| took < Duration::from_millis(LONG_MS)));
}
