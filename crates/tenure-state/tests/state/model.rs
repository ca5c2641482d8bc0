//! Applies random commands and compares all replies, events and revisions with a simple model of the same rules.
//!
//! Two more states get the same commands. One does as little as possible in each turn. The other is rebuilt from the rows of a checkpoint
//! halfway. All of them must stay equal.

mod forecast;
mod naive;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use tenure_state::applied::{
    Applied, AuthRow, Change, EndedLease, LeaseRow, Progress, Reply, Role, Token, User,
};
use tenure_state::claim::resource_of;
use tenure_state::command::{
    Access, Alarm, AlarmAction, AuthChange, Break, Command, Compare, CompareResult, CompareTarget,
    DeleteRange, Entry, Exit, LeaseDetails, LeaseStep, LeaseTerms, MemberChange, NewLease, Op, Put, PutLease,
    Range, Renewal, Sort, SortOrder, SortTarget, Stamp, Txn, Valid, Write,
};
use tenure_state::ids::{LeaseId, MemberId, Nanos, ReleaseHash, Revision, RevisionAt};
use tenure_state::key::KeyRange;
use tenure_state::lease::Group;
use tenure_state::members::Member;
use tenure_state::record::{Event, Record};
use tenure_state::refusal::Refusal;
use tenure_state::{FIRST_POSITION, HashKv, State, range};

use self::naive::Model;
use self::naive::leases::{claim_of, lease_cost};
use self::naive::permission::Permissions;

/// The length of a run: enough to grant, use, renew and end leases.
const COMMANDS_MAX: usize = 60;

/// Compact revisions near this one are relative to the current revision.
const BACK_FROM: i64 = 1000;

#[derive(Clone, Debug)]
struct Step {
    command: Command,
    /// How far the lease clock advances before a lease command.
    elapsed: Nanos,
    /// Whether a lease command has the stamp of another term.
    stale: bool,
    /// Whether grants of existing leases have the same fields.
    again: bool,
    quota_bytes: u64,
    /// Reads to compare after the command.
    reads: Vec<Range>,
    read_txn: Vec<Range>,
}

/// The rows of a checkpoint, as the checkpoint thread stores them.
#[derive(Clone, Default)]
struct Rows {
    records: BTreeMap<RevisionAt, Arc<Record>>,
    leases: BTreeMap<LeaseId, LeaseRow>,
    /// By their numbers.
    ended: BTreeMap<u64, Arc<EndedLease>>,
    /// `None` if the member was removed.
    members: BTreeMap<MemberId, Option<Member>>,
    users: BTreeMap<u64, User>,
    roles: BTreeMap<u64, Role>,
    tokens: BTreeMap<u64, Token>,
}

impl Rows {
    fn fold(&mut self, changes: &[Change]) {
        for change in changes {
            match change {
                Change::Record(record) => {
                    self.records.insert(record.at, Arc::clone(record));
                }
                Change::RecordGone(at) => {
                    assert!(self.records.remove(at).is_some(), "only what was stored goes");
                }
                Change::Lease(row) => {
                    self.leases.insert(row.terms.id, row.clone());
                }
                Change::LeaseGone(id) => {
                    assert!(self.leases.remove(id).is_some(), "only what was stored goes");
                }
                Change::LeaseEnded(lease) => {
                    let before = self.ended.insert(lease.number, Arc::clone(lease));
                    assert_eq!(before, None, "a number is given once");
                }
                Change::Receipt(_) => panic!("no write has an ID"),
                Change::Event(_) | Change::EventGone(_) => panic!("the format has no timeline"),
                Change::Archived(_) | Change::ArchivedGone(_) | Change::EndedGone(_) => {
                    panic!("no run ends so many leases")
                }
                Change::Member(member) => {
                    self.members.insert(member.id, Some(member.clone()));
                }
                Change::MemberGone(id) => {
                    assert!(self.members.insert(*id, None).is_some(), "only what was stored goes");
                }
                Change::Auth(AuthRow::User(user)) => drop(self.users.insert(user.id, user.clone())),
                Change::Auth(AuthRow::Role(role)) => drop(self.roles.insert(role.id, role.clone())),
                Change::Auth(AuthRow::Token(token)) => drop(self.tokens.insert(token.id(), token.clone())),
                Change::Auth(AuthRow::TokenGone(id)) => drop(self.tokens.remove(id)),
                Change::Auth(AuthRow::UserGone(_) | AuthRow::RoleGone(_)) => panic!("none are deleted"),
            }
        }
    }

