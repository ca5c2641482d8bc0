//! Fuzz targets for the checkpoint: its rows, the state that they make, and the LMDB file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::OnceLock;

use bytes::Bytes;
use tempfile::TempDir;
use tenure_replica::disk::checksum::crc32c;
use tenure_replica::disk::row::{self, Head, Row, RowKey};
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::Checkpoint;
use tenure_replica::membership::Membership;
use tenure_replica::recover::{FileOffset, RowReader};
use tenure_state::State;
use tenure_state::applied::{AuthRow, Change, EndCause, EndedLease, LeaseRow, Meta, Progress};
use tenure_state::command::{
    AUTH_FORMAT, Access, AuthChange, Break, Command, DeleteRange, Entry, LEASES_FORMAT, LeaseDetails,
    LeaseStep, LeaseTerms, NewLease, PasswordHash, Put, PutLease, Renewal, STRICT_FORMAT, Stamp, Write,
};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision, RevisionAt};
use tenure_state::key::KeyRange;
use tenure_state::members::Member;
use tenure_storage::fuzzing;

use crate::cursor::Cursor;

pub(crate) const ORIGIN: Origin = Origin { cluster: 7, member: 1 };
const PLACE: FileOffset<'static> = FileOffset { file: "checkpoint", offset: 0 };

/// The rows of a state in the format of the checkpoint.
pub(crate) struct Rows {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    term: u64,
}

pub(crate) fn member() -> Member {
    Member {
        id: MemberId(ORIGIN.member),
        name: "one".to_owned(),
        peer_urls: vec!["http://127.0.0.1:2380".to_owned()],
        client_urls: Vec::new(),
        is_learner: false,
    }
}

/// A new cluster with one member. A checkpoint without members would be invalid.
pub(crate) fn first() -> (State, Rows) {
    let mut rows = Rows { rows: BTreeMap::new(), term: 1 };
    rows.change(&[Change::Member(member())], 1);
    (State::first(vec![member()]), rows)
}

impl Rows {
    pub(crate) fn change(&mut self, changes: &[Change], term: u64) {
        self.term = term;
        for change in changes {
            let key = RowKey::of(change).encode().to_vec();
            match row::encode_change(change) {
                Some(value) => self.rows.insert(key, value),
                None => self.rows.remove(&key),
            };
        }
    }

    /// Checks that the rows make the same state.
    pub(crate) fn assert_same(&mut self, state: &State) {
        let membership = Membership { voters: vec![1], ..Membership::default() };
        self.put(RowKey::Format, row::encode_format(ORIGIN, row::format_of(&state.meta())));
        self.put(RowKey::Membership, row::encode_membership(&membership));
        self.rows.remove(&RowKey::Head.encode().to_vec());
        let head = Head { meta: state.meta(), term: self.term, row_count: self.rows.len() as u64 + 1 };
        self.put(RowKey::Head, row::encode_head(&head));
        let mut reader = RowReader::new(ORIGIN, 1);
        for (key, value) in &self.rows {
            reader.row(PLACE, key, value).expect("the state's own rows are sound");
        }
        let loaded = reader.finish("checkpoint").expect("the state's own rows do not contradict");
        loaded.state.assert_invariants();
        assert_eq!(loaded.state.digest(), state.digest(), "a state is the sum of its rows");
        assert_eq!(loaded.state.stats(), state.stats());
    }

    fn put(&mut self, key: RowKey, value: Vec<u8>) {
        self.rows.insert(key.encode().to_vec(), value);
    }
}

/// Applies a whole entry and updates the rows. Returns whether it was refused.
pub(crate) fn apply(state: &mut State, rows: &mut Rows, entry: &Entry) -> bool {
    let applied = state.apply_whole(entry);
    rows.change(&applied.changes, entry.term);
    applied.reply.is_err()
}

/// Rows with correct checksums are refused, or they make a valid state, which stays valid after more commands.
pub(crate) fn rows(data: &[u8]) {
    let rows = some_rows(&mut Cursor::new(data));
    let mut reader = RowReader::new(ORIGIN, 1);
    for (key, value) in &rows {
        if reader.row(PLACE, key, value).is_err() {
            return;
        }
    }
    let Ok(loaded) = reader.finish("checkpoint") else { return };
    loaded.state.assert_invariants();
    let mut mirror = Rows { rows, term: loaded.applied_term };
    let mut state = loaded.state;
    mirror.assert_same(&state);
    live_on(&mut state, &mut mirror);
}

