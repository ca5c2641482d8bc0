//! Decides which records of a segment to accept when it is read.
//!
//! If another segment follows, all records up to the recorded end were durable before the next segment was renamed into place. So an
//! invalid record before that end is damage.
//!
//! In the last segment, the log ends at the first place without a valid record. If this place was never durable, it is a torn write, and
//! the log is cut there. Each record says how much of the segment was durable before it. Records after the invalid place count too, because
//! a torn write can lose any of its sectors, not only the last ones. If a record shows that the place was durable, it is damage, and the
//! member must not start. Without the lost entries, which it had acknowledged, its vote could make the whole cluster lose them.

use crate::disk::wal::record::{self, Bad, Body, Record};
use crate::disk::wal::segment::{HEADER_BYTES, Header};
use crate::effect::HardState;

/// Damage. The member must not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub offset: u64,
    pub what: String,
    /// The records before the damage. Only for exports and inspection. A member must not continue with them.
    pub before: Vec<Body>,
}

/// The content of the last segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scanned {
    pub bodies: Vec<Body>,
    pub tail: Tail,
}

/// How a log ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tail {
    /// The end of the last accepted record.
    pub end: u64,
    /// The number of bytes after `end` that belonged to records of this log and were cut, because a record is incomplete. The reason is a
    /// torn write, or damage that looks like one. 0 if they cannot be distinguished from the old content of the file.
    pub torn_bytes: u64,
    /// The number of valid records after `end` that were cut, because a record before them is incomplete.
    pub cut: usize,
    /// The latest vote in the cut records. It is always safe to keep a vote, but not to forget one.
    pub vote: Option<HardState>,
}

/// The records of a segment that ends at `end` according to the next one. All are checked, but entries before index `data_from` are
/// returned without their data.
pub fn scan_closed(header: &Header, segment: &[u8], end: u64, data_from: u64) -> Result<Vec<Body>, Damage> {
    let mut bodies = Vec::new();
    let mut offset = HEADER_BYTES;
    while offset < end {
        match record::decode(segment, header.seed, offset, data_from) {
            Ok((record, next)) => {
                bodies.push(record.body);
                offset = next;
            }
            Err(bad) => {
                let what = format!("{} in a segment that is complete", name(bad));
                return Err(Damage { offset, what, before: bodies });
            }
        }
    }
    if offset != end {
        let what =
            format!("a record ends at {offset}, but according to the next segment, this one ends at {end}");
        return Err(Damage { offset, what, before: bodies });
    }
    check_length(header, segment, bodies)
}

/// The records of the last segment, up to a torn write if there is one. For `data_from`, see [`scan_closed`].
pub fn scan_last(header: &Header, segment: &[u8], data_from: u64) -> Result<Scanned, Damage> {
    let mut bodies = Vec::new();
    let mut durable = HEADER_BYTES;
    let mut offset = HEADER_BYTES;
    let bad = loop {
        match record::decode(segment, header.seed, offset, data_from) {
            Ok((record, next)) => {
                durable = durable.max(record.prev_synced);
                bodies.push(record.body);
                offset = next;
            }
            Err(bad) => break bad,
        }
    };
    if let Bad::Unknown(_) | Bad::Count = bad {
        return Err(Damage { offset, what: name(bad), before: bodies });
    }
    let torn_bytes = record::broken_bytes(segment, header.seed, offset).unwrap_or(0);
    let mut tail = Tail { end: offset, torn_bytes, ..Tail::default() };
    for (Record { body, prev_synced }, end) in records_after(header, segment, offset) {
        tail.torn_bytes = tail.torn_bytes.max(end - offset);
        durable = durable.max(prev_synced);
        tail.cut += 1;
        if let Body::HardState(state) = body
            && tail.vote.is_none_or(|vote| (vote.term, vote.vote) < (state.term, state.vote))
        {
            tail.vote = Some(state);
        }
    }
    if offset < durable {
        let what = format!("{}, but later records show that the log was fsynced up to {durable}", name(bad));
        return Err(Damage { offset, what, before: bodies });
    }
    Ok(Scanned { bodies: check_length(header, segment, bodies)?, tail })
}

/// All valid records after `offset`, each with its end.
fn records_after(header: &Header, segment: &[u8], offset: u64) -> impl Iterator<Item = (Record, u64)> {
    // Records are aligned to 8 bytes.
    let mut offset = offset + 8;
    std::iter::from_fn(move || {
        while offset < segment.len() as u64 {
            match record::decode(segment, header.seed, offset, u64::MAX) {
                Ok((record, next)) => {
                    offset = next;
                    return Some((record, next));
                }
                Err(_) => offset += 8,
            }
        }
        None
    })
}

/// Returns `bodies` if the file still has its original size.
fn check_length(header: &Header, segment: &[u8], bodies: Vec<Body>) -> Result<Vec<Body>, Damage> {
    let len = segment.len() as u64;
    if len < header.capacity {
        let what =
            format!("the file was truncated: it was created with {} bytes and has {len}", header.capacity);
        return Err(Damage { offset: len, what, before: bodies });
    }
    Ok(bodies)
}

fn name(bad: Bad) -> String {
    match bad {
        Bad::Frame => "no valid record".to_owned(),
        Bad::Payload => "a record whose checksum does not match".to_owned(),
        Bad::Count => "a record with an impossible index".to_owned(),
        Bad::Unknown(kind) => format!("a record of unknown type {kind}"),
    }
}
