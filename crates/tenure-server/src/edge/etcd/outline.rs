//! An *outline* describes a protobuf response with keys and values without encoding it: its exact length, and its parts in order.
//! [`super::pieces`] encodes the parts as the client reads them. The bytes equal the encoded result of [`super::to_proto`].

use std::iter;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use tenure_proto::{etcdserverpb as pb, mvccpb, v3electionpb};
use tenure_replica::effect::WatchBatch;
use tenure_state::applied::{DeleteReply, OpReply, PutReply, RangeReply, Shown, TxnReply};
use tenure_state::record::{Event, Record};

use super::to_proto::inner_header;

/// The numbers of fields in etcd's messages. Each takes one byte.
mod tag {
    pub(super) const KEY: u32 = 1;
    pub(super) const VALUE: u32 = 5;
    pub(super) const RANGE_KVS: u32 = 2;
    pub(super) const STREAM_CHUNK: u32 = 1;
    pub(super) const PUT_PREV: u32 = 2;
    pub(super) const LEADER_KV: u32 = 2;
    pub(super) const DELETE_PREVS: u32 = 3;
    pub(super) const TXN_RESPONSES: u32 = 3;
    pub(super) const OP_RANGE: u32 = 1;
    pub(super) const OP_PUT: u32 = 2;
    pub(super) const OP_DELETE: u32 = 3;
    pub(super) const OP_TXN: u32 = 4;
    pub(super) const WATCH_EVENTS: u32 = 11;
    pub(super) const EVENT_KV: u32 = 2;
    pub(super) const EVENT_PREV: u32 = 3;
}

/// The field `type` of a deletion. A put omits it.
const DELETE_EVENT: &[u8] = &[0x08, 0x01];

pub(super) enum Part {
    Bytes(Bytes),
    /// The beginning of a field whose content has this length.
    Head {
        tag: u32,
        len: usize,
    },
    /// A field of the type `KeyValue`.
    Record {
        tag: u32,
        record: Arc<Record>,
        shown: Shown,
    },
    /// The bytes of a value from this offset on.
    Value {
        record: Arc<Record>,
        from: usize,
    },
}

pub(super) type Parts = Box<dyn Iterator<Item = Part> + Send>;

#[derive(Default)]
pub(super) struct Outline {
    pub(super) len: usize,
    pub(super) segments: Vec<Parts>,
}

impl Outline {
    /// Only the last chunk of a stream has a header.
    pub(super) fn range(header: impl Into<Option<pb::ResponseHeader>>, reply: RangeReply) -> Outline {
        let RangeReply { records, count, more, shown, revision: _ } = reply;
        Outline::of(&pb::RangeResponse { header: header.into(), ..Default::default() })
            .records(tag::RANGE_KVS, records, shown)
            .and(Outline::of(&pb::RangeResponse { more, count, ..Default::default() }))
    }

    pub(super) fn range_chunk(header: Option<pb::ResponseHeader>, reply: RangeReply) -> Outline {
        Outline::range(header, reply).within(tag::STREAM_CHUNK)
    }

    pub(super) fn put(header: pb::ResponseHeader, reply: PutReply) -> Outline {
        let head = pb::PutResponse { header: Some(header), prev_kv: None };
        Outline::of(&head).records(tag::PUT_PREV, Vec::from_iter(reply.prev), Shown::All)
    }

    pub(super) fn delete_range(header: pb::ResponseHeader, reply: DeleteReply) -> Outline {
        let head =
            pb::DeleteRangeResponse { header: Some(header), deleted: reply.deleted, prev_kvs: Vec::new() };
        Outline::of(&head).records(tag::DELETE_PREVS, reply.prevs, Shown::All)
    }

    pub(super) fn txn(header: pb::ResponseHeader, reply: TxnReply) -> Outline {
        let head =
            pb::TxnResponse { header: Some(header), succeeded: reply.succeeded, responses: Vec::new() };
        let ops = reply.responses.into_iter().map(|op| Outline::op(op).within(tag::TXN_RESPONSES));
        ops.fold(Outline::of(&head), Outline::and)
    }

    pub(super) fn leader(header: pb::ResponseHeader, leader: Arc<Record>) -> Outline {
        let head = v3electionpb::LeaderResponse { header: Some(header), kv: None };
        Outline::of(&head).records(tag::LEADER_KV, vec![leader], Shown::All)
    }

