use futures_util::TryStreamExt as _;
use prost::Message;
use tenure_proto::etcdserverpb as pb;
use tenure_replica::effect::WatchBatch;
use tenure_state::applied::{DeleteReply, OpReply, PutReply, RangeReply, TxnReply};
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::record::Event;

use super::*;
use crate::edge::Context;
use crate::edge::etcd::outline::event_len;
use crate::edge::etcd::to_proto;
use crate::edge::fake::Fake;

/// The message without its prefix.
pub(in crate::edge::etcd) async fn encode(ctx: &Context, outline: Outline) -> Bytes {
    let pieces: Vec<Bytes> =
        Pieces::new(ctx.values(), outline).unwrap().into_stream().try_collect().await.unwrap();
    assert!(pieces.iter().all(|piece| piece.len() <= PIECE_BYTES + NUMBERS_BYTES_MAX));
    let mut whole = Bytes::from(pieces.concat());
    assert_eq!((whole.get_u8(), whole.get_u32() as usize), (0, whole.len()));
    whole
}

fn records() -> Vec<Arc<Record>> {
    let lens = [(1, 0), (127, 128), (3, PIECE_BYTES), (2 * PIECE_BYTES, 1), (9, 3 * PIECE_BYTES)];
    let record = |((key_len, value_len), number): ((usize, usize), i64)| Record {
        key: vec![b'k'; key_len].into(),
        value: (0..value_len).map(|at| at as u8).collect::<Vec<_>>().into(),
        create: Revision(number << 40),
        at: RevisionAt { main: Revision(number + 1), sub: 0 },
        version: number,
        lease: LeaseId(-number % 3),
    };
    lens.into_iter().chain([(20, 30); 2000]).zip(0..).map(record).map(Arc::new).collect()
}

#[tokio::test]
async fn pieces_have_the_bytes_of_the_whole_response() {
    let revision = Revision(7);
    let records = records();
    let range = |shown| {
        OpReply::Range(RangeReply { revision, records: records.clone(), count: 9, more: true, shown })
    };
    let nested = vec![
        OpReply::Put(PutReply { revision, prev: None }),
        OpReply::Put(PutReply { revision, prev: Some(Arc::clone(&records[2])) }),
        OpReply::DeleteRange(DeleteReply { revision, deleted: 3, prevs: records.clone() }),
    ];
    let nested = OpReply::Txn(TxnReply { revision, succeeded: false, responses: nested });
    let responses = vec![range(Shown::All), nested, range(Shown::NoValue), range(Shown::KeyOnly)];
    let header = to_proto::inner_header(revision);
    let reply = TxnReply { revision, succeeded: true, responses };
    let encoded = encode(&Fake::unreachable().ctx, Outline::txn(header, reply.clone())).await;
    assert!(encoded == to_proto::txn(header, reply).encode_to_vec());
}

#[tokio::test]
async fn pieces_have_the_bytes_of_all_events() {
    let event = |pair: &[Arc<Record>]| Event { record: Arc::clone(&pair[0]), prev: pair.get(1).cloned() };
    let batch = Arc::new(WatchBatch::new(records().chunks(2).map(event).collect()));
    for prev in [false, true] {
        let len = batch.events.iter().map(|event| event_len(event, prev)).sum();
        let outline = Outline::events(Arc::clone(&batch), 0..batch.events.len(), prev, len);
        let events = batch.events.iter().map(|event| to_proto::event(event, prev).unwrap()).collect();
        let whole = pb::WatchResponse { events, ..Default::default() };
        assert!(encode(&Fake::unreachable().ctx, outline).await == whole.encode_to_vec());
    }
}
