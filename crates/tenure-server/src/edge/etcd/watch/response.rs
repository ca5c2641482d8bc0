//! Watch responses with their events, and their fragments if they are too large.
//!
//! The order of fields does not matter in protobuf, so encoded events can be appended to the other fields. Usually a batch is encoded
//! once for all its watches. If there is no memory for that, or a value is evicted, each watch encodes it in pieces.

use std::ops::Range;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::stream;
use prost::Message;
use tenure_proto::etcdserverpb as pb;
use tenure_replica::effect::WatchBatch;
use tonic::Status;
use tonic::codegen::BoxStream;

use crate::calls::response_memory::Pool;
use crate::edge::etcd::outline::{Outline, event_len};
use crate::edge::etcd::pieces::Pieces;
use crate::edge::etcd::to_proto;
use crate::edge::large;
use crate::edge::values::Values;

/// Events of at least this size are shared instead of copied, which costs an additional frame. They count against the budget.
const SHARED_BYTES_MIN: usize = 16 * 1024;

/// Equals a `WatchResponse` on the wire.
#[derive(Debug)]
pub(crate) struct Response {
    /// All fields except the events.
    pub(super) head: pb::WatchResponse,
    pub(super) events: Option<Events>,
}

/// Some or all events of a batch.
#[derive(Debug)]
pub(super) struct Events {
    batch: Arc<WatchBatch>,
    places: Range<usize>,
    prev: bool,
    /// Where they are in the encoded batch.
    span: Range<usize>,
}

impl Events {
    /// Encodes the batch if it can, unless another stream has done so. `bytes` is about its size.
    pub(super) fn prepare(batch: Arc<WatchBatch>, prev: bool, bytes: usize, memory: &Pool) -> Events {
        let len = match batch.already_packed().or_else(|| pack(&batch, prev, bytes, memory)) {
            Some(packed) => packed.len(),
            None => batch.events.iter().map(|event| event_len(event, prev)).sum(),
        };
        Events { places: 0..batch.events.len(), batch, prev, span: 0..len }
    }

    /// Keeps the first event, and those that stay below `len_max` with it. Returns the others.
    fn split_off(&mut self, len_max: usize) -> Option<Events> {
        let mut len = 0;
        for place in self.places.clone() {
            let next_len = event_len(&self.batch.events[place], self.prev);
            if len > 0 && len + next_len >= len_max {
                let places = place..self.places.end;
                let span = self.span.start + len..self.span.end;
                self.places.end = places.start;
                self.span.end = span.start;
                return Some(Events { batch: Arc::clone(&self.batch), places, prev: self.prev, span });
            }
            len += next_len;
        }
        None
    }
}

fn pack<'a>(batch: &'a WatchBatch, prev: bool, bytes: usize, memory: &Pool) -> Option<&'a Bytes> {
    let held = match bytes {
        ..SHARED_BYTES_MIN => None,
        _ if bytes > memory.bytes_max() => return None,
        _ => Some(memory.try_take(bytes)?),
    };
    let events = batch.events.iter().map(|event| to_proto::event(event, prev)).collect::<Option<_>>()?;
    Some(batch.packed(|| {
        let packed = large::shared(pb::WatchResponse { events, ..Default::default() }.encode_to_vec());
        if let Some(held) = held { held.carry(packed) } else { packed }
    }))
}

impl Response {
    /// If this reaches the size limit, makes it a fragment, and returns the rest. As on etcd, a single event can exceed the limit.
    pub(super) fn split_off(&mut self, bytes_max: usize) -> Option<Response> {
        let events =
            self.events.as_mut().filter(|events| self.head.encoded_len() + events.span.len() >= bytes_max)?;
        let fragment = pb::WatchResponse { fragment: true, ..self.head.clone() };
        let rest = events.split_off(bytes_max - fragment.encoded_len())?;
        Some(Response { head: std::mem::replace(&mut self.head, fragment), events: Some(rest) })
    }

    /// Appends a gRPC message to `buf`. If it is large, returns its rest, which must be sent right after `buf`.
    pub(super) fn write(
        self,
        buf: &mut BytesMut,
        values: &Values,
    ) -> Result<Option<BoxStream<Bytes>>, Status> {
        let mut packed = Bytes::new();
        if let Some(Events { batch, places, prev, span }) = self.events {
            let Some(all) = batch.already_packed() else {
                let outline = Outline::of(&self.head).and(Outline::events(batch, places, prev, span.len()));
                return Ok(Some(Pieces::new(values.clone(), outline)?.into_stream()));
            };
            packed = all.slice(span);
            // This may be the last reference to the batch, and freeing a large one takes long.
            let len = all.len();
            drop(large::Weighed::new(batch, len));
        }
        buf.put_slice(&large::prefix(self.head.encoded_len() + packed.len())?);
        self.head.encode_raw(buf);
        if packed.len() >= SHARED_BYTES_MIN {
            return Ok(Some(Box::pin(stream::iter([Ok(packed)]))));
        }
        buf.put_slice(&packed);
        Ok(None)
    }
}
