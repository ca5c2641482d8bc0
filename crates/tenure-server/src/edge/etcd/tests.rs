//! Tests of the services over a real connection, with a fake loop.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use prost::Message as _;
use tenure_proto::etcdserverpb as pb;
use tenure_proto::etcdserverpb::cluster_client::ClusterClient;
use tenure_proto::etcdserverpb::kv_client::KvClient;
use tenure_proto::etcdserverpb::lease_client::LeaseClient;
use tenure_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tenure_proto::etcdserverpb::watch_client::WatchClient;
use tenure_replica::Input;
use tenure_replica::effect::{Answer, Failure, RangePage, Status as MemberStatus, TimeToLive, TxnPage};
use tenure_replica::input::{ClientTimeout, Consistency, Read};
use tenure_state::applied::{PutReply, Reply, TxnReply};
use tenure_state::command::{Alarm, AlarmAction, LeaseTerms, MemberChange, Write};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision, RevisionAt};
use tenure_state::members::Member;
use tenure_state::record::Record;
use tenure_state::refusal::Refusal;
use tokio_stream::StreamExt;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::codegen::http;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Code, Request, Status};

use crate::driver::leaderless::Leaderless;
use crate::edge::fake::{CLUSTER, Fake, MEMBER, header, within};
use crate::edge::{Limits, MESSAGE_OVERHEAD_BYTES, services};

fn at(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { cluster_id: CLUSTER, member_id: MEMBER, revision, raft_term: 3 })
}

fn check<T: std::fmt::Debug>(result: Result<T, Status>, code: Code, text: &str) {
    let status = result.expect_err("an error");
    assert_eq!((status.code(), status.message()), (code, text));
}

fn put_of(value_bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: "k".into(), value: vec![b'v'; value_bytes].into(), ..Default::default() }
}

/// A loop that accepts all puts.
fn putting() -> Fake {
    Fake::new(|input| match input {
        Input::Write { write: Write::Put(_), .. } => Some(Ok((
            header(12),
            Answer::Applied(Reply::Put(PutReply { revision: Revision(11), prev: None })),
        ))),
        other => panic!("only puts, not {other:?}"),
    })
}

/// A loop that only knows its status.
fn knowing(status: MemberStatus) -> Fake {
    Fake::new(move |input| match input {
        Input::Read { read: Read::Status, .. } => {
            Some(Ok((header(9), Answer::Status(Box::new(status.clone())))))
        }
        Input::Read { read: Read::Barrier, .. } => Some(Ok((header(9), Answer::Barrier))),
        other => panic!("nothing but status and barrier, not {other:?}"),
    })
}

#[tokio::test]
async fn a_put_answers_its_own_revision_and_not_the_current_one() {
    let mut kv = KvClient::new(putting().serve().await);
    let answer = kv.put(put_of(5)).await.expect("a put").into_inner();
    assert_eq!(answer, pb::PutResponse { header: at(11), prev_kv: None });
}

#[tokio::test]
async fn a_request_may_be_as_large_as_the_limit_and_a_message_a_little_larger() {
    let max = Limits::default().max_request_bytes;
    let mut kv = KvClient::new(putting().serve().await);
    kv.put(put_of(max - 50)).await.expect("it just fits");
    let too_large = "etcdserver: request is too large";
    check(kv.put(put_of(max)).await, Code::InvalidArgument, too_large);
    check(kv.put(put_of(max + 100)).await, Code::InvalidArgument, too_large);
    check(kv.put(put_of(max + MESSAGE_OVERHEAD_BYTES - 100)).await, Code::InvalidArgument, too_large);
    let status = kv.put(put_of(max + MESSAGE_OVERHEAD_BYTES)).await.expect_err("no message is that large");
    assert_eq!(status.code(), Code::ResourceExhausted);
    let message_max = max + MESSAGE_OVERHEAD_BYTES;
    assert_eq!(status.message(), format!("grpc: received message larger than max ({message_max} bytes)"));
    let delete = pb::DeleteRangeRequest { key: vec![b'k'; max].into(), ..Default::default() };
    check(kv.delete_range(delete).await, Code::InvalidArgument, too_large);
    let op = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put_of(max))) };
    let txn = pb::TxnRequest { success: vec![op], ..Default::default() };
    check(kv.txn(txn).await, Code::InvalidArgument, too_large);
    // Errors in the request itself come first.
    let without_key = pb::PutRequest { key: Bytes::new(), ..put_of(max + 100) };
    check(kv.put(without_key).await, Code::InvalidArgument, "etcdserver: key is not provided");
}