    fn load(&self, state: &State) -> State {
        let mut loader = State::load(state.meta());
        // In descending order, so that children come before their parents.
        for row in self.leases.values().rev() {
            loader.lease(row.clone());
        }
        for record in self.records.values() {
            loader.record(Record::clone(record));
        }
        for lease in self.ended.values().rev() {
            loader.ended_lease(EndedLease::clone(lease));
        }
        for (id, member) in &self.members {
            match member {
                Some(member) => loader.member(member.clone()),
                None => loader.member_gone(*id),
            }
        }
        self.users.values().cloned().for_each(|user| loader.user(user));
        self.roles.values().cloned().for_each(|role| loader.role(role));
        self.tokens.values().cloned().for_each(|token| loader.token(token));
        loader.finish().expect("the rows of a sound state load")
    }
}

fn apply(state: &mut State, entry: &Entry) -> Applied {
    let before = (state.revision(), state.stats(), state.meta());
    let mut progress = state.apply(entry);
    loop {
        match progress {
            Progress::Done(applied) => return applied,
            Progress::Unfinished => {
                assert_eq!(before, (state.revision(), state.stats(), state.meta()));
                progress = state.resume();
            }
        }
    }
}

/// Applies an entry in turns of one key. Checks after each turn that nothing is visible yet.
fn apply_sliced(state: &mut State, entry: &Entry, model: &Model) -> Applied {
    let stats = state.stats();
    let is_grant = matches!(entry.command, Command::Write(Write::GrantAll(_)));
    let mut progress = state.apply(entry);
    loop {
        match progress {
            Progress::Done(applied) => return applied,
            Progress::Unfinished => {
                state.assert_invariants();
                assert_eq!(state.stats(), stats, "nothing is counted yet");
                let now = state.range(&everything(0)).expect("the present can be read");
                assert!(now.records.iter().eq(model.at(model.revision()).values()), "nothing is seen yet");
                for id in model.leases.keys() {
                    assert!(state.lease(*id).is_some() || (state.is_changing_leases() && !is_grant));
                    assert_eq!(state.lease_keys(*id), model.lease_keys(*id));
                }
                assert_eq!(events_from(state, model.revision() + 1), Ok(Vec::new()));
                progress = state.resume();
            }
        }
    }
}

/// The events of all revisions from this one on.
pub fn events_from(state: &State, revision: i64) -> Result<Vec<Event>, Refusal> {
    let records = state.history(RevisionAt { main: Revision(revision), sub: 0 })?;
    Ok(records.map(|record| state.event_of(record)).collect())
}

fn everything(revision: i64) -> Range {
    Range {
        range: KeyRange::From(Bytes::from_static(b"\0")),
        revision,
        limit: 0,
        sort: Sort::default(),
        keys_only: false,
        count_only: false,
        mod_min: 0,
        mod_max: 0,
        create_min: 0,
        create_max: 0,
    }
}

/// The entry that a leader would propose now.
fn entry(step: &Step, model: &Model, index: u64, term: u64) -> Entry {
    let stamp = Stamp { term: if step.stale { term - 1 } else { term }, clock: model.clock + step.elapsed };
    let stamp = match &step.command {
        Command::Write(Write::Grant(_) | Write::GrantAll(_) | Write::Renew(_)) | Command::LeaseStep(_) => {
            Some(stamp)
        }
        Command::TakeOver { .. } => Some(Stamp { clock: Nanos::ZERO, ..stamp }),
        _ => None,
    };
    let command = match step.command.clone() {
        Command::Write(Write::Compact { revision: Revision(revision), .. }) if revision > BACK_FROM / 2 => {
            Write::compact(Revision(model.revision() + revision - BACK_FROM)).into()
        }
        Command::Write(Write::GrantAll(leases)) if step.again => {
            let mut leases: Vec<_> = leases.into_iter().map(Valid::into_inner).collect();
            for lease in &mut leases {
                if let Some(row) = model.leases.get(&lease.terms.id) {
                    let details = LeaseDetails { broken: None, ..row.terms.details().clone() };
                    let claim = claim_of(row.terms.id, &details.resource);
                    lease.keys.retain(|(key, _)| *key != claim && !row.terms.is_cache());
                    lease.terms = row.terms.clone().with(details);
                }
            }
            Write::grant_all(leases).into()
        }
        // Random values would rarely name a claim.
        Command::Write(Write::Break(claim)) if claim.token == Revision::ZERO => {
            let existing = model.at(model.revision()).values().find_map(|record| {
                let resource = resource_of(&record.key, record.lease)?;
                Some(Break { resource, lease: record.lease, token: record.create, ..claim.clone() })
            });
            Write::Break(existing.unwrap_or(claim)).into()
        }
        command => command,
    };
    let unix_ms = 1000 * index;
    Entry { quota_bytes: step.quota_bytes, stamp, unix_ms, ..Entry::new(index, term, command) }
}

/// Who may do what in a run, and who asks.
#[derive(Clone, Debug)]
struct Login {
    /// The permissions of `ann`.
    permissions: Permissions,
    /// The user of each step, in turn.
    users: Vec<Option<&'static str>>,
}

