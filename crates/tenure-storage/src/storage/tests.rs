//! Tests all files of a member together, on a real file system.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::mpsc;

use bytes::Bytes;
use tenure_replica::Input;
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::HardState;
use tenure_replica::entry::{EntryKind, LogEntry, Proposal};
use tenure_replica::ids::Ticket;
use tenure_replica::membership::Membership;
use tenure_replica::recover::{CHECKPOINT_FILE, RecoverError};
use tenure_state::applied::{AuthSettings, Change, LeaseRow, Meta, Progress as Applying};
use tenure_state::auth::ROOT;
use tenure_state::command::{Alarm, AlarmAction, AuthChange, LeaseTerms, MemberChange, Stamp, Write};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision, RevisionAt};
use tenure_state::members::Member;
use tenure_state::record::Record;

use super::*;
use crate::files::fill;
use crate::store::import::Import;
use crate::store::pages::{Met, walk};

mod install;
mod large;
mod moved;
mod upgrade;

/// The deadline of every wait.
const TIMEOUT: Duration = Duration::from_secs(120);

const ORIGIN: Origin = Origin { cluster: 0xc1, member: 0xa1 };

/// A running storage, and the inputs that it sent to the replica.
struct Running {
    storage: Storage,
    told: mpsc::Receiver<Input>,
}

fn options() -> StorageOptions {
    StorageOptions {
        segment_bytes: 8 << 10,
        checkpoint_interval: Duration::from_millis(20),
        ..StorageOptions::small()
    }
}

fn open_with(root: &Path, options: &StorageOptions) -> Result<(Recovered, Running), OpenError> {
    open_fresh(root, options, joins(ORIGIN))
}

fn open_fresh(
    root: &Path,
    options: &StorageOptions,
    fresh: Fresh,
) -> Result<(Recovered, Running), OpenError> {
    let (sender, told) = mpsc::channel();
    let sender = Mutex::new(sender);
    let tell: Tell = Arc::new(move |input| {
        let _ = sender.lock().expect("nobody panics with it").send(input);
    });
    let (recovered, storage) =
        Storage::open(root, options, Some(fresh), tell, Timings::default(), &mut |_| {})?;
    Ok((recovered, Running { storage, told }))
}

/// A member that joins a cluster, so another member sends it all data.
fn joins(origin: Origin) -> Fresh {
    Fresh { origin, members: Vec::new() }
}

fn member(id: u64) -> Member {
    Member {
        id: MemberId(id),
        name: "one".into(),
        peer_urls: vec![format!("http://127.0.0.1:{id}")],
        client_urls: Vec::new(),
        is_learner: false,
    }
}

fn open(root: &Path) -> (Recovered, Running) {
    open_with(root, &options()).expect("the directory is sound")
}

impl Running {
    fn wait(&self, mut until: impl FnMut(&Input) -> bool) {
        loop {
            let input = self.told.recv_timeout(TIMEOUT).expect("the storage answers");
            if until(&input) {
                return;
            }
        }
    }

    /// Appends entries and waits until they are durable.
    fn append(&self, batch: u64, entries: Vec<LogEntry>, hard_state: Option<HardState>) {
        self.storage.append(Append { batch, entries, hard_state });
        self.wait(|input| matches!(input, Input::Appended { batch: done } if *done == batch));
    }

    /// Writes a checkpoint and waits until it is durable.
    fn checkpoint(&self, applied: u64, changes: Vec<Change>) {
        self.storage.checkpoint(checkpoint(applied, changes));
        self.wait(|input| matches!(input, Input::Checkpointed { applied: done } if *done == applied));
    }

    fn defragment(&self) -> Result<(), StoreError> {
        let (sender, done) = mpsc::channel();
        self.storage.defragment(Box::new(move |result| {
            let _ = sender.send(result);
        }));
        done.recv_timeout(TIMEOUT).expect("it is answered")
    }
}

fn entry(index: u64) -> LogEntry {
    LogEntry { term: 1, index, kind: EntryKind::Command, data: Bytes::from(vec![index as u8; 100]) }
}

fn membership() -> Membership {
    Membership { voters: vec![0xa1], ..Membership::default() }
}

/// A checkpoint whose revision is one greater than its applied index.
fn checkpoint(applied: u64, mut changes: Vec<Change>) -> Checkpoint {
    changes.push(Change::Member(member(0xa1)));
    let meta = Meta {
        applied,
        clock: Nanos(applied * 1_000),
        revision: Revision(applied as i64 + 1),
        compacted: Revision(-1),
        scrubbed: RevisionAt::default(),
        alarms: Vec::new(),
        format: 0,
        led_since: Nanos::ZERO,
        auth: AuthSettings::default(),
        pending_jump: None,
        locks_wait_until: None,
        history_id: None,
        timeline: Default::default(),
        cache_prefixes: [].into(),
    };
    Checkpoint { meta, term: 1, membership: membership(), changes }
}

fn put(revision: i64) -> Change {
    Change::Record(Arc::new(Record {
        key: format!("key-{revision}").into(),
        value: "value".into(),
        create: Revision(revision),
        at: RevisionAt { main: Revision(revision), sub: 0 },
        version: 1,
        lease: LeaseId::NONE,
    }))
}

fn lease(id: i64, deadline: u64) -> LeaseRow {
    let terms = LeaseTerms::new(LeaseId(id), Nanos::from_secs(10));
    LeaseRow { deadline: Nanos(deadline), base: Nanos(deadline), ..LeaseRow::root(terms, Nanos(1)) }
}

#[test]
fn what_was_acknowledged_comes_back() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let state = HardState { term: 1, vote: 0xa1, commit: 3 };
    let (recovered, running) = open(dir.path());
    assert_eq!(recovered.entries, []);
    assert_eq!(running.storage.identity().boot, 1);
    running.append(1, (1..=3).map(entry).collect(), Some(state));
    running.checkpoint(2, vec![put(2), put(3), Change::Lease(lease(7, 99))]);
    drop(running);

    let (recovered, running) = open(dir.path());
    assert_eq!(running.storage.identity().boot, 2);
    assert_eq!(running.storage.identity().origin, ORIGIN);
    assert_eq!(recovered.hard_state, state);
    assert_eq!(recovered.entries, [entry(3)]);
    assert_eq!(recovered.membership, membership());
    assert_eq!((recovered.state.meta().applied, recovered.applied_term), (2, 1));
    assert_eq!(recovered.state.lease(LeaseId(7)), Some(lease(7, 99)));
    assert_eq!(recovered.state.stats().keys, 2);
}