#[tokio::test]
async fn a_transaction_nested_beyond_the_decoder_has_too_many_operations() {
    let mut kv = KvClient::new(Fake::unreachable().serve().await);
    for depth in [60, 1_000] {
        let mut txn = pb::TxnRequest::default();
        for _ in 0..depth {
            let op = pb::RequestOp { request: Some(pb::request_op::Request::RequestTxn(txn)) };
            txn = pb::TxnRequest { success: vec![op], ..Default::default() };
        }
        let text = "etcdserver: too many operations in txn request";
        check(kv.txn(txn).await, Code::InvalidArgument, text);
    }
}

#[tokio::test]
async fn what_is_invalid_never_reaches_the_loop() {
    let fake = Fake::unreachable();
    let channel = fake.serve().await;
    let mut kv = KvClient::new(channel.clone());
    let mut lease = LeaseClient::new(channel);
    let empty = "etcdserver: key is not provided";
    check(kv.range(pb::RangeRequest::default()).await, Code::InvalidArgument, empty);
    check(kv.put(pb::PutRequest::default()).await, Code::InvalidArgument, empty);
    check(kv.delete_range(pb::DeleteRangeRequest::default()).await, Code::InvalidArgument, empty);
    check(kv.range_stream(pb::RangeRequest::default()).await, Code::InvalidArgument, empty);
    let empty_op = pb::TxnRequest { success: vec![pb::RequestOp::default()], ..Default::default() };
    check(kv.txn(empty_op).await, Code::InvalidArgument, "etcdserver: key not found");
    let forever = pb::LeaseGrantRequest { ttl: 9_000_000_001, id: 0 };
    check(lease.lease_grant(forever).await, Code::OutOfRange, "etcdserver: too large lease TTL");
}

#[tokio::test]
async fn a_range_is_collected_from_its_pages() {
    let record = |number: i64| {
        Arc::new(Record {
            key: Bytes::from(format!("k{number}")),
            value: "v".into(),
            create: Revision(2),
            at: RevisionAt { main: Revision(10 - number), sub: 0 },
            version: 1,
            lease: LeaseId(7),
        })
    };
    let mut next = 0;
    let fake = Fake::new(move |input| {
        match input {
            Input::Read { read: Read::Range(_), consistency, .. } => {
                assert_eq!(consistency, Consistency::Serializable);
                next = 0;
            }
            Input::NextPage { .. } => {}
            other => panic!("only ranges, not {other:?}"),
        }
        next += 1;
        // The revision grows while the range is read.
        let page = RangePage {
            records: vec![record(2 * next - 1), record(2 * next)],
            at: Revision(20),
            count: (next == 3).then_some(6),
        };
        Some(Ok((header(20 + next), Answer::Page(page))))
    });
    let mut kv = KvClient::new(fake.serve().await);
    let all = pb::RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        serializable: true,
        ..Default::default()
    };
    let keys =
        |answer: &pb::RangeResponse| -> Vec<Bytes> { answer.kvs.iter().map(|kv| kv.key.clone()).collect() };

    let answer = kv.range(all.clone()).await.expect("a range").into_inner();
    assert_eq!((answer.header, answer.count, answer.more), (at(20), 6, false));
    assert_eq!(keys(&answer), ["k1", "k2", "k3", "k4", "k5", "k6"]);
    assert_eq!((answer.kvs[0].lease, &answer.kvs[0].value[..]), (7, &b"v"[..]));

    let old = pb::RangeRequest { revision: 12, keys_only: true, ..all.clone() };
    let answer = kv.range(old).await.expect("a range").into_inner();
    assert_eq!(answer.header, at(21));
    assert_eq!((answer.kvs[0].lease, &answer.kvs[0].value[..]), (0, &b""[..]));

    let newest = pb::RangeRequest { sort_order: 1, sort_target: 3, limit: 2, ..all.clone() };
    let answer = kv.range(newest).await.expect("a range").into_inner();
    assert_eq!((answer.count, answer.more, keys(&answer)), (6, true, vec!["k6".into(), "k5".into()]));

    let bounded = pb::RangeRequest { max_mod_revision: 5, limit: 2, ..all.clone() };
    let answer = kv.range(bounded).await.expect("a range").into_inner();
    assert_eq!((answer.count, answer.more, keys(&answer)), (6, false, vec!["k5".into(), "k6".into()]));

    let counted = pb::RangeRequest { count_only: true, limit: 2, ..all };
    let answer = kv.range(counted).await.expect("a range").into_inner();
    assert_eq!((answer.count, answer.more, keys(&answer)), (6, false, vec![]));
}