/// The changes after which users must log in.
fn require_login(permissions: &Permissions) -> Vec<AuthChange> {
    let name = |name: &str| name.to_string();
    let mut changes = vec![
        AuthChange::AddUser { name: name("root"), password: None },
        AuthChange::GrantRole { user: name("root"), role: name("root") },
        AuthChange::AddUser { name: name("ann"), password: None },
    ];
    // One role for each permission.
    for (number, (range, access)) in permissions.iter().enumerate() {
        let role = || number.to_string();
        changes.push(AuthChange::AddRole { name: role() });
        changes.push(AuthChange::GrantPermission { role: role(), range: range.clone(), access: *access });
        changes.push(AuthChange::GrantRole { user: name("ann"), role: role() });
    }
    changes.push(AuthChange::Enable);
    changes
}

fn run(steps: &[Step], split: usize, login: Option<&Login>) {
    let mut model = Model::new();
    let mut state = State::first(model.members.values().cloned());
    let mut sliced = State::first(model.members.values().cloned());
    sliced.set_slice_max(1);
    let mut rebuilt: Option<State> = None;
    let first = model.members.iter().map(|(id, member)| (*id, Some(member.clone())));
    let mut rows = Rows { members: first.collect(), ..Rows::default() };
    let mut log = Vec::new();
    let first = State::first(model.members.values().cloned());
    if let Some(Login { permissions, .. }) = login {
        for change in require_login(permissions) {
            let entry = Entry::new(state.applied() + 1, 5, Write::Auth(change));
            assert_eq!(apply(&mut sliced, &entry).reply, Ok(Reply::Auth { revision: Revision(1) }));
            rows.fold(&apply(&mut state, &entry).changes);
            log.push(forecast::Logged::new(entry, None));
        }
        model.permissions = Some(permissions.clone());
    }
    let (first_index, auth_bytes) = (state.applied() + 1, state.stats().logical_bytes);
    let mut fingerprints = Fingerprints::default();
    fingerprints.see(&state);
    for (index, step) in steps.iter().enumerate() {
        if index == split {
            rebuilt = Some(rows.load(&state));
        }
        let user = login.and_then(|login| login.users[index % login.users.len()]);
        let entry = entry(step, &model, first_index + index as u64, 5);
        let entry = Entry { user: user.map(Into::into), ..entry };
        let revision_before = model.revision();
        let slices = apply_sliced(&mut sliced, &entry, &model);
        let mut expected = model.apply(&entry, state.stats().logical_bytes);
        let applied = apply(&mut state, &entry);
        if let (Ok(Reply::Scrub { more }), Ok(Reply::Scrub { more: answered })) =
            (&mut expected, &applied.reply)
        {
            // The model does not scrub.
            *more = *answered;
        }
        assert_eq!(applied.reply, expected, "the answer to {entry:?}");
        let events: Vec<_> = (revision_before..model.revision())
            .flat_map(|revision| &model.events[revision as usize])
            .collect();
        assert!(applied.events.iter().eq(events), "the events of {entry:?}");
        assert_eq!((&slices.reply, &slices.events), (&applied.reply, &applied.events));
        assert_eq!(slices.changes, applied.changes);
        assert!(applied.ended.iter().map(|lease| &**lease).eq(&model.ended), "the ends by {entry:?}");
        assert_eq!(slices.awaited, applied.awaited);
        for known in state.cache_prefixes() {
            let is_changed = applied.events.iter().any(|event| event.record.key.starts_with(&known.prefix));
            assert!(!is_changed || applied.awaited.of(&state).any(|awaited| awaited == known), "{entry:?}");
        }
        if let Some(rebuilt) = &mut rebuilt {
            let again = apply(rebuilt, &entry);
            assert_eq!((again.reply, again.events), (applied.reply.clone(), applied.events.clone()));
            assert_eq!(again.changes, applied.changes);
            assert_eq!(rebuilt.fingerprint(), state.fingerprint());
        }
        rows.fold(&applied.changes);
        state.assert_invariants();
        assert_eq!(state.meta().applied, entry.index);
        compare(&state, &model, step);
        if let Ok(Reply::Scrub { more: false }) = &applied.reply {
            compare_scrubbed(&state, &model, auth_bytes);
        }
        let loaded = rows.load(&state);
        loaded.assert_invariants();
        assert_eq!(loaded.digest(), state.digest(), "rows hold everything");
        assert_eq!(loaded.meta(), state.meta());
        assert_eq!(sliced.digest(), state.digest(), "slices change nothing");
        for other in [&loaded, &sliced, &state] {
            fingerprints.see(other);
        }
        log.push(forecast::Logged::new(entry, applied.reply.as_ref().ok()));
    }
    forecast::check(first, &log);
    compare_past(&state, &model);
    if let Some(rebuilt) = rebuilt {
        assert_eq!(rebuilt.digest(), state.digest(), "a rebuilt state stays equal");
        compare_past(&rebuilt, &model);
    }
}