    fn op(reply: OpReply) -> Outline {
        match reply {
            OpReply::Range(reply) => {
                Outline::range(inner_header(reply.revision), reply).within(tag::OP_RANGE)
            }
            OpReply::Put(reply) => Outline::put(inner_header(reply.revision), reply).within(tag::OP_PUT),
            OpReply::DeleteRange(reply) => {
                Outline::delete_range(inner_header(reply.revision), reply).within(tag::OP_DELETE)
            }
            OpReply::Txn(reply) => Outline::txn(pb::ResponseHeader::default(), reply).within(tag::OP_TXN),
        }
    }

    /// Some events of a batch. `len` is the sum of their [`event_len`].
    pub(super) fn events(batch: Arc<WatchBatch>, places: Range<usize>, prev: bool, len: usize) -> Outline {
        let parts = places.flat_map(move |place| {
            let event = &batch.events[place];
            let record = |tag, record| Part::Record { tag, record: Arc::clone(record), shown: Shown::All };
            [
                Some(Part::Head { tag: tag::WATCH_EVENTS, len: event_content_len(event, prev) }),
                event.record.is_tombstone().then(|| Part::Bytes(DELETE_EVENT.into())),
                Some(record(tag::EVENT_KV, &event.record)),
                event.prev.as_ref().filter(|_| prev).map(|prev| record(tag::EVENT_PREV, prev)),
            ]
        });
        Outline { len, segments: vec![Box::new(parts.flatten())] }
    }

    /// Fields without records.
    pub(super) fn of(message: &impl Message) -> Outline {
        let bytes = message.encode_to_vec();
        Outline { len: bytes.len(), segments: vec![Box::new(iter::once(Part::Bytes(bytes.into())))] }
    }

    pub(super) fn and(mut self, next: Outline) -> Outline {
        self.len += next.len;
        self.segments.extend(next.segments);
        self
    }

    fn records(mut self, tag: u32, records: Vec<Arc<Record>>, shown: Shown) -> Outline {
        self.len += records.iter().map(|record| field_len(Fields::of(record, shown).len())).sum::<usize>();
        self.segments.push(Box::new(records.into_iter().map(move |record| Part::Record {
            tag,
            record,
            shown,
        })));
        self
    }

    /// This message as a field of another one.
    fn within(mut self, tag: u32) -> Outline {
        self.segments.insert(0, Box::new(iter::once(Part::Head { tag, len: self.len })));
        Outline { len: field_len(self.len), ..self }
    }
}

/// The length of an event as a field of a response.
pub(super) fn event_len(event: &Event, prev: bool) -> usize {
    field_len(event_content_len(event, prev))
}

fn event_content_len(event: &Event, prev: bool) -> usize {
    let records = iter::once(&event.record).chain(event.prev.as_ref().filter(|_| prev));
    let kind_len = if event.record.is_tombstone() { DELETE_EVENT.len() } else { 0 };
    kind_len + records.map(|record| field_len(Fields::of(record, Shown::All).len())).sum::<usize>()
}

fn field_len(content_len: usize) -> usize {
    1 + encoded_len_varint(content_len as u64) + content_len
}

pub(super) fn write_head(tag: u32, len: usize, out: &mut Vec<u8>) {
    encode_key(tag, WireType::LengthDelimited, out);
    encode_varint(len as u64, out);
}

/// What a `KeyValue` has around the bytes of its key and its value.
pub(super) struct Fields {
    key_len: usize,
    numbers: mvccpb::KeyValue,
    /// 0 if the value is not shown.
    pub(super) value_len: usize,
    lease: mvccpb::KeyValue,
}

impl Fields {
    pub(super) fn of(record: &Record, shown: Shown) -> Fields {
        let create_revision = record.create.0;
        let mod_revision = record.at.main.0;
        let version = record.version;
        let lease = if shown == Shown::KeyOnly { 0 } else { record.lease.0 };
        Fields {
            key_len: record.key.len(),
            numbers: mvccpb::KeyValue { create_revision, mod_revision, version, ..Default::default() },
            value_len: if shown == Shown::All { record.value.len() } else { 0 },
            lease: mvccpb::KeyValue { lease, ..Default::default() },
        }
    }

    fn len(&self) -> usize {
        let value_len = if self.value_len > 0 { field_len(self.value_len) } else { 0 };
        field_len(self.key_len) + self.numbers.encoded_len() + value_len + self.lease.encoded_len()
    }

    pub(super) fn before_key(&self, tag: u32, out: &mut Vec<u8>) {
        write_head(tag, self.len(), out);
        write_head(tag::KEY, self.key_len, out);
    }

    pub(super) fn before_value(&self, out: &mut Vec<u8>) {
        self.numbers.encode_raw(out);
        if self.value_len > 0 {
            write_head(tag::VALUE, self.value_len, out);
        }
    }

    pub(super) fn after_value(&self, out: &mut Vec<u8>) {
        self.lease.encode_raw(out);
    }
}
