//! Receives and installs snapshots from other members, with a crash at each step.

use tenure_replica::disk::row::RowKey;
use tenure_replica::disk::snapshot::Writer;
use tenure_replica::input::Snapshot;
use tenure_state::State;

use super::*;
use crate::incoming::IncomingError;

const OTHER: Origin = Origin { cluster: 0xc1, member: 0xa2 };
/// The applied index of the snapshots in these tests.
const APPLIED: u64 = 100;
const APPLIED_TERM: u64 = 4;
/// The hard state of the receiver before the snapshot.
const BEFORE: HardState = HardState { term: 5, vote: 0xa2, commit: 3 };
/// The hard state of the receiver after the snapshot.
const BEHIND: HardState = HardState { term: 6, vote: 0, commit: APPLIED };

/// The log of the receiver. Most entries are from a leader that no other member followed. Some of them are at the end of the snapshot and
/// after it.
fn old_log() -> Vec<LogEntry> {
    let lone = (6..=APPLIED + 5).map(|index| LogEntry { term: 3, ..entry(index) });
    (1..=5).map(entry).chain(lone).collect()
}

/// An entry after the snapshot.
fn behind(index: u64) -> LogEntry {
    LogEntry { term: BEHIND.term, ..entry(index) }
}

/// All rows of a member as a snapshot.
pub(super) fn stream(running: &Running) -> Vec<u8> {
    let framed = Arc::new(Mutex::new((Vec::new(), None)));
    let rows = Arc::clone(&framed);
    let (done, read) = mpsc::channel();
    running.storage.snapshot(
        move |key, value| {
            let (out, writer) = &mut *rows.lock().expect("nobody panics with it");
            writer.get_or_insert_with(|| Writer::begin(out)).row(key, value, out);
            Ok(())
        },
        move |result| done.send(result).expect("somebody waits"),
    );
    read.recv_timeout(TIMEOUT).expect("it ends").expect("it can be read");
    let (mut out, writer) = std::mem::take(&mut *framed.lock().expect("nobody panics with it"));
    writer.expect("there are rows").end(&mut out);
    out
}

/// The snapshot that a leader sends, as of entry [`APPLIED`].
fn sent() -> Vec<u8> {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let (_, running) = open(dir.path());
    let changes = vec![put(2), put(3), put(50), Change::Lease(lease(7, 99))];
    running.storage.checkpoint(Checkpoint { term: APPLIED_TERM, ..checkpoint(APPLIED, changes) });
    stream(&running)
}

/// The receiver is one of two members, and already has a log and a checkpoint.
fn receiver(root: &Path) -> Running {
    let (_, running) = open_as(root, OTHER);
    running.append(1, old_log(), Some(BEFORE));
    running.checkpoint(2, vec![put(2)]);
    running
}

fn open_as(root: &Path, origin: Origin) -> (Recovered, Running) {
    open_fresh(root, &options(), joins(origin)).expect("the directory is sound")
}

pub(super) fn receive(
    running: &Running,
    stream: &[u8],
    piece_bytes: usize,
) -> Result<Snapshot, IncomingError> {
    let mut receiving = running.storage.incoming().begin(ORIGIN.member)?;
    for piece in stream.chunks(piece_bytes) {
        receiving.take(piece)?;
    }
    receiving.finish()
}

/// Commits a checkpoint of an entry after the snapshot.
fn checkpoint_behind(running: &Running, applied: u64, changes: Vec<Change>) {
    running.storage.checkpoint(Checkpoint { term: BEHIND.term, ..checkpoint(applied, changes) });
    running.wait(|input| matches!(input, Input::Checkpointed { applied: done } if *done == applied));
}

fn keys(state: &State) -> u64 {
    state.stats().keys
}