/// Checks that two states have the same fingerprint only if they have the same digest, and the other way round.
#[derive(Default)]
struct Fingerprints {
    of: BTreeMap<u64, u64>,
    digests: BTreeMap<u64, u64>,
}

impl Fingerprints {
    fn see(&mut self, state: &State) {
        let (digest, fingerprint) = (state.digest(), state.fingerprint());
        assert_eq!(*self.of.entry(digest).or_insert(fingerprint), fingerprint, "equal states");
        assert_eq!(*self.digests.entry(fingerprint).or_insert(digest), digest, "different states");
    }
}

fn compare(state: &State, model: &Model, step: &Step) {
    assert_eq!(state.revision().0, model.revision());
    assert_eq!(state.compacted().0, model.compacted);
    assert_eq!(state.clock(), model.clock);
    assert!(state.members().eq(model.members.values()));
    assert_eq!(state.stats().keys, model.at(model.revision()).len() as u64);
    for read in &step.reads {
        let answer = state.range(read);
        assert_eq!(answer, model.range(read), "{read:?}");
        if let Ok(answer) = answer {
            let (records, more) = range::finish(paged(state, read), read);
            assert_eq!((records, more, range::shown(read)), (answer.records, answer.more, answer.shown));
        }
    }
    let reads = Txn {
        compare: Vec::new(),
        success: step.read_txn.iter().cloned().map(Op::Range).collect(),
        failure: Vec::new(),
    };
    assert_eq!(state.read_txn(&reads), model.read_txn(&reads), "{reads:?}");
    assert_eq!((state.format(), state.led_since()), (model.format, model.led_since));
    assert!(state.cache_prefixes().iter().eq(model.prefixes.values()));
    compare_leases(state, model);
}

fn compare_leases(state: &State, model: &Model) {
    assert!(state.ended_after(0).map(|lease| &**lease).eq(&model.kept));
    assert!(state.ended_before(u64::MAX).map(|kept| &*kept.lease).eq(model.kept.iter().rev()));
    assert_eq!(state.last_ended(), FIRST_POSITION + model.kept.len() as u64);
    assert_eq!(state.lease_count(), model.leases.len());
    let mut order: Vec<_> = model.leases.values().map(|lease| (lease.deadline, lease.terms.id)).collect();
    order.sort();
    assert_eq!(state.leases(), order.iter().map(|(_, id)| *id).collect::<Vec<_>>());
    let check_group = |group, has: &dyn Fn(&LeaseTerms) -> bool| {
        for last in model.leases.keys().copied().map(Some).chain([None]) {
            let expected = model.leases.iter().filter(|(id, row)| Some(**id) > last && has(&row.terms));
            assert!(
                state.lease_group(group, last).eq(expected.map(|(id, _)| *id)),
                "{group:?} after {last:?}"
            );
        }
    };
    let claims = |id| model.lease_keys(id).into_iter().filter(move |key| resource_of(key, id).is_some());
    check_group(Group::All, &|_| true);
    check_group(Group::Claiming, &|terms| claims(terms.id).next().is_some());
    check_group(Group::LateOrPending, &|terms| {
        !terms.details().grace.is_zero() || !terms.details().resource.is_empty()
    });
    let mut resources = std::collections::BTreeMap::<_, usize>::new();
    for resource in model.leases.keys().flat_map(|id| claims(*id).filter_map(|key| resource_of(&key, *id))) {
        *resources.entry(resource).or_default() += 1;
    }
    assert!(state.resources().by_name("".into()).eq(resources.keys()));
    let mut contended: Vec<_> = resources.iter().map(|(resource, count)| (*count, resource)).collect();
    contended.retain(|(count, _)| *count > 1);
    contended.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
    assert!(state.resources().contended(usize::MAX, "".into()).eq(contended));
    for (id, row) in &model.leases {
        let holder = &row.terms.details().holder;
        check_group(Group::Holder(holder), &|terms| !holder.is_empty() && terms.details().holder == *holder);
        check_group(Group::Children(*id), &|terms| terms.parent == *id);
        assert!(claims(*id).eq(state.lease_claims_page(*id, None, usize::MAX)));
        assert_eq!(state.lease(*id).as_ref(), Some(row));
        let keys = model.lease_keys(*id);
        assert_eq!(state.lease_keys(*id), keys);
        assert!(keys.iter().all(|key| state.key(key).is_some_and(|record| record.lease == *id)));
        assert_eq!(state.lease_timing(*id).as_ref(), Some(model.timing(*id)));
        for other in model.leases.keys() {
            let is_below = model.above(row.terms.parent).iter().any(|above| above.terms.id == *other);
            assert_eq!(state.is_lease_below(*id, *other), is_below);
        }
        for prefix in ["a", "a/", "c"].map(str::as_bytes) {
            let has_key = keys.iter().any(|key| key.starts_with(prefix));
            assert_eq!(state.sees_key_with(Some("root"), *id, prefix), has_key);
        }
    }
}

