//! Tests the log on a simulated disk: crashes, damage, and what a recovery returns after them.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::disk::checksum::crc32c;
use crate::effect::{Append, HardState};
use crate::entry::{EntryKind, LogEntry};
use crate::recover::{Log, LogReader, RecoverError, SegmentFile, plan};

const ORIGIN: Origin = Origin { cluster: 0xc1, member: 0xa1 };
const SECTOR: usize = 512;
const SEGMENT_BYTES: u64 = 2048;

fn settings(salt: u32) -> Settings {
    Settings { origin: ORIGIN, segment_bytes: SEGMENT_BYTES, salt }
}

/// The durable content of files, and the writes that are not synced yet.
#[derive(Clone, Default)]
struct Disk {
    durable: BTreeMap<u64, Vec<u8>>,
    unsynced: Vec<(u64, usize, Vec<u8>)>,
    /// Recycled files with their old content.
    spares: Vec<Vec<u8>>,
}

impl Disk {
    fn execute(&mut self, op: &WalOp) {
        match op {
            WalOp::Write { segment, offset, bytes } => {
                assert!(self.durable.contains_key(segment), "written to a segment that is not there");
                self.unsynced.push((*segment, *offset as usize, bytes.clone()));
            }
            WalOp::Sync { segment } => {
                assert!(self.unsynced.iter().all(|write| write.0 == *segment), "left a segment unsynced");
                for (segment, offset, bytes) in std::mem::take(&mut self.unsynced) {
                    self.write(segment, offset, &bytes);
                }
            }
            WalOp::NewSegment { segment, capacity, head } => self.make(*segment, *capacity, head),
        }
    }

    fn make(&mut self, segment: u64, capacity: u64, head: &[u8]) {
        let mut file = self.spares.pop().unwrap_or_default();
        file.resize(file.len().max(capacity as usize), 0);
        file[..head.len()].copy_from_slice(head);
        assert!(self.durable.insert(segment, file).is_none(), "a number was used twice");
    }

    fn write(&mut self, segment: u64, offset: usize, bytes: &[u8]) {
        let file = self.durable.get_mut(&segment).expect("checked when it was written");
        file[offset..offset + bytes.len()].copy_from_slice(bytes);
    }

    /// Loses power. `keep` decides for each unsynced sector whether it reached the disk.
    fn lose_power(&mut self, mut keep: impl FnMut() -> bool) {
        for (segment, offset, bytes) in std::mem::take(&mut self.unsynced) {
            let mut at = 0;
            while at < bytes.len() {
                let end = ((offset + at) / SECTOR + 1) * SECTOR - offset;
                let end = end.min(bytes.len());
                if keep() {
                    self.write(segment, offset + at, &bytes[at..end]);
                }
                at = end;
            }
        }
    }

    /// What can be read while there is power.
    fn cached(&self) -> BTreeMap<u64, Vec<u8>> {
        let mut all = self.clone();
        all.lose_power(|| true);
        all.durable
    }

    fn recycle(&mut self, segments: Vec<u64>) {
        for segment in segments {
            self.spares.push(self.durable.remove(&segment).expect("cut once"));
        }
    }
}

fn recover(files: &BTreeMap<u64, Vec<u8>>, applied: (u64, u64)) -> Result<Log, RecoverError> {
    let heads = files.iter().map(|(number, bytes)| SegmentFile {
        file: format!("{number}.wal"),
        number: *number,
        head: bytes[..bytes.len().min(HEADER_BYTES as usize)].to_vec(),
    });
    let segments = plan(ORIGIN, 1, heads.collect())?;
    let mut log = LogReader::new(applied.0, applied.1);
    for segment in &segments {
        log.segment(segment, &files[&segment.header.number])?;
    }
    log.finish("log")
}

