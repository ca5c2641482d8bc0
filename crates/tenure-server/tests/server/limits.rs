//! Tests the documented limits of requests below, at and above their values. The numbers are those of the docs, not the server's constants.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::Message as _;
use tenure_proto::etcdserverpb::auth_client::AuthClient;
use tenure_proto::etcdserverpb::watch_client::WatchClient;
use tenure_proto::etcdserverpb::{self as etcd, watch_request::RequestUnion};
use tenure_proto::leases::leases_client::LeasesClient;
use tenure_proto::leases::{self as pb, NewLease};
use tonic::transport::Channel;
use tonic::{Code, Status};

use self::Limit::{Max, Min};
use crate::served::{Served, get, nest, op_put, op_range, put, put_of, then, within};

const TIME_MS_MAX: usize = 9_000_000_000_000;

#[derive(Clone, Copy, Debug)]
enum Limit {
    Min(usize),
    Max(usize),
}

/// Sends a request with each value around the limit. Only the one beyond it fails, with `refusal` in its message.
async fn check<T>(limit: Limit, refusal: &str, send: impl AsyncFn(usize) -> Result<T, Status>) {
    let (inside, at, beyond) = match limit {
        Min(min) => (min + 1, min, min - 1),
        Max(max) => (max - 1, max, max + 1),
    };
    for value in [beyond, at, inside] {
        let error = within(send(value)).await.err();
        let is_refusal = error.as_ref().map(|status| status.message().contains(refusal));
        assert_eq!(
            is_refusal,
            (value == beyond).then_some(true),
            "{refusal}: {value} with {limit:?}: {error:?}"
        );
    }
}

/// The election timeout gives large requests time on a busy machine.
async fn start() -> Served {
    Served::start_with(&["--election-timeout=50000"]).await
}

/// What the server has accepted must not keep it from starting.
async fn check_restart(served: Served) {
    put(&mut served.kv(), "last", "1").await;
    let served = served.restart().await;
    assert_eq!(get(&mut served.kv(), "last").await.count, 1);
}

fn leases(served: &Served) -> LeasesClient<Channel> {
    LeasesClient::new(served.channel()).max_decoding_message_size(usize::MAX)
}

fn lease() -> NewLease {
    NewLease { ttl_ms: 3_600_000, ..Default::default() }
}

/// Fails if the request or one of its leases is refused.
async fn grant(served: &Served, new: Vec<NewLease>) -> Result<(), Status> {
    let granted = leases(served).grant(pb::GrantRequest { leases: new }).await?.into_inner();
    granted.results.into_iter().try_for_each(|result| match result.result {
        Some(pb::result::Result::Refusal(refusal)) => Err(Status::unknown(refusal.message)),
        _ => Ok(()),
    })
}

async fn renew(served: &Served, ids: Vec<i64>, ttl_ms: usize) -> Result<(), Status> {
    let requests =
        tokio_stream::once(pb::KeepAliveRequest { ids, ttl_ms: ttl_ms as u64, ..Default::default() });
    leases(served).keep_alive(requests).await?.into_inner().message().await.map(drop)
}

#[tokio::test]
async fn passwords_and_their_hashes_are_accepted_up_to_their_limits() {
    let served = start().await;
    let auth = || AuthClient::new(served.channel());
    let add = async |len: usize| {
        let (name, password) = (len.to_string(), "p".repeat(len));
        auth().user_add(etcd::AuthUserAddRequest { name, password, ..Default::default() }).await
    };
    let change = async |password, hashed_password| {
        let request = etcd::AuthUserChangePasswordRequest { name: "72".into(), password, hashed_password };
        auth().user_change_password(request).await
    };
    let hash = |cost: usize| BASE64_STANDARD.encode(format!("$2a${cost:02}${}", ".".repeat(53)));
    check(Max(72), "72 bytes", add).await;
    check(Max(36), "72 bytes", async |len| change("é".repeat(len), String::new()).await).await;
    for limit in [Min(4), Max(14)] {
        check(limit, "from 4 to 14", async |cost| change(String::new(), hash(cost)).await).await;
    }
    check_restart(served).await;
}

