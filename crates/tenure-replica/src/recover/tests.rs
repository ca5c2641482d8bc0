//! Restores states from valid rows, and refuses invalid ones. The tests of `wal` cover the content of logs.

use std::collections::BTreeMap;
use std::sync::Arc;

use tenure_state::applied::{AuthSettings, Change, Meta, Progress};
use tenure_state::command::{
    Command, Entry, HISTORY_FORMAT, LEASES_FORMAT, LeaseDetails, LeaseStep, LeaseTerms, NewLease,
    STRICT_FORMAT, Stamp, TIMELINE_FORMAT,
};
use tenure_state::ids::{HistoryId, LeaseId, MemberId, Nanos, Revision, RevisionAt};
use tenure_state::members::Member;
use tenure_state::record::Record;
use tenure_state::{ARCHIVED_BYTES_MAX, ARCHIVED_MAX, KEPT_BYTES_MAX, KEPT_MAX};

use super::*;
use crate::disk::merge::MergedCheckpoint;
use crate::disk::row::{OLDEST_FORMAT, encode_change, encode_format, encode_head, encode_membership};
use crate::effect::Checkpoint;
use crate::entry::EntryKind;

const ORIGIN: Origin = Origin { cluster: 1, member: 2 };
const FILE: &str = "rows";

type Stored = Vec<(Vec<u8>, Vec<u8>)>;