#[tokio::test]
async fn a_transaction_of_ranges_is_a_read_and_any_other_a_write() {
    let paths = Arc::new(Mutex::new(Vec::new()));
    let seen = paths.clone();
    let fake = Fake::new(move |input| {
        let (path, answer) = match input {
            Input::Read { read: Read::Txn(txn), consistency, .. } => {
                let part = |_| RangePage { records: Vec::new(), at: Revision(8), count: Some(0) };
                let ranges = txn.success.iter().map(part).collect();
                let page = TxnPage { at: Revision(8), succeeded: true, ranges, done: true };
                (Some(consistency), Answer::Txn(page))
            }
            Input::Write { write: Write::Txn(_), .. } => {
                let reply = TxnReply { revision: Revision(8), succeeded: true, responses: Vec::new() };
                (None, Answer::Applied(Reply::Txn(reply)))
            }
            other => panic!("only transactions, not {other:?}"),
        };
        seen.lock().expect("no panic").push(path);
        Some(Ok((header(9), answer)))
    });
    let mut kv = KvClient::new(fake.serve().await);
    let op = |request| pb::RequestOp { request: Some(request) };
    let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
    for success in [
        vec![],
        vec![op(pb::request_op::Request::RequestRange(range))],
        vec![op(pb::request_op::Request::RequestPut(put_of(1)))],
    ] {
        let answer = kv.txn(pb::TxnRequest { success, ..Default::default() }).await.expect("a transaction");
        assert_eq!(answer.into_inner().header, at(8));
    }
    let expected = [Some(Consistency::Serializable), Some(Consistency::Linearizable), None];
    assert_eq!(*paths.lock().expect("no panic"), expected);
}

#[tokio::test]
async fn an_open_lease_id_is_drawn_until_it_is_free() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let seen = asked.clone();
    let fake = Fake::new(move |input| {
        let Input::Write { write: Write::Grant(terms), .. } = input else {
            panic!("only grants, not {input:?}")
        };
        let id = terms.id;
        let ttl = terms.ttl;
        assert_eq!(*terms, LeaseTerms::new(id, ttl));
        let mut asked = seen.lock().expect("no panic");
        asked.push(id.0);
        Some(match asked.len() {
            1 | 2 | 4 => Err(Failure::Refused(Refusal::LeaseExists)),
            _ => Ok((header(9), Answer::Applied(Reply::Grant { id, ttl, revision: Revision(8) }))),
        })
    });
    let mut lease = LeaseClient::new(fake.serve().await);
    let granted = lease.lease_grant(pb::LeaseGrantRequest { ttl: -5, id: 0 }).await.expect("a lease");
    let granted = granted.into_inner();
    let drawn = asked.lock().expect("no panic").clone();
    assert_eq!(drawn.len(), 3);
    assert!(drawn.iter().all(|id| *id > 0));
    let expected = pb::LeaseGrantResponse { header: at(8), id: drawn[2], ttl: 1, error: String::new() };
    assert_eq!(granted, expected);

    let taken = lease.lease_grant(pb::LeaseGrantRequest { ttl: 60, id: i64::MIN }).await;
    check(taken, Code::FailedPrecondition, "etcdserver: lease already exists");
    let granted = lease.lease_grant(pb::LeaseGrantRequest { ttl: 60, id: i64::MIN }).await;
    assert_eq!(granted.expect("a lease").into_inner().id, i64::MIN);
}

#[tokio::test]
async fn a_lease_tells_what_is_left_of_it() {
    let fake = Fake::new(|input| {
        let Input::Read { read: Read::TimeToLive { id, keys }, consistency, .. } = input else {
            panic!("only times to live, not {input:?}")
        };
        assert_eq!(consistency, Consistency::Linearizable);
        let lease = TimeToLive {
            ttl: Nanos::from_secs(60),
            remaining: Nanos::from_millis(if id.0 == 1 { 59_999 } else { 3 }),
            keys: keys.then(|| ("k".into(), ())).into_iter().collect(),
        };
        Some(Ok((header(9), Answer::TimeToLive((id.0 > 0).then_some(lease)))))
    });
    let mut lease = LeaseClient::new(fake.serve().await);
    let asked = async |lease: &mut LeaseClient<_>, id, keys| {
        let request = pb::LeaseTimeToLiveRequest { id, keys };
        let answer: pb::LeaseTimeToLiveResponse =
            lease.lease_time_to_live(request).await.expect("an answer").into_inner();
        assert_eq!((answer.header, answer.id), (at(9), id));
        (answer.ttl, answer.granted_ttl, answer.keys)
    };
    assert_eq!(asked(&mut lease, 1, true).await, (59, 60, vec!["k".into()]));
    assert_eq!(asked(&mut lease, 2, false).await, (1, 60, vec![]));
    assert_eq!(asked(&mut lease, -1, true).await, (-1, 0, vec![]));
}