/// Rows of a cluster with one member. They have any content, and usually correct checksums.
pub(crate) fn some_rows(cursor: &mut Cursor<'_>) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let is_sealed = !cursor.u8().is_multiple_of(8);
    let mut rows: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
    let membership = Membership { voters: vec![1], ..Membership::default() };
    rows.insert(RowKey::Format.encode().to_vec(), row::encode_format(ORIGIN, row::FORMAT));
    rows.insert(RowKey::Membership.encode().to_vec(), row::encode_membership(&membership));
    let named = Change::Member(member());
    let value = row::encode_change(&named).expect("it is there");
    rows.insert(RowKey::of(&named).encode().to_vec(), value);
    while !cursor.is_empty() && rows.len() < 64 {
        let (key, content) = raw_row(cursor);
        let value = if is_sealed { seal(&key, content) } else { content };
        same_again(&key, &value);
        rows.insert(key, value);
    }
    count(&mut rows);
    rows
}

const CHECKSUM_BYTES: usize = 4;
/// From these kinds on, leases have details, and rows are those of ended leases.
const DETAILS_FROM: u8 = 200;
const ENDED_FROM: u8 = 240;

fn some_ended(cursor: &mut Cursor<'_>) -> EndedLease {
    let terms = LeaseTerms::new(LeaseId(cursor.i64()), Nanos(cursor.u64()));
    let cause = match cursor.u8() % 3 {
        0 => EndCause::NotRenewed,
        1 => EndCause::ParentRevoked,
        _ => EndCause::Revoked { reason: "done".into() },
    };
    let lease = EndedLease::describe(LeaseRow::root(terms, Nanos(cursor.u64())), cause);
    EndedLease { number: cursor.u64(), ..lease }
}

/// The key and the value of a row, without a checksum.
fn raw_row(cursor: &mut Cursor<'_>) -> (Vec<u8>, Vec<u8>) {
    let mut content = Vec::new();
    let kind = cursor.u8();
    let key = match kind % 6 {
        _ if kind >= ENDED_FROM => {
            let lease = some_ended(cursor);
            content = row::encode_change(&Change::LeaseEnded(lease.clone().into())).expect("it is there");
            content.truncate(content.len() - CHECKSUM_BYTES);
            // The end of the row may have anything.
            content.truncate(content.len() - usize::from(cursor.u8()).min(content.len()));
            content.extend_from_slice(cursor.short());
            RowKey::of(&Change::LeaseEnded(lease.into())).encode().to_vec()
        }
        0 => {
            for _ in 0..4 {
                content.extend_from_slice(&cursor.u64().to_le_bytes());
            }
            for _ in 0..3 {
                content.extend_from_slice(&cursor.i64().to_le_bytes());
            }
            content.extend_from_slice(&cursor.u32().to_le_bytes());
            content.extend_from_slice(cursor.short());
            RowKey::Head.encode().to_vec()
        }
        1 | 2 => {
            let at = RevisionAt { main: Revision(cursor.i64()), sub: cursor.u8().into() };
            for _ in 0..3 {
                content.extend_from_slice(&cursor.i64().to_le_bytes());
            }
            let key = cursor.short();
            content.extend_from_slice(&(key.len() as u32).to_le_bytes());
            content.extend_from_slice(key);
            content.extend_from_slice(cursor.short());
            RowKey::Record(at).encode().to_vec()
        }
        3 => {
            let id = LeaseId(cursor.i64());
            for _ in 0..4 {
                content.extend_from_slice(&cursor.u64().to_le_bytes());
            }
            content.extend_from_slice(&cursor.i64().to_le_bytes());
            content.extend_from_slice(&u32::from(cursor.u8()).to_le_bytes());
            if kind >= DETAILS_FROM {
                for _ in 0..2 {
                    content.extend_from_slice(&cursor.u64().to_le_bytes());
                }
                let flags = cursor.u8();
                content.push(flags);
                for _ in 0..3 {
                    let text = cursor.short();
                    content.extend_from_slice(&(text.len() as u32).to_le_bytes());
                    content.extend_from_slice(text);
                }
                // Higher flags announce further fields.
                if flags >= 4 {
                    content.extend_from_slice(cursor.short());
                }
            }
            RowKey::Lease(id).encode().to_vec()
        }
        4 => {
            content.extend_from_slice(cursor.short());
            RowKey::Membership.encode().to_vec()
        }
        _ => {
            let key = cursor.short().to_vec();
            content.extend_from_slice(cursor.short());
            key
        }
    };
    (key, content)
}

fn seal(key: &[u8], mut content: Vec<u8>) -> Vec<u8> {
    let crc = crc32c(&[key, &content]);
    content.extend_from_slice(&crc.to_le_bytes());
    content
}

/// Corrects the row count in the head, because a fuzzer rarely guesses it.
fn count(rows: &mut BTreeMap<Vec<u8>, Vec<u8>>) {
    let row_count = rows.len() as u64;
    let key = RowKey::Head.encode().to_vec();
    if let Some(value) = rows.get_mut(&key)
        && let Ok(Row::Head(head)) = row::decode(&key, value)
    {
        *value = row::encode_head(&Head { row_count, ..head });
    }
}