/// The rows of a checkpoint with two keys, written at index 5 in term 3.
fn rows() -> Stored {
    let meta = Meta {
        applied: 5,
        clock: Nanos(9),
        revision: Revision(3),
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
    let membership = Membership { voters: vec![2], ..Membership::default() };
    let mut rows = vec![
        (RowKey::Format.encode().to_vec(), encode_format(ORIGIN, OLDEST_FORMAT)),
        (RowKey::Head.encode().to_vec(), encode_head(&Head { meta, term: 3, row_count: 6 })),
        (RowKey::Membership.encode().to_vec(), encode_membership(&membership)),
    ];
    for revision in [2, 3] {
        let change = Change::Record(Arc::new(Record {
            key: format!("key-{revision}").into(),
            value: "value".into(),
            create: Revision(revision),
            at: RevisionAt { main: Revision(revision), sub: 0 },
            version: 1,
            lease: LeaseId::NONE,
        }));
        rows.push((
            RowKey::of(&change).encode().to_vec(),
            encode_change(&change).expect("it is not a deletion"),
        ));
    }
    let member = Change::Member(Member {
        id: MemberId(2),
        name: String::new(),
        peer_urls: Vec::new(),
        client_urls: Vec::new(),
        is_learner: false,
    });
    rows.push((RowKey::of(&member).encode().to_vec(), encode_change(&member).expect("it is not a deletion")));
    rows
}

fn load(rows: &Stored) -> Result<Loaded, RecoverError> {
    let mut reader = RowReader::new(ORIGIN, 1);
    for (number, (key, value)) in rows.iter().enumerate() {
        reader.row(FileOffset { file: FILE, offset: number as u64 }, key, value)?;
    }
    reader.finish(FILE)
}

fn damage(rows: &Stored) -> (u64, String) {
    match load(rows).map(|_| ()).expect_err("it is damaged") {
        RecoverError::Damaged { file, offset, what } => {
            assert_eq!(file, FILE);
            (offset, what)
        }
        other => panic!("{other}"),
    }
}

#[test]
fn rows_make_the_state_they_were_made_from() {
    let loaded = load(&rows()).expect("they are sound");
    assert_eq!((loaded.state.meta().applied, loaded.applied_term), (5, 3));
    assert_eq!(loaded.membership.voters, [2]);
    assert_eq!(loaded.state.stats().keys, 2);
    assert!(loaded.state.members().map(|member| member.id).eq([MemberId(2)]));
}

#[test]
fn no_rows_are_a_fresh_state() {
    let loaded = load(&Vec::new()).expect("they are sound");
    assert_eq!((loaded.state.meta().applied, loaded.applied_term), (0, 0));
    assert_eq!(loaded.membership, Membership::default());
}

/// Each takes the place of an older one, in the state and in the checkpoint.
#[test]
fn ended_leases_take_a_limited_number_of_rows() {
    let member = Member {
        id: MemberId(ORIGIN.member),
        name: String::new(),
        peer_urls: Vec::new(),
        client_urls: Vec::new(),
        is_learner: false,
    };
    let first = Checkpoint::first(vec![member.clone()]);
    let term = first.term;
    let membership = first.membership.clone();
    let mut merged = MergedCheckpoint::default();
    merged.add(first);
    let mut state = State::first([member]);
    state.set_slice_max(usize::MAX);
    let mut apply = |command: Command| {
        let entry = Entry::new(state.applied() + 1, term, command);
        let Progress::Done(applied) = state.apply(&entry) else { panic!("it takes one turn") };
        let membership = membership.clone();
        merged.add(Checkpoint { meta: state.meta(), term, membership, changes: applied.changes });
        state.last_ended()
    };
    let before = apply(Command::UseFormat { format: LEASES_FORMAT, history_id: None });
    let ids: Vec<LeaseId> = (1..=1000).map(LeaseId).collect();
    let plain = |id: &LeaseId| NewLease::new(LeaseTerms::new(*id, Nanos::from_secs(9)));
    let mut last = before;
    while last <= before + KEPT_MAX as u64 {
        apply(Write::grant_all(ids.iter().map(plain).collect()).into());
        last = apply(Write::RevokeAll { ids: ids.clone(), reason: String::new() }.into());
    }
    let mut rows: BTreeMap<Vec<u8>, Vec<u8>> =
        merged.rows(ORIGIN).filter_map(|(key, value)| Some((key.to_vec(), value?))).collect();
    assert_eq!(rows.len(), KEPT_MAX + 3, "and the format, the list of members, and the member");
    rows.insert(RowKey::Head.encode().to_vec(), merged.head(rows.len() as u64 + 1));
    let loaded = load(&rows.into_iter().collect()).expect("they are sound").state;
    assert_eq!((loaded.last_ended(), loaded.digest()), (last, state.digest()));
    assert!(loaded.reaches_ended(last - KEPT_MAX as u64) && !loaded.reaches_ended(before));
}

/// A state whose rows are committed to a checkpoint, and loaded again, whenever the test says so.
struct Checkpointed {
    state: State,
    merged: MergedCheckpoint,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Checkpointed {
    fn new() -> Checkpointed {
        let (name, peer_urls, client_urls) = Default::default();
        let member = Member { id: MemberId(ORIGIN.member), name, peer_urls, client_urls, is_learner: false };
        let mut merged = MergedCheckpoint::default();
        merged.add(Checkpoint::first(vec![member.clone()]));
        Checkpointed { state: State::first([member]), merged, rows: BTreeMap::new() }
    }

    /// Each entry is a second after the last one.
    fn apply(&mut self, command: impl Into<Command>) {
        let stamp = Some(Stamp { term: 1, clock: self.state.clock() + Nanos::from_secs(1) });
        let changes = self
            .state
            .apply_whole(&Entry { stamp, ..Entry::new(self.state.applied() + 1, 1, command) })
            .changes;
        let membership = Membership::of(self.state.members());
        self.merged.add(Checkpoint { meta: self.state.meta(), term: 1, membership, changes });
    }

    /// Grants a lease with each of these keys, and lets them expire.
    fn expire(&mut self, keys: impl IntoIterator<Item = Vec<String>>) {
        let lease = |(id, keys): (i64, Vec<String>)| NewLease {
            keys: keys.into_iter().map(|key| (key.into(), "".into())).collect(),
            ..NewLease::new(LeaseTerms::new(LeaseId(id), Nanos(1)))
        };
        self.apply(Write::grant_all((1..).zip(keys).map(lease).collect()));
        self.apply(Command::LeaseStep(LeaseStep { renew: Vec::new(), limit: u32::MAX, may_expire: true }));
    }

    fn reload(&mut self) {
        let merged = std::mem::take(&mut self.merged);
        for (key, value) in merged.rows(ORIGIN) {
            match value {
                Some(value) => self.rows.insert(key.to_vec(), value),
                None => self.rows.remove(&key[..]),
            };
        }
        self.rows.remove(&RowKey::Head.encode()[..]);
        self.rows.insert(RowKey::Head.encode().to_vec(), merged.head(self.rows.len() as u64 + 1));
        let loaded = load(&self.rows.clone().into_iter().collect()).expect("they are sound").state;
        assert_eq!(loaded.fingerprint(), self.state.fingerprint());
        self.state = loaded;
    }

    /// The items of the overrides before this number, newest first.
    fn items_before(&self, number: u64) -> Vec<String> {
        let overrides = self.state.ended_before(number).filter_map(|kept| kept.lease.expired_override());
        overrides.map(|(_, item)| String::from_utf8_lossy(item).into_owned()).collect()
    }
}

#[test]
fn only_newer_overrides_push_expired_overrides_out_of_the_history() {
    let mut store = Checkpointed::new();
    store.apply(Command::UseFormat { format: STRICT_FORMAT, history_id: None });
    let key = |item: &str| format!("/config-overrides/app/{item}");
    let revoked = NewLease {
        keys: vec![(key("revoked").into(), "".into())],
        ..NewLease::new(LeaseTerms::new(LeaseId(1), Nanos(1)))
    };
    store.apply(Write::grant_all(vec![revoked]));
    store.apply(Write::Revoke { id: LeaseId(1) });
    let long = "x".repeat(400);
    store.expire([
        vec![key("first")],
        vec![key(&format!(".new/{long}")), key(&long)],
        vec!["other".to_owned()],
    ]);
    let numbers_end = store.state.last_ended() + 1;
    store.expire((1..ARCHIVED_MAX).map(|number| vec![key(&number.to_string())]));
    store.expire(vec![Vec::new(); KEPT_MAX - ARCHIVED_MAX + 1]);
    store.reload();
    assert!(!store.state.reaches_ended(numbers_end - 2));
    assert_eq!(
        (store.state.ended_before(numbers_end).count(), store.items_before(numbers_end)),
        (2, vec![long.clone(), "first".into()])
    );

    store.expire(vec![Vec::new(); ARCHIVED_MAX]);
    store.reload();
    store.state.assert_invariants();
    assert_eq!(store.items_before(numbers_end), [long]);
    assert_eq!(store.items_before(u64::MAX).len(), ARCHIVED_MAX);
    assert_eq!(store.state.ended_before(u64::MAX).count(), KEPT_MAX + ARCHIVED_MAX);
}

#[test]
fn only_newer_expiries_push_expired_leases_out_and_the_timeline_survives_a_restart() {
    let mut store = Checkpointed::new();
    store.apply(Command::UseFormat { format: TIMELINE_FORMAT, history_id: None });
    store.expire([vec!["/config-overrides/app/item".to_owned()]]);
    store.expire(vec![Vec::new(); ARCHIVED_MAX + 1]);
    let ids: Vec<_> = (1..=KEPT_MAX as i64).map(LeaseId).collect();
    store.apply(Write::grant_all(
        ids.iter().map(|id| NewLease::new(LeaseTerms::new(*id, Nanos(1)))).collect(),
    ));
    store.apply(Write::RevokeAll { ids, reason: String::new() });
    store.expire([Vec::new()]);
    store.reload();
    let state = &store.state;
    state.assert_invariants();
    let expired = state.kept_after(0).filter(|kept| !kept.lease.cause.is_revoke());
    let numbers: Vec<_> = expired.map(|kept| kept.lease.number).collect();
    assert_eq!((numbers.len(), &numbers[..2]), (1 + ARCHIVED_MAX, &[2, 5][..]));
    let gaps: Vec<_> = state.timeline_gaps().iter().map(|gap| (gap.kinds[0], gap.last_ended)).collect();
    assert_eq!(gaps, [("expired", 4), ("revoked", ARCHIVED_MAX as u64 + 4)]);
    assert_eq!(state.events_after(0).count(), 2);
}

#[test]
fn large_ended_leases_are_limited_by_their_bytes_once_the_format_is_in_use() {
    let details = LeaseDetails { holder: "x".repeat((1 << 20) - 1000), ..LeaseDetails::default() };
    let large = NewLease {
        keys: vec![("/config-overrides/app/item".into(), "".into())],
        ..NewLease::new(LeaseTerms::new(LeaseId(1), Nanos(1)).with(details))
    };
    let expire = |store: &mut Checkpointed| {
        store.apply(Write::grant_all(vec![large.clone()]));
        store.apply(Command::LeaseStep(LeaseStep { renew: Vec::new(), limit: 9, may_expire: true }));
    };
    let counts = |state: &State| (state.ended_after(0).count(), state.ended_before(u64::MAX).count());
    let mut store = Checkpointed::new();
    store.apply(Command::UseFormat { format: STRICT_FORMAT, history_id: None });
    (0..82).for_each(|_| expire(&mut store));
    assert_eq!(counts(&store.state), (82, 82));
    assert!(store.state.ended_bytes() > KEPT_BYTES_MAX + ARCHIVED_BYTES_MAX);

    store.state.set_slice_max(3);
    store.apply(Command::UseFormat { format: HISTORY_FORMAT, history_id: Some(HistoryId(7)) });
    assert_eq!(counts(&store.state), (64, 80));
    expire(&mut store);
    let last = store.state.last_ended();
    let bytes = store.state.ended_bytes();
    assert!(bytes <= KEPT_BYTES_MAX + ARCHIVED_BYTES_MAX);

    store.reload();
    let state = &store.state;
    state.assert_invariants();
    assert_eq!((counts(state), state.last_ended(), state.ended_bytes()), ((64, 80), last, bytes));
    assert!(state.reaches_ended(last - 64) && !state.reaches_ended(last - 65));
    assert_eq!(state.history_id(), Some(HistoryId(7)));
}

#[test]
fn rows_without_a_member_are_damage() {
    let mut rows = rows();
    rows.pop();
    rows[1].1 = {
        let Ok(Row::Head(mut head)) = row::decode(&rows[1].0, &rows[1].1) else { panic!("it is the head") };
        head.row_count -= 1;
        encode_head(&head)
    };
    assert_eq!(damage(&rows).1, "the list of members is empty");
}

#[test]
fn a_new_cluster_is_recovered_from_its_first_checkpoint() {
    let member = |id, is_learner| Member {
        id: MemberId(id),
        name: String::new(),
        peer_urls: vec![format!("http://{id}:1")],
        client_urls: Vec::new(),
        is_learner,
    };
    let members = vec![member(2, false), member(3, false), member(4, true)];
    let first = Checkpoint::first(members.clone());
    let row_count = 3 + first.changes.len() as u64;
    let mut rows = vec![
        (RowKey::Format.encode().to_vec(), encode_format(ORIGIN, OLDEST_FORMAT)),
        (
            RowKey::Head.encode().to_vec(),
            encode_head(&Head { meta: first.meta, term: first.term, row_count }),
        ),
        (RowKey::Membership.encode().to_vec(), encode_membership(&first.membership)),
    ];
    for change in &first.changes {
        let value = encode_change(change).expect("it is not a deletion");
        rows.push((RowKey::of(change).encode().to_vec(), value));
    }
    let loaded = load(&rows).expect("they are sound");
    let log =
        LogReader::new(loaded.state.applied(), loaded.applied_term).finish("log").expect("there is none");
    let found = loaded.with(log).into_start();
    let expected = Start::fresh(members.clone());
    assert!(found.state.members().eq(&members));
    assert_eq!(found.state.digest(), expected.state.digest());
    assert_eq!((found.state.applied(), found.applied_term), (1, 1));
    assert_eq!(found.membership, expected.membership);
    assert_eq!((&found.membership.voters[..], &found.membership.learners[..]), (&[2, 3][..], &[4][..]));
    assert_eq!(found.hard_state, HardState { term: 1, vote: 0, commit: 1 });
    assert_eq!(found.hard_state, expected.hard_state);
    assert!(found.entries.is_empty());
}

#[test]
fn a_row_too_few_or_twice_or_changed_is_damage() {
    for number in 0..rows().len() {
        let mut missing = rows();
        missing.remove(number);
        damage(&missing);
        let mut twice = rows();
        twice.insert(number, twice[number].clone());
        assert_eq!(damage(&twice).0, number as u64 + 1);
        let mut changed = rows();
        changed[number].1[0] ^= 0x80;
        assert_eq!(damage(&changed).0, number as u64);
    }
}

#[test]
fn another_members_rows_are_refused() {
    let mut rows = rows();
    let found = Origin { member: 3, ..ORIGIN };
    rows[0].1 = encode_format(found, OLDEST_FORMAT);
    let expected = RecoverError::Foreign { file: FILE.into(), found, expected: ORIGIN };
    assert_eq!(load(&rows).map(|_| ()), Err(expected));
}

/// Reads a log with one segment that a member started after index 5 of term 3.
fn log(state: HardState, entries: &[LogEntry], applied: (u64, u64)) -> Result<Log, RecoverError> {
    let settings = Settings { origin: ORIGIN, segment_bytes: 4096, salt: 1 };
    let restart = Restart::new(settings, 1, 5, state, entries);
    let mut file = restart.image;
    file.resize(restart.capacity as usize, 0);
    let head = file[..wal::HEADER_BYTES as usize].to_vec();
    let segments = plan(ORIGIN, 1, vec![SegmentFile { file: "1".into(), number: 1, head }])?;
    let mut log = LogReader::new(applied.0, applied.1);
    log.segment(&segments[0], &file)?;
    log.finish("1")
}

fn entry(term: u64, index: u64) -> LogEntry {
    LogEntry { term, index, kind: EntryKind::Command, data: bytes::Bytes::new() }
}

#[test]
fn what_is_committed_never_ends_before_the_checkpoint() {
    let state = HardState { term: 3, vote: 2, commit: 4 };
    let found = log(state, &[entry(3, 6), entry(3, 7)], (6, 3)).expect("it is sound");
    assert_eq!(found.hard_state, HardState { commit: 6, ..state });
    assert_eq!(found.entries, [entry(3, 7)]);
}

#[test]
fn a_log_that_contradicts_the_checkpoint_is_refused() {
    let state = HardState { term: 4, vote: 2, commit: 6 };
    let entries = [entry(3, 6), entry(4, 7)];
    log(state, &entries, (5, 3)).expect("it goes on from there");
    log(state, &entries, (7, 4)).expect("the checkpoint is further than the log was begun at");
    log(state, &entries, (4, 3)).expect_err("entry 5 is missing");
    log(state, &entries, (6, 2)).expect_err("entry 6 is of another term");
    log(HardState { commit: 8, ..state }, &entries, (5, 3)).expect_err("entry 8 was committed");
}

#[test]
fn a_term_in_the_log_is_never_forgotten() {
    let state = HardState { term: 3, vote: 2, commit: 5 };
    let found = log(state, &[entry(3, 6), entry(7, 7)], (5, 3)).expect("it is sound");
    assert_eq!((found.hard_state.term, found.hard_state.vote), (7, 0));
}
