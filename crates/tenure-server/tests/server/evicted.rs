//! A server that keeps no large value in memory.

use bytes::Bytes;
use tenure_proto::etcdserverpb::{self as pb, watch_client::WatchClient, watch_request::RequestUnion};
use tenure_proto::mvccpb::KeyValue;
use tokio_stream::StreamExt as _;
use tonic::{Code, Streaming};

use super::served::{Served, del, delete_of, get, op_put, put, put_of, then, within};

const EVICTING: [&str; 2] = ["--store-memory-bytes=1", "--response-memory-bytes=1048576"];

fn value(number: usize) -> Bytes {
    vec![255 - number as u8; [300, 9000, 400_000][number % 3]].into()
}

fn all() -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

/// The start evicts all values.
async fn filled(count: usize, flags: &[&str]) -> Served {
    let served = Served::start().await;
    for number in 0..count {
        served.kv().put(put_of(format!("k{number:02}"), value(number))).await.expect("it fits");
    }
    let served = served.restart_with(flags).await;
    let evicted_bytes: usize =
        (0..count).filter(|_| !flags.is_empty()).map(|number| value(number).len()).sum();
    super::gateway::until(&served, &format!("tenure_store_evicted_bytes {evicted_bytes}")).await;
    served
}

fn assert_values(kvs: impl IntoIterator<Item = KeyValue>, numbers: impl Iterator<Item = usize>) {
    assert!(kvs.into_iter().map(|kv| kv.value).eq(numbers.map(value)));
}

/// On a connection of its own.
async fn watch(served: &Served, start_revision: i64) -> Streaming<pb::WatchResponse> {
    let create = pb::WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        start_revision,
        prev_kv: true,
        fragment: true,
        ..Default::default()
    };
    let request =
        pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)), ..Default::default() };
    let mut responses = WatchClient::new(served.connect().await)
        .watch(tokio_stream::once(request))
        .await
        .expect("a stream")
        .into_inner();
    assert!(within(responses.message()).await.expect("no error").expect("it goes on").created);
    responses
}

async fn events(
    responses: &mut Streaming<pb::WatchResponse>,
    count: usize,
) -> Vec<tenure_proto::mvccpb::Event> {
    let mut events = Vec::new();
    while events.len() < count {
        events.extend(within(responses.message()).await.expect("no error").expect("it goes on").events);
    }
    events
}

#[tokio::test]
async fn reads_and_watches_return_evicted_values() {
    let served = filled(12, &EVICTING).await;
    let mut kv = served.kv();
    assert_values(get(&mut kv, "k01").await.kvs, 1..2);
    assert_values(kv.range(all()).await.unwrap().into_inner().kvs, 0..12);
    let by_value = pb::RangeRequest { sort_order: 1, sort_target: 4, limit: 5, ..all() };
    assert_values(kv.range(by_value).await.unwrap().into_inner().kvs, (7..12).rev());
    let chunks: Vec<_> = kv.range_stream(all()).await.unwrap().into_inner().collect().await;
    assert_values(chunks.into_iter().flat_map(|chunk| chunk.unwrap().range_response.unwrap().kvs), 0..12);
    assert_values(
        events(&mut watch(&served, 1).await, 12).await.into_iter().filter_map(|event| event.kv),
        0..12,
    );
    let hash = async |served: &Served| {
        served.maintenance().hash_kv(pb::HashKvRequest::default()).await.unwrap().into_inner().hash
    };
    assert_eq!(hash(&served).await, hash(&filled(12, &[]).await).await);
}

#[tokio::test]
async fn writes_compare_keep_and_return_evicted_values() {
    let served = filled(6, &EVICTING).await;
    let mut kv = served.kv();
    for (number, ops) in [(1, vec![]), (4, vec![]), (1, vec![op_put("a", "")]), (4, vec![op_put("a", "")])] {
        let target_union = Some(pb::compare::TargetUnion::Value(value(number)));
        let compare = vec![pb::Compare { key: "k01".into(), target: 3, target_union, ..Default::default() }];
        assert_eq!(
            kv.txn(pb::TxnRequest { compare, ..then(ops) }).await.unwrap().into_inner().succeeded,
            number == 1
        );
    }
    let keep = pb::PutRequest { ignore_value: true, prev_kv: true, ..put_of("k02", "") };
    assert_values(kv.put(keep).await.unwrap().into_inner().prev_kv, 2..3);
    let delete = pb::DeleteRangeRequest { prev_kv: true, ..delete_of("k", "l") };
    assert_values(kv.delete_range(delete).await.unwrap().into_inner().prev_kvs, 0..6);
}

#[tokio::test]
async fn a_client_that_does_not_read_blocks_no_other_and_outlasts_a_compaction_and_a_defragmentation() {
    let served = filled(90, &EVICTING).await;
    let (mut slow, mut fast) = (watch(&served, 0).await, watch(&served, 0).await);
    served.kv().txn(then(vec![del(delete_of("k", "l"))])).await.unwrap();
    assert_eq!(events(&mut fast, 90).await.len(), 90);
    let revision = put(&mut served.kv(), "a", "").await;
    served.kv().compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
    served.maintenance().defragment(pb::DefragmentRequest {}).await.unwrap();
    assert_values(events(&mut slow, 90).await.into_iter().filter_map(|event| event.prev_kv), 0..90);
}

#[tokio::test]
async fn a_sort_that_does_not_fit_is_refused_but_the_same_values_arrive_unsorted() {
    let served = filled(24, &[EVICTING[0], "--memory-limit-bytes=33554432"]).await;
    let refused =
        served.kv().range(pb::RangeRequest { sort_order: 1, sort_target: 4, ..all() }).await.unwrap_err();
    assert!(
        refused.code() == Code::ResourceExhausted
            && refused.message().starts_with("tenure: not enough memory"),
        "{refused}"
    );
    assert_values(served.kv().range(all()).await.unwrap().into_inner().kvs, 0..24);
}

#[tokio::test]
async fn a_comparison_counts_the_whole_value_that_it_must_read() {
    let served = filled(90, &[]).await;
    let target_union = Some(pb::compare::TargetUnion::Value(Bytes::new()));
    let greater = pb::Compare { key: "k".into(), range_end: "l".into(), result: 1, target: 3, target_union };
    let txn = |count| pb::TxnRequest { compare: vec![greater.clone(); count], ..then(vec![op_put("a", "")]) };
    assert!(served.kv().txn(txn(80)).await.unwrap().into_inner().succeeded);
    assert!(served.kv().txn(txn(90)).await.is_err());
}

#[tokio::test]
async fn a_sorted_stream_in_json_does_not_wait_for_its_own_memory() {
    let served = filled(6, &EVICTING).await;
    let request = r#"{"key":"aw==","range_end":"bA==","sort_target":"VALUE"}"#;
    let (status, body) = super::gateway::post(&served, "/v3/kv/rangestream", request).await;
    assert!(status == 200 && body.contains(r#""count":"6""#), "{body:.300}");
}
