//! Changes each byte of a log of 16 KiB, and truncates the log at each byte. A start must return an error that names the file, or the
//! right entries.

use std::fs;
use std::path::Path;

use tenure_replica::effect::Append;
use tenure_storage::{OpenError, StorageOptions};

use crate::coverage::in_full;
use crate::disk::{Image, lay_down};
use crate::storage::{entry, judge, open, scratch};

const SEGMENT: &str = "log/0000000000000001.wal";
const BYTES: usize = 16 << 10;

fn options() -> StorageOptions {
    // There are tens of thousands of starts and no power loss, so syncs are not needed.
    StorageOptions { segment_bytes: BYTES as u64, unsafe_no_fsync: true, ..StorageOptions::small() }
}

/// A full log. No later record shows that its last record was durable, so it can be a torn write.
struct Sound {
    image: Image,
    segment: Vec<u8>,
    last: u64,
    last_record: std::ops::Range<usize>,
}

fn sound() -> Sound {
    let dir = scratch();
    let root = dir.path().join("data");
    let (_, running) = open(&root, &options()).expect("the directory is new");
    let read = |path: &str| fs::read(root.join(path)).expect("it is there");
    // This identity file does not contain the second segment, which is left out below.
    let identity = read("identity");
    let mut last = 0;
    loop {
        running.append(Append { batch: last + 1, entries: vec![entry(last + 1)], hard_state: None });
        if root.join("log/0000000000000002.wal").exists() {
            break;
        }
        last += 1;
    }
    drop(running);
    let mut segment = read(SEGMENT);
    assert_eq!(segment.len(), BYTES);
    // The process ended right after its last write.
    let last_record =
        records(&segment).rfind(|record| segment[record.start + 4] == 1).expect("it is full of entries");
    segment[last_record.end..].fill(0);
    let mut image = Image::new();
    image.insert("identity".into(), identity);
    image.insert("checkpoint/data.mdb".into(), read("checkpoint/data.mdb"));
    image.insert(SEGMENT.into(), segment.clone());
    Sound { image, segment, last, last_record }
}

/// The places of the records. Each starts with the size of its payload and its type, and has 40 bytes before the payload.
fn records(segment: &[u8]) -> std::vec::IntoIter<std::ops::Range<usize>> {
    let mut found = Vec::new();
    let mut at = 512;
    while at + 40 <= segment.len() && segment[at + 4] != 0 {
        let length = u32::from_le_bytes(segment[at..at + 4].try_into().expect("four bytes")) as usize;
        let end = at + 40 + length.next_multiple_of(8);
        found.push(at..end);
        at = end;
    }
    found.into_iter()
}

/// Starts repeatedly, each time on a changed copy.
struct Starts<'a> {
    root: &'a Path,
    sound: &'a Sound,
    /// The last start succeeded, so it changed the directory.
    used: bool,
}

impl Starts<'_> {
    fn on(&mut self, segment: &[u8]) -> Result<u64, OpenError> {
        if std::mem::take(&mut self.used) {
            lay_down(&self.sound.image, self.root);
        }
        fs::write(self.root.join(SEGMENT), segment).expect("there is space");
        let (recovered, running) = open(self.root, &options())?;
        self.used = true;
        drop(running);
        Ok(judge(&recovered))
    }
}

/// The offset in an error.
fn refused(error: &OpenError, what: &str) -> usize {
    // The exit code of the program is 65 in this case.
    assert!(error.is_damage(), "{what}: {error}");
    let text = error.to_string();
    let place = text
        .split_once(&format!("{SEGMENT} is damaged at offset "))
        .and_then(|(_, rest)| rest.split_once(':'));
    place.and_then(|(offset, _)| offset.parse().ok()).unwrap_or_else(|| panic!("{what}: {text}"))
}

/// Calls `each` for the offsets, half of them in each of two threads.
fn for_every_byte(sound: &Sound, each: impl Fn(usize, &mut Starts<'_>) + Sync) {
    // A prime number, so that a sample contains all places within records.
    let step = if in_full() { 1 } else { 53 };
    std::thread::scope(|threads| {
        for half in [0..BYTES / 2, BYTES / 2..BYTES] {
            let each = &each;
            threads.spawn(move || {
                let dir = scratch();
                let mut starts = Starts { root: &dir.path().join("data"), sound, used: true };
                half.step_by(step).for_each(|at| each(at, &mut starts));
            });
        }
    });
}

#[test]
fn a_log_with_one_bit_flipped_is_refused_by_name_or_ends_before_its_last_record() {
    let sound = sound();
    let Sound { segment, last, last_record, .. } = &sound;
    for_every_byte(&sound, |at, starts| {
        let mut flipped = segment.clone();
        flipped[at] ^= 1 << (at * 5 % 8);
        let what = format!("bit {} of byte {at}", at * 5 % 8);
        match starts.on(&flipped) {
            Ok(found) if found == *last => {}
            Ok(found) => {
                assert!(
                    found == last - 1 && last_record.contains(&at),
                    "{what}: {found} of {last} entries are there"
                );
            }
            Err(error) => assert!(refused(&error, &what) <= at && at < last_record.start, "{what}: {error}"),
        }
    });
}

#[test]
fn a_log_that_was_cut_off_is_refused_by_name() {
    let sound = sound();
    for_every_byte(&sound, |at, starts| {
        let what = format!("cut at {at}");
        match starts.on(&sound.segment[..at]) {
            Ok(found) => panic!("{what}: {found} of {} entries are there, and nothing was said", sound.last),
            Err(error) => assert!(refused(&error, &what) <= at, "{what}: {error}"),
        }
    });
}

/// An unsynced write can leave zeros.
#[test]
fn a_log_that_ends_in_zeros_never_shows_another_record_than_was_written() {
    let sound = sound();
    let ends: Vec<usize> = records(&sound.segment).map(|record| record.end).collect();
    for_every_byte(&sound, |at, starts| {
        let mut zeroed = sound.segment.clone();
        zeroed[at..].fill(0);
        match starts.on(&zeroed) {
            Ok(found) => {
                let whole = ends.iter().filter(|end| **end <= at).count();
                // A record can end with zeros, and a segment starts with two records that are not entries.
                let most = whole.saturating_sub(2) as u64 + 1;
                assert!(found <= most, "zeros from {at}: {found} entries are there, at most {most} can be");
            }
            Err(error) => assert!(refused(&error, &format!("zeros from {at}")) <= at),
        }
    });
}