#[test]
fn a_snapshot_takes_the_place_of_checkpoint_and_log() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let running = receiver(dir.path());
    let snapshot = receive(&running, &sent(), 100).expect("it is whole");
    assert_eq!((snapshot.state.applied(), snapshot.applied_term), (APPLIED, APPLIED_TERM));
    assert_eq!(snapshot.membership, membership());
    assert!(matches!(running.storage.incoming().begin(ORIGIN.member), Err(IncomingError::Busy)));
    running.storage.install(APPLIED, BEHIND);
    running.append(2, vec![behind(APPLIED + 1)], None);
    drop(running);
    let (recovered, running) = open_as(dir.path(), OTHER);
    assert_eq!((recovered.state.applied(), keys(&recovered.state)), (APPLIED, 3));
    assert_eq!(recovered.state.lease(LeaseId(7)), Some(lease(7, 99)));
    assert_eq!(recovered.hard_state, BEHIND);
    assert_eq!(recovered.entries, [behind(APPLIED + 1)]);
    // Installs another snapshot in the same process as commits and a defragmentation.
    checkpoint_behind(&running, APPLIED + 1, vec![put(60)]);
    let installed = RowKey::Installed.encode();
    assert!(
        rows(&running).iter().all(|(key, _)| key[..] != installed[..]),
        "by now the log goes on behind it"
    );
    let (done, defragmented) = mpsc::channel();
    running.storage.defragment(Box::new(move |result| done.send(result).expect("somebody waits")));
    defragmented.recv_timeout(TIMEOUT).expect("it ends").expect("there is space");
    let newer = stream(&running);
    drop(running);
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let running = receiver(dir.path());
    for (stream, applied) in [(sent(), APPLIED), (newer, APPLIED + 1)] {
        let from = if applied == APPLIED { ORIGIN } else { OTHER };
        let mut receiving = running.storage.incoming().begin(from.member).expect("the place is free");
        receiving.take(&stream).expect("it is whole");
        receiving.finish().expect("it is whole");
        running.storage.install(applied, HardState { commit: applied, ..BEHIND });
    }
    running.storage.cut(APPLIED + 1);
    checkpoint_behind(&running, APPLIED + 2, vec![put(70)]);
    drop(running);
    let (recovered, _running) = open_as(dir.path(), OTHER);
    assert_eq!((recovered.state.applied(), keys(&recovered.state)), (APPLIED + 2, 5));
}

/// The last completed step of an installation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Begun,
    Received,
    Renamed,
    LogBegun,
    Noted,
    GoneOn,
    Committed,
}

/// Runs the installation up to a step.
fn install_up_to(running: &Running, step: Step) {
    let sent = sent();
    if step == Step::Begun {
        let mut receiving = running.storage.incoming().begin(ORIGIN.member).expect("the place is free");
        receiving.take(&sent[..sent.len() / 2]).expect("so far it is whole");
        // Leaves the files as a killed process does.
        return std::mem::forget(receiving);
    }
    receive(running, &sent, 1 << 18).expect("it is whole");
    if step == Step::Received {
        return;
    }
    if step < Step::Noted {
        let arrived = running.storage.incoming.take();
        let (done, replaced) = crossbeam_channel::bounded(1);
        running.storage.checkpoints.send(ToCheckpoint::Replace { arrived, applied: APPLIED, done });
        replaced.recv_timeout(TIMEOUT).expect("it is replaced");
        if step == Step::LogBegun {
            let identity = running.storage.dir().root().join("identity");
            let before = std::fs::read(&identity).expect("it is there");
            let (done, begun) = crossbeam_channel::bounded(1);
            running.storage.log.send(ToLog::Restart { base: APPLIED, hard_state: BEHIND, done });
            begun.recv_timeout(TIMEOUT).expect("it is begun");
            // Restores the state before the new segment was recorded.
            std::fs::write(identity, before).expect("it can be written");
        }
        return;
    }
    running.storage.install(APPLIED, BEHIND);
    if step >= Step::GoneOn {
        running.append(2, vec![behind(APPLIED + 1)], Some(HardState { commit: APPLIED + 1, ..BEHIND }));
    }
    if step >= Step::Committed {
        checkpoint_behind(running, APPLIED + 1, vec![put(60)]);
    }
}