#[test]
fn an_append_over_many_segments_is_cut_and_recycled() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let options = StorageOptions { spare_count: 2, ballast_bytes: 10_000, ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("the directory is new");
    for index in 1..=400 {
        running.append(index, vec![entry(index)], None);
        if index % 50 == 0 {
            running.checkpoint(index - 5, vec![put(index as i64 - 4)]);
            running.storage.cut(index - 5);
        }
    }
    let checkpoint = running.storage.sizes().checkpoint_bytes;
    let log = running.storage.sizes().log_bytes;
    assert!(checkpoint > 0 && (1..400 * 140).contains(&log), "{log}");
    drop(running);
    let (recovered, running) = open_with(dir.path(), &options).expect("the directory is sound");
    assert_eq!(recovered.entries, (396..=400).map(entry).collect::<Vec<_>>());
    running.storage.stop();
    drop(running);
    let (recovered, _) = open_with(dir.path(), &options).expect("the directory is sound");
    assert_eq!(recovered.entries.len(), 5);
    for _ in 0..20 {
        drop(open_with(dir.path(), &options).expect("the directory is sound"));
    }
    let files = std::fs::read_dir(dir.path().join("log")).expect("it is there").count();
    assert!(files <= 8, "{files} files are left of a log of fifty segments and twenty starts");
}

/// Writes all kinds of rows: small ones, values with their own pages, and deletions.
fn fill_checkpoint(running: &Running) {
    let big = |revision: i64, len: usize| match put(revision) {
        Change::Record(record) => {
            let value = Bytes::from(vec![revision as u8; len]);
            Change::Record(Arc::new(Record { value: value.into(), ..(*record).clone() }))
        }
        other => other,
    };
    let changes = (2..1_000).map(|revision| big(revision, revision as usize % 17 * 400)).collect();
    running.checkpoint(1_000, changes);
    let gone = (2..900).map(|revision| Change::RecordGone(RevisionAt { main: Revision(revision), sub: 0 }));
    let leases = (1..50).map(|id| Change::Lease(lease(id, 1_000_000)));
    running.storage.checkpoint(checkpoint(1_500, gone.chain(leases).collect()));
    running.checkpoint(2_000, vec![Change::LeaseGone(LeaseId(7)), Change::Lease(lease(-3, 5))]);
}

fn rows(running: &Running) -> Vec<(Vec<u8>, Vec<u8>)> {
    let (sender, rows) = mpsc::channel();
    let (done_sender, done) = mpsc::channel();
    running.storage.snapshot(
        move |key, value| {
            let _ = sender.send((key.to_vec(), value.to_vec()));
            Ok(())
        },
        move |result| {
            let _ = done_sender.send(result);
        },
    );
    done.recv_timeout(TIMEOUT).expect("it is answered").expect("it can be read");
    rows.iter().collect()
}

#[test]
fn a_snapshot_and_a_start_read_what_was_committed_also_after_a_defragmentation() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    fill_checkpoint(&running);
    let before = rows(&running);
    assert_eq!(before.len(), 100 + 49 + 4);
    let size = running.storage.sizes().checkpoint_bytes;
    running.defragment().expect("there is space for a copy");
    assert!(running.storage.sizes().checkpoint_bytes < size / 2, "little was given back");
    assert_eq!(rows(&running), before);
    running.checkpoint(2_001, vec![put(2_002)]);
    assert_eq!(rows(&running).len(), before.len() + 1);
    running.storage.stop();
    drop(running);
    // Reading without LMDB must return exactly what LMDB returns.
    let mut walked = Vec::new();
    walk::<io::Error>(&dir.path().join(CHECKPOINT_FILE), |met| {
        match met {
            Met::Row { key, value, .. } => walked.push((key.to_vec(), value.to_vec())),
            Met::Damage { offset, what } => panic!("{offset}: {what}"),
        }
        Ok(())
    })
    .expect("it can be read");
    assert_eq!(walked.len(), before.len() + 1);
    let (recovered, running) = open(dir.path());
    assert_eq!(rows(&running), walked);
    assert_eq!(recovered.state.stats().records, 101);
    assert_eq!(recovered.state.lease(LeaseId(-3)), Some(lease(-3, 5)));
    assert_eq!(recovered.state.lease(LeaseId(7)), None);
}

/// Only the last change of a row counts. Leases that a take-over extended, or that have a parent, are restored unchanged too.
#[test]
fn leases_of_all_kinds_come_back_as_they_were() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    let extended = LeaseRow { base: Nanos(50), ..lease(1, 90) };
    let mut child = LeaseRow { depth: 1, ..lease(2, 80) };
    child.terms.parent = LeaseId(1);
    let renewed = lease(3, 70);
    let changes =
        [lease(1, 50), child.clone(), lease(3, 40), lease(4, 60), extended.clone(), renewed.clone()]
            .map(Change::Lease);
    running.checkpoint(5, changes.into_iter().chain([Change::LeaseGone(LeaseId(4))]).collect());
    drop(running);
    let (recovered, _running) = open(dir.path());
    let leases = [1, 2, 3, 4].map(|id| recovered.state.lease(LeaseId(id)));
    assert_eq!(leases, [Some(extended), Some(child), Some(renewed), None]);
}

#[test]
fn changes_that_go_on_and_on_put_no_commit_off() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let interval = Duration::from_millis(100);
    let options = StorageOptions { checkpoint_interval: interval, ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("the directory is new");
    let end = Instant::now() + Duration::from_secs(30);
    for applied in 1.. {
        running.storage.checkpoint(checkpoint(applied, vec![lease_row(1, applied)]));
        if running.told.recv_timeout(interval / 20).is_ok() {
            return;
        }
        assert!(Instant::now() < end, "nothing was committed");
    }
}

#[test]
fn renewed_leases_are_committed_after_six_intervals() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let interval = Duration::from_millis(100);
    let options = StorageOptions { checkpoint_interval: interval, ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("the directory is new");
    for applied in 1..=2 {
        running.append(applied, vec![entry(applied)], None);
        let started = Instant::now();
        running.checkpoint(applied, (1..=20).map(|id| lease_row(id, applied)).collect());
        assert!(started.elapsed() >= 6 * interval);
    }
}

#[test]
fn a_defragmentation_includes_the_changes_before_it() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let options = StorageOptions { checkpoint_interval: Duration::from_secs(36_000), ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("the directory is new");
    running.storage.checkpoint(checkpoint(1, vec![put(2)]));
    running.defragment().expect("there is room");
    assert!(running.told.try_iter().any(|input| matches!(input, Input::Checkpointed { applied: 1 })));
}

#[test]
fn a_few_large_changes_are_committed_at_once() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let hours = Duration::from_secs(36_000);
    let options = StorageOptions { checkpoint_interval: hours, checkpoint_bytes: 1_000, ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("the directory is new");
    running.checkpoint(1, (2..=21).map(put).collect());
}