/// Reads a range in pages, without finishing it.
fn paged(state: &State, read: &Range) -> Vec<Arc<Record>> {
    let at = if read.revision > 0 { Revision(read.revision) } else { state.revision() };
    let (mut from, mut records) = (None, Vec::new());
    loop {
        let left = range::needed(read).saturating_sub(records.len()).min(2);
        if left == 0 {
            return records;
        }
        let page = state.range_page(&read.range, from.as_ref(), at, left).expect("it may be read");
        records.extend(page.records);
        from = page.next;
        if from.is_none() {
            return records;
        }
    }
}

/// Compares the records that are left after all scrubs, and their count.
fn compare_scrubbed(state: &State, model: &Model, auth_bytes: u64) {
    let kept = model.kept();
    let record_bytes = |record: &Arc<Record>| 128 + record.key.len() as u64 + record.value.len() as u64;
    let lease_bytes = model.leases.values().map(|row| lease_cost(&row.terms)).sum::<u64>();
    let bytes = kept.iter().map(record_bytes).sum::<u64>() + lease_bytes + auth_bytes;
    assert_eq!(state.stats().records, kept.len() as u64);
    assert_eq!(state.stats().logical_bytes, bytes);
}

/// Compares reads at all revisions that can be read, and the history from each of them.
fn compare_past(state: &State, model: &Model) {
    for revision in 1..=model.revision() {
        let read = state.range(&everything(revision));
        let page = state.range_page(&everything(0).range, None, Revision(revision), 1000);
        let replay = events_from(state, revision);
        if revision < model.compacted {
            assert_eq!(read, Err(Refusal::Compacted));
            assert_eq!(replay.map(|_| ()), Err(Refusal::Compacted));
            continue;
        }
        let keys = model.at(revision);
        assert!(read.expect("it may be read").records.iter().eq(keys.values()), "revision {revision}");
        assert!(page.expect("it may be read").records.iter().eq(keys.values()), "revision {revision}");
        let told = replay.expect("it may be told");
        let mut expected =
            model.events[revision as usize - 1..].iter().flatten().cloned().collect::<Vec<_>>();
        for event in &mut expected {
            if event.record.at.main.0 <= model.compacted {
                event.prev = None;
            }
        }
        assert_eq!(told, expected, "history from {revision}");
        let ones = model.events.iter().flatten().map(|event| KeyRange::One(event.record.key.clone()));
        for range in ones.take(4).chain([everything(0).range]) {
            let first = expected.iter().find(|event| range.contains(&event.record.key));
            let first = first.map_or(Revision(model.revision() + 1), |event| event.record.at.main);
            assert_eq!(state.next_change(&range, Revision(revision), usize::MAX, |_| true), Some(first));
            assert!(
                state.next_change(&range, Revision(revision), 1, |_| true).is_none_or(|found| found == first)
            );
        }
        compare_pages(state, model, revision, &expected);
    }
}

/// Reads, replays and hashes in small pages must have the same results as at once.
fn compare_pages(state: &State, model: &Model, revision: i64, events: &[Event]) {
    for (place, event) in events.iter().enumerate() {
        let rest = state.history(event.record.at).expect("it may be told");
        assert!(rest.eq(events[place..].iter().map(|event| &event.record)), "history from {place}");
    }
    let (mut from, mut records) = (None, Vec::new());
    loop {
        let page = state.range_page(&everything(0).range, from.as_ref(), Revision(revision), 1);
        let page = page.expect("it may be read");
        assert!(page.records.len() <= 1);
        records.extend(page.records);
        from = page.next;
        if from.is_none() {
            break;
        }
    }
    assert!(records.iter().eq(model.at(revision).values()));
    let (mut from, mut count) = (None, 0);
    loop {
        let page = state.count_page(&everything(0).range, from.as_ref(), Revision(revision), 1);
        let page = page.expect("it may be read");
        count += page.count;
        from = page.next;
        if from.is_none() {
            break;
        }
    }
    assert_eq!(count, records.len() as u64);
    let start = HashKv { at: Revision(revision), ..HashKv::default() };
    let at_once =
        state.hash_kv(start.clone(), usize::MAX, &mut Default::default()).expect("it may be hashed");
    assert!(at_once.done);
    assert_eq!(at_once.hash, model.hash_kv(revision));
    let mut hash = start;
    while !hash.done {
        hash = state.hash_kv(hash, 1, &mut Default::default()).expect("it may be hashed");
    }
    assert_eq!(hash.hash, at_once.hash);
}

/// Some are claims of leases.
fn key() -> impl Strategy<Value = Bytes> {
    select(vec!["a", "a/1", "ab", "b", "c", "c/-3", "d"]).prop_map(Bytes::from)
}

