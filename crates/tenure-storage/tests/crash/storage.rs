//! A storage whose entries are determined by their index, so that tests can check what a start returns.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use bytes::Bytes;
use tenure_replica::Input;
use tenure_replica::disk::row::{self, Head, RowKey};
use tenure_replica::disk::snapshot::Writer;
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::{Append, Checkpoint, HardState};
use tenure_replica::entry::{EntryKind, LogEntry};
use tenure_replica::membership::Membership;
use tenure_replica::recover::Recovered;
use tenure_state::applied::{AuthSettings, Change, Meta};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision, RevisionAt};
use tenure_state::members::Member;
use tenure_state::record::Record;
use tenure_storage::{Fresh, OpenError, Storage, StorageOptions, Tell, Timings};

pub const ORIGIN: Origin = Origin { cluster: 0xc1, member: 0xa1 };
const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Running {
    pub storage: Storage,
    told: mpsc::Receiver<Input>,
}

pub fn open(root: &Path, options: &StorageOptions) -> Result<(Recovered, Running), OpenError> {
    let (sender, told) = mpsc::channel();
    let sender = Mutex::new(sender);
    let tell: Tell = Arc::new(move |input| {
        let _ = sender.lock().expect("nobody panics with it").send(input);
    });
    // Its log starts with the first entry.
    let joins = Fresh { origin: ORIGIN, members: Vec::new() };
    let (recovered, storage) =
        Storage::open(root, options, Some(joins), tell, Timings::default(), &mut |_| {})?;
    Ok((recovered, Running { storage, told }))
}

impl Running {
    pub fn wait(&self, mut until: impl FnMut(&Input) -> bool) {
        while !until(&self.told.recv_timeout(TIMEOUT).expect("the storage answers")) {}
    }

    /// Appends entries and waits until they are durable.
    pub fn append(&self, append: Append) {
        let batch = append.batch;
        self.storage.append(append);
        self.wait(|input| matches!(input, Input::Appended { batch: done } if *done == batch));
    }

    /// Writes a checkpoint and waits until it is durable.
    pub fn checkpoint(&self, applied: u64) {
        self.storage.checkpoint(checkpoint(applied));
        self.wait(|input| matches!(input, Input::Checkpointed { applied: done } if *done == applied));
    }
}

/// The entry at this index, which is always the same. Some are larger than a sector, some are smaller.
pub fn entry(index: u64) -> LogEntry {
    let length = (index * 37 % 11) as usize * 60;
    LogEntry {
        term: 1 + index / 70,
        index,
        kind: EntryKind::Command,
        data: Bytes::from(vec![index as u8; length]),
    }
}

pub fn vote(index: u64) -> HardState {
    HardState { term: entry(index).term, vote: ORIGIN.member, commit: index.saturating_sub(3) }
}

/// The checkpoint at this index. It has one key for each entry so far.
fn checkpoint(applied: u64) -> Checkpoint {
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
    // Writes all records again, so that a commit changes many pages.
    let records = (1..=applied).map(|index| Change::Record(Arc::new(record(index))));
    let member = Member {
        id: MemberId(ORIGIN.member),
        name: "one".into(),
        peer_urls: vec!["http://127.0.0.1:2380".into()],
        client_urls: Vec::new(),
        is_learner: false,
    };
    let changes = records.chain([Change::Member(member)]).collect();
    let membership = Membership { voters: vec![ORIGIN.member], ..Membership::default() };
    Checkpoint { meta, term: entry(applied).term, membership, changes }
}

/// A snapshot of such a checkpoint, as another member sends it.
pub fn sent_by(member: u64, applied: u64) -> Vec<u8> {
    let Checkpoint { meta, term, membership, changes } = checkpoint(applied);
    let head = Head { meta, term, row_count: 3 + changes.len() as u64 };
    let mut out = Vec::new();
    let mut writer = Writer::begin(&mut out);
    let mut row = |key: RowKey, value: &[u8]| writer.row(&key.encode(), value, &mut out);
    row(RowKey::Format, &row::encode_format(Origin { member, ..ORIGIN }, row::OLDEST_FORMAT));
    row(RowKey::Head, &row::encode_head(&head));
    row(RowKey::Membership, &row::encode_membership(&membership));
    for change in &changes {
        row(RowKey::of(change), &row::encode_change(change).expect("it is there"));
    }
    writer.end(&mut out);
    out
}

fn record(index: u64) -> Record {
    Record {
        key: format!("key-{index}").into(),
        value: vec![index as u8; 90].into(),
        create: Revision(index as i64 + 1),
        at: RevisionAt { main: Revision(index as i64 + 1), sub: 0 },
        version: 1,
        lease: LeaseId::NONE,
    }
}

/// Returns the last recovered index. Panics if the content differs from what was written up to there.
pub fn judge(recovered: &Recovered) -> u64 {
    let applied = recovered.state.meta().applied;
    assert_eq!(recovered.state.stats().records, applied, "rows of the checkpoint at {applied}");
    if applied > 0 {
        assert_eq!(recovered.applied_term, entry(applied).term);
    }
    let mut last = applied;
    for found in &recovered.entries {
        last += 1;
        assert_eq!(found, &entry(last), "behind the checkpoint at {applied}");
    }
    last
}

/// A directory in memory if possible, because a test creates thousands of small directories.
pub fn scratch() -> tempfile::TempDir {
    let memory = PathBuf::from("/dev/shm");
    let dir = if memory.is_dir() { tempfile::tempdir_in(&memory) } else { tempfile::tempdir() };
    dir.or_else(|_| tempfile::tempdir()).expect("a place for temporary files")
}
