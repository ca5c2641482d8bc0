//! Tests that need many records: merging chunks of history, keys with very many versions, entries that take several turns, and deeply
//! nested transactions.

use std::collections::BTreeMap;

use bytes::Bytes;
use tenure_state::applied::{Applied, Change, OpReply, Progress, Reply};
use tenure_state::command::{
    Command, DeleteRange, Entry, Flaw, LeaseStep, LeaseTerms, NewLease, Op, Put, PutLease, Range, Sort,
    Stamp, Txn, Write,
};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::key::KeyRange;
use tenure_state::record::Record;
use tenure_state::refusal::Refusal;
use tenure_state::txn;
use tenure_state::{HashKv, State};

struct Log {
    state: State,
    turns: usize,
    records: BTreeMap<(i64, u32), Record>,
}

impl Log {
    fn new() -> Log {
        let mut state = State::new();
        state.set_slice_max(4_000);
        Log { state, turns: 0, records: BTreeMap::new() }
    }

    fn apply(&mut self, command: impl Into<Command>) -> Applied {
        self.apply_at(0, command)
    }

    /// Applies a command when the lease clock is at `secs`.
    fn apply_at(&mut self, secs: u64, command: impl Into<Command>) -> Applied {
        let index = self.state.meta().applied + 1;
        let stamp = Some(Stamp { term: 1, clock: Nanos::from_secs(secs) });
        let mut progress = self.state.apply(&Entry { stamp, ..Entry::new(index, 1, command) });
        self.turns = 1;
        let applied = loop {
            match progress {
                Progress::Done(applied) => break applied,
                Progress::Unfinished => {
                    self.turns += 1;
                    progress = self.state.resume();
                }
            }
        };
        for change in &applied.changes {
            match change {
                Change::Record(record) => {
                    self.records.insert((record.at.main.0, record.at.sub), Record::clone(record));
                }
                Change::RecordGone(at) => {
                    self.records.remove(&(at.main.0, at.sub)).expect("it was stored");
                }
                Change::Lease(_)
                | Change::LeaseGone(_)
                | Change::LeaseEnded(_)
                | Change::Archived(_)
                | Change::ArchivedGone(_)
                | Change::EndedGone(_)
                | Change::Receipt(_)
                | Change::Event(_)
                | Change::EventGone(_)
                | Change::Member(_)
                | Change::MemberGone(_)
                | Change::Auth(_) => {}
            }
        }
        applied
    }

    fn put(&mut self, key: usize, lease: LeaseId) {
        let value = Some(Bytes::from("v"));
        let lease = PutLease::Set(lease);
        self.apply(Write::put(Put { key: name(key), value, lease, prev: false })).reply.expect("it is put");
    }

    /// Compacts at the current revision and scrubs until nothing is left.
    fn compact(&mut self, limit: u32) {
        let revision = self.state.revision();
        self.apply(Write::compact(revision)).reply.expect("the present can be compacted");
        while let Ok(Reply::Scrub { more: true }) = self.apply(Command::Scrub { limit }).reply {}
    }

    fn check(&self) {
        self.state.assert_invariants();
        let mut loader = State::load(self.state.meta());
        for record in self.records.values() {
            loader.record(record.clone());
        }
        let loaded = loader.finish().expect("the rows of a sound state load");
        assert_eq!(loaded.digest(), self.state.digest());
    }
}

fn name(key: usize) -> Bytes {
    Bytes::from(format!("key{key:06}"))
}

fn all() -> KeyRange {
    KeyRange::From(Bytes::from_static(b"\0"))
}

fn count(state: &State, revision: i64) -> i64 {
    let range = Range {
        range: all(),
        revision,
        limit: 0,
        sort: Sort::default(),
        keys_only: false,
        count_only: true,
        mod_min: 0,
        mod_max: 0,
        create_min: 0,
        create_max: 0,
    };
    state.range(&range).expect("it may be read").count
}

/// Pseudo-random numbers, the same in every run.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }
}