/// `wide` is the percentage of ranges with many keys.
fn key_range(wide: u32) -> impl Strategy<Value = KeyRange> {
    prop_oneof![
        100 - wide => key().prop_map(KeyRange::One),
        wide / 2 => (key(), key()).prop_map(|(start, end)| KeyRange::Span { start, end }),
        wide / 2 => key().prop_map(KeyRange::From),
        wide => Just(KeyRange::From(Bytes::from_static(b"a"))),
    ]
}

fn value() -> impl Strategy<Value = Bytes> {
    select(vec!["", "x", "y", "zz"]).prop_map(Bytes::from)
}

fn lease_id() -> impl Strategy<Value = LeaseId> {
    select(vec![-3, 1, 2, 3, 4]).prop_map(LeaseId)
}

/// One of them is also the ID of a lease.
fn renewal_id() -> impl Strategy<Value = LeaseId> {
    select(vec![4, 7, 8, 9]).prop_map(LeaseId)
}

fn renewed_id() -> impl Strategy<Value = LeaseId> {
    prop_oneof![3 => lease_id(), 1 => renewal_id()]
}

fn cache_prefix() -> impl Strategy<Value = Bytes> {
    select(vec!["a", "a", "a/"]).prop_map(Bytes::from)
}

fn time(secs: std::ops::Range<u64>) -> impl Strategy<Value = Nanos> {
    secs.prop_map(Nanos::from_secs)
}

const RESOURCES: [&str; 3] = ["a", "a/b", "c"];

fn terms() -> impl Strategy<Value = LeaseTerms> {
    let resource = prop_oneof![2 => Just(""), 3 => select(RESOURCES.to_vec())];
    let rare = || proptest::bool::weighted(0.2);
    let times = (
        option::weighted(0.6, time(1..6)),
        option::weighted(0.4, time(1..4)),
        option::weighted(0.3, time(2..9)),
    );
    let parent = option::weighted(0.4, lease_id());
    (lease_id(), parent, times, select(vec!["", "", "me"]), resource, rare(), rare()).prop_map(
        |(id, parent, (ttl, grace, lifetime), holder, resource, has_user, forget)| {
            let parent = parent.unwrap_or(LeaseId::NONE);
            let details = LeaseDetails {
                holder: holder.to_string(),
                user: if has_user { "root".to_string() } else { String::new() },
                resource: Bytes::from(resource),
                grace: grace.unwrap_or(Nanos::ZERO),
                lifetime: lifetime.unwrap_or(Nanos::ZERO),
                forget,
                ..LeaseDetails::default()
            };
            // Only a child can have no TTL.
            let ttl = ttl.unwrap_or(if parent.is_none() { Nanos::from_secs(2) } else { Nanos::ZERO });
            LeaseTerms { parent, ..LeaseTerms::new(id, ttl).with(details) }
        },
    )
}

fn cache() -> impl Strategy<Value = NewLease> {
    (lease_id(), time(1..5), renewal_id(), cache_prefix()).prop_map(|(id, ttl, renewal_id, prefix)| {
        let details =
            LeaseDetails { renewal_id, cache_prefix: Some(prefix[..].into()), ..LeaseDetails::default() };
        NewLease::new(LeaseTerms::new(id, ttl).with(details))
    })
}

fn new_lease() -> impl Strategy<Value = NewLease> {
    (terms(), option::weighted(0.25, renewal_id()), value(), any::<bool>(), btree_map(key(), value(), 0..3))
        .prop_map(|(terms, renewal_id, claim, only_if_free, mut keys)| {
            let renewal_id = renewal_id.unwrap_or(LeaseId::NONE);
            let release_hash = (terms.id.0 % 2 == 0).then_some(ReleaseHash([0; 16]));
            let details = LeaseDetails { renewal_id, release_hash, ..terms.details().clone() };
            let terms = terms.with(details);
            let resource = &terms.details().resource;
            let only_if_free = only_if_free && !resource.is_empty();
            // No key may occur twice.
            keys.remove(&claim_of(terms.id, resource));
            NewLease { terms, claim, only_if_free, keys: keys.into_iter().collect() }
        })
}

fn renewal() -> impl Strategy<Value = Renewal> {
    let at_least = prop_oneof![2 => Just(Nanos::ZERO), 1 => time(1..4)];
    (vec(renewed_id(), 0..5), option::of(time(1..8)), at_least).prop_map(|(ids, ttl, at_least)| Renewal {
        ids,
        ttl,
        at_least,
    })
}

fn put() -> impl Strategy<Value = Put> {
    let lease = prop_oneof![
        3 => Just(PutLease::Set(LeaseId::NONE)),
        6 => lease_id().prop_map(PutLease::Set),
        1 => Just(PutLease::Keep),
    ];
    (key(), option::weighted(0.85, value()), lease, any::<bool>()).prop_map(|(key, value, lease, prev)| Put {
        key,
        value,
        lease,
        prev,
    })
}