#[test]
fn renewed_and_ended_leases_are_committed_in_large_batches() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let hours = Duration::from_secs(36_000);
    // This is the size of 32,768 rows.
    let options = StorageOptions { checkpoint_interval: hours, checkpoint_bytes: 2 << 20, ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("the directory is new");
    running.storage.checkpoint(checkpoint(1, (1..=40_000).map(|id| lease_row(id, 1)).collect()));
    running.storage.checkpoint(checkpoint(2, (1..=20_000).map(Change::EndedGone).collect()));
    running.storage.checkpoint(checkpoint(3, (40_001..=60_000).map(|id| lease_row(id, 1)).collect()));
    running.wait(|input| {
        assert!(!matches!(input, Input::Checkpointed { applied: 1 | 2 }), "the commit is too early");
        matches!(input, Input::Checkpointed { .. })
    });
}

#[test]
#[should_panic(expected = "the log is cut at 2, the checkpoint ends at 1")]
fn nothing_is_cut_off_the_log_that_is_nowhere_else() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    running.append(1, (1..=3).map(entry).collect(), None);
    running.checkpoint(1, vec![put(2)]);
    running.storage.cut(2);
}

fn forcing(none_lives: fn(u64, &[Member]) -> Result<(), String>) -> StorageOptions {
    StorageOptions {
        force_new_cluster: Some(crate::Force { none_lives, unix_ms: 1_800_000_000_000 }),
        ..options()
    }
}

#[test]
fn a_first_start_cannot_be_forced_and_need_not() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let forced = forcing(|_, _| Ok(()));
    let fresh = Fresh { origin: ORIGIN, members: vec![member(0xa1), member(0xa2)] };
    let (recovered, _running) = open_fresh(dir.path(), &forced, fresh).expect("it begins as any other");
    assert_eq!(recovered.state.members().count(), 2);
}

/// Opens a directory that exists, and returns the number of members.
fn member_count(dir: &Path, options: &StorageOptions) -> usize {
    let (recovered, _running) = open_with(dir, options).expect("it opens");
    recovered.members().expect("a sound log").iter().count()
}

#[test]
fn a_forced_start_that_was_interrupted_is_repeated() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let fresh = Fresh { origin: ORIGIN, members: vec![member(0xa1), member(0xa2)] };
    drop(open_fresh(dir.path(), &options(), fresh).expect("it is new"));
    assert!(open_with(dir.path(), &forcing(|_, _| Err("one runs".to_owned()))).is_err());
    // The start fails after it has written the log.
    std::fs::create_dir(dir.path().join("last-start.new")).expect("a directory");
    assert!(open_with(dir.path(), &forcing(|_, _| Ok(()))).is_err());
    std::fs::remove_dir(dir.path().join("last-start.new")).expect("it is empty");
    assert_eq!(member_count(dir.path(), &forcing(|_, _| Ok(()))), 1);
    assert_eq!(member_count(dir.path(), &forcing(|_, _| panic!("it acts again"))), 1);
}

#[test]
fn after_an_older_version_the_flag_acts_only_if_the_revision_never_jumped() {
    for (revision, count) in [(1, 1), (1_800_000_000_000_000, 2)] {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let fresh = Fresh { origin: ORIGIN, members: vec![member(0xa1), member(0xa2)] };
        let (recovered, running) = open_fresh(dir.path(), &options(), fresh).expect("it is new");
        let mut jumped = Checkpoint::first(recovered.state.members().cloned().collect());
        jumped.meta.revision = Revision(revision);
        running.storage.checkpoint(jumped);
        running.storage.stop();
        drop(running);
        std::fs::remove_file(dir.path().join("last-start")).expect("it exists");
        assert_eq!(member_count(dir.path(), &forcing(|_, _| Ok(()))), count);
    }
}

#[test]
fn large_entries_without_changes_cause_a_commit() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let hours = Duration::from_secs(36_000);
    let options = StorageOptions { checkpoint_interval: hours, checkpoint_bytes: 10_000, ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("the directory is new");
    running.append(1, vec![LogEntry { data: vec![0; 10_000].into(), ..entry(1) }], None);
    running.checkpoint(1, Vec::new());
}

#[test]
fn a_segment_has_one_name_and_is_counted_once() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    for name in ["0000000000000007.wal", "7.wal", "+000000000000008.wal", "x.wal", "0000000000000009"] {
        std::fs::write(dir.path().join(name), "").expect("a file");
    }
    let found = segments::list(dir.path()).expect("a directory");
    assert_eq!(found, [(7, segments::path(dir.path(), 7))]);
}

#[test]
fn an_address_space_that_is_too_small_is_filled_as_far_as_it_goes() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let options = StorageOptions { map_bytes: 1 << 50, ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("what there is will do");
    running.checkpoint(1, vec![put(2)]);
}

#[test]
fn a_checkpoint_that_falls_behind_commits_by_size() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let hours = Duration::from_secs(36_000);
    let options = StorageOptions { checkpoint_interval: hours, checkpoint_bytes: 10_000, ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("the directory is new");
    for applied in 1..=200 {
        running.storage.checkpoint(checkpoint(applied, vec![put(applied as i64 + 1)]));
    }
    running.wait(|input| matches!(input, Input::Checkpointed { applied } if *applied > 100));
}

/// The checkpoint is blocked while the log continues.
#[test]
fn what_waits_for_a_slow_checkpoint_is_counted_until_it_is_committed() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let options = StorageOptions { checkpoint_bytes: 10_000, ..options() };
    let (_, running) = open_with(dir.path(), &options).expect("the directory is new");
    let (go_on, wait) = mpsc::channel::<()>();
    running.storage.flush(Box::new(move |_| assert!(wait.recv().is_err(), "it is only dropped")));
    let mut applied = 0;
    while !running.storage.is_checkpoint_full() {
        if running.storage.sizes().pending_bytes > 8 * 10_000 {
            assert!(running.storage.is_checkpoint_behind(), "first nothing may be added");
        }
        applied += 1;
        // Changes the same leases repeatedly. Merged, these would be few rows, but nothing merges them now.
        running.storage.checkpoint(checkpoint(applied, (1..=100).map(|id| lease_row(id, applied)).collect()));
        assert!(applied < 1_000, "the queue has no bound");
    }
    assert!(running.storage.sizes().pending_bytes >= 16 * 10_000);
    drop(go_on);
    running.wait(|input| matches!(input, Input::Checkpointed { applied: done } if *done == applied));
    assert!(!running.storage.is_checkpoint_behind() && !running.storage.is_checkpoint_full());
    assert_eq!(running.storage.sizes().pending_bytes, 0);
}