fn begin(disk: &mut Disk, number: u64, base: u64, state: HardState, entries: &[LogEntry]) -> Writer {
    // The number is a sufficient salt, as no two starts have the same.
    let restart = Restart::new(settings(number as u32), number, base, state, entries);
    disk.make(restart.segment, restart.capacity, &restart.image);
    restart.writer
}

fn entry(term: u64, index: u64, len: usize) -> LogEntry {
    let kind = if index % 7 == 3 { EntryKind::Members } else { EntryKind::Command };
    LogEntry { term, index, kind, data: Bytes::from(vec![(index * 31 + term) as u8; len]) }
}

fn append(entries: Vec<LogEntry>, hard_state: Option<HardState>) -> Append {
    Append { batch: 0, entries, hard_state }
}

/// The expected content of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Model {
    entries: Vec<LogEntry>,
    state: HardState,
    applied: (u64, u64),
}

impl Model {
    fn push(&mut self, entry: &LogEntry) {
        self.entries.retain(|kept| kept.index < entry.index);
        self.entries.push(entry.clone());
    }

    fn last(&self) -> u64 {
        self.entries.last().map_or(self.applied.0, |entry| entry.index)
    }

    /// All states during a write of these batches, starting with the one before it.
    fn steps(&self, batches: &[Append]) -> Vec<Model> {
        let mut steps = vec![self.clone()];
        let mut now = self.clone();
        for batch in batches {
            for entry in &batch.entries {
                now.push(entry);
                steps.push(now.clone());
            }
            if let Some(state) = batch.hard_state {
                now.state = state;
                steps.push(now.clone());
            }
        }
        steps
    }