fn delete() -> impl Strategy<Value = DeleteRange> {
    (key_range(10), any::<bool>()).prop_map(|(range, prev)| DeleteRange { range, prev })
}

fn bound() -> impl Strategy<Value = i64> {
    prop_oneof![6 => Just(0), 1 => -1..20_i64]
}

fn read() -> impl Strategy<Value = Range> {
    use {SortOrder as Order, SortTarget as Target};
    let target = select(vec![Target::Key, Target::Version, Target::Create, Target::Mod, Target::Value]);
    let order = select(vec![Order::None, Order::Ascend, Order::Descend]);
    let revision = prop_oneof![3 => Just(0), 2 => -3..30_i64];
    let limit = prop_oneof![1 => Just(0), 1 => -1..4_i64];
    let rare = || proptest::bool::weighted(0.15);
    let bounds = (bound(), bound(), bound(), bound());
    (key_range(60), revision, limit, target, order, rare(), rare(), bounds).prop_map(
        |(range, revision, limit, target, order, keys_only, count_only, bounds)| {
            let (mod_min, mod_max, create_min, create_max) = bounds;
            let sort = Sort { target, order };
            Range {
                range,
                revision,
                limit,
                sort,
                keys_only,
                count_only,
                mod_min,
                mod_max,
                create_min,
                create_max,
            }
        },
    )
}

fn compare_strategy() -> impl Strategy<Value = Compare> {
    use {CompareResult as Is, CompareTarget as Target};
    let result = select(vec![Is::Equal, Is::NotEqual, Is::Greater, Is::Less]);
    let target = prop_oneof![
        (0..4_i64).prop_map(Target::Version),
        (0..10_i64).prop_map(Target::Create),
        (0..15_i64).prop_map(Target::Mod),
        (0..4_i64).prop_map(Target::Lease),
        value().prop_map(Target::Value),
    ];
    (key_range(30), result, target).prop_map(|(range, result, target)| Compare { range, result, target })
}

fn txn_strategy() -> impl Strategy<Value = Txn> {
    let op = prop_oneof![
        2 => read().prop_map(Op::Range),
        3 => put().prop_map(Op::Put),
        2 => delete().prop_map(Op::DeleteRange),
    ];
    let op = op.prop_recursive(2, 12, 3, |op| {
        (vec(compare_strategy(), 0..2), vec(op.clone(), 0..3), vec(op, 0..3))
            .prop_map(|(compare, success, failure)| Op::Txn(Box::new(Txn { compare, success, failure })))
    });
    (vec(compare_strategy(), 0..3), vec(op.clone(), 0..4), vec(op, 0..4))
        .prop_map(|(compare, success, failure)| Txn { compare, success, failure })
}

fn compact_revision() -> impl Strategy<Value = i64> {
    prop_oneof![1 => -1..20_i64, 3 => (0..4_i64).prop_map(|back| BACK_FROM - back)]
}

fn command() -> impl Strategy<Value = Command> {
    let grace = (0..3_u64).prop_map(Nanos::from_secs);
    prop_oneof![
        1 => Just(Command::Nothing),
        42 => write().prop_map(Command::Write),
        6 => prop_oneof![0..5_u32, Just(1000)].prop_map(|limit| Command::Scrub { limit }),
        5 => (btree_set(renewed_id(), 0..4), 0..12_u32, proptest::bool::weighted(0.8)).prop_map(
            |(renew, limit, may_expire)| {
                Command::LeaseStep(LeaseStep { renew: renew.into_iter().collect(), limit, may_expire })
            }
        ),
        1 => grace.prop_map(|grace| Command::TakeOver { grace }),
        3 => (1..5_u32).prop_map(|format| Command::UseFormat { format, history_id: None }),
    ]
}