/// The mapped pages of the file count as memory of the server.
#[test]
fn a_commit_keeps_nothing_of_the_file_in_memory() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    for applied in 1..=4 {
        running.checkpoint(applied, (1..=5_000).map(|id| lease_row(id, applied)).collect());
    }
    let file = dir.path().join(CHECKPOINT_FILE);
    assert!(file.metadata().expect("it is there").len() > 1 << 20, "too small to show anything");
    // The memory is released after the commit was reported, and under load only once per interval.
    let deadline = Instant::now() + TIMEOUT;
    while resident_bytes(&file).is_none_or(|resident| resident > 256 << 10) {
        assert!(Instant::now() < deadline, "{:?} bytes are in memory", resident_bytes(&file));
        std::thread::yield_now();
    }
    // Further commits still work.
    running.checkpoint(5, vec![Change::LeaseGone(LeaseId(1))]);
    assert_eq!(rows(&running).len(), 4_999 + 4);
}

/// Each commit closes the file and opens it again, unless it is being read.
#[test]
fn a_long_read_continues_over_commits_and_sees_the_data_from_its_start() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    running.checkpoint(1, (1..=2_000).map(|id| lease_row(id, 1)).collect());
    let before = rows(&running);
    let (sender, read) = mpsc::channel();
    let (done_sender, done) = mpsc::channel();
    let (go_on, wait) = mpsc::channel::<()>();
    running.storage.snapshot(
        move |key, value| {
            let _ = sender.send((key.to_vec(), value.to_vec()));
            let _ = wait.recv();
            Ok(())
        },
        move |result| {
            let _ = done_sender.send(result);
        },
    );
    let first = read.recv_timeout(TIMEOUT).expect("it has begun");
    for applied in 2..=4 {
        let gone = (1..=1_000).map(|id| Change::LeaseGone(LeaseId(id)));
        running.checkpoint(applied, gone.chain((1_001..=2_000).map(|id| lease_row(id, applied))).collect());
        // Other readers see the current data, even after a commit that could not reopen the file.
        assert_eq!(rows(&running).len(), 1_000 + 4);
        // Operations that need exclusive access fail instead of waiting for the reader, because no checkpoint could be written meanwhile.
        assert!(matches!(running.defragment(), Err(StoreError::Read(_))));
    }
    drop(go_on);
    done.recv_timeout(TIMEOUT).expect("it is answered").expect("it can be read");
    let all: Vec<_> = std::iter::once(first).chain(read.iter()).collect();
    assert!(all == before, "it read {} rows of {}, or others", all.len(), before.len());
    running.checkpoint(5, vec![Change::LeaseGone(LeaseId(2_000))]);
    assert_eq!(rows(&running).len(), 999 + 4);
    running.defragment().expect("nobody reads it any more");
}

/// The remaining copy can be as large as the checkpoint.
#[test]
fn a_start_removes_what_a_defragmentation_left_that_was_killed() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    drop(open(dir.path()));
    let copy = dir.path().join("checkpoint/data.new");
    std::fs::write(&copy, [7; 5_000]).expect("there is space");
    drop(open(dir.path()));
    assert!(!copy.exists());
}

/// How much of the file is mapped by this process and in memory. `None` while it is not mapped.
fn resident_bytes(file: &Path) -> Option<u64> {
    let maps = std::fs::read_to_string("/proc/self/smaps").expect("Linux tells");
    let file = file.canonicalize().expect("it is there");
    let mut of_file = false;
    let mut found = None;
    for line in maps.lines() {
        if let Some(kib) = line.strip_prefix("Rss:").filter(|_| of_file) {
            let kib = kib.trim().trim_end_matches(" kB").parse::<u64>().expect("a number");
            *found.get_or_insert(0) += kib << 10;
        } else if line.split_whitespace().next().is_some_and(|range| range.contains('-')) {
            of_file = line.ends_with(&*file.to_string_lossy());
        }
    }
    found
}

fn lease_row(id: i64, deadline: u64) -> Change {
    Change::Lease(lease(id, deadline))
}

/// Checks that a start fails with an error that names this file, and with the exit code for damage.
fn assert_refused(root: &Path, file: &str) -> String {
    let error = open_with(root, &options()).map(|_| ()).expect_err("it is damaged");
    assert!(error.is_damage(), "{error}");
    let message = error.to_string();
    assert!(
        message.contains(file) && (message.contains("offset") || message.contains("missing")),
        "{message}"
    );
    assert!(message.contains("tenure check DIR") && message.contains("tenure export DIR"), "{message}");
    // The message must not contain the output of `Debug`.
    assert!(!message.contains('{') && !message.contains("Revision("), "{message}");
    let report = crate::inspect::check(root).expect("it can be looked at");
    assert_eq!(report.exit_code(), 65);
    assert_eq!(report.findings[0].file, file);
    message
}

fn flip(path: &Path, at: u64) {
    use std::os::unix::fs::FileExt;
    let file = File::options().read(true).write(true).open(path).expect("it is there");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("it is that long");
    file.write_all_at(&[byte[0] ^ 4], at).expect("it can be written");
}

#[test]
fn a_flipped_bit_in_a_row_is_refused_by_name() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    fill_checkpoint(&running);
    drop(running);
    let path = dir.path().join(CHECKPOINT_FILE);
    let mut places = Vec::new();
    walk::<io::Error>(&path, |met| {
        if let Met::Row { offset, value, .. } = met {
            places.push(offset + value.len() as u64 / 2);
        }
        Ok(())
    })
    .expect("it can be read");
    for at in [places[0], places[1], places[50], places[places.len() - 1]] {
        flip(&path, at);
        let message = assert_refused(dir.path(), CHECKPOINT_FILE);
        assert!(message.contains("checksum") && !message.contains("offset 0:"), "{message}");
        flip(&path, at);
    }
    flip(&path, places[50]);
    assert!(assert_refused(dir.path(), CHECKPOINT_FILE).contains("(change 0 of revision 9"));
}

#[test]
fn a_store_deeper_than_lmdb_goes_is_not_followed_down() {
    use std::os::unix::fs::FileExt;
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    fill_checkpoint(&running);
    drop(running);
    let file = File::options().write(true).open(dir.path().join(CHECKPOINT_FILE)).expect("it is there");
    for head in [0, 4096] {
        let depth_of_rows = head + 16 + 72 + 6;
        file.write_all_at(&60_000_u16.to_le_bytes(), depth_of_rows).expect("it can be written");
    }
    let message = assert_refused(dir.path(), CHECKPOINT_FILE);
    assert!(message.contains("and 60000"), "{message}");
}