#[tokio::test]
async fn puts_and_transactions_are_accepted_up_to_their_limits() {
    let served = start().await;
    let sized = async |bytes: usize| {
        // As on etcd, the envelope in the log counts, with 20 bytes.
        let request = put_of("k", vec![0; bytes - 27]);
        assert_eq!(request.encoded_len() + 20, bytes);
        served.kv().put(request).await
    };
    check(Max(1_572_864), "too large", sized).await;
    type WithCount = fn(usize) -> etcd::TxnRequest;
    let transactions: [(_, WithCount); 5] = [
        (128, |count| then((0..count).map(|key| op_put(key.to_string(), "v")).collect())),
        (128, |count| etcd::TxnRequest { failure: vec![op_range("a"); count], ..Default::default() }),
        (128, |count| {
            let compare = vec![etcd::Compare { key: "a".into(), ..Default::default() }; count];
            etcd::TxnRequest { compare, ..Default::default() }
        }),
        (127, |count| then(vec![nest(then(vec![op_range("a"); count]))])),
        // In the branch that is not taken, because the response would be too deep for this client.
        (49, |depth| {
            let innermost = then(vec![op_put("a", "v"), op_range("a")]);
            (0..depth).fold(innermost, |inner, _| etcd::TxnRequest {
                failure: vec![nest(inner)],
                ..Default::default()
            })
        }),
    ];
    for (max, make) in transactions {
        check(Max(max), "too many operations", async |count| served.kv().txn(make(count)).await).await;
    }
    check_restart(served).await;
}

#[tokio::test]
async fn the_terms_of_leases_are_accepted_up_to_their_limits() {
    let served = start().await;
    let id = served.grant(3600).await;
    let one = async |lease| grant(&served, vec![lease]).await;
    for limit in [Min(100), Max(TIME_MS_MAX)] {
        check(limit, "ttl_ms", async |ms| one(NewLease { ttl_ms: ms as u64, ..lease() }).await).await;
        check(limit, "lifetime_ms", async |ms| one(NewLease { lifetime_ms: ms as u64, ..lease() }).await)
            .await;
        check(limit, "ttl_ms", async |ms| renew(&served, vec![id], ms).await).await;
    }
    let longest = |ms| NewLease { ttl_ms: TIME_MS_MAX as u64, grace_ms: ms as u64, ..lease() };
    check(Max(TIME_MS_MAX), "grace_ms", async |ms| one(longest(ms)).await).await;
    check(Max(256), "holder", async |len| one(NewLease { holder: "h".repeat(len), ..lease() }).await).await;

    let seconds = |ttl| etcd::LeaseGrantRequest { ttl: ttl as i64, id: 0 };
    check(Max(9_000_000_000), "too large", async |ttl| served.lease().lease_grant(seconds(ttl)).await).await;
    let chain =
        |depth| (0..=depth as i64).map(|parent| NewLease { id: parent + 1, parent, ..lease() }).collect();
    check(Max(64), "64 levels", async |depth| grant(&served, chain(depth)).await).await;
    let revoke = |len| pb::RevokeRequest { ids: vec![id], reason: "r".repeat(len), ..Default::default() };
    check(Max(256), "reason", async |len| leases(&served).revoke(revoke(len)).await).await;
    check_restart(served).await;
}

#[tokio::test]
async fn batches_can_have_ten_thousand_leases_or_keys() {
    let served = start().await;
    let (limit, refusal) = (Max(10_000), "the maximum is 10000");
    let ids = |count: usize| (1..=count as i64).collect::<Vec<_>>();
    let many = |count| ids(count).into_iter().map(|id| NewLease { id, ..lease() }).collect();
    let key = |key: usize| pb::KeyValue { key: key.to_string().into(), value: "v".into() };
    let with_keys = |count| vec![NewLease { keys: (0..count).map(key).collect(), ..lease() }];
    let list = |count| pb::ListRequest { ids: ids(count), limit: 1, ..Default::default() };
    let page = |count| pb::ListRequest { limit: count as u32, ..Default::default() };
    let watch = |count| pb::WatchRequest { ids: ids(count), ..Default::default() };
    let revoke = |count| pb::RevokeRequest { ids: ids(count), ..Default::default() };
    check(limit, refusal, async |count| grant(&served, many(count)).await).await;
    check(limit, refusal, async |count| grant(&served, with_keys(count)).await).await;
    check(limit, refusal, async |count| renew(&served, ids(count), 0).await).await;
    check(limit, refusal, async |count| leases(&served).list(list(count)).await).await;
    check(limit, refusal, async |count| leases(&served).list(page(count)).await).await;
    check(limit, refusal, async |count| leases(&served).watch(watch(count)).await).await;
    check(limit, refusal, async |count| leases(&served).revoke(revoke(count)).await).await;
}

#[tokio::test]
async fn a_small_request_cannot_multiply_the_claims_of_a_lease() {
    let served = start().await;
    // Renewals list the lease, because its lifetime shortens them.
    let holder = NewLease { id: 1, lifetime_ms: 3_000_000, ..lease() };
    grant(&served, vec![holder.clone()]).await.expect("a lease");
    // Together, the claims count as 1 MiB.
    for resource in ["a".to_owned(), "b".repeat((1 << 20) - 1 - 2 * 48)] {
        let claim = etcd::PutRequest { lease: 1, ..put_of(format!("{resource}/1"), "") };
        served.kv().put(claim).await.expect("a claim");
    }
    check(Max(32), "send fewer leases", async |count| renew(&served, vec![1; count], 0).await).await;
    for repeated in [holder, NewLease { resource: "a".into(), only_if_free: true, ..lease() }] {
        let refused = grant(&served, vec![repeated; 5000]).await.expect_err("5 GiB are too much");
        assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    }
}