#[test]
fn an_installation_that_is_cut_off_anywhere_is_none_or_whole() {
    use Step::{Begun, Committed, GoneOn, LogBegun, Noted, Received, Renamed};
    for step in [Begun, Received, Renamed, LogBegun, Noted, GoneOn, Committed] {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let running = receiver(dir.path());
        install_up_to(&running, step);
        drop(running);
        // A segment that never got its name, and a database that no start uses.
        std::fs::write(dir.path().join("log/spare-begin"), [7; 5_000]).expect("a file");
        std::fs::create_dir_all(dir.path().join("incoming")).expect("a directory");
        std::fs::write(dir.path().join("incoming/data.mdb"), [7; 5_000]).expect("a file");
        // A start can be interrupted too.
        for life in 0..3 {
            let (recovered, running) = open_as(dir.path(), OTHER);
            let place = format!("{step:?}, life {life}");
            assert!(!dir.path().join("incoming").exists(), "{place}");
            let applied = recovered.state.applied();
            match step {
                Begun | Received => {
                    assert_eq!((applied, keys(&recovered.state)), (2, 1), "{place}");
                    assert_eq!(recovered.hard_state, BEFORE, "{place}");
                    assert_eq!(recovered.entries, old_log()[2..], "{place}");
                }
                Renamed => {
                    assert_eq!((applied, keys(&recovered.state)), (APPLIED, 3), "{place}");
                    // The vote from the replaced log is kept.
                    assert_eq!(recovered.hard_state, HardState { commit: APPLIED, ..BEFORE }, "{place}");
                    assert_eq!(recovered.entries, [], "{place}");
                }
                LogBegun | Noted => {
                    assert_eq!((applied, keys(&recovered.state)), (APPLIED, 3), "{place}");
                    assert_eq!(recovered.hard_state, BEHIND, "{place}");
                    assert_eq!(recovered.entries, [], "{place}");
                }
                GoneOn => {
                    assert_eq!((applied, keys(&recovered.state)), (APPLIED, 3), "{place}");
                    assert_eq!(recovered.entries, [behind(APPLIED + 1)], "{place}");
                }
                Committed => {
                    assert_eq!((applied, keys(&recovered.state)), (APPLIED + 1, 4), "{place}");
                    assert_eq!(recovered.entries, [], "{place}");
                }
            }
            drop(running);
        }
        // The member can continue from there.
        let (recovered, running) = open_as(dir.path(), OTHER);
        let next = recovered.entries.last().map_or(recovered.state.applied(), |last| last.index) + 1;
        running.append(1, vec![behind(next)], None);
        checkpoint_behind(&running, next, vec![put(next as i64)]);
        drop(running);
        let (recovered, _running) = open_as(dir.path(), OTHER);
        assert_eq!(recovered.state.applied(), next, "{step:?}");
    }
}

#[test]
fn a_log_that_was_begun_behind_a_snapshot_is_missed_when_it_is_lost() {
    for step in [Step::Noted, Step::GoneOn, Step::Committed] {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let running = receiver(dir.path());
        let before = segments::list(&dir.path().join("log")).expect("a directory");
        let (kept, path) = before.into_iter().max().expect("it has a log");
        let bytes = std::fs::read(&path).expect("a segment");
        install_up_to(&running, step);
        drop(running);
        for (_, path) in segments::list(&dir.path().join("log")).expect("a directory") {
            std::fs::remove_file(path).expect("it is there");
        }
        std::fs::write(segments::path(&dir.path().join("log"), kept), bytes).expect("a file");
        let Err(OpenError::Recover { error, .. }) = open_fresh(dir.path(), &options(), joins(OTHER)) else {
            panic!("what was acknowledged behind the snapshot is lost, and it starts");
        };
        assert!(matches!(error, RecoverError::Missing { .. }), "{step:?}: {error}");
    }
}