#[tokio::test]
async fn all_leases_are_those_of_now() {
    let fake = Fake::new(|input| {
        let Input::Read { read: Read::Leases, consistency: Consistency::Linearizable, .. } = input else {
            panic!("only the leases of now, not {input:?}")
        };
        Some(Ok((
            header(9),
            Answer::Leases([(LeaseId(7), Nanos(9)), (LeaseId(-3), Nanos(8))].into_iter().collect()),
        )))
    });
    let mut lease = LeaseClient::new(fake.serve().await);
    let answer = lease.lease_leases(pb::LeaseLeasesRequest {}).await.expect("an answer").into_inner();
    assert_eq!(answer.header, at(9));
    assert_eq!(answer.leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), [-3, 7]);
}

/// Calls are not refused during an election. Clients reconnect at this moment, and would give up if they were refused.
#[tokio::test]
async fn only_calls_that_require_a_leader_are_refused_without_one() {
    let required = || {
        let mut request = Request::new(put_of(1));
        request.metadata_mut().insert("hasleader", "true".parse().expect("ASCII"));
        request
    };
    let fake = Fake::new(|input| match input {
        Input::Write { .. } => {
            Some(Ok((header(9), Answer::Applied(Reply::Put(PutReply { revision: Revision(9), prev: None })))))
        }
        other => panic!("only puts, not {other:?}"),
    });
    let mut kv = KvClient::new(fake.serve().await);
    kv.put(required()).await.expect("the next leader does it");
    fake.lose_leader(Leaderless::RefusesCalls);
    kv.put(put_of(1)).await.expect("nobody asked for a leader");
    check(kv.put(required()).await, Code::Unavailable, "etcdserver: no leader");
}

/// Does not use a connection of tonic, which has its own timeouts at both ends, and its own user agent.
async fn put_with(fake: &Fake, headers: &[(&str, &str)]) -> Result<(), Status> {
    let message = put_of(1).encode_to_vec();
    let framed = [&[0, 0, 0, 0, message.len() as u8], &message[..]].concat();
    let request = http::Request::post("/etcdserverpb.KV/Put").header("content-type", "application/grpc");
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let request = request.body(Body::new(Full::new(Bytes::from(framed))));
    let Ok(response) = services(fake.ctx.clone()).call(request.expect("a request")).await;
    Status::from_header_map(response.headers()).map_or(Ok(()), Err)
}

#[tokio::test]
async fn a_call_ends_with_its_timeout() {
    let put = async |fake: &Fake, timeout: &str| put_with(fake, &[("grpc-timeout", timeout)]).await;
    let silent = Fake::new(|_| None);
    for timeout in ["0S", "1n", "20m"] {
        check(put(&silent, timeout).await, Code::DeadlineExceeded, "context deadline exceeded");
    }
    let malformed = "malformed grpc-timeout: transport: timeout unit is not recognized: \"5x\"";
    check(put(&silent, "5x").await, Code::Internal, malformed);
    put(&putting(), "5S").await.expect("there is time");
    let patient = Fake::new(|input| match input {
        Input::Within { timeout, .. } if timeout == ClientTimeout::After(Nanos::from_secs(3600)) => {
            Some(Err(Failure::TimedOut))
        }
        other => panic!("the replica does not learn the timeout: {other:?}"),
    });
    check(put(&patient, "1H").await, Code::Unavailable, "etcdserver: request timed out");
}