    fn matches(&self, log: &Log) -> bool {
        let mut state = self.state;
        state.commit = state.commit.max(self.applied.0);
        // A torn write can keep the first entry of a new term but lose the hard state of that term.
        let term = self.entries.last().map_or(self.applied.1, |entry| entry.term);
        if state.term < term {
            state.term = term;
            state.vote = 0;
        }
        let vote_survived = log.tail.vote.is_some_and(|vote| {
            (vote.term, vote.vote) == (log.hard_state.term, log.hard_state.vote)
                && log.hard_state.commit == state.commit
        });
        log.entries == self.entries && (log.hard_state == state || vote_survived)
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Batches that are written together. Each takes some entries back, then adds entries of these sizes.
    Append(Vec<(u8, Vec<u16>, bool)>),
    Idle,
    /// Writes a checkpoint at this part of the committed entries, and cuts the log up to it.
    Checkpoint(u8),
    /// Kills the process after this number of operations of an append, and starts it again.
    Kill(u8),
    /// Loses power after this number of operations, and with it some sectors.
    PowerLoss(u8, u64),
}

fn step() -> impl Strategy<Value = Step> {
    let batch = (0_u8..4, prop::collection::vec(0_u16..400, 0..4), any::<bool>());
    prop_oneof![
        8 => prop::collection::vec(batch, 1..4).prop_map(Step::Append),
        2 => Just(Step::Idle),
        2 => any::<u8>().prop_map(Step::Checkpoint),
        1 => any::<u8>().prop_map(Step::Kill),
        3 => (any::<u8>(), any::<u64>()).prop_map(|(ops, sectors)| Step::PowerLoss(ops, sectors)),
    ]
}

/// Creates batches that a Raft library could have created after `model`.
fn batches(model: &Model, made: &[(u8, Vec<u16>, bool)]) -> Vec<Append> {
    let mut now = model.clone();
    let mut batches = Vec::new();
    for (back, lens, vote) in made {
        let mut term = now.state.term;
        let floor = now.state.commit.max(now.applied.0);
        let from = (now.last() - (u64::from(*back)).min(now.last() - floor)) + 1;
        if from <= now.last() || *vote {
            term += 1;
        }
        let entries: Vec<_> =
            (from..).zip(lens).map(|(index, len)| entry(term, index, usize::from(*len))).collect();
        let last = entries.last().map_or(now.last(), |entry| entry.index);
        let changed = term != now.state.term || last % 3 == 0;
        let commit = if entries.is_empty() { now.state.commit } else { floor.max(last - 1) };
        let state = HardState { term, vote: if *vote { 0xa1 } else { 0 }, commit };
        let batch = append(entries, changed.then_some(state));
        now = now.steps(std::slice::from_ref(&batch)).pop().expect("the first step is always there");
        batches.push(batch);
    }
    batches
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    /// After any sequence of events, a recovery returns all acknowledged entries, followed only by the first part of the write in progress.
    #[test]
    fn a_recovered_log_is_what_was_acknowledged_and_a_beginning_of_what_was_not(
        steps in prop::collection::vec(step(), 1..40),
    ) {
        let mut disk = Disk::default();
        let mut model = Model { entries: Vec::new(), state: HardState::default(), applied: (0, 0) };
        let mut writer = begin(&mut disk, 1, 0, model.state, &[]);
        let mut unfinished: Vec<Append> = Vec::new();
        for step in steps {
            let (crash_after, mut sectors) = match step {
                Step::Append(made) => {
                    unfinished = batches(&model, &made);
                    for op in writer.append(&unfinished) {
                        disk.execute(&op);
                    }
                    model = model.steps(&unfinished).pop().expect("the first step is always there");
                    continue;
                }
                Step::Idle => {
                    if let Some(op) = writer.idle() {
                        disk.execute(&op);
                    }
                    continue;
                }
                Step::Checkpoint(part) => {
                    let committed = model.state.commit.max(model.applied.0);
                    let through = model.applied.0 + (committed - model.applied.0) * u64::from(part) / 255;
                    let term = model.entries.iter().find(|entry| entry.index == through);
                    model.applied = (through, term.map_or(model.applied.1, |entry| entry.term));
                    model.entries.retain(|entry| entry.index > through);
                    disk.recycle(writer.cut(through));
                    continue;
                }
                Step::Kill(ops) => (ops, None),
                Step::PowerLoss(ops, sectors) => (ops, Some(sectors)),
            };
            // The process is killed while it writes batches similar to the last ones.
            let lens: Vec<_> = unfinished.iter().map(|batch| (1, vec![300; batch.entries.len()], true)).collect();
            unfinished = batches(&model, &lens);
            let ops = writer.append(&unfinished);
            let executed = usize::from(crash_after).min(ops.len());
            for op in &ops[..executed] {
                disk.execute(op);
            }
            match &mut sectors {
                None => disk.lose_power(|| true),
                Some(bits) => disk.lose_power(|| {
                    *bits = bits.rotate_left(1);
                    *bits & 1 == 1
                }),
            }
            let log = recover(&disk.durable, model.applied);
            let log = log.map_err(|error| TestCaseError::fail(error.to_string()))?;
            let possible = model.steps(&unfinished);
            let step = possible.iter().find(|step| step.matches(&log));
            prop_assert!(step.is_some(), "recovered {log:?}, expected one of {possible:?}");
            if executed == ops.len() {
                prop_assert!(possible.last().expect("not empty").matches(&log), "lost what was acknowledged");
            }
            model.entries = log.entries.clone();
            model.state = log.hard_state;
            let old = disk.durable.keys().copied().collect();
            let number = log.last_segment + 1;
            writer = begin(&mut disk, number, model.applied.0, log.hard_state, &log.entries);
            // The process is killed after it created the new segment and before it deleted the old ones. Only the new one counts.
            let again = recover(&disk.durable, model.applied).expect("all of it is durable");
            prop_assert_eq!((&again.entries, again.hard_state), (&model.entries, model.state));
            disk.recycle(old);
        }
        let log = recover(&disk.cached(), model.applied).map_err(|error| TestCaseError::fail(error.to_string()))?;
        prop_assert!(model.matches(&log), "recovered {log:?}, expected {model:?}");
    }
}

/// A log with three segments. It ends with replaced entries, a vote, and an empty record.
fn small_log() -> (Disk, Writer) {
    let mut disk = Disk::default();
    let mut writer = begin(&mut disk, 1, 0, HardState { term: 1, vote: 0xa1, commit: 0 }, &[]);
    let vote = HardState { term: 2, vote: 0xa2, commit: 4 };
    let appends = [
        append((1..=6).map(|index| entry(1, index, 200)).collect(), None),
        append((5..=9).map(|index| entry(2, index, 120)).collect(), Some(vote)),
        append(vec![entry(2, 10, 700)], Some(HardState { commit: 9, ..vote })),
        append(vec![entry(2, 11, 3)], None),
    ];
    for append in &appends {
        for op in writer.append([append]) {
            disk.execute(&op);
        }
    }
    let op = writer.idle().expect("there is room for it");
    disk.execute(&op);
    disk.lose_power(|| true);
    assert_eq!(disk.durable.len(), 3, "the log is meant to roll twice");
    (disk, writer)
}

#[test]
fn an_empty_record_confirms_only_synced_records() {
    let mut disk = Disk::default();
    let mut writer = begin(&mut disk, 1, 0, HardState { term: 1, vote: 0xa1, commit: 0 }, &[]);
    for op in writer.append([&append(vec![entry(1, 1, 3)], None)]) {
        disk.execute(&op);
    }
    let idle = writer.idle().expect("there is room for it");
    disk.execute(&idle);
    // Nothing is written, so nothing is synced, and the empty record is not durable.
    assert_eq!(writer.append([]), []);
    for op in writer.append([&append(vec![entry(1, 2, 3)], None)]) {
        if !matches!(op, WalOp::Sync { .. }) {
            disk.execute(&op);
        }
    }
    // The power is lost before the sync, and only the later of the two writes reached the disk.
    let mut nth = 0;
    disk.lose_power(|| {
        nth += 1;
        nth > 1
    });
    let log = recover(&disk.durable, (0, 0)).expect("nobody was told that it is there");
    assert_eq!(log.entries.len(), 1);
}

#[test]
fn no_flipped_bit_changes_what_is_recovered() {
    let (disk, writer) = small_log();
    let sound = recover(&disk.durable, (0, 0)).expect("it is sound");
    assert_eq!(
        sound.entries.iter().map(|entry| entry.index).collect::<Vec<_>>(),
        (1..=11).collect::<Vec<_>>()
    );
    let mut files = disk.durable.clone();
    let mut refused = 0;
    for segment in 1..=writer.segment() {
        for byte in 0..files[&segment].len() {
            for bit in 0..8 {
                let flip = |files: &mut BTreeMap<u64, Vec<u8>>| {
                    files.get_mut(&segment).expect("it is there")[byte] ^= 1 << bit;
                };
                flip(&mut files);
                match recover(&files, (0, 0)) {
                    Ok(log) => assert_eq!(
                        (&log.entries, log.hard_state),
                        (&sound.entries, sound.hard_state),
                        "bit {bit} of byte {byte} of segment {segment}"
                    ),
                    Err(RecoverError::Damaged { file, .. }) => {
                        assert_eq!(file, format!("{segment}.wal"));
                        refused += 1;
                    }
                    Err(other) => panic!("{other}"),
                }
                flip(&mut files);
            }
        }
    }
    // Everything except padding and data after the end of a segment.
    assert!(refused > 8 * 3_000, "only {refused} flips were refused");
}

#[test]
fn a_broken_record_at_the_end_is_reported() {
    let mut disk = Disk::default();
    let mut writer = begin(&mut disk, 1, 0, HardState { term: 1, vote: 1, commit: 0 }, &[]);
    for index in 1..=2 {
        for op in writer.append([&append(vec![entry(1, index, 200)], None)]) {
            disk.execute(&op);
        }
    }
    let sound = recover(&disk.durable, (0, 0)).expect("it is sound");
    assert_eq!((sound.entries.len(), sound.tail.torn_bytes), (2, 0));
    let end = sound.tail.end as usize;
    // No later record shows that the last record was durable. So it is cut, and reported.
    for byte in end - 240..end {
        for bit in 0..8 {
            let mut files = disk.durable.clone();
            files.get_mut(&1).expect("it is there")[byte] ^= 1 << bit;
            let log = recover(&files, (0, 0)).expect("it looks like a torn write");
            assert_eq!((log.entries.len(), log.tail.end), (1, end as u64 - 240), "bit {bit} of byte {byte}");
            // If the length is damaged, the size of the record is unknown.
            let bytes = log.tail.torn_bytes;
            let is_len = byte < end - 236;
            assert!(bytes == 240 || is_len && bytes > 0, "bit {bit} of byte {byte}: {bytes}");
        }
    }
}

/// The last segment of a small log as it is read, and where its records end.
fn last_segment() -> (Header, Vec<u8>, u64) {
    let (mut disk, _) = small_log();
    let (_, bytes) = disk.durable.pop_last().expect("there is one");
    let header = Header::decode(&bytes[..HEADER_BYTES as usize]).expect("it is ours");
    let end = scan_last(&header, &bytes, 0).expect("it is sound").tail.end;
    (header, bytes, end)
}

#[test]
fn a_record_of_a_newer_version_is_not_a_torn_write() {
    let (header, mut bytes, end) = last_segment();
    let mut record = Vec::new();
    record::encode(&mut record, header.seed, end, end, record::BodyRef::Idle);
    record[4] = 99;
    let seed = header.seed.to_le_bytes();
    let place = end.to_le_bytes();
    let crc = crc32c(&[&seed, &place, &record[..32]]).to_le_bytes();
    record[32..36].copy_from_slice(&crc);
    record[36..40].copy_from_slice(&crc);
    bytes[end as usize..][..record.len()].copy_from_slice(&record);
    let damage = scan_last(&header, &bytes, 0).expect_err("what it says must not be read over");
    assert!(damage.offset == end && damage.what.contains("type 99"), "{damage:?}");
}

#[test]
fn the_latest_vote_after_a_torn_record_counts() {
    let (header, mut bytes, end) = last_segment();
    let vote = |term, vote| HardState { term, vote, commit: 1 };
    let mut behind = vec![0xff; 8];
    for state in [vote(5, 1), vote(7, 1), vote(7, 2), vote(6, 3)] {
        let offset = end + behind.len() as u64;
        record::encode(&mut behind, header.seed, offset, end, record::BodyRef::HardState(state));
    }
    bytes[end as usize..][..behind.len()].copy_from_slice(&behind);
    let tail = scan_last(&header, &bytes, 0).expect("nothing behind it was durable").tail;
    assert_eq!((tail.end, tail.cut, tail.vote), (end, 4, Some(vote(7, 2))));
}

#[test]
fn a_log_that_loses_its_end_is_cut_only_where_nothing_was_durable() {
    let (disk, writer) = small_log();
    let sound = recover(&disk.durable, (0, 0)).expect("it is sound").entries;
    let last = writer.segment();
    for cut in 0..disk.durable[&last].len() {
        let mut files = disk.durable.clone();
        files.get_mut(&last).expect("it is there")[cut..].fill(0);
        if let Ok(log) = recover(&files, (0, 0)) {
            // Zeros are what an unsynced write leaves. So only records that no later one confirms may be cut.
            assert!(sound.starts_with(&log.entries), "cut at {cut}");
        }
        let mut files = disk.durable.clone();
        files.get_mut(&last).expect("it is there").truncate(cut);
        recover(&files, (0, 0)).expect_err("a file that is too short was not written by us");
    }
    for segment in 1..last {
        let mut files = disk.durable.clone();
        files.remove(&segment);
        recover(&files, (0, 0)).expect_err("a segment is missing");
    }
}

#[test]
fn a_vote_survives_damage_to_the_last_batch() {
    let mut disk = Disk::default();
    let mut writer = begin(&mut disk, 1, 0, HardState { term: 1, vote: 0, commit: 0 }, &[]);
    let before = disk.durable[&1].clone();
    let vote = HardState { term: 2, vote: 0xa2, commit: 0 };
    for op in writer.append([&append(vec![entry(1, 1, 30)], Some(vote))]) {
        disk.execute(&op);
    }
    let written: Vec<usize> = (0..before.len()).filter(|at| before[*at] != disk.durable[&1][*at]).collect();
    for byte in written {
        for bit in 0..8 {
            let mut files = disk.durable.clone();
            files.get_mut(&1).expect("it is there")[byte] ^= 1 << bit;
            if let Ok(log) = recover(&files, (0, 0)) {
                assert_eq!((log.hard_state.term, log.hard_state.vote), (2, 0xa2), "bit {bit} of byte {byte}");
            }
        }
    }
}

#[test]
fn what_a_recycled_file_held_does_not_come_back() {
    let mut disk = Disk::default();
    let mut writer = begin(&mut disk, 1, 0, HardState { term: 1, vote: 1, commit: 0 }, &[]);
    // All records have the same size, so old records are exactly where new ones would be.
    for index in 1..=200 {
        for op in writer.append([&append(vec![entry(1, index, 100)], None)]) {
            disk.execute(&op);
        }
        disk.recycle(writer.cut(index.saturating_sub(30)));
        let log =
            recover(&disk.durable, (index.saturating_sub(30), u64::from(index > 30))).expect("it is sound");
        assert_eq!(log.entries.last(), Some(&entry(1, index, 100)));
        assert_eq!((log.tail.cut, log.tail.torn_bytes), (0, 0));
    }
    assert!(writer.segment() > 10 && disk.spares.len() < 3, "files are meant to be used again");
}

#[test]
fn an_entry_larger_than_a_segment_gets_a_larger_segment() {
    let mut disk = Disk::default();
    let mut writer = begin(&mut disk, 1, 0, HardState::default(), &[]);
    let entries = vec![entry(1, 1, 10), entry(1, 2, 5_000), entry(1, 3, 10)];
    for op in writer.append([&append(entries.clone(), None)]) {
        disk.execute(&op);
    }
    assert_eq!(recover(&disk.durable, (0, 0)).expect("it is sound").entries, entries);
}

#[test]
fn a_newer_format_and_a_strange_file_are_refused_by_name() {
    let (disk, writer) = small_log();
    let last = writer.segment();
    let mut newer = disk.durable.clone();
    let head = newer.get_mut(&last).expect("it is there");
    head[8] = FORMAT as u8 + 1;
    let crc = crate::disk::checksum::crc32c(&[&head[..80]]);
    head[80..84].copy_from_slice(&crc.to_le_bytes());
    let expected =
        RecoverError::NewerFormat { file: format!("{last}.wal"), found: FORMAT + 1, known: FORMAT };
    assert_eq!(recover(&newer, (0, 0)), Err(expected));
    let heads = |origin: Origin| {
        let header = Header { origin, ..Header::decode(&disk.durable[&1]).expect("it is sound") };
        vec![SegmentFile { file: "1.wal".into(), number: 1, head: header.encode() }]
    };
    let found = Origin { member: 0xa2, ..ORIGIN };
    let expected = RecoverError::Foreign { file: "1.wal".into(), found, expected: ORIGIN };
    assert_eq!(plan(ORIGIN, 1, heads(found)), Err(expected));
    assert!(plan(ORIGIN, 1, heads(ORIGIN)).is_ok());
    // The directory had later segments before.
    assert!(
        matches!(plan(ORIGIN, 2, heads(ORIGIN)), Err(RecoverError::Missing { file, .. }) if file.ends_with("2.wal"))
    );
}