#[test]
fn history_stays_complete_while_chunks_shrink_and_merge() {
    let mut log = Log::new();
    let mut numbers = Numbers(1);
    for round in 0..12 {
        // Some keys are written all the time, others only once.
        for _ in 0..1500 {
            let key = if numbers.below(3) == 0 { numbers.below(5000) } else { numbers.below(40) };
            if numbers.below(4) == 0 {
                let delete = DeleteRange { range: KeyRange::One(name(key)), prev: false };
                log.apply(Write::DeleteRange(delete)).reply.expect("it is deleted");
            } else {
                log.put(key, LeaseId::NONE);
            }
        }
        let living = count(&log.state, 0);
        log.compact(1 + 700 * (round % 3));
        log.check();
        assert_eq!(count(&log.state, 0), living);
        // Only current versions are left, and the record of the compact revision.
        assert!(log.state.stats().records - log.state.stats().keys <= 1);
    }
}

#[test]
fn one_key_with_very_many_versions_is_scrubbed_in_bounded_steps() {
    let mut log = Log::new();
    for _ in 0..20_000 {
        log.put(1, LeaseId::NONE);
    }
    let revision = log.state.revision();
    log.apply(Write::compact(revision)).reply.expect("the present can be compacted");
    let mut steps = 0;
    loop {
        let applied = log.apply(Command::Scrub { limit: 1000 });
        steps += 1;
        assert!(applied.changes.len() <= 1001, "a step is bounded");
        if applied.reply == Ok(Reply::Scrub { more: false }) {
            break;
        }
    }
    assert!((20..=21).contains(&steps), "{steps} steps");
    assert_eq!(log.state.stats().records, 1);
    log.check();
}

#[test]
fn a_delete_of_very_many_keys_takes_several_turns() {
    let mut log = Log::new();
    for key in 0..25_000 {
        log.put(key, LeaseId::NONE);
    }
    let applied = log.apply(Write::DeleteRange(DeleteRange { range: all(), prev: false }));
    assert_eq!(log.turns, 7);
    assert_eq!(applied.events.len(), 25_000);
    assert_eq!(log.state.revision(), Revision(25_002));
    assert_eq!(count(&log.state, 25_001), 25_000);
    log.apply(Write::DeleteRange(DeleteRange { range: all(), prev: false }));
    assert_eq!(log.state.revision(), Revision(25_002));
    log.compact(10_000);
    log.put(1, LeaseId::NONE);
    log.compact(10_000);
    assert_eq!(log.state.stats().records, 1);
    log.check();
}

/// A lease with a TTL of five seconds.
fn grant() -> Write {
    Write::grant(LeaseId(7), Nanos::from_secs(5))
}

#[test]
fn a_lease_of_very_many_keys_takes_several_turns() {
    let mut log = Log::new();
    log.apply(grant()).reply.expect("granted");
    for key in 0..25_000 {
        log.put(key, LeaseId(7));
    }
    let step = LeaseStep { renew: Vec::new(), limit: 1000, may_expire: true };
    let applied = log.apply_at(5, Command::LeaseStep(step));
    assert_eq!(log.turns, 7);
    assert_eq!(applied.events.len(), 25_000);
    assert!(applied.events.iter().all(|event| event.record.at.main == Revision(25_002)));
    assert_eq!((log.state.stats().keys, log.state.lease_count()), (0, 0));
    log.check();
}

#[test]
fn trees_of_very_many_keys_take_several_turns_and_each_lease_is_described_as_a_whole() {
    let mut log = Log::new();
    log.apply(grant()).reply.expect("granted");
    let child =
        |id| NewLease::new(LeaseTerms { parent: LeaseId(7), ..LeaseTerms::new(LeaseId(id), Nanos::ZERO) });
    let other = NewLease::new(LeaseTerms::new(LeaseId(8), Nanos::from_secs(5)));
    log.apply(Write::grant_all((100..200).map(child).chain([other]).collect())).reply.expect("granted");
    // Neighbours in key order are on different leases.
    for key in 0..10_000 {
        log.put(key, LeaseId(100 + key as i64 % 100));
    }
    log.put(10_000, LeaseId(8));
    let ids = vec![LeaseId(8), LeaseId(150), LeaseId(7)];
    let applied = log.apply(Write::RevokeAll { ids, reason: "test".to_string() });
    assert_eq!(log.turns, 3);
    let revision = log.state.revision();
    assert_eq!(applied.reply, Ok(Reply::RevokeAll { not_found: Vec::new(), revision }));
    assert!(
        applied.events.iter().map(|event| &event.record.key).eq(&(0..=10_000).map(name).collect::<Vec<_>>())
    );
    assert!(applied.events.iter().all(|event| event.record.at.main == revision));
    let counts: Vec<_> = applied.ended.iter().map(|lease| (lease.terms.id.0, lease.key_count)).collect();
    let children = (100..200).map(|id| (id, 100));
    assert_eq!(counts, [(7, 0)].into_iter().chain(children).chain([(8, 1)]).collect::<Vec<_>>());
    log.check();
}