#[tokio::test]
async fn only_clients_that_ask_for_it_and_send_no_timeout_fail_fast() {
    let fake = Fake::new(|input| match input {
        Input::Within { timeout: ClientTimeout::FailFast, .. } => Some(Err(Failure::TimedOut)),
        _ => Some(Err(Failure::NoLeader)),
    });
    let rust = ("user-agent", "tenure-client/0.1.0 tonic/0.14.6");
    let fail_fast = ("tenure-capabilities", "fail-fast");
    check(put_with(&fake, &[fail_fast]).await, Code::Unavailable, "etcdserver: request timed out");
    for headers in [[fail_fast, ("grpc-timeout", "5S")], [rust, ("tenure-capabilities", "refused-renewals")]]
    {
        check(put_with(&fake, &headers).await, Code::Unavailable, "etcdserver: no leader");
    }
    for headers in [&[rust][..], &[("user-agent", "grpc-go/1.70.0")], &[]] {
        check(put_with(&fake, headers).await, Code::Unavailable, "etcdserver: no leader");
    }
}

#[tokio::test]
async fn requests_may_be_compressed_and_are_limited_by_what_they_hold() {
    let max = Limits::default().max_request_bytes;
    let mut kv = KvClient::new(putting().serve().await).send_compressed(CompressionEncoding::Gzip);
    kv.put(put_of(5)).await.expect("a small one");
    kv.put(put_of(max - 50)).await.expect("it just fits");
    check(kv.put(put_of(max)).await, Code::InvalidArgument, "etcdserver: request is too large");
    let bytes_max = max + MESSAGE_OVERHEAD_BYTES;
    let too_large = format!("grpc: received message after decompression larger than max {bytes_max}");
    check(kv.put(put_of(10 << 20)).await, Code::ResourceExhausted, &too_large);

    let (tell, told) = std::sync::mpsc::channel();
    let fake = Fake::new(move |input| {
        if let Input::Watch { request, .. } = input {
            let _ = tell.send(format!("{request:?}"));
        }
        None
    });
    let channel = fake.serve().await;
    let mut watch = WatchClient::new(channel).send_compressed(CompressionEncoding::Gzip);
    let progress = pb::watch_request::RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
    let requests =
        tokio_stream::once(pb::WatchRequest { request_union: Some(progress), ..Default::default() });
    let _open = watch.watch(requests.chain(tokio_stream::pending())).await.expect("a stream");
    let told = tokio::task::spawn_blocking(move || told.recv_timeout(Duration::from_secs(60)));
    assert_eq!(told.await.expect("no panic").as_deref(), Ok("Progress"));
}

#[tokio::test]
async fn the_version_of_a_client_is_text() {
    let mut kv = KvClient::new(putting().serve().await);
    for (version, is_valid) in
        [(&b"3.7"[..], true), (b"", true), ("3.7-ä".as_bytes(), true), (b"\xff", false)]
    {
        let mut request = Request::new(put_of(1));
        let value = MetadataValue::<Ascii>::try_from(version).expect("a header may hold it");
        request.metadata_mut().insert("client-api-version", value);
        match is_valid {
            true => drop(kv.put(request).await.expect("a version")),
            false => {
                check(kv.put(request).await, Code::InvalidArgument, "etcdserver: invalid client api version")
            }
        }
    }
}

fn member(id: u64, is_learner: bool) -> Member {
    Member {
        id: MemberId(id),
        name: "default".into(),
        peer_urls: vec!["http://localhost:2380".into()],
        client_urls: vec!["http://localhost:2379".into()],
        is_learner,
    }
}

fn shown(id: u64, is_learner: bool) -> pb::Member {
    pb::Member {
        id,
        name: "default".into(),
        peer_ur_ls: vec!["http://localhost:2380".into()],
        client_ur_ls: vec!["http://localhost:2379".into()],
        is_learner,
    }
}

#[tokio::test]
async fn a_member_list_has_no_revision_and_waits_only_if_asked() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&asked);
    let fake = Fake::new(move |input| match input {
        Input::Read { read: Read::Barrier, consistency: Consistency::Linearizable, .. } => {
            seen.lock().expect("a lock").push("barrier");
            Some(Ok((header(9), Answer::Barrier)))
        }
        Input::Read { read: Read::Status, .. } => {
            seen.lock().expect("a lock").push("status");
            Some(Ok((header(9), Answer::Status(Box::default()))))
        }
        other => panic!("nothing else, not {other:?}"),
    });
    fake.members(vec![member(MEMBER, false), member(9, true)]);
    let mut cluster = ClusterClient::new(fake.serve().await);
    for linearizable in [false, true] {
        let list = cluster.member_list(pb::MemberListRequest { linearizable }).await.expect("a list");
        let list = list.into_inner();
        assert_eq!(list.header, at(0));
        assert_eq!(list.members, [shown(MEMBER, false), shown(9, true)]);
    }
    assert_eq!(*asked.lock().expect("a lock"), ["status", "barrier"]);
}