#[test]
fn a_snapshot_replaces_changes_that_are_not_committed() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let hours = StorageOptions { checkpoint_interval: Duration::from_secs(36_000), ..options() };
    let (_, running) = open_fresh(dir.path(), &hours, joins(OTHER)).expect("the directory is new");
    running.storage.checkpoint(checkpoint(3, vec![put(3), put(98), put(99)]));
    receive(&running, &sent(), 1 << 18).expect("it is whole");
    running.storage.install(APPLIED, BEHIND);
    running.storage.checkpoint(Checkpoint { term: BEHIND.term, ..checkpoint(APPLIED + 1, vec![put(60)]) });
    running.storage.stop();
    drop(running);
    let (recovered, _running) = open_as(dir.path(), OTHER);
    assert_eq!((recovered.state.applied(), keys(&recovered.state)), (APPLIED + 1, 4));
}

#[test]
fn what_is_no_whole_snapshot_is_refused_and_leaves_nothing() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let running = receiver(dir.path());
    let whole = sent();
    let refused = |stream: &[u8], why: &str| {
        let error = receive(&running, stream, 100).err().unwrap_or_else(|| panic!("{why}")).to_string();
        assert!(error.contains(why), "{error}");
        assert!(!dir.path().join("incoming").exists(), "{error}");
    };
    refused(b"something else", "does not start like");
    refused(&whole[..whole.len() - 1], "is incomplete");
    refused(&whole[..12], "it ends after 12 bytes");
    let mut empty = Vec::new();
    Writer::begin(&mut empty).end(&mut empty);
    refused(&empty, "it is empty");
    for at in (20..whole.len() - 512).step_by(7) {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x10;
        assert!(receive(&running, &damaged, 4096).is_err(), "{at}");
        assert!(!dir.path().join("incoming").exists());
    }
    // The snapshot belongs to one member, but another one sends it.
    let mut receiving = running.storage.incoming().begin(0xff).expect("the place is free");
    let error = receiving.take(&whole).expect_err("it is of somebody else").to_string();
    assert!(error.contains("belongs to member 00000000000000a1"), "{error}");
    drop(receiving);
    receive(&running, &whole, 4096).expect("nothing is in its way");
    running.storage.drop_snapshot();
    let (done, put_away) = mpsc::channel();
    running.storage.flush(Box::new(move |_| done.send(()).expect("somebody waits")));
    put_away.recv_timeout(TIMEOUT).expect("it ends");
    assert!(!dir.path().join("incoming").exists());
    receive(&running, &whole, 4096).expect("nothing is in its way");
}

#[test]
fn a_snapshot_finds_its_place_free_as_soon_as_the_one_before_is_installed_and_not_earlier() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let running = receiver(dir.path());
    let whole = sent();
    receive(&running, &whole, 4096).expect("it is whole");
    // The files still exist. They are deleted when `arrived` is dropped.
    let arrived = running.storage.incoming.take();
    assert!(matches!(receive(&running, &whole, 4096), Err(IncomingError::Busy)));
    drop(arrived);
    for round in 0..50 {
        receive(&running, &whole, 4096).unwrap_or_else(|error| panic!("round {round}: {error}"));
        running.storage.install(APPLIED, BEHIND);
    }
}

#[test]
fn a_long_read_of_the_checkpoint_does_not_delay_an_installation() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let running = receiver(dir.path());
    receive(&running, &sent(), 1 << 18).expect("it is whole");
    let (began, reads) = mpsc::channel();
    let (done, read) = mpsc::channel();
    let wanted = running.storage.wanted();
    running.storage.snapshot(
        move |_, _| {
            began.send(()).expect("somebody waits");
            while !wanted.must_stop() {
                std::thread::sleep(Duration::from_millis(1));
            }
            Ok(())
        },
        move |result| done.send(result).expect("somebody waits"),
    );
    reads.recv_timeout(TIMEOUT).expect("it begins");
    running.storage.install(APPLIED, BEHIND);
    let result = read.recv_timeout(TIMEOUT).expect("it ends");
    assert!(matches!(result, Err(SnapshotError::Store(StoreError::Replaced))), "{result:?}");
    // Later readers see the new data.
    stream(&running);
}
