//! Encodes and decodes the records of the log.

use bytes::Bytes;
use tenure_state::ids::COUNT_MAX;

use crate::disk::checksum::crc32c;
use crate::disk::wal::segment::{HEADER_BYTES, u32_at, u64_at};
use crate::effect::HardState;
use crate::entry::{EntryKind, LogEntry};

pub(super) const FRAME_BYTES: usize = 40;
const CHECKED_BYTES: usize = 32;

const COMMAND: u8 = 1;
const MEMBERS: u8 = 2;
const HARD_STATE: u8 = 3;
const IDLE: u8 = 4;

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    Entry(LogEntry),
    HardState(HardState),
    /// Empty. Shows that everything before it was durable.
    Idle,
}

impl Body {
    /// The size of its record, if it was read with its data.
    pub fn size(&self) -> usize {
        match self {
            Body::Entry(entry) => BodyRef::Entry(entry).size(),
            Body::HardState(state) => BodyRef::HardState(*state).size(),
            Body::Idle => BodyRef::Idle.size(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub body: Body,
    /// How much of the segment was durable before this record was written.
    pub prev_synced: u64,
}

/// Why there is no valid record at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bad {
    /// The checksum of the record's header does not match.
    Frame,
    /// The header is valid, but the checksum with the payload does not match.
    Payload,
    /// The checksums match, but this version does not know the type.
    Unknown(u8),
    /// The checksums match, but the term or index is impossibly large.
    Count,
}

/// The size of a record with a payload of this size.
pub(super) fn size(payload: usize) -> usize {
    FRAME_BYTES + payload.next_multiple_of(8)
}

/// Appends a record to `out`. `offset` is its place in the segment.
pub(super) fn encode(out: &mut Vec<u8>, seed: u64, offset: u64, prev_synced: u64, body: BodyRef<'_>) {
    let vote;
    let (kind, term, index, payload): (u8, u64, u64, &[u8]) = match body {
        BodyRef::Entry(entry) => {
            let kind = match entry.kind {
                EntryKind::Command => COMMAND,
                EntryKind::Members => MEMBERS,
            };
            (kind, entry.term, entry.index, &entry.data)
        }
        BodyRef::HardState(state) => {
            vote = state.vote.to_le_bytes();
            (HARD_STATE, state.term, state.commit, &vote)
        }
        BodyRef::Idle => (IDLE, 0, 0, &[]),
    };
    let start = out.len();
    let len =
        u32::try_from(payload.len()).expect("an entry is bounded by the largest request, far below 4 GiB");
    out.extend_from_slice(&len.to_le_bytes());
    out.extend_from_slice(&[kind, 0, 0, 0]);
    out.extend_from_slice(&term.to_le_bytes());
    out.extend_from_slice(&index.to_le_bytes());
    out.extend_from_slice(&prev_synced.to_le_bytes());
    let seed = seed.to_le_bytes();
    let offset = offset.to_le_bytes();
    let frame = &out[start..];
    let frame_crc = crc32c(&[&seed, &offset, frame]);
    let crc = crc32c::crc32c_append(frame_crc, payload);
    out.extend_from_slice(&crc.to_le_bytes());
    out.extend_from_slice(&frame_crc.to_le_bytes());
    out.extend_from_slice(payload);
    out.resize(start + size(payload.len()), 0);
}

/// A borrowed [`Body`], for [`encode`].
#[derive(Clone, Copy)]
pub(super) enum BodyRef<'a> {
    Entry(&'a LogEntry),
    HardState(HardState),
    Idle,
}

impl BodyRef<'_> {
    pub(super) fn size(self) -> usize {
        size(match self {
            BodyRef::Entry(entry) => entry.data.len(),
            BodyRef::HardState(_) => 8,
            BodyRef::Idle => 0,
        })
    }
}

/// The size of the damaged record at `offset`. `None` if there may never have been one, because the old content of the file cannot be
/// excluded. A record is recognised if the checksum of its header matches, or would match with one flipped bit.
pub(super) fn broken_bytes(segment: &[u8], seed: u64, offset: u64) -> Option<u64> {
    let at = usize::try_from(offset).ok()?;
    let mut frame: [u8; FRAME_BYTES] = segment.get(at..at.checked_add(FRAME_BYTES)?)?.try_into().ok()?;
    let seed = seed.to_le_bytes();
    let place = offset.to_le_bytes();
    let bytes_if_sound = |frame: &[u8; FRAME_BYTES]| {
        let sound = u32_at(frame, 36) == crc32c(&[&seed, &place, &frame[..CHECKED_BYTES]]);
        (sound && frame[4] != 0)
            .then(|| (size(u32_at(frame, 0) as usize) as u64).min(segment.len() as u64 - offset))
    };
    bytes_if_sound(&frame).or_else(|| {
        (0..8 * FRAME_BYTES).find_map(|bit| {
            frame[bit / 8] ^= 1 << (bit % 8);
            let bytes = bytes_if_sound(&frame);
            frame[bit / 8] ^= 1 << (bit % 8);
            bytes
        })
    })
}

/// Decodes the record at `offset` of a segment. Returns it with the offset of the next one. Entries before index `data_from` are returned
/// without their data.
pub(super) fn decode(segment: &[u8], seed: u64, offset: u64, data_from: u64) -> Result<(Record, u64), Bad> {
    let at = usize::try_from(offset).map_err(|_| Bad::Frame)?;
    let frame = at.checked_add(FRAME_BYTES).and_then(|end| segment.get(at..end)).ok_or(Bad::Frame)?;
    let seed = seed.to_le_bytes();
    let place = offset.to_le_bytes();
    let checked = &frame[..CHECKED_BYTES];
    let prev_synced = u64_at(frame, 24);
    // These checks are true for all records. They are cheap, so a search through a segment need not compute a checksum for each place.
    if frame[4] == 0 || frame[5..8] != [0; 3] || prev_synced > offset || prev_synced < HEADER_BYTES {
        return Err(Bad::Frame);
    }
    if u32_at(frame, 36) != crc32c(&[&seed, &place, checked]) {
        return Err(Bad::Frame);
    }
    let len = u32_at(frame, 0) as usize;
    let payload = segment.get(at + FRAME_BYTES..at + FRAME_BYTES + len).ok_or(Bad::Payload)?;
    if u32_at(frame, 32) != crc32c(&[&seed, &place, checked, payload]) {
        return Err(Bad::Payload);
    }
    let term = u64_at(frame, 8);
    let index = u64_at(frame, 16);
    if term > COUNT_MAX || index > COUNT_MAX {
        return Err(Bad::Count);
    }
    let data = || if index < data_from { Bytes::new() } else { Bytes::copy_from_slice(payload) };
    let entry = |kind| Body::Entry(LogEntry { term, index, kind, data: data() });
    let body = match frame[4] {
        COMMAND => entry(EntryKind::Command),
        MEMBERS => entry(EntryKind::Members),
        HARD_STATE if len == 8 => {
            Body::HardState(HardState { term, vote: u64_at(payload, 0), commit: index })
        }
        IDLE => Body::Idle,
        other => return Err(Bad::Unknown(other)),
    };
    Ok((Record { body, prev_synced }, offset + size(len) as u64))
}
