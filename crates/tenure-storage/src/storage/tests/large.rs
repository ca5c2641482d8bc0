//! Large values, and a checkpoint that outgrows its address space.

use std::ops::Range;

use super::install::stream;
use super::*;

fn at(revision: i64) -> RevisionAt {
    RevisionAt { main: Revision(revision), sub: 0 }
}

/// Values of 256 KiB.
fn large(revisions: Range<i64>) -> Vec<Change> {
    let record = |revision| Record {
        key: format!("key-{revision}").into(),
        value: vec![7; 256 << 10].into(),
        create: Revision(revision),
        at: at(revision),
        version: 1,
        lease: LeaseId::NONE,
    };
    revisions.map(|revision| Change::Record(Arc::new(record(revision)))).collect()
}

#[test]
fn large_values_are_committed_and_received_in_pieces() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let options = StorageOptions { checkpoint_interval: Duration::from_secs(36_000), ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("it is new");
    for applied in 1..=100_i64 {
        running.storage.checkpoint(checkpoint(applied.unsigned_abs(), large(applied + 1..applied + 2)));
    }
    for piece in 1..=6 {
        running.wait(|input| matches!(input, Input::Checkpointed { applied } if *applied == 16 * piece));
    }

    let mut receiving = running.storage.incoming().begin(ORIGIN.member).expect("the place is free");
    for piece in stream(&running).chunks(1 << 20) {
        receiving.take(piece).expect("it is sound");
        let written = dir.path().join("incoming/data.mdb").metadata().expect("it exists").len();
        assert!(receiving.bytes() < written + (5 << 20), "{written}");
    }
    receiving.finish().expect("it is complete");
}

#[test]
fn a_full_map_counts_as_a_full_disk_until_rows_are_deleted() {
    // The first commit fills most of the map, and the second does not fit.
    for end in [15, 40] {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let options = StorageOptions { map_bytes: 4 << 20, ..options() };
        let (_, running) = open_with(dir.path(), &options).expect("it is new");
        running.wait(|input| matches!(input, Input::DiskSpace { full: false }));
        running.storage.checkpoint(checkpoint(40, large(2..end)));
        running.wait(|input| matches!(input, Input::DiskSpace { full: true }));
        running.storage.checkpoint(checkpoint(41, (3..end).map(at).map(Change::RecordGone).collect()));
        running.wait(|input| matches!(input, Input::DiskSpace { full: false }));
        running.checkpoint(42, large(42..43));
    }
}