#[tokio::test]
async fn members_change_as_the_replica_says() {
    let fake = Fake::new(|input| {
        let Input::Write { write: Write::Member(change), .. } = input else {
            panic!("only changes of members, not {input:?}")
        };
        let after = match change {
            MemberChange::Add { id, peer_urls, is_learner, learners_max } => {
                assert_eq!(
                    (&peer_urls[..], learners_max),
                    (&["http://a:1".into(), "http://b:1".into()][..], 1)
                );
                vec![member(MEMBER, false), Member { peer_urls, ..member(id.0, is_learner) }]
            }
            MemberChange::Update { id, peer_urls } => vec![Member { peer_urls, ..member(id.0, false) }],
            MemberChange::Promote { id } => vec![member(id.0, false)],
            MemberChange::Remove { id: MemberId(4) } => return Some(Err(Refusal::MemberNotFound.into())),
            MemberChange::Remove { .. } => vec![member(MEMBER, false)],
            MemberChange::Publish { .. } => panic!("nobody published"),
        };
        let reply = Reply::Members { members: after, revision: Revision(9) };
        Some(Ok((header(9), Answer::Applied(reply))))
    });
    let mut cluster = ClusterClient::new(fake.serve().await);
    let add = |urls: &[&str]| pb::MemberAddRequest {
        peer_ur_ls: urls.iter().map(|url| (*url).to_owned()).collect(),
        is_learner: true,
    };
    let mut ids = Vec::new();
    for _ in 0..2 {
        let added =
            cluster.member_add(add(&["http://b:1", "http://a:1/"])).await.expect("it is added").into_inner();
        assert_eq!(added.header, at(0));
        let new = added.member.expect("the one that was added");
        assert!(new.is_learner && new.id != 0 && added.members[1] == new, "{new:?}");
        ids.push(new.id);
    }
    assert_ne!(ids[0], ids[1], "an id is never drawn twice");
    let invalid =
        [&[][..], &["http://a"], &["a:1"], &["ftp://a:1"], &["unix:///x"], &["http://a:1", "http://a:1/x"]];
    for urls in invalid {
        let text = "etcdserver: given member URLs are invalid";
        check(cluster.member_add(add(urls)).await, Code::InvalidArgument, text);
        let peer_ur_ls = add(urls).peer_ur_ls;
        let update = pb::MemberUpdateRequest { id: 3, peer_ur_ls };
        check(cluster.member_update(update).await, Code::InvalidArgument, text);
    }
    let update = pb::MemberUpdateRequest { id: 3, peer_ur_ls: vec!["http://c:1".into()] };
    let updated = cluster.member_update(update).await.expect("it is updated").into_inner();
    assert_eq!(updated.header, at(0));
    assert_eq!(updated.members, [pb::Member { peer_ur_ls: vec!["http://c:1".into()], ..shown(3, false) }]);
    let promoted = cluster.member_promote(pb::MemberPromoteRequest { id: 3 }).await.expect("it is promoted");
    assert_eq!(promoted.into_inner().members, [shown(3, false)]);
    let removed = cluster.member_remove(pb::MemberRemoveRequest { id: 3 }).await.expect("it is removed");
    assert_eq!(removed.get_ref().header, at(0));
    assert_eq!(removed.into_inner().members, [shown(MEMBER, false)]);
    let unknown = cluster.member_remove(pb::MemberRemoveRequest { id: 4 }).await;
    check(unknown, Code::NotFound, "etcdserver: member not found");
}

#[tokio::test]
async fn a_learner_serves_what_it_has_and_no_more() {
    let fake = Fake::new(|input| match input {
        Input::Read { read: Read::Status, .. } => Some(Ok((header(9), Answer::Status(Box::default())))),
        Input::Read { read: Read::Range(_), consistency: Consistency::Serializable, .. } => Some(Ok((
            header(9),
            Answer::Page(RangePage { records: Vec::new(), at: Revision(9), count: Some(0) }),
        ))),
        other => panic!("a learner does not ask for {other:?}"),
    });
    fake.members(vec![member(1, false), member(MEMBER, true)]);
    let channel = fake.serve().await;
    let refused = "etcdserver: rpc not supported for learner";
    let mut kv = KvClient::new(channel.clone());
    let range = |serializable| pb::RangeRequest { key: "k".into(), serializable, ..Default::default() };
    kv.range(range(true)).await.expect("it is read as it is");
    check(kv.range(range(false)).await, Code::FailedPrecondition, refused);
    check(kv.put(put_of(1)).await, Code::FailedPrecondition, refused);
    MaintenanceClient::new(channel.clone()).status(pb::StatusRequest::default()).await.expect("a status");
    let mut cluster = ClusterClient::new(channel.clone());
    let list = cluster.member_list(pb::MemberListRequest { linearizable: false }).await;
    check(list, Code::FailedPrecondition, refused);
    let watch = pb::watch_client::WatchClient::new(channel).watch(tokio_stream::pending()).await;
    check(watch, Code::FailedPrecondition, refused);
}