fn write() -> impl Strategy<Value = Write> {
    let ttl = (1..6_u64).prop_map(Nanos::from_secs);
    let parent = prop_oneof![2 => Just(LeaseId::NONE), 1 => lease_id()];
    let action = select(vec![AlarmAction::Activate, AlarmAction::Deactivate, AlarmAction::Deactivate]);
    let alarm = select(vec![Alarm::NoSpace, Alarm::Corrupt, Alarm::DiskFull, Alarm::Diverged, Alarm::Quota]);
    prop_oneof![
        12 => put().prop_map(Write::put),
        4 => delete().prop_map(Write::DeleteRange),
        8 => txn_strategy().prop_filter_map("the server refuses it", |txn| txn.validate(8).ok().map(Write::Txn)),
        3 => compact_revision().prop_map(|revision| Write::compact(Revision(revision))),
        10 => (lease_id(), ttl, parent)
            .prop_map(|(id, ttl, parent)| Write::grant_terms(LeaseTerms { parent, ..LeaseTerms::new(id, ttl) })),
        8 => vec(new_lease(), 0..4).prop_map(Write::grant_all),
        4 => renewal().prop_map(Write::renew),
        1 => lease_id().prop_map(|id| Write::Revoke { id }),
        4 => (cache_prefix(), proptest::bool::weighted(0.75))
            .prop_map(|(prefix, is_allowed)| Write::AllowCaches { prefix, is_allowed }),
        4 => vec(cache(), 1..3).prop_map(Write::grant_all),
        2 => (lease_id(), 0..2_u8)
            .prop_map(|(id, hash)| Write::Exit(Exit { id, release_hash: ReleaseHash([hash; 16]), machine: "m".into() })),
        2 => (vec(lease_id(), 0..3), btree_set(renewal_id(), 0..4))
            .prop_map(|(ids, known)| Write::Release { ids, reason: "done".into(), renewal_ids: known.into_iter().collect() }),
        2 => (select(RESOURCES.to_vec()), lease_id(), prop_oneof![Just(0), 2..9_i64]).prop_map(|(resource, lease, token)| {
            Write::Break(Break { resource: resource.into(), lease, token: Revision(token), reason: "stuck".into(), reason_lease: LeaseId::NONE })
        }),
        1 => (vec(lease_id(), 0..4), select(vec!["", "deploy"]))
            .prop_map(|(ids, reason)| Write::RevokeAll { ids, reason: reason.to_string() }),
        1 => (action, alarm, 1..3_u64).prop_map(|(action, alarm, member)| Write::Alarm {
            action,
            alarm,
            member: MemberId(member)
        }),
        3 => member_change().prop_map(Write::Member),
    ]
}

fn member_change() -> impl Strategy<Value = MemberChange> {
    let id = || (1..5_u64).prop_map(MemberId);
    let urls = || btree_set(select(vec!["a", "b", "c", "d", "e", "f"]), 1..3);
    let urls = || urls().prop_map(|urls| urls.into_iter().map(str::to_string).collect::<Vec<_>>());
    prop_oneof![
        4 => (id(), urls(), any::<bool>(), 0..3_u32).prop_map(|(id, peer_urls, is_learner, learners_max)| {
            MemberChange::Add { id, peer_urls, is_learner, learners_max }
        }),
        1 => id().prop_map(|id| MemberChange::Remove { id }),
        1 => id().prop_map(|id| MemberChange::Promote { id }),
        1 => (id(), urls()).prop_map(|(id, peer_urls)| MemberChange::Update { id, peer_urls }),
        1 => (id(), select(vec!["x", "y"]), urls()).prop_map(|(id, name, client_urls)| {
            MemberChange::Publish { id, name: name.to_string(), client_urls }
        }),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let elapsed =
        prop_oneof![3 => 0..4_u64, 1 => 4..10_u64].prop_map(|halves| Nanos::from_millis(halves * 500));
    let quota_bytes = prop_oneof![9 => Just(0), 1 => 500..4000_u64];
    let flags = (proptest::bool::weighted(0.05), proptest::bool::weighted(0.2));
    (command(), elapsed, flags, quota_bytes, vec(read(), 0..4), vec(read(), 0..2)).prop_map(
        |(command, elapsed, (stale, again), quota_bytes, reads, read_txn)| Step {
            command,
            elapsed,
            stale,
            again,
            quota_bytes,
            reads,
            read_txn,
        },
    )
}

fn login() -> impl Strategy<Value = Login> {
    let access = || select(vec![Access::Read, Access::Write, Access::ReadWrite, Access::ReadWrite]);
    let permission = (key_range(60), access()).prop_filter("it is empty", |(range, _)| !range.is_empty());
    let users = vec(select(vec![None, Some("root"), Some("ann"), Some("ann"), Some("bob")]), 1..20);
    (vec(permission, 0..6), users).prop_map(|(permissions, users)| Login { permissions, users })
}

/// Applies a put only to the state, not to the model.
#[test]
#[should_panic(expected = "assertion `left == right` failed")]
fn a_state_that_differs_from_the_model_is_found() {
    let mut state = State::new();
    let put =
        Put { key: "a".into(), value: Some("x".into()), lease: PutLease::Set(LeaseId::NONE), prev: false };
    apply(&mut state, &Entry::new(1, 5, Write::put(put)));
    compare_past(&state, &Model::new());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn the_state_behaves_like_the_model(
        steps in vec(step(), 1..COMMANDS_MAX),
        split in 0..COMMANDS_MAX,
    ) {
        run(&steps, split, None);
    }

    #[test]
    fn the_state_refuses_what_the_model_refuses(
        steps in vec(step(), 1..COMMANDS_MAX),
        split in 0..COMMANDS_MAX,
        login in login(),
    ) {
        run(&steps, split, Some(&login));
    }
}