#[test]
fn paged_hashes_and_reads_are_not_affected_by_scrubs() {
    let mut log = Log::new();
    let mut numbers = Numbers(2);
    for _ in 0..3000 {
        log.put(numbers.below(100), LeaseId::NONE);
    }
    let at = log.state.revision();
    log.apply(Write::compact(Revision(2000))).reply.expect("it can be compacted");
    let start = HashKv { at, ..HashKv::default() };
    let expected =
        log.state.hash_kv(start.clone(), usize::MAX, &mut Default::default()).expect("it may be hashed").hash;
    let mut hash = start;
    while !hash.done {
        hash = log.state.hash_kv(hash, 100, &mut Default::default()).expect("it may be hashed");
        log.apply(Command::Scrub { limit: 10 }).reply.expect("it is scrubbed");
    }
    assert_eq!(hash.hash, expected);
    // A compaction between two pages changes nothing.
    let half = log
        .state
        .hash_kv(HashKv { at, ..HashKv::default() }, 100, &mut Default::default())
        .expect("it may be hashed");
    log.apply(Write::compact(Revision(2500))).reply.expect("it can be compacted");
    let mut hash = half;
    while !hash.done {
        hash = log.state.hash_kv(hash, 100, &mut Default::default()).expect("it may be hashed");
    }
    assert_eq!(hash.hash, expected);
}

#[test]
fn pages_of_a_read_go_on_after_a_compaction_until_it_is_scrubbed() {
    let mut log = Log::new();
    for key in 0..10 {
        log.put(key, LeaseId::NONE);
    }
    let at = log.state.revision();
    let first = log.state.range_page(&all(), None, at, 4).expect("it may be read");
    for key in 0..10 {
        log.put(key, LeaseId::NONE);
    }
    log.apply(Write::compact(log.state.revision())).reply.expect("it can be compacted");
    let second = log.state.range_page(&all(), first.next.as_ref(), at, 4).expect("nothing is dropped yet");
    assert!(second.records.iter().all(|record| record.at.main <= at));
    assert_eq!((second.records.len(), second.next.as_ref()), (4, Some(&name(8))));
    let count = |log: &Log, at| log.state.count_page(&all(), None, at, 100).map(|page| page.count);
    assert_eq!(count(&log, at), Ok(10));
    log.apply(Command::Scrub { limit: 1 }).reply.expect("it is scrubbed");
    assert!(log.state.range_page(&all(), second.next.as_ref(), at, 4).is_err());
    assert_eq!(count(&log, at), Err(Refusal::Compacted));
    let future = log.state.revision().next();
    let page = log.state.range_page(&all(), None, future, 4);
    assert!(matches!(page, Err(Refusal::FutureRevision)));
}

#[test]
fn reads_do_not_look_at_keys_that_were_deleted_before_their_revision() {
    let mut log = Log::new();
    (0..10_000).for_each(|key| log.put(key, LeaseId::NONE));
    let before = log.state.revision();
    log.apply(Write::DeleteRange(DeleteRange { range: all(), prev: false })).reply.expect("it is deleted");
    log.put(5000, LeaseId::NONE);
    let at = log.state.revision();
    // Others write while a read waits for its turn.
    log.apply(Write::DeleteRange(DeleteRange { range: all(), prev: false })).reply.expect("it is deleted");
    assert_eq!(log.turns, 1);
    let page = log.state.range_page(&all(), None, at, 100).expect("it may be read");
    assert_eq!((page.records.len(), page.looks, page.next), (1, 1, None));
    let page = log.state.count_page(&all(), None, at, 100).expect("it may be read");
    assert_eq!((page.count, page.looks, page.next), (1, 1, None));
    assert_eq!((count(&log.state, before.0), count(&log.state, 0)), (10_000, 0));
    log.check();
}