#[tokio::test]
async fn a_stream_that_wants_a_leader_ends_without_one() {
    let fake = knowing(MemberStatus { leader: MEMBER, ..Default::default() });
    let mut lease = LeaseClient::new(fake.serve().await);
    let mut request = Request::new(tokio_stream::pending());
    request.metadata_mut().insert("hasleader", "true".parse().expect("ASCII"));
    let mut wanting = lease.lease_keep_alive(request).await.expect("there is a leader").into_inner();
    let mut other = lease.lease_keep_alive(tokio_stream::pending()).await.expect("a stream").into_inner();
    fake.lose_leader(Leaderless::RefusesCalls);
    let mut late = Request::new(tokio_stream::pending());
    late.metadata_mut().insert("hasleader", "true".parse().expect("ASCII"));
    check(lease.lease_keep_alive(late).await, Code::Unavailable, "etcdserver: no leader");
    tokio::select! {
        biased;
        ended = wanting.message() => panic!("an open stream waits for the next leader, not {ended:?}"),
        () = std::future::ready(()) => {}
    }
    fake.lose_leader(Leaderless::EndsStreams);
    check(within(wanting.message()).await, Code::Unavailable, "etcdserver: no leader");
    fake.stop();
    check(within(other.message()).await, Code::Unavailable, "etcdserver: server stopped");
}

#[tokio::test]
async fn the_leadership_is_moved_by_who_has_it() {
    let fake = Fake::new(|input| match input {
        Input::MoveLeader { to: MemberId(7), .. } => Some(Ok((header(9), Answer::Moved))),
        Input::MoveLeader { to: MemberId(8), .. } => Some(Err(Failure::BadTransferee)),
        Input::MoveLeader { .. } => Some(Err(Failure::NotLeader)),
        other => panic!("only the leadership, not {other:?}"),
    });
    let mut maintenance = MaintenanceClient::new(fake.serve().await);
    let mut to = async |target_id| maintenance.move_leader(pb::MoveLeaderRequest { target_id }).await;
    assert_eq!(to(7).await.expect("it is moved").into_inner().header, None);
    check(to(8).await, Code::FailedPrecondition, "etcdserver: bad leader transferee");
    check(to(9).await, Code::FailedPrecondition, "etcdserver: not leader");
}

#[tokio::test]
async fn status_fills_every_field() {
    let status = MemberStatus {
        leader: 0,
        is_learner: true,
        term: 3,
        committed: 14,
        applied: 13,
        member: MemberId(5),
        // The second alarm stops only another member, so it is not an error of this one.
        alarms: vec![(MemberId(5), Alarm::NoSpace), (MemberId(6), Alarm::Corrupt)],
        stats: tenure_state::Stats { logical_bytes: 1234, ..Default::default() },
        ..Default::default()
    };
    // If it is unknown which member is right, all members refuse writes.
    let corrupt = MemberStatus { is_corrupt: true, ..status.clone() };
    let mut maintenance = MaintenanceClient::new(knowing(corrupt).serve().await);
    let answer = maintenance.status(pb::StatusRequest {}).await.expect("a status").into_inner();
    assert_eq!(answer.errors.last().map(String::as_str), Some("memberID:6 alarm:CORRUPT"));
    let mut maintenance = MaintenanceClient::new(knowing(status).serve().await);
    let answer = maintenance.status(pb::StatusRequest {}).await.expect("a status").into_inner();
    let errors = ["etcdserver: no leader", "memberID:5 alarm:NOSPACE"];
    let expected = pb::StatusResponse {
        header: at(9),
        version: "3.7.3".to_owned(),
        // Nothing was ever written.
        db_size: 0,
        leader: 0,
        raft_index: 14,
        raft_term: 3,
        raft_applied_index: 13,
        errors: errors.map(str::to_owned).to_vec(),
        db_size_in_use: 1234,
        is_learner: true,
        storage_version: "3.7.0".to_owned(),
        db_size_quota: 2_147_483_648,
        downgrade_info: Some(pb::DowngradeInfo::default()),
        quota_warning: None,
    };
    assert_eq!(answer, expected);
}