#[test]
fn a_damaged_store_never_reaches_lmdb() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    fill_checkpoint(&running);
    drop(running);
    let path = dir.path().join(CHECKPOINT_FILE);
    let sound = std::fs::read(&path).expect("it is there");
    let mut refused = 0;
    // There are hundreds of starts and no power loss, so syncs are not needed.
    let options = StorageOptions { unsafe_no_fsync: true, ..options() };
    // Changes both heads completely, then a sample of everything else.
    for at in (0..160)
        .step_by(2)
        .chain((4_096..4_256).step_by(2))
        .chain((8_192..sound.len() as u64).step_by(sound.len() / 100))
    {
        flip(&path, at);
        // Free pages, padding and the older head are not checked completely. If only these changed, a start succeeds and returns the right
        // data.
        if let Err(error) = open_with(dir.path(), &options) {
            assert!(error.is_damage(), "at {at}: {error}");
            refused += 1;
        }
        flip(&path, at);
    }
    assert_eq!(std::fs::read(&path).expect("it is there"), sound, "a start wrote to it");
    assert!(refused > 40, "only {refused} were refused");
    for len in [100, 4_096, 5_000, 8_191, 8_192, sound.len() / 2, sound.len() - 4_096] {
        std::fs::write(&path, &sound[..len]).expect("it can be written");
        assert_refused(dir.path(), CHECKPOINT_FILE);
    }
    std::fs::write(&path, &sound).expect("it can be written");
    drop(open(dir.path()));
}

#[test]
fn one_damaged_head_of_the_checkpoint_is_damage_though_the_other_one_is_whole() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    fill_checkpoint(&running);
    drop(running);
    let path = dir.path().join(CHECKPOINT_FILE);
    // LMDB would continue with the valid head, which may be the older one.
    for places in [&[20][..], &[4_116], &[20, 4_116]] {
        places.iter().for_each(|at| flip(&path, *at));
        assert_refused(dir.path(), CHECKPOINT_FILE);
        places.iter().for_each(|at| flip(&path, *at));
    }
    drop(open(dir.path()));
}

/// All files below a directory, with their content.
fn everything(root: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(root).expect("it can be listed") {
        let path = entry.expect("it can be listed").path();
        if path.is_dir() {
            found.extend(everything(&path));
        } else {
            found.push((path.clone(), std::fs::read(&path).expect("it can be read")));
        }
    }
    found.sort();
    found
}

fn start(root: &Path, fresh: Option<Fresh>) -> Result<(Recovered, Origin), OpenError> {
    let tell: Tell = Arc::new(|_| {});
    Storage::open(root, &options(), fresh, tell, Timings::default(), &mut |_| {})
        .map(|(recovered, storage)| (recovered, storage.identity().origin))
}

#[test]
fn a_new_cluster_begins_with_its_members_on_disk() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let members = vec![member(0xa1), member(0xa2), member(0xa3)];
    for _ in 0..2 {
        // Later starts ignore their flags for a new cluster.
        let fresh = Fresh { origin: ORIGIN, members: members.clone() };
        let (recovered, origin) = start(dir.path(), Some(fresh)).expect("it begins");
        assert_eq!(origin, ORIGIN);
        assert!(recovered.state.members().eq(&members));
        assert_eq!((recovered.state.applied(), recovered.applied_term), (1, 1));
        assert_eq!(recovered.membership.voters, [0xa1, 0xa2, 0xa3]);
        assert_eq!(recovered.hard_state, HardState { term: 1, vote: 0, commit: 1 });
        let other = Fresh { origin: Origin { cluster: 2, member: 3 }, members: vec![member(3)] };
        let (recovered, origin) = start(dir.path(), Some(other)).expect("it goes on");
        assert_eq!(origin, ORIGIN);
        assert!(recovered.state.members().eq(&members));
        let (recovered, _) = start(dir.path(), None).expect("it goes on");
        assert!(recovered.state.members().eq(&members));
    }
}

/// The first start was interrupted, either after it wrote the identity or after it wrote the checkpoint.
#[test]
fn an_interrupted_first_start_begins_anew_or_goes_on() {
    let other = Origin { cluster: 0xc2, member: 0xa2 };
    let fresh = || Some(Fresh { origin: ORIGIN, members: vec![member(0xa1)] });
    let interrupted = |with_checkpoint: bool| {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let mut data_dir = DataDir::open(dir.path()).expect("it is empty");
        data_dir.claim(ORIGIN).expect("it can be written");
        let store = Store::open(&data_dir.checkpoint(), 1 << 30, true).expect("it can be made");
        if with_checkpoint {
            store.begin(ORIGIN, vec![member(0xa1)]).expect("it can be written");
        }
        dir
    };
    for with_checkpoint in [false, true] {
        let dir = interrupted(with_checkpoint);
        let (recovered, origin) = start(dir.path(), fresh()).expect("it begins or goes on");
        assert!(recovered.state.members().eq([&member(0xa1)]));
        assert_eq!((origin, recovered.state.applied()), (ORIGIN, 1));
    }
    let dir = interrupted(false);
    let anew = Fresh { origin: other, members: vec![member(0xa2)] };
    let (recovered, origin) = start(dir.path(), Some(anew.clone())).expect("it begins anew");
    assert!(recovered.state.members().eq([&member(0xa2)]));
    assert_eq!(origin, other);
    let dir = interrupted(true);
    let before = everything(dir.path());
    let error = start(dir.path(), Some(anew)).map(|_| ()).expect_err("it began as another one");
    assert!(
        !error.is_damage()
            && error.to_string().contains("member 00000000000000a1 of cluster 00000000000000c1"),
        "{error}"
    );
    assert_eq!(everything(dir.path()), before);
}

