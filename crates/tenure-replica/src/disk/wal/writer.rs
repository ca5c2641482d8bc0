//! Turns batches into operations on segment files.

use crate::disk::wal::WalOp;
use crate::disk::wal::record::{self, BodyRef};
use crate::disk::wal::segment::{HEADER_BYTES, Header, Origin};
use crate::effect::{Append, HardState};
use crate::entry::LogEntry;

/// The size of the records that each segment repeats after its header.
const HEAD_RECORDS_BYTES: u64 = 2 * record::FRAME_BYTES as u64 + 8;

/// Does not change while the process runs.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub origin: Origin,
    /// The size of a segment. A segment is larger only if one entry needs it.
    pub segment_bytes: u64,
    /// Random for each start. An interrupted start may have left records in a file that the next start uses for a segment with the same
    /// number. The salt makes them invalid.
    pub salt: u32,
}

/// The end of the log, where the next record goes.
///
/// The caller must execute the returned operations successfully and in order before the next call, because the writer then counts them as
/// durable. If an operation fails, the process must exit.
#[derive(Debug)]
pub struct Writer {
    settings: Settings,
    number: u64,
    seed: u64,
    capacity: u64,
    offset: u64,
    /// How much of the current segment is durable.
    synced: u64,
    last_index: u64,
    hard_state: HardState,
    /// The number and greatest index of each complete segment, oldest first.
    closed: Vec<(u64, u64)>,
    /// The greatest index in the current segment.
    greatest: u64,
}

/// The first segment after a start of the process.
#[derive(Debug)]
pub struct Restart {
    pub segment: u64,
    pub capacity: u64,
    /// The start of the segment. The rest is zeros. All of it must be durable before the file is renamed into place.
    pub image: Vec<u8>,
    pub writer: Writer,
}

impl Restart {
    /// Copies the needed part of a log to a new segment: the hard state, and the entries after the checkpoint at index `base`.
    ///
    /// After a start, the page cache can contain data that never reached the disk. So the log continues only after data that was written
    /// and synced again. The new segment replaces all others as soon as it has its name.
    pub fn new(
        settings: Settings,
        number: u64,
        base: u64,
        state: HardState,
        entries: &[LogEntry],
    ) -> Restart {
        assert!(
            entries.first().is_none_or(|first| first.index == base + 1),
            "kept entries follow the checkpoint"
        );
        let records: Vec<BodyRef<'_>> = [BodyRef::HardState(state)]
            .into_iter()
            .chain(entries.iter().map(BodyRef::Entry))
            .chain([BodyRef::Idle])
            .collect();
        let needed: u64 = records.iter().map(|record| record.size() as u64).sum();
        let seed = Header::seed(settings.salt, number);
        // The entries can need more than the usual size of a segment. They still go into one segment, because a single rename makes them
        // valid.
        let capacity = settings.segment_bytes.max(HEADER_BYTES + needed);
        let header = Header {
            origin: settings.origin,
            number,
            seed,
            first_index: base + 1,
            prev_end: 0,
            capacity,
            restart: true,
        };
        let mut image = header.encode();
        for record in records {
            // The file is not used before all of it is durable, so each record can say that those before it are.
            let offset = image.len() as u64;
            record::encode(&mut image, seed, offset, offset, record);
        }
        let offset = image.len() as u64;
        let last_index = entries.last().map_or(base, |last| last.index);
        let writer = Writer {
            settings,
            number,
            seed,
            capacity,
            offset,
            synced: offset,
            last_index,
            hard_state: state,
            closed: Vec::new(),
            greatest: last_index,
        };
        Restart { segment: number, capacity, image, writer }
    }
}

