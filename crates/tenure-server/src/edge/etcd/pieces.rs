//! Encodes a large response piece by piece from its [`Outline`], the list of its parts, as fast as the client reads. So a message of
//! any size needs little memory, and a client that stops reading keeps no values in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures_util::stream::{self, StreamExt as _};
use tenure_state::applied::Shown;
use tenure_state::ids::RevisionAt;
use tenure_state::record::Record;
use tenure_state::value::Value;
use tokio::sync::oneshot;
use tonic::codegen::BoxStream;
use tonic::{Response, Status};

use super::outline::{Fields, Outline, Part, Parts, write_head};
use crate::calls::response_memory::Held;
use crate::edge::large::{self, PREFIX_BYTES, Weighed};
use crate::edge::values::Values;

const PIECE_BYTES: usize = 64 << 10;

/// The memory for the pieces on their way: one that waits, and the buffer of the connection.
pub(super) const IN_FLIGHT_BYTES: usize = 2 * PIECE_BYTES;

/// One read of the checkpoint fetches values until they have this size, for at most this many parts.
const FETCH_BYTES: usize = 256 << 10;
const FETCH_PARTS_MAX: usize = 512;

/// If the client takes longer for fetched values, or if other calls need their memory, they are dropped and fetched again.
const FETCHED_KEPT_FOR: Duration = Duration::from_millis(500);

pub(super) struct Pieces {
    values: Values,
    /// The next parts, before those of `rest`.
    ahead: VecDeque<Part>,
    rest: Weighed<Parts>,
    bytes_left: usize,
    /// A task owns the values between two pieces, because nothing polls this while the client does not read. The sender ends the task.
    lent: Option<(Weak<Fetched>, oneshot::Sender<()>)>,
}

struct Fetched {
    records: BTreeMap<RevisionAt, Arc<Record>>,
    _held: Held,
}

impl Pieces {
    /// The pieces of a gRPC message. Fails if it is too large to send.
    pub(super) fn new(values: Values, outline: Outline) -> Result<Pieces, Status> {
        let Outline { len, segments } = outline;
        let rest = Weighed::<Parts>::new(Box::new(segments.into_iter().flatten()), len);
        let ahead = VecDeque::from([Part::Bytes(Bytes::copy_from_slice(&large::prefix(len)?))]);
        Ok(Pieces { values, ahead, rest, bytes_left: PREFIX_BYTES + len, lent: None })
    }

    pub(super) fn into_stream(self) -> BoxStream<Bytes> {
        Box::pin(stream::try_unfold(self, async |mut pieces| {
            Ok(if pieces.bytes_left == 0 { None } else { Some((pieces.next().await?, pieces)) })
        }))
    }

    /// The response to a unary request. It waits for the first piece, so that a short message is sent with the headers.
    pub(super) async fn into_response<M: Default>(mut self) -> Result<Response<M>, Status> {
        let len = self.bytes_left - PREFIX_BYTES;
        let first = self.next().await?;
        Ok(large::in_pieces(len, stream::iter([Ok(first)]).chain(self.into_stream())))
    }

    async fn next(&mut self) -> Result<Bytes, Status> {
        let len = self.bytes_left.min(PIECE_BYTES);
        let mut piece = Vec::with_capacity(len + NUMBERS_BYTES_MAX);
        let mut fetched = self.lent.as_ref().and_then(|(fetched, _)| fetched.upgrade());
        while piece.len() < len {
            let room = len - piece.len();
            match self
                .ahead
                .pop_front()
                .or_else(|| self.rest.grow(0).next())
                .expect("the outline has its length")
            {
                Part::Head { tag, len } => write_head(tag, len, &mut piece),
                Part::Record { tag, record, shown } => {
                    self.write_record(tag, record, shown, room, &mut piece)
                }
                Part::Bytes(bytes) if bytes.len() <= room => piece.extend_from_slice(&bytes),
                Part::Bytes(mut bytes) => {
                    piece.extend_from_slice(&bytes[..room]);
                    bytes.advance(room);
                    self.ahead.push_front(Part::Bytes(bytes));
                }
                Part::Value { record, from } => {
                    let value = self.value(&record, &mut fetched).await?;
                    let to = value.len().min(from + room);
                    piece.extend_from_slice(&value[from..to]);
                    if to < value.len() {
                        self.ahead.push_front(Part::Value { record, from: to });
                    }
                }
            }
        }
        self.bytes_left -= piece.len();
        self.lend(fetched);
        Ok(piece.into())
    }