#[test]
fn a_count_looks_at_few_keys() {
    let mut log = Log::new();
    (0..20_000).for_each(|key| log.put(key, LeaseId::NONE));
    let at = log.state.revision();
    log.apply(Write::DeleteRange(DeleteRange { range: KeyRange::One(name(7000)), prev: false }));
    let range = KeyRange::Span { start: name(123), end: name(19_123) };
    for (at, expected) in [(at, 19_000), (log.state.revision(), 18_999)] {
        let page = log.state.count_page(&range, None, at, 300).expect("it may be read");
        assert_eq!((page.count, page.next), (expected, None));
    }
}

#[test]
fn a_page_looks_at_a_bounded_number_of_later_keys() {
    let mut log = Log::new();
    log.put(999, LeaseId::NONE);
    let at = log.state.revision();
    (0..999).for_each(|key| log.put(key, LeaseId::NONE));
    let mut next = None;
    for pages in 1.. {
        let page = log.state.range_page(&all(), next.as_ref(), at, 1).expect("it may be read");
        assert!(page.looks <= 100, "{} looks for one record", page.looks);
        next = page.next;
        if next.is_none() {
            assert_eq!((page.records.len(), pages > 10), (1, true));
            break;
        }
    }
}

#[test]
fn a_small_version_does_not_keep_its_log_entry_in_memory() {
    let mut log = Log::new();
    let entry = Bytes::from(vec![b'k'; 1000]);
    log.apply(grant()).reply.expect("granted");
    let (key, value) = (entry.slice(..10), Some(entry.slice(10..300)));
    log.apply(Write::put(Put { key, value, lease: PutLease::Set(LeaseId(7)), prev: false }))
        .reply
        .expect("it is put");
    assert!(entry.is_unique());
}

#[test]
fn the_digest_includes_lease_data() {
    let step = |renew| LeaseStep { renew, limit: 9, may_expire: true };
    let digest = |commands: Vec<Command>| {
        let mut log = Log::new();
        log.apply(grant()).reply.expect("granted");
        commands.into_iter().for_each(|command| drop(log.apply_at(4, command)));
        log.state.digest()
    };
    let take_over = || Command::TakeOver { grace: Nanos::from_secs(5) };
    let all = [
        digest(Vec::new()),
        // Only the clock advances.
        digest(vec![Command::LeaseStep(step(Vec::new()))]),
        // A renewal sets deadline and base. A take-over sets the same deadline, but not the base.
        digest(vec![Command::LeaseStep(step(vec![LeaseId(7)]))]),
        digest(vec![Command::LeaseStep(step(Vec::new())), take_over()]),
    ];
    for (place, one) in all.iter().enumerate() {
        assert!(!all[..place].contains(one), "{place}");
    }
}

#[test]
fn a_transaction_stops_reading_when_no_response_could_hold_more_and_still_writes() {
    let mut log = Log::new();
    (0..1000).for_each(|key| log.put(key, LeaseId::NONE));
    let mut success = vec![Op::Range(Range::plain(all())); 30_000];
    success.push(Op::DeleteRange(DeleteRange { range: all(), prev: false }));
    let applied = log.apply(Write::txn(Txn { success, ..Txn::default() }));
    let Ok(Reply::Txn(reply)) = applied.reply else { panic!("it is not refused") };
    let read = |op: &OpReply| if let OpReply::Range(range) = op { range.records.len() } else { 0 };
    assert_eq!(reply.responses.iter().map(read).sum::<usize>(), txn::READ_RECORDS_MAX);
    assert_eq!(count(&log.state, 0), 0);
}

#[test]
fn a_very_deeply_nested_transaction_is_refused() {
    let mut txn = Txn::default();
    for _ in 0..1000 {
        txn = Txn { compare: Vec::new(), success: vec![Op::Txn(Box::new(txn))], failure: Vec::new() };
    }
    assert_eq!(txn.validate(usize::MAX), Err(Flaw::TooManyOps));
}