/// Checks that a decoded row encodes to the same bytes.
fn same_again(key: &[u8], value: &[u8]) {
    let Ok(row) = row::decode(key, value) else { return };
    let again = match row {
        Row::Format { format, origin } => row::encode_format(origin, format),
        Row::Head(head) => row::encode_head(&head),
        Row::Membership(membership) => row::encode_membership(&membership),
        Row::Record(record) => row::encode_change(&Change::Record(record.into())).expect("it is there"),
        Row::Lease(lease) => row::encode_change(&Change::Lease(lease)).expect("it is there"),
        Row::Member(member) => row::encode_change(&Change::Member(member)).expect("it is there"),
        Row::MemberGone(id) => row::encode_change(&Change::MemberGone(id)).expect("it is there"),
        Row::Installed => row::encode_installed(),
        Row::LeaseEnded(lease) => row::encode_change(&Change::LeaseEnded(lease.into())).expect("it is there"),
        Row::Archived(lease) => row::encode_change(&Change::Archived(lease.into())).expect("it is there"),
        Row::Event(event) => row::encode_change(&Change::Event(event)).expect("it is there"),
        Row::Receipt(receipt) => row::encode_change(&Change::Receipt(receipt)).expect("it is there"),
        Row::User(user) => row::encode_change(&Change::Auth(AuthRow::User(user))).expect("it is there"),
        Row::Role(role) => row::encode_change(&Change::Auth(AuthRow::Role(role))).expect("it is there"),
        Row::Token(token) => row::encode_change(&Change::Auth(AuthRow::Token(token))).expect("it is there"),
    };
    assert_eq!(again, value);
    let row_key = RowKey::decode(key).expect("the row was decoded by it");
    assert_eq!(row_key.encode().to_vec(), key);
}

/// Applies one command of each kind. At the end, all leases expire and all keys are deleted.
fn live_on(state: &mut State, rows: &mut Rows) {
    let everything = || KeyRange::From(Bytes::from_static(&[0]));
    let soon = Nanos(state.clock().0.saturating_add(1));
    let leases = state.leases();
    let put = |lease: LeaseId| {
        let value = Some("v".into());
        Command::from(Write::put(Put { key: "k".into(), value, lease: PutLease::Set(lease), prev: true }))
    };
    let step = |renew| Command::LeaseStep(LeaseStep { renew, limit: 100, may_expire: true });
    let mut all = leases.clone();
    all.sort_unstable();
    let mut commands = vec![(None, put(LeaseId::NONE))];
    commands.extend(leases.first().map(|lease| (None, put(*lease))));
    commands.push((Some(soon), step(all.clone())));
    commands.push((None, Command::UseFormat { format: LEASES_FORMAT, history_id: None }));
    let details = LeaseDetails { resource: "r".into(), grace: Nanos(1), ..LeaseDetails::default() };
    let new = NewLease::new(LeaseTerms::new(LeaseId(0x7e57), Nanos(9)).with(details));
    commands.push((Some(soon), Write::grant_all(vec![new]).into()));
    let renewal = Renewal { ids: all, ttl: Some(Nanos(7)), at_least: Nanos(1) };
    commands.push((Some(soon), Write::renew(renewal).into()));
    let some = leases.iter().copied().step_by(2).collect();
    commands.push((None, Write::RevokeAll { ids: some, reason: "done".into() }.into()));
    commands.push((None, Command::UseFormat { format: AUTH_FORMAT, history_id: None }));
    let name = || "ann".to_owned();
    let role = || "staff".to_owned();
    for change in [
        AuthChange::AddUser { name: name(), password: Some(PasswordHash("x".into())) },
        AuthChange::AddRole { name: role() },
        AuthChange::GrantRole { user: name(), role: role() },
        AuthChange::GrantPermission { role: role(), range: everything(), access: Access::Read },
        AuthChange::DeleteUser { name: name() },
    ] {
        commands.push((None, Write::Auth(change).into()));
    }
    commands.push((None, Command::UseFormat { format: STRICT_FORMAT, history_id: None }));
    commands.extend(strict_writes(state).into_iter().map(|write| (Some(soon), write.into())));
    commands.push((None, Write::compact(state.revision()).into()));
    commands.push((None, Command::Scrub { limit: 3 }));
    commands.push((None, Command::Scrub { limit: 1000 }));
    commands.push((Some(Nanos(u64::MAX - 1)), step(Vec::new())));
    let delete = Write::DeleteRange(DeleteRange { range: everything(), prev: true });
    commands.push((None, delete.into()));
    for (clock, command) in commands {
        let Some(index) = state.applied().checked_add(1) else { return };
        let stamp = clock.map(|clock| Stamp { term: 1, clock });
        let entry = Entry { stamp, ..Entry::new(index, 1, command) };
        apply(state, rows, &entry);
        state.assert_invariants();
    }
    rows.assert_same(state);
}