#[tokio::test]
async fn alarms_are_listed_raised_and_cleared() {
    let raised = Arc::new(Mutex::new(vec![(MemberId(5), Alarm::NoSpace), (MemberId(6), Alarm::Corrupt)]));
    let fake = Fake::new(move |input| {
        let mut raised = raised.lock().expect("no panic");
        Some(Ok(match input {
            Input::Read { read: Read::Status, .. } => {
                let status = MemberStatus { alarms: raised.clone(), ..Default::default() };
                (header(9), Answer::Status(Box::new(status)))
            }
            Input::Read { read: Read::Barrier, .. } => (header(9), Answer::Barrier),
            Input::Write { write: Write::Alarm { action, member, alarm }, .. } => {
                raised.retain(|one| *one != (member, alarm));
                if action == AlarmAction::Activate {
                    raised.push((member, alarm));
                }
                let reply = Reply::Alarms { alarms: raised.clone(), revision: Revision(9) };
                (header(9), Answer::Applied(reply))
            }
            other => panic!("only alarms, not {other:?}"),
        }))
    });
    let mut maintenance = MaintenanceClient::new(fake.serve().await);
    let mut ask = async |action, member_id, alarm| {
        let answer = maintenance.alarm(pb::AlarmRequest { action, member_id, alarm }).await;
        let answer = answer.expect("an answer").into_inner();
        assert_eq!(answer.header, at(9));
        answer.alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm)).collect::<Vec<_>>()
    };
    let get = 0;
    let activate = 1;
    let deactivate = 2;
    let none = 0;
    let no_space = 1;
    let corrupt = 2;
    assert_eq!(ask(get, 0, none).await, [(5, no_space), (6, corrupt)]);
    assert_eq!(ask(get, 0, no_space).await, [(5, no_space)]);
    assert_eq!(ask(get, 0, corrupt).await, [(6, corrupt)]);
    assert_eq!(ask(activate, 7, none).await, []);
    assert_eq!(ask(activate, 7, no_space).await, [(7, no_space)]);
    assert_eq!(ask(activate, 7, no_space).await, [(7, no_space)], "raised already");
    assert_eq!(ask(deactivate, 7, no_space).await, [(7, no_space)]);
    assert_eq!(ask(deactivate, 7, no_space).await, [], "nothing to clear");
    assert_eq!(ask(9, 7, no_space).await, [], "an action that nobody knows");
    assert_eq!(ask(get, 0, none).await, [(5, no_space), (6, corrupt)]);
}

#[tokio::test]
async fn a_server_without_peer_urls_cannot_add_members() {
    let mut cluster = ClusterClient::new(Fake::unreachable().not_joinable().serve().await);
    for is_learner in [true, false] {
        let add = pb::MemberAddRequest { peer_ur_ls: vec!["http://b:1".into()], is_learner };
        let text = "tenure: no member can be added: this server listens on no peer URL (--listen-peer-urls), where it would connect";
        check(cluster.member_add(add).await, Code::FailedPrecondition, text);
    }
}

#[tokio::test]
async fn renewals_come_back_over_a_connection() {
    let fake = Fake::new(|input| {
        let Input::Renew { ids, .. } = input else { panic!("only renewals, not {input:?}") };
        let left = Some(Nanos::from_secs(30));
        let renewed =
            ids.into_iter().map(|id| tenure_state::applied::Renewed { id, remaining: left, is_whole: true });
        Some(Ok((header(9), Answer::Renewed(renewed.collect()))))
    });
    // Streams can be compressed, too.
    let mut lease = LeaseClient::new(fake.serve().await).send_compressed(CompressionEncoding::Gzip);
    let requests = tokio_stream::iter((1..=1_000).map(|id| pb::LeaseKeepAliveRequest { id }));
    let mut answers = lease.lease_keep_alive(requests).await.expect("a stream").into_inner();
    for id in 1..=1_000 {
        let answer = within(answers.next()).await.expect("an answer").expect("no error");
        assert_eq!(answer, pb::LeaseKeepAliveResponse { header: at(9), id, ttl: 30 });
    }
    assert!(within(answers.next()).await.is_none(), "the client was done");
}