/// Sends a number in the fields that have no documented limit. Each request must be answered or refused by the server.
async fn send_everywhere(served: &Served, number: i64) {
    let range =
        etcd::RangeRequest { key: "\0".into(), range_end: "\0".into(), limit: number, ..Default::default() };
    let sorted =
        etcd::RangeRequest { sort_order: 2, sort_target: 3, max_mod_revision: number, ..range.clone() };
    let page = pb::ListRequest { page: number.to_be_bytes().to_vec().into(), ..Default::default() };
    let create = etcd::WatchCreateRequest {
        start_revision: number,
        watch_id: number,
        progress_notify: true,
        ..Default::default()
    };
    let watch = tokio_stream::once(etcd::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
        ..Default::default()
    });
    let mut keys = WatchClient::new(served.channel()).watch(watch).await.expect("a stream").into_inner();
    let after = pb::WatchRequest { after: number.cast_unsigned(), ..Default::default() };
    let mut changes = leases(served).watch(after).await.expect("a stream").into_inner();
    let mut pages = served.kv().range_stream(range.clone()).await.expect("a stream").into_inner();
    let errors = [
        keys.message().await.err(),
        changes.message().await.err(),
        pages.message().await.err(),
        served.lease().lease_grant(etcd::LeaseGrantRequest { ttl: number, id: 0 }).await.err(),
        served.lease().lease_grant(etcd::LeaseGrantRequest { ttl: 600, id: number }).await.err(),
        served
            .kv()
            .put(etcd::PutRequest { lease: number, ..put_of(format!("a/{number:x}"), "") })
            .await
            .err(),
        renew(served, vec![i64::MIN, number, i64::MAX], 0).await.err(),
        served.kv().range(sorted).await.err(),
        served.kv().range(etcd::RangeRequest { revision: number, ..range }).await.err(),
        leases(served).list(page.clone()).await.err(),
        served.lease().lease_revoke(etcd::LeaseRevokeRequest { id: number }).await.err(),
        leases(served).list(pb::ListRequest { ended: true, ..page }).await.err(),
        served.maintenance().hash_kv(etcd::HashKvRequest { revision: number }).await.err(),
        served
            .maintenance()
            .move_leader(etcd::MoveLeaderRequest { target_id: number.cast_unsigned() })
            .await
            .err(),
        served.cluster().member_remove(etcd::MemberRemoveRequest { id: number.cast_unsigned() }).await.err(),
        served.compact(number).await.err(),
    ];
    for error in errors.into_iter().flatten() {
        assert!(error.message().starts_with("etcdserver: "), "{number}: {error}");
    }
}

#[tokio::test]
async fn a_server_with_extreme_settings_answers_requests_with_extreme_numbers() {
    const LONGEST: &str = "9223372036854775807ns";
    const LARGEST: &str = "9223372036854775807";
    let settings = [
        ("lease-grace", ["0s", LONGEST]),
        ("heartbeat-interval", ["1", "10000"]),
        ("quota-backend-bytes", ["-9223372036854775808", LARGEST]),
        ("max-request-bytes", ["1024", "33554432"]),
        ("request-memory-bytes", ["1048576", LARGEST]),
        ("response-memory-bytes", ["1048576", LARGEST]),
        ("max-txn-ops", ["1", "1000000"]),
        ("auto-compaction-retention", ["1s", LONGEST]),
        ("watch-progress-notify-interval", ["100ms", LONGEST]),
        ("checkpoint-interval", ["100ms", LONGEST]),
        ("grpc-keepalive-interval", ["0s", LONGEST]),
        ("grpc-keepalive-timeout", ["1ms", LONGEST]),
        ("warning-unary-request-duration", ["0s", LONGEST]),
        ("warning-apply-duration", ["0s", LONGEST]),
    ];
    for end in [0, 1] {
        let flags = settings.map(|(name, ends)| format!("--{name}={}", ends[end]));
        let flags: Vec<_> = flags.iter().map(String::as_str).chain(["--election-timeout=50000"]).collect();
        let served = Served::start_with(&flags).await;
        for number in [i64::MIN, i64::MIN + 1, -1, 0, 1, i64::MAX - 1, i64::MAX] {
            within(send_everywhere(&served, number)).await;
        }
        check_restart(served).await;
    }
}
