//! Fuzz targets for the write-ahead log: entries, segments and recovery.

use bytes::Bytes;
use tenure_replica::disk::checksum::crc32c;
use tenure_replica::disk::wal::{self, HEADER_BYTES, Header, Origin, Settings};
use tenure_replica::effect::HardState;
use tenure_replica::entry::{LogEntry, Proposal};
use tenure_replica::membership::Membership;
use tenure_replica::recover::{self, LogReader, RowReader, SegmentFile};
use tenure_replica::{Config, Replica};
use tenure_state::command::{Command, Stamp, Write};
use tenure_state::ids::{COUNT_MAX, MemberId, Nanos};

use crate::cursor::Cursor;

const ORIGIN: Origin = Origin { cluster: 7, member: 1 };
const SEED: u64 = 0x5eed;
const FRAME_BYTES: usize = 40;
const SEGMENT_BYTES_MAX: usize = 1 << 16;

/// A decoded entry stays the same when it is encoded and decoded again.
pub(crate) fn entry(data: &[u8]) {
    if let Ok(mut proposal) = Proposal::decode(Bytes::copy_from_slice(data)) {
        // Older versions log such a transaction without a stamp, which this version never does.
        if matches!(&proposal.command, Command::Write(Write::Txn(txn)) if txn.compares_lease()) {
            proposal.stamp.get_or_insert(Stamp { term: 0, clock: Nanos::ZERO });
        }
        assert_eq!(Proposal::decode(proposal.encode()), Ok(proposal));
    }
}

/// No segment makes the reader panic. The last segment of a log has the same records as a closed segment with the same end.
pub(crate) fn segment(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let how = cursor.u8();
    let header = Header {
        origin: ORIGIN,
        number: 1,
        seed: SEED,
        first_index: 1,
        prev_end: 0,
        capacity: 0,
        restart: true,
    };
    let end = cursor.u64();
    let mut bytes = header.encode();
    bytes.extend_from_slice(cursor.take(SEGMENT_BYTES_MAX));
    let header = match how % 4 {
        // Unchanged bytes. The checksums refuse most of them.
        0 => match data.get(1..).map(Header::decode) {
            Some(Ok(found)) => {
                bytes = data[1..].to_vec();
                found
            }
            _ => header,
        },
        1 => header,
        _ => {
            seal(&mut bytes, SEED);
            header
        }
    };
    let _ = wal::scan_closed(&header, &bytes, end, 0);
    let Ok(scanned) = wal::scan_last(&header, &bytes, 0) else { return };
    let tail = scanned.tail;
    assert!(tail.end >= HEADER_BYTES && tail.end <= bytes.len() as u64 && tail.end % 8 == 0, "{tail:?}");
    assert!(tail.torn_bytes <= bytes.len() as u64 - tail.end, "{tail:?}");
    assert_eq!(wal::scan_closed(&header, &bytes, tail.end, 0), Ok(scanned.bodies));
}

/// Writes correct checksums into everything that looks like a record.
fn seal(segment: &mut Vec<u8>, seed: u64) {
    segment.resize(segment.len().next_multiple_of(8), 0);
    let mut at = HEADER_BYTES as usize;
    while at + FRAME_BYTES <= segment.len() {
        let mut len = u32::from_le_bytes(segment[at..at + 4].try_into().expect("four bytes")) as usize;
        let room = segment.len() - at - FRAME_BYTES;
        if len > room {
            // Valid lengths are more useful than invalid ones.
            len %= room + 1;
            segment[at..at + 4].copy_from_slice(&(len as u32).to_le_bytes());
        }
        let seed = seed.to_le_bytes();
        let place = (at as u64).to_le_bytes();
        let crc = crc32c(&[
            &seed,
            &place,
            &segment[at..at + 32],
            &segment[at + FRAME_BYTES..at + FRAME_BYTES + len],
        ]);
        let frame_crc = crc32c(&[&seed, &place, &segment[at..at + 32]]);
        segment[at + 32..at + 36].copy_from_slice(&crc.to_le_bytes());
        segment[at + 36..at + 40].copy_from_slice(&frame_crc.to_le_bytes());
        at += FRAME_BYTES + len.next_multiple_of(8);
    }
}