#[test]
fn a_new_cluster_can_be_forced_after_the_majority_is_lost() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let root = dir.path();
    let members = vec![member(0xa1), member(0xa2), member(0xa3)];
    start(root, Some(Fresh { origin: ORIGIN, members })).expect("it begins");
    let (_, running) = open(root);
    let add = |id| {
        let peer_urls = member(id).peer_urls;
        let add = MemberChange::Add { id: MemberId(id), peer_urls, is_learner: true, learners_max: 9 };
        let proposal = Proposal::new(Write::Member(add));
        LogEntry { term: 4, index: 2, kind: proposal.kind(), data: proposal.encode() }
    };
    // It is unknown whether this entry was committed.
    running.append(1, vec![add(0xa4)], Some(HardState { term: 4, vote: 0xa1, commit: 1 }));
    drop(running);
    // The check gets all members that would be removed, including those that are only in the log.
    let nobody_lives = |cluster: u64, others: &[Member]| match others.iter().map(|other| other.id.0).max() {
        Some(0xa4) if cluster == 0xc1 => Err("member a4 lives".to_owned()),
        other => panic!("{other:x?}"),
    };
    let before = everything(root);
    let refused = forcing(nobody_lives);
    let error = open_with(root, &refused).map(|_| ()).expect_err("one lives").to_string();
    assert!(error.contains("member a4 lives"), "{error}");
    assert_eq!(everything(root), before);
    let forced = forcing(|_, _| Ok(()));
    drop(open_with(root, &forced).expect("it can be forced"));
    let (recovered, _) = start(root, None).expect("it is durable");
    assert_eq!(recovered.hard_state.commit, 7);
    let mut state = recovered.state;
    for entry in recovered.entries {
        let LogEntry { term, index, kind, data } = entry;
        let proposal = Proposal::decode(data).expect("it was just written");
        assert_eq!(kind, proposal.kind());
        let Applying::Done(applied) = state.apply(&proposal.into_entry(index, term)) else {
            panic!("it is done at once");
        };
        applied.reply.expect("it is a change that can be");
    }
    assert!(state.members().map(|member| member.id).eq([MemberId(0xa1)]));
    assert_eq!([state.revision(), state.compacted()], [Revision(1_800_000_000_000_000); 2]);
    assert!([0xa2, 0xa3, 0xa4].into_iter().all(|id| state.was_removed(MemberId(id))));
    assert!(state.locks_wait_until().is_some());
}

/// Nobody can log in before the new cluster runs.
#[test]
fn a_new_cluster_can_be_forced_while_users_must_log_in() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let root = dir.path();
    start(root, Some(Fresh { origin: ORIGIN, members: vec![member(0xa1), member(0xa2)] }))
        .expect("it begins");
    let (_, running) = open(root);
    let name = || ROOT.to_owned();
    let changes = [
        AuthChange::AddUser { name: name(), password: None },
        AuthChange::GrantRole { user: name(), role: name() },
        AuthChange::Enable,
    ];
    let entries = (2..).zip(changes).map(|(index, change)| {
        let stamp = Some(Stamp { term: 4, clock: Nanos::ZERO });
        let data = Proposal { stamp, ..Proposal::new(Write::Auth(change)) }.encode();
        LogEntry { term: 4, index, kind: EntryKind::Command, data }
    });
    running.append(1, entries.collect(), Some(HardState { term: 4, vote: 0xa1, commit: 1 }));
    drop(running);
    let forced = forcing(|_, _| Ok(()));
    drop(open_with(root, &forced).expect("it can be forced"));
    let (recovered, _) = start(root, None).expect("it is durable");
    let mut state = recovered.state;
    for LogEntry { term, index, kind: _, data } in recovered.entries {
        let entry = Proposal::decode(data).expect("it was just written").into_entry(index, term);
        let Applying::Done(applied) = state.apply(&entry) else { panic!("it is done at once") };
        applied.reply.expect("root may do everything");
    }
    assert!(state.auth().is_enabled());
    assert!(state.members().map(|member| member.id).eq([MemberId(0xa1)]));
}

#[test]
fn nobody_goes_on_alone_with_a_state_that_is_known_to_be_wrong() {
    let alarm = |index, action, alarm, of: u64| {
        let command = Write::Alarm { action, member: MemberId(of), alarm };
        let proposal = Proposal::new(command);
        LogEntry { term: 4, index, kind: proposal.kind(), data: proposal.encode() }
    };
    let forced = forcing(|_, _| Ok(()));
    let on = AlarmAction::Activate;
    let off = AlarmAction::Deactivate;
    for (alarms, is_wrong) in [
        (&[(on, Alarm::Diverged, 0xa1)][..], true),
        // Alarms of other members are removed with them.
        (&[(on, Alarm::Diverged, 0xa2)], false),
        (&[(on, Alarm::Corrupt, 0)], false),
        (&[(on, Alarm::Diverged, 0xa1), (off, Alarm::Corrupt, 0xa2)], true),
        // An operator decided that its state is right.
        (&[(on, Alarm::Diverged, 0xa1), (off, Alarm::Corrupt, 0xa1)], false),
        (&[(on, Alarm::Diverged, 0xa1), (off, Alarm::Diverged, 0xa1)], false),
    ] {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let root = dir.path();
        let members = vec![member(0xa1), member(0xa2)];
        drop(start(root, Some(Fresh { origin: ORIGIN, members })).expect("it begins"));
        let (_, running) = open(root);
        let entries = (2..).zip(alarms).map(|(index, (action, kind, of))| alarm(index, *action, *kind, *of));
        running.append(1, entries.collect(), Some(HardState { term: 4, vote: 0xa1, commit: 1 }));
        drop(running);
        let before = everything(root);
        match open_with(root, &forced).map(|_| ()) {
            Ok(()) => assert!(!is_wrong, "{alarms:?}"),
            Err(error) => {
                assert!(is_wrong && error.to_string().contains("differs from the majority"), "{error}");
                assert_eq!(everything(root), before);
            }
        }
    }
    // The alarm can also be in the checkpoint.
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    let mut wrong = checkpoint(1, Vec::new());
    wrong.meta.alarms = vec![(MemberId(0xa1), Alarm::Diverged)];
    running.storage.checkpoint(wrong);
    running.wait(|input| matches!(input, Input::Checkpointed { applied: 1 }));
    drop(running);
    let error = open_with(dir.path(), &forced).map(|_| ()).expect_err("it is known").to_string();
    assert!(error.contains("tenure export"), "{error}");
    drop(open(dir.path()));
}

