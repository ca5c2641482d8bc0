//! Watch responses with encoded events, and their fragments if they are too large.
//!
//! `events` is the last field of etcd's `WatchResponse`, so the encoded events can be appended to the other fields.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::decode_varint;
use tenure_proto::etcdserverpb as pb;
use tenure_replica::effect::WatchBatch;
use tenure_state::record::Event;
use tonic::Status;

use crate::edge::etcd::to_proto;
use crate::edge::large;

/// Size of the field number before each event.
const EVENTS_TAG_BYTES: usize = 1;

/// Events of at least this size are shared instead of copied. This costs an additional frame.
const SHARED_BYTES_MIN: usize = 16 * 1024;

/// Equals a `WatchResponse` on the wire. Responses to different watches can share their events.
#[derive(Debug)]
pub(crate) struct Response {
    /// All fields except the events.
    pub(super) head: pb::WatchResponse,
    pub(super) events: Bytes,
}

impl Response {
    /// Sets the events to those of the batch. They are encoded unless another stream has done so.
    pub(super) fn pack(&mut self, batch: &WatchBatch, prev: bool) {
        self.events = packed(batch, prev).clone();
    }

    /// Whether it must be fragmented. A single event cannot be.
    pub(super) fn is_over(&self, bytes_max: usize, batch: &WatchBatch) -> bool {
        batch.events.len() > 1 && self.len() >= bytes_max
    }

    fn len(&self) -> usize {
        self.head.encoded_len() + self.events.len()
    }

    /// Appends a gRPC message to `buf`: the flag for "not compressed", the length, and the message. Large events are not copied but
    /// returned, and must be sent right after `buf`.
    pub(super) fn write(self, buf: &mut BytesMut) -> Result<Bytes, Status> {
        buf.put_slice(&large::prefix(self.len())?);
        self.head.encode_raw(buf);
        if self.events.len() >= SHARED_BYTES_MIN {
            return Ok(self.events);
        }
        buf.put_slice(&self.events);
        Ok(Bytes::new())
    }
}

/// The encoded events of a batch. They are encoded once for all streams.
pub(super) fn packed(batch: &WatchBatch, prev: bool) -> &Bytes {
    let pack = |events: &[Event]| {
        let events = events.iter().map(|event| to_proto::event(event, prev)).collect();
        large::shared(pb::WatchResponse { events, ..Default::default() }.encode_to_vec())
    };
    batch.packed(pack)
}

/// Splits a response between events, as etcd does. All fragments but the last have `fragment` set. They stay below the size limit, unless a
/// single event exceeds it.
pub(super) struct Pieces {
    head: pb::WatchResponse,
    /// Encoded events that were not sent yet.
    events: Bytes,
    bytes_max: usize,
}

impl Pieces {
    pub(super) fn new(response: Response, bytes_max: usize) -> Pieces {
        let Response { head, events } = response;
        Pieces { head: pb::WatchResponse { fragment: true, ..head }, events, bytes_max }
    }
}

impl Iterator for Pieces {
    type Item = Response;

    fn next(&mut self) -> Option<Response> {
        if self.events.is_empty() {
            return None;
        }
        let head_bytes = self.head.encoded_len();
        let mut taken = 0;
        while taken < self.events.len() {
            let end = taken + first_event_len(&self.events[taken..]);
            if taken > 0 && head_bytes + end >= self.bytes_max {
                break;
            }
            taken = end;
        }
        let events = self.events.split_to(taken);
        let head = pb::WatchResponse { fragment: !self.events.is_empty(), ..self.head.clone() };
        Some(Response { head, events })
    }
}

/// Size of the first encoded event, with its tag and length.
fn first_event_len(packed: &[u8]) -> usize {
    let mut rest = packed;
    rest.advance(EVENTS_TAG_BYTES);
    let len = decode_varint(&mut rest).expect("the events were packed here");
    packed.len() - rest.len() + len as usize
}