/// Several segments with correct checksums after a checkpoint. They are refused, or they make a log without gaps. Then a start writes the
/// same log again, and a member can start with it.
pub(crate) fn recovery(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    // Counts of a checkpoint are never greater than `COUNT_MAX`. The entries after it need some room below that.
    let mut count = || cursor.u64().min(COUNT_MAX / 2);
    let applied = count();
    let applied_term = count();
    let floor = cursor.u64();
    let mut files = Vec::new();
    for _ in 0..1 + cursor.u8() % 3 {
        files.push(segment_file(&mut cursor));
    }
    let heads = files.iter().map(|(number, bytes)| SegmentFile {
        file: recover::segment_file(*number),
        number: *number,
        head: bytes[..HEADER_BYTES as usize].to_vec(),
    });
    let Ok(planned) = recover::plan(ORIGIN, floor, heads.collect()) else { return };
    let mut reader = LogReader::new(applied, applied_term);
    for segment in &planned {
        let (_, bytes) =
            files.iter().find(|(number, _)| *number == segment.header.number).expect("it was one of these");
        if reader.segment(segment, bytes).is_err() {
            let _ = reader.readable();
            return;
        }
    }
    let Ok(log) = reader.finish("log") else { return };
    let mut index = applied;
    for entry in &log.entries {
        index += 1;
        assert_eq!(entry.index, index, "entries follow without a gap");
    }
    assert!(log.hard_state.commit >= applied && log.hard_state.commit <= index);
    assert!(log.hard_state.term >= log.entries.last().map_or(0, |last| last.term));
    written_anew(applied, applied_term, log.last_segment, log.hard_state, &log.entries);
    if applied == 0 && applied_term == 0 {
        start_on(log);
    }
}

fn segment_file(cursor: &mut Cursor<'_>) -> (u64, Vec<u8>) {
    let flags = cursor.u8();
    let number = cursor.u64();
    let header = Header {
        origin: ORIGIN,
        number,
        seed: SEED,
        first_index: cursor.u64(),
        prev_end: HEADER_BYTES.saturating_add(cursor.u64()),
        capacity: cursor.u64(),
        restart: flags & 1 != 0,
    };
    let mut bytes = header.encode();
    for _ in 0..cursor.u8() % 8 {
        record(cursor, &mut bytes);
    }
    bytes.resize(bytes.len() + usize::from(flags >> 1) * 8, 0);
    seal_frames(&mut bytes, flags);
    (number, bytes)
}

/// Adds a record without checksums.
fn record(cursor: &mut Cursor<'_>, bytes: &mut Vec<u8>) {
    let kind = 1 + cursor.u8() % 6;
    let term = cursor.u64();
    let index = cursor.u64();
    let durable = bytes.len() as u64 - u64::from(cursor.u8()).min(bytes.len() as u64);
    let payload = if kind == 3 { cursor.take(8).to_vec() } else { cursor.short().to_vec() };
    let start = bytes.len();
    bytes.extend_from_slice(&(payload.len() as u32).to_le_bytes());
    bytes.extend_from_slice(&[kind, 0, 0, 0]);
    for number in [term, index, durable] {
        bytes.extend_from_slice(&number.to_le_bytes());
    }
    bytes.resize(start + FRAME_BYTES, 0);
    bytes.extend_from_slice(&payload);
    bytes.resize(bytes.len().next_multiple_of(8), 0);
}

/// Like [`seal`], but leaves the zeros after the records unchanged.
fn seal_frames(bytes: &mut Vec<u8>, flags: u8) {
    let zeros = usize::from(flags >> 1) * 8;
    let tail = bytes.split_off(bytes.len() - zeros);
    seal(bytes, SEED);
    bytes.extend(tail);
}

/// At a start, the log is copied into a new segment. Checks that the copy is the same.
fn written_anew(applied: u64, applied_term: u64, last: u64, state: HardState, entries: &[LogEntry]) {
    let settings = Settings { origin: ORIGIN, segment_bytes: 4096, salt: 9 };
    let restart = wal::Restart::new(settings, last + 1, applied, state, entries);
    let mut bytes = restart.image;
    bytes.resize(restart.capacity as usize, 0);
    let head = bytes[..HEADER_BYTES as usize].to_vec();
    let file = SegmentFile { file: recover::segment_file(last + 1), number: last + 1, head };
    let planned = recover::plan(ORIGIN, last + 1, vec![file]).expect("it was just written");
    let mut reader = LogReader::new(applied, applied_term);
    for segment in &planned {
        reader.segment(segment, &bytes).expect("it was just written");
    }
    let again = reader.finish("log").expect("it was just written");
    assert_eq!((again.hard_state, again.entries.as_slice()), (state, entries));
}

fn start_on(log: recover::Log) {
    let committed = log.hard_state.commit;
    let loaded = RowReader::new(ORIGIN, 1).finish("checkpoint").expect("no rows are an empty state");
    let mut start = loaded.with(log).into_start();
    start.membership = Membership { voters: vec![ORIGIN.member], ..Membership::default() };
    let config = Config::of(MemberId(ORIGIN.member), 2);
    let replica = Replica::new(config, start, Nanos::from_secs(1));
    assert!(replica.state().applied() <= committed);
}