    /// Writes a record at once if it can. Otherwise, begins it, and adds parts for the rest.
    fn write_record(
        &mut self,
        tag: u32,
        record: Arc<Record>,
        shown: Shown,
        room: usize,
        piece: &mut Vec<u8>,
    ) {
        let fields = Fields::of(&record, shown);
        fields.before_key(tag, piece);
        let resident =
            (fields.value_len > 0 && record.value.evictable_len() > 0).then(|| record.value.get()).flatten();
        let value = match &record.value {
            _ if fields.value_len == 0 => Some(&[][..]),
            Value::Inline(value) => Some(&value[..]),
            Value::Evictable { .. } => resident.as_deref(),
        };
        if let Some(value) = value.filter(|value| record.key.len() + value.len() <= room) {
            piece.extend_from_slice(&record.key);
            fields.before_value(piece);
            piece.extend_from_slice(value);
            return fields.after_value(piece);
        }
        let key = record.key.clone();
        let mut before = Vec::new();
        let mut after = Vec::new();
        fields.before_value(&mut before);
        fields.after_value(&mut after);
        self.ahead.push_front(Part::Bytes(after.into()));
        if fields.value_len > 0 {
            self.ahead.push_front(Part::Value { record, from: 0 });
        }
        self.ahead.push_front(Part::Bytes(before.into()));
        self.ahead.push_front(Part::Bytes(key));
    }

    async fn value(
        &mut self,
        record: &Arc<Record>,
        fetched: &mut Option<Arc<Fetched>>,
    ) -> Result<Bytes, Status> {
        if let Some(value) =
            record.value.get().or_else(|| fetched.as_ref()?.records.get(&record.at)?.value.get())
        {
            return Ok(value);
        }
        // Before waiting for memory, or calls would wait for each other.
        *fetched = None;
        self.lent = None;
        let wanted = self.evicted_from(record);
        let (records, held) = self.values.fetch(wanted).await?;
        let value = records[0].value.inline().clone();
        let records = records.into_iter().map(|record| (record.at, record)).collect();
        *fetched = Some(Arc::new(Fetched { records, _held: held }));
        Ok(value)
    }

    /// This record, and the next ones whose values are evicted too.
    fn evicted_from(&mut self, first: &Arc<Record>) -> Vec<Arc<Record>> {
        let missing_count = FETCH_PARTS_MAX.saturating_sub(self.ahead.len());
        self.ahead.extend(self.rest.grow(0).take(missing_count));
        let mut records = vec![Arc::clone(first)];
        let mut bytes = first.value.len();
        for part in &self.ahead {
            match part {
                _ if bytes >= FETCH_BYTES => break,
                Part::Record { record, shown: Shown::All, .. } if record.value.is_evicted() => {
                    bytes += record.value.len();
                    records.push(Arc::clone(record));
                }
                _ => {}
            }
        }
        records
    }

    fn lend(&mut self, fetched: Option<Arc<Fetched>>) {
        if self.bytes_left == 0 {
            self.lent = None;
        } else if let (Some(fetched), None) = (fetched, &self.lent) {
            let (end, ended) = oneshot::channel();
            self.lent = Some((Arc::downgrade(&fetched), end));
            let values = self.values.clone();
            tokio::spawn(async move {
                tokio::select! {
                    _ = tokio::time::timeout(FETCHED_KEPT_FOR, ended) => {}
                    () = values.contended() => {}
                }
                drop(fetched);
            });
        }
    }
}

/// A piece can exceed its size by the numbers of one record.
const NUMBERS_BYTES_MAX: usize = 64;

#[cfg(test)]
pub(super) mod tests;