#[test]
fn a_directory_is_not_taken_for_another_members() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let root = dir.path();
    let origin = Origin { cluster: 0xc1, member: 0xa1 };
    let members = vec![member(0xa1), Member { name: "two".into(), ..member(0xa2) }];
    drop(start(root, Some(Fresh { origin, members })).expect("it begins"));
    let advertises = |url: &str| StorageOptions { peer_urls: vec![url.to_owned()], ..options() };
    let listens = |url: &str| StorageOptions { listen_peer_urls: vec![url.to_owned()], ..options() };
    let own = "http://127.0.0.1:161";
    let before = everything(root);
    for (flags, flag) in [
        (advertises("http://127.0.0.1:162"), "--initial-advertise-peer-urls"),
        (listens("http://127.0.0.1:162"), "--listen-peer-urls"),
        (
            StorageOptions { peer_urls: vec![own.to_owned()], ..listens("http://127.0.0.1:162") },
            "--listen-peer-urls",
        ),
    ] {
        let error = open_with(root, &flags).map(|_| ()).expect_err("it is of one").to_string();
        let is =
            format!("is the directory of member 00000000000000a1 (one), but {flag} is http://127.0.0.1:162");
        assert!(error.contains(&is) && error.contains("member 00000000000000a2 (two)"), "{error}");
        assert_eq!(everything(root), before);
    }
    // The member may change to its own URLs, or to URLs that no member has.
    for url in [own, "http://10.0.0.1:2380", "http://0.0.0.0:162"] {
        for flags in [advertises(url), listens(url)] {
            drop(open_with(root, &flags).unwrap_or_else(|error| panic!("{error}")));
        }
    }
    // The log counts too: the member moves to the URLs that the other one had.
    let (_, running) = open(root);
    let update = |index, id, port| {
        let peer_urls = vec![format!("http://127.0.0.1:{port}")];
        let command = Write::Member(MemberChange::Update { id: MemberId(id), peer_urls });
        let proposal = Proposal::new(command);
        LogEntry { term: 4, index, kind: proposal.kind(), data: proposal.encode() }
    };
    let moves = vec![update(2, 0xa2, 163), update(3, 0xa1, 162)];
    running.append(1, moves, Some(HardState { term: 4, vote: 0xa1, commit: 1 }));
    drop(running);
    drop(open_with(root, &listens("http://127.0.0.1:162")).unwrap_or_else(|error| panic!("{error}")));
    assert!(open_with(root, &listens("http://127.0.0.1:163")).is_err());
}

#[test]
fn a_directory_without_its_identity_is_refused() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let root = dir.path();
    drop(open(root));
    let identity = std::fs::read(root.join("identity")).expect("it is there");
    let other = Origin { cluster: 0xc2, member: 0xa2 };
    std::fs::remove_file(root.join("identity")).expect("it is there");
    for origin in [other, ORIGIN] {
        let error = start(root, Some(joins(origin))).map(|_| ()).expect_err("whose it is is not known");
        assert!(error.is_damage(), "{error}");
        assert!(!root.join("identity").exists());
    }
    std::fs::write(root.join("identity"), identity).expect("it can be written");
    drop(open(root));
}

#[test]
fn a_damaged_log_is_refused_by_name() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    for batch in 1..=5 {
        running.append(batch, vec![entry(batch)], None);
    }
    drop(running);
    let path = dir.path().join("log/0000000000000001.wal");
    let sound = std::fs::read(&path).expect("it is there");
    flip(&path, 700);
    assert_refused(dir.path(), "log/0000000000000001.wal");
    std::fs::write(&path, &sound[..4_000]).expect("it can be written");
    assert!(assert_refused(dir.path(), "log/0000000000000001.wal").contains("truncated"));
    let mut newer = sound.clone();
    newer[8] = 9;
    let crc = tenure_replica::disk::checksum::crc32c(&[&newer[..80]]);
    newer[80..84].copy_from_slice(&crc.to_le_bytes());
    std::fs::write(&path, &newer).expect("it can be written");
    let error = open_with(dir.path(), &options()).map(|_| ()).expect_err("it is too new");
    assert!(!error.is_damage() && error.to_string().contains("format 9"), "{error}");
    std::fs::remove_file(&path).expect("it is there");
    let message = assert_refused(dir.path(), "log/0000000000000001.wal");
    assert!(message.contains("is missing") && message.contains("there are no segments at all"), "{message}");
}

#[test]
fn a_log_without_its_newest_segment_is_refused_by_name() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let path = |number: u64| segments::path(&dir.path().join("log"), number);
    let (_, running) = open(dir.path());
    let as_begun = std::fs::read(dir.path().join("identity")).expect("it is there");
    // Each segment has 8 KiB.
    for index in 1..=100 {
        running.append(index, vec![entry(index)], None);
    }
    drop(running);
    let newest = (1..).take_while(|number| path(*number).exists()).last().expect("there are some");
    assert!(newest > 1);
    let aside = dir.path().join("aside");
    std::fs::rename(path(newest), &aside).expect("it is there");
    let message = assert_refused(dir.path(), &format!("log/{newest:016}.wal"));
    assert!(message.contains("is missing"), "{message}");
    std::fs::rename(&aside, path(newest)).expect("it is there");
    // After a crash at the moment when the segment got its name, the identity file does not contain its number.
    std::fs::write(dir.path().join("identity"), as_begun).expect("it can be written");
    let (recovered, running) = open(dir.path());
    assert_eq!(recovered.entries.len(), 100);
    drop(running);
}

#[test]
fn a_directory_in_use_is_refused_with_its_holder() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, _running) = open(dir.path());
    let error = open_with(dir.path(), &options()).map(|_| ()).expect_err("it is in use").to_string();
    assert!(error.contains(&format!("process {}", std::process::id())), "{error}");
}

/// Appends forever in a child process of the test below, and prints what was acknowledged.
#[test]
#[ignore = "the child of `a_killed_process_loses_nothing_that_it_acknowledged`"]
fn child_that_appends() {
    let Some(root) = std::env::var_os("TENURE_TEST_APPEND_TO") else { return };
    let (recovered, running) = open(Path::new(&root));
    let mut last = recovered.entries.last().map_or(recovered.state.meta().applied, |entry| entry.index);
    for batch in 1..u64::MAX {
        let count = batch % 7 + 1;
        running.append(batch, (last + 1..=last + count).map(entry).collect(), None);
        last += count;
        println!("acknowledged {last}");
        if batch % 20 == 0 {
            running.checkpoint(last - 3, vec![put(last as i64 - 2)]);
            running.storage.cut(last - 30);
        }
    }
}

#[test]
fn a_killed_process_loses_nothing_that_it_acknowledged() {
    use std::io::BufRead;
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let mut acknowledged = 0;
    for round in 1..=8 {
        let mut child = std::process::Command::new(std::env::current_exe().expect("this test has a file"))
            .args(["--exact", "--ignored", "--nocapture", "storage::tests::child_that_appends"])
            .env("TENURE_TEST_APPEND_TO", dir.path())
            .stdout(std::process::Stdio::piped())
            .spawn()
            .expect("it can be started");
        let lines = io::BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let mut seen = 0;
        for line in lines {
            let line = line.expect("it is text");
            if let Some(number) = line.strip_prefix("acknowledged ") {
                acknowledged = number.parse().expect("it is a number");
                seen += 1;
                if seen == 20 * round + round {
                    child.kill().expect("it runs");
                }
            }
        }
        child.wait().expect("it was started");
        let (recovered, running) = open(dir.path());
        let last = recovered.entries.last().map_or(recovered.state.meta().applied, |entry| entry.index);
        assert!(last >= acknowledged, "{acknowledged} was acknowledged, {last} is there");
        assert!(seen > 0 && recovered.entries.iter().all(|kept| *kept == entry(kept.index)));
        drop(running);
    }
}