impl Writer {
    /// The operations that make these batches durable: one write and one sync, unless a segment ends.
    pub fn append<'a>(&mut self, batches: impl IntoIterator<Item = &'a Append>) -> Vec<WalOp> {
        let batches: Vec<&Append> = batches.into_iter().collect();
        let bytes = Vec::with_capacity(batches.iter().copied().map(size_max).sum());
        let mut out = Pending { ops: Vec::new(), start: self.offset, bytes };
        for batch in batches {
            for entry in &batch.entries {
                self.put(&mut out, BodyRef::Entry(entry));
                self.last_index = entry.index;
                self.greatest = self.greatest.max(entry.index);
            }
            let Some(state) = batch.hard_state else { continue };
            let before = std::mem::replace(&mut self.hard_state, state);
            self.put(&mut out, BodyRef::HardState(state));
            if (before.term, before.vote) != (state.term, state.vote) {
                // Written twice, because the last record of a log cannot be distinguished from a torn one, and a vote must never be lost.
                self.put(&mut out, BodyRef::HardState(state));
            }
        }
        out.flush(self.number);
        if !out.ops.is_empty() {
            out.ops.push(WalOp::Sync { segment: self.number });
            self.synced = self.offset;
        }
        out.ops
    }

    /// An empty record that says that everything before it is durable. It distinguishes damage to the last write from a torn write. Write
    /// it when there is nothing else to write. It needs no sync.
    pub fn idle(&mut self) -> Option<WalOp> {
        if self.offset + BodyRef::Idle.size() as u64 > self.capacity {
            return None;
        }
        let offset = self.offset;
        let mut bytes = Vec::new();
        record::encode(&mut bytes, self.seed, offset, self.synced, BodyRef::Idle);
        self.offset += bytes.len() as u64;
        Some(WalOp::Write { segment: self.number, offset, bytes })
    }

    /// Returns the segments that have no entries after `through`, oldest first. They must be recycled in this order.
    pub fn cut(&mut self, through: u64) -> Vec<u64> {
        let dispensable = self.closed.iter().take_while(|(_, greatest)| *greatest <= through).count();
        self.closed.drain(..dispensable).map(|(number, _)| number).collect()
    }

    /// The first segment of a new log after a snapshot at this index, in the same process.
    pub fn restart(&self, base: u64, state: HardState) -> Restart {
        Restart::new(self.settings, self.number + 1, base, state, &[])
    }

    /// The current segment.
    pub fn segment(&self) -> u64 {
        self.number
    }

    /// All segments of the log, oldest first.
    pub fn segments(&self) -> Vec<u64> {
        self.closed.iter().map(|(number, _)| *number).chain([self.number]).collect()
    }

    /// The number of segments in the log.
    pub fn segment_count(&self) -> usize {
        self.closed.len() + 1
    }

    fn put(&mut self, out: &mut Pending, record: BodyRef<'_>) {
        let size = record.size() as u64;
        if self.offset + size > self.capacity {
            self.roll(out, size);
        }
        record::encode(&mut out.bytes, self.seed, self.offset, self.synced, record);
        self.offset += size;
    }

    fn roll(&mut self, out: &mut Pending, size: u64) {
        out.flush(self.number);
        // Only the last segment may have a torn write. So this one must be durable before the next one exists.
        out.ops.push(WalOp::Sync { segment: self.number });
        self.closed.push((self.number, self.greatest));
        let state = BodyRef::HardState(self.hard_state);
        let prev_end = self.offset;
        self.number += 1;
        self.seed = Header::seed(self.settings.salt, self.number);
        self.capacity = self.settings.segment_bytes.max(HEADER_BYTES + HEAD_RECORDS_BYTES + size);
        self.greatest = 0;
        let header = Header {
            origin: self.settings.origin,
            number: self.number,
            seed: self.seed,
            first_index: self.last_index + 1,
            prev_end,
            capacity: self.capacity,
            restart: false,
        };
        let mut head = header.encode();
        // Repeated in each segment, so that deleting old segments cannot lose it. It is already durable in the old segment, unless it is
        // new and follows below. The empty record shows that it is durable.
        for record in [state, BodyRef::Idle] {
            let offset = head.len() as u64;
            record::encode(&mut head, self.seed, offset, offset, record);
        }
        self.offset = head.len() as u64;
        self.synced = self.offset;
        out.start = self.offset;
        out.ops.push(WalOp::NewSegment { segment: self.number, capacity: self.capacity, head });
    }
}

/// The size of the records of a batch, if it has a new vote.
fn size_max(batch: &Append) -> usize {
    let entries: usize = batch.entries.iter().map(|entry| BodyRef::Entry(entry).size()).sum();
    entries + batch.hard_state.map_or(0, |state| 2 * BodyRef::HardState(state).size())
}

/// Encoded records that are not in an operation yet.
struct Pending {
    ops: Vec<WalOp>,
    start: u64,
    bytes: Vec<u8>,
}

impl Pending {
    fn flush(&mut self, segment: u64) {
        if !self.bytes.is_empty() {
            let bytes = std::mem::take(&mut self.bytes);
            self.ops.push(WalOp::Write { segment, offset: self.start, bytes });
        }
    }
}