/// The writes of [`STRICT_FORMAT`].
fn strict_writes(state: &State) -> Vec<Write> {
    let allow = |is_allowed| Write::AllowCaches { prefix: "k".into(), is_allowed };
    let cache = |id: i64| {
        let details = LeaseDetails {
            renewal_id: LeaseId(-id),
            cache_prefix: Some(b"k"[..].into()),
            ..LeaseDetails::default()
        };
        NewLease::new(LeaseTerms::new(LeaseId(id), Nanos(9)).with(details))
    };
    // The claim follows one or two puts.
    let break_claim = |later| {
        let token = Revision(state.revision().0 + later);
        Write::Break(Break {
            resource: "r".into(),
            lease: LeaseId(0x7e57),
            token,
            reason: "stuck".into(),
            reason_lease: LeaseId::NONE,
        })
    };
    vec![
        allow(true),
        Write::grant_all(vec![cache(0xca1), cache(0xca2)]),
        Write::Release {
            ids: vec![LeaseId(0xca1)],
            reason: String::new(),
            renewal_ids: vec![LeaseId(-0xca1)],
        },
        break_claim(2),
        break_claim(3),
        allow(false),
    ]
}

/// If our own reader accepts a file, LMDB reads the same rows from it. No file makes either of them panic.
pub(crate) fn file(data: &[u8]) {
    static BASE: OnceLock<Vec<u8>> = OnceLock::new();
    let base = BASE.get_or_init(sound_file);
    let mut cursor = Cursor::new(data);
    let mut bytes = base.clone();
    match cursor.u8() {
        0 => bytes = cursor.rest().to_vec(),
        1 => bytes.truncate(cursor.u32() as usize),
        _ => {
            while !cursor.is_empty() {
                change(&mut cursor, &mut bytes);
            }
        }
    }
    let dir = scratch();
    let path = dir.join("data.mdb");
    std::fs::write(&path, &bytes).expect("the scratch directory can be written");
    let _ = std::fs::remove_file(dir.join("lock.mdb"));
    let Some(walked) = fuzzing::walk_checkpoint(&path) else { return };
    if let Some(read) = fuzzing::read_checkpoint(&dir) {
        assert_eq!(walked, read, "our own reader and LMDB see different rows");
    }
}

const PAGE_BYTES: usize = 4096;

/// Changes a few bytes of one page.
fn change(cursor: &mut Cursor<'_>, bytes: &mut [u8]) {
    let page = usize::from(cursor.u8()) % (bytes.len() / PAGE_BYTES).max(1) * PAGE_BYTES;
    let at = page + usize::from(cursor.u16()) % PAGE_BYTES;
    let len = 1 + usize::from(cursor.u8() % 8);
    let new = cursor.take(len);
    if let Some(place) = bytes.get_mut(at..at + new.len()) {
        place.copy_from_slice(new);
    }
}

/// A directory for each thread, because tests run in parallel.
pub(crate) fn scratch() -> PathBuf {
    thread_local! {
        static DIR: TempDir = {
            let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
            dir.expect("a scratch directory can be made")
        };
    }
    DIR.with(|dir| dir.path().to_owned())
}

/// A valid file with branch pages, long values and free pages.
fn sound_file() -> Vec<u8> {
    let dir = tempfile::tempdir().expect("a scratch directory can be made");
    let mut state = State::first(vec![member()]);
    let mut commits = Vec::new();
    let mut index = state.applied();
    let mut commit = |commands: Vec<Command>| {
        let mut changes = vec![Change::Member(member())];
        for command in commands {
            index += 1;
            let Progress::Done(applied) = state.apply(&Entry::new(index, 1, command)) else {
                unreachable!("it is small")
            };
            changes.extend(applied.changes);
        }
        let membership = Membership { voters: vec![1], ..Membership::default() };
        let meta: Meta = state.meta();
        commits.push(Checkpoint { meta, term: 1, membership, changes });
    };
    let put = |number: usize, bytes: usize| {
        let key = format!("key-{number:04}").into();
        let value = Some(vec![b'v'; bytes].into());
        Command::from(Write::put(Put { key, value, lease: PutLease::Set(LeaseId::NONE), prev: false }))
    };
    commit((0..120).map(|number| put(number, 100)).collect());
    commit(vec![put(3, 5_000), put(4, 9_000)]);
    commit((0..60).map(|number| put(number, 10)).collect());
    commit(vec![Write::compact(Revision(150)).into(), Command::Scrub { limit: 1000 }]);
    fuzzing::write_checkpoint(dir.path(), ORIGIN, &commits);
    std::fs::read(dir.path().join("data.mdb")).expect("it was just written")
}