/// A small file system. `None` if the tests may not mount one.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn mount() -> Option<SmallDisk> {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let mut mount = std::process::Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=4m,mode=0700", "tmpfs"]).arg(dir.path());
        let mounted = mount.stderr(std::process::Stdio::null()).status().is_ok_and(|status| status.success());
        if !mounted {
            tenure_testenv::skip("no file system can be mounted here");
        }
        mounted.then_some(SmallDisk(dir))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount").arg("--lazy").arg(self.0.path()).status();
    }
}

#[test]
fn a_snapshot_for_a_disk_without_any_space_is_refused_and_ends_no_process() {
    let Some(disk) = SmallDisk::mount() else { return };
    let place = disk.0.path().join("incoming");
    std::fs::create_dir(&place).expect("a directory");
    let mut filler = File::create(disk.0.path().join("filler")).expect("a file");
    while io::Write::write_all(&mut filler, &[0; 4096]).is_ok() {}
    let root = crate::Dir::open(disk.0.path()).expect("it is mounted");
    let begun = Import::begin(&root, "incoming", 1 << 26, true).map(drop);
    assert!(matches!(begun, Err(StoreError::Full(_))), "{begun:?}");
}

#[test]
fn a_full_disk_is_survived_on_spares_and_ballast_and_told_of() {
    let Some(disk) = SmallDisk::mount() else { return };
    let root = disk.0.path().join("data");
    let options =
        StorageOptions { segment_bytes: 64 << 10, spare_count: 2, ballast_bytes: 512 << 10, ..options() };
    let (_, running) = open_with(&root, &options).expect("the directory is new");
    let ready = Instant::now();
    while !root.join("ballast").exists() {
        assert!(ready.elapsed() < TIMEOUT, "no ballast was made");
        std::thread::yield_now();
    }
    // Something else fills the disk.
    let filler = disk.0.path().join("filler");
    let file = File::create(&filler).expect("there is space");
    fill(&file, 1 << 30).expect_err("it is a small disk");
    drop(file);
    let mut told_full = false;
    let mut last = 0;
    while last < 2_000 && !(told_full && last > 1_000) {
        running.storage.append(Append { batch: last + 1, entries: vec![entry(last + 1)], hard_state: None });
        running.wait(|input| {
            told_full |= matches!(input, Input::DiskSpace { full: true });
            matches!(input, Input::Appended { .. })
        });
        last += 1;
        if last % 100 == 0 {
            running.storage.checkpoint(checkpoint(last, vec![put(last as i64 + 1)]));
            running.wait(|input| {
                told_full |= matches!(input, Input::DiskSpace { full: true });
                matches!(input, Input::Checkpointed { .. })
            });
            running.storage.cut(last);
        }
    }
    assert!(told_full, "{last} entries were written to a full disk and nobody was told");
    assert!(!root.join("ballast").exists(), "the ballast was not given up");
    std::fs::remove_file(&filler).expect("it is there");
    running.wait(|input| matches!(input, Input::DiskSpace { full: false }));
    assert!(root.join("ballast").exists(), "space is only back when the ballast is");
    drop(running);
    let (recovered, _running) = open_with(&root, &options).expect("the directory is sound");
    let reached = recovered.entries.last().map_or(recovered.state.meta().applied, |entry| entry.index);
    assert_eq!(reached, last);
}

#[test]
fn a_directory_on_a_read_only_file_system_is_checked_and_exported() {
    let Some(disk) = SmallDisk::mount() else { return };
    let root = disk.0.path().join("data");
    let (_, running) = open(&root);
    running.append(1, (1..=3).map(entry).collect(), None);
    running.checkpoint(2, vec![put(2), put(3)]);
    drop(running);
    let look = |lock_is_there: bool| {
        assert_eq!(root.join("LOCK").exists(), lock_is_there);
        let report = crate::inspect::check(&root).expect("it can be looked at");
        assert_eq!((report.findings.as_slice(), report.checkpoint.revision), (&[][..], 3));
        let exported = crate::inspect::export(&root, &mut Vec::new()).expect("it can be read");
        assert_eq!(exported.keys, 2);
    };
    let mount_again = |how: &str| {
        let mut mount = std::process::Command::new("mount");
        let status = mount.args(["-o", how]).arg(disk.0.path()).status().expect("it was there before");
        assert!(status.success(), "{how}");
    };
    mount_again("remount,ro");
    look(true);
    mount_again("remount,rw");
    std::fs::remove_file(root.join("LOCK")).expect("it may be deleted");
    mount_again("remount,ro");
    look(false);
}

/// A process was killed while it created a new ballast, which is incomplete. A start deletes the incomplete file first.
#[test]
fn a_start_on_a_full_disk_takes_the_room_of_a_ballast_that_was_never_finished() {
    let Some(disk) = SmallDisk::mount() else { return };
    let root = disk.0.path().join("data");
    let options =
        StorageOptions { segment_bytes: 64 << 10, spare_count: 0, ballast_bytes: 512 << 10, ..options() };
    drop(open_with(&root, &StorageOptions { ballast_bytes: 0, ..options.clone() }).expect("it is new"));
    for name in ["ballast", "ballast.new"] {
        std::fs::write(root.join(name), vec![0; 512 << 10]).expect("there is space");
    }
    let filler = File::create(disk.0.path().join("filler")).expect("there is space");
    fill(&filler, 1 << 30).expect_err("it is a small disk");
    let (_, _running) = open_with(&root, &options).expect("there is room for a start");
    assert!(!root.join("ballast.new").exists() && root.join("ballast").exists());
}

#[test]
fn a_commit_of_which_only_a_part_fits_is_a_full_disk_and_no_reason_to_end() {
    let Some(disk) = SmallDisk::mount() else { return };
    let root = disk.0.path().join("data");
    let options = StorageOptions { segment_bytes: 64 << 10, spare_count: 0, ballast_bytes: 0, ..options() };
    let (_, running) = open_with(&root, &options).expect("the directory is new");
    let large = |number: i64| match put(number + 1) {
        Change::Record(record) => {
            Change::Record(Arc::new(Record { value: vec![7; 100 << 10].into(), ..(*record).clone() }))
        }
        other => other,
    };
    running.storage.append(Append { batch: 1, entries: vec![entry(1)], hard_state: None });
    running.wait(|input| matches!(input, Input::Appended { .. }));
    running.storage.checkpoint(checkpoint(1, (1..=60).map(large).collect()));
    running.wait(|input| matches!(input, Input::DiskSpace { full: true }));
}
