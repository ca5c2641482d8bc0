//! No turn of an entry does much, whatever the entry. What would block all other writes for long is refused.

use bytes::Bytes;
use tenure_state::applied::{Applied, Change, OpReply, Progress, Reply};
use tenure_state::auth::ROW_BYTES_MAX;
use tenure_state::command::{
    Access, AuthChange, BOUNDED_FORMAT, Command, Compare, CompareResult, CompareTarget, DeleteRange, Entry,
    LeaseTerms, NewLease, Op, Put, PutLease, RESERVED_FORMAT, Range, Renewal, Sort, SortOrder, SortTarget,
    Stamp, Txn, Write,
};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;
use tenure_state::txn::KEYS_READ_MAX;
use tenure_state::{HashKv, State};

const KEY_COUNT: usize = 20_000;

/// A state, and how many turns its last entry took.
struct Log {
    state: State,
    user: Option<&'static str>,
    turns: usize,
}

impl Log {
    fn new(format: u32) -> Log {
        let mut log = Log { state: State::new(), user: None, turns: 0 };
        log.state.set_slice_max(4_000);
        log.done(Command::UseFormat { format, history_id: None });
        log
    }

    fn with_keys(format: u32) -> Log {
        let mut log = Log::new(format);
        log.done(txn((0..KEY_COUNT).map(|key| put(key, "v".into(), 0)).collect()));
        log
    }

    fn apply(&mut self, command: impl Into<Command>) -> Applied {
        let (stamp, user) = (Some(Stamp { term: 1, clock: Nanos::ZERO }), self.user.map(Into::into));
        let mut progress =
            self.state.apply(&Entry { stamp, user, ..Entry::new(self.state.applied() + 1, 1, command) });
        self.turns = 1;
        loop {
            match progress {
                Progress::Done(applied) => return applied,
                Progress::Unfinished => progress = self.state.resume(),
            }
            self.turns += 1;
        }
    }

    #[track_caller]
    fn done(&mut self, command: impl Into<Command>) -> Reply {
        self.apply(command).reply.expect("it is not refused")
    }

    #[track_caller]
    fn refused(&mut self, command: impl Into<Command>, why: Refusal) {
        let before = self.state.digest();
        assert_eq!(self.apply(command).reply.err(), Some(why));
        assert_eq!(self.state.digest(), before);
    }

    fn auth(&mut self, change: AuthChange) {
        self.done(Write::Auth(change));
    }
}

fn name(key: usize) -> Bytes {
    format!("key{key:06}").into()
}

fn all() -> KeyRange {
    KeyRange::prefix("key".into())
}

fn put(key: usize, value: Bytes, lease: i64) -> Op {
    Op::Put(Put { key: name(key), value: Some(value), lease: PutLease::Set(LeaseId(lease)), prev: false })
}

fn txn(success: Vec<Op>) -> Write {
    Write::txn(Txn { success, ..Txn::default() })
}

fn sorted(target: SortTarget, limit: i64) -> Op {
    Op::Range(Range { sort: Sort { target, order: SortOrder::Descend }, limit, ..Range::plain(all()) })
}

fn all_exist() -> Compare {
    Compare { range: all(), result: CompareResult::Greater, target: CompareTarget::Version(0) }
}

/// A put, and this many copies of an operation.
fn with_put(op: &Op, count: usize) -> Write {
    txn(std::iter::repeat_n(op.clone(), count).chain([put(0, "new".into(), 0)]).collect())
}

/// Operations that look at all keys, but return at most one.
fn scans(log: &Log) -> [Op; 4] {
    let counted = Range { count_only: true, revision: log.state.revision().0, ..Range::plain(all()) };
    [
        sorted(SortTarget::Mod, 1),
        Op::Range(Range { mod_min: i64::MAX, ..Range::plain(all()) }),
        Op::Range(counted),
        Op::Txn(Box::new(Txn { compare: vec![all_exist()], ..Txn::default() })),
    ]
}

#[test]
fn a_transaction_that_reads_too_much_is_refused_whatever_the_size_of_turns() {
    let (mut log, mut other) = (Log::with_keys(BOUNDED_FORMAT), Log::with_keys(BOUNDED_FORMAT));
    other.state.set_slice_max(777);
    for scan in scans(&log) {
        for log in [&mut log, &mut other] {
            log.done(with_put(&scan, KEYS_READ_MAX / KEY_COUNT - 1));
            assert!(log.turns > 200, "{scan:?} took {} turns", log.turns);
            log.refused(with_put(&scan, KEYS_READ_MAX / KEY_COUNT + 1), Refusal::TxnReadsTooMuch);
        }
    }
    // The refusal comes as soon as the limit is reached.
    log.refused(with_put(&sorted(SortTarget::Mod, 1), 32_000), Refusal::TxnReadsTooMuch);
    assert!(log.turns < 300, "{} turns", log.turns);
}

#[test]
fn entries_before_the_limit_keep_their_result() {
    let mut log = Log::with_keys(RESERVED_FORMAT);
    for scan in scans(&log) {
        log.done(with_put(&scan, KEYS_READ_MAX / KEY_COUNT + 1));
    }
}

#[test]
fn only_the_keys_that_a_read_looks_at_count() {
    let mut log = Log::with_keys(BOUNDED_FORMAT);
    log.done(with_put(&Op::Range(Range { limit: 2, ..Range::plain(all()) }), 1000));
    log.done(with_put(&Op::Range(Range { count_only: true, ..Range::plain(all()) }), 1000));
    let failure = vec![Op::Range(Range::plain(all())); 1000];
    log.done(Write::txn(Txn { failure, success: vec![put(0, "new".into(), 0)], ..Txn::default() }));
}

#[test]
fn sorting_and_the_keys_of_the_transaction_itself_count_too() {
    let mut log = Log::with_keys(BOUNDED_FORMAT);
    log.done(with_put(&sorted(SortTarget::Create, 0), 4));
    log.refused(with_put(&sorted(SortTarget::Create, 0), 6), Refusal::TxnReadsTooMuch);

    let mut log = Log::new(BOUNDED_FORMAT);
    let puts = (0..2000).map(|key| put(key, "v".into(), 0));
    let reads = std::iter::repeat_n(Op::Range(Range::plain(all())), 1000);
    log.refused(txn(puts.chain(reads).collect()), Refusal::TxnReadsTooMuch);

    let large = Bytes::from(vec![b'v'; 1 << 20]);
    log.done(txn((0..10).map(|key| put(key, large.clone(), 0)).collect()));
    log.refused(with_put(&sorted(SortTarget::Value, 0), 1), Refusal::TxnReadsTooMuch);

    let long = |key| Put {
        key: [&name(key), &large[..]].concat().into(),
        value: Some("v".into()),
        lease: PutLease::Set(LeaseId::NONE),
        prev: false,
    };
    log.done(txn((0..30).map(long).map(Op::Put).collect()));
    log.refused(with_put(&sorted(SortTarget::Version, 0), 1), Refusal::TxnReadsTooMuch);
}

#[test]
fn a_transaction_deletes_any_number_of_keys_in_several_turns_and_one_revision() {
    let mut log = Log::with_keys(BOUNDED_FORMAT);
    let revision = log.state.revision().next();
    let delete = Op::DeleteRange(DeleteRange { range: all(), prev: true });
    let applied = log.apply(txn(vec![delete, Op::Range(Range::plain(all()))]));
    assert_eq!((log.turns, applied.events.len(), log.state.revision()), (11, KEY_COUNT, revision));
    let Ok(Reply::Txn(reply)) = applied.reply else { panic!("it is not refused") };
    let [OpReply::DeleteRange(deleted), OpReply::Range(rest)] = &reply.responses[..] else {
        panic!("{reply:?}")
    };
    assert_eq!((deleted.prevs.len(), rest.count), (KEY_COUNT, 0));
}

#[test]
fn large_values_take_more_turns_to_keep_hash_and_scrub() {
    for format in [RESERVED_FORMAT, BOUNDED_FORMAT] {
        let mut log = Log::new(format);
        let large = Bytes::from(vec![b'v'; 1 << 20]);
        log.done(txn((0..20).map(|key| put(key, large.clone(), 0)).collect()));
        let keep = |key| Op::Put(Put { key: name(key), value: None, lease: PutLease::Keep, prev: false });
        log.done(txn((0..20).map(keep).collect()));
        assert!(log.turns >= 5, "{} turns", log.turns);

        let hash = log
            .state
            .hash_kv(HashKv::default(), 1000, &mut Default::default())
            .expect("the present can be hashed");
        assert_eq!(hash.next, Some(name(1)));

        log.done(Write::compact(log.state.revision()));
        let scrubbed = log.apply(Command::Scrub { limit: 2000 }).changes;
        assert!(scrubbed.iter().all(|change| matches!(change, Change::RecordGone(_))));
        assert_eq!(scrubbed.len(), if format == BOUNDED_FORMAT { 2 } else { 20 });
    }
}

/// Lease 1 with [`KEY_COUNT`] children of root. The user `ann` may write all keys.
fn with_tree() -> Log {
    let mut log = Log::new(BOUNDED_FORMAT);
    for user in ["root", "ann"] {
        log.auth(AuthChange::AddUser { name: user.into(), password: None });
        log.auth(AuthChange::AddRole { name: user.into() });
        log.auth(AuthChange::GrantRole { user: user.into(), role: user.into() });
    }
    log.auth(AuthChange::GrantPermission { role: "ann".into(), range: all(), access: Access::Write });
    log.auth(AuthChange::Enable);
    log.user = Some("root");
    log.done(Write::grant(LeaseId(1), Nanos::from_secs(60)));
    let child =
        |id| NewLease::new(LeaseTerms { parent: LeaseId(1), ..LeaseTerms::new(LeaseId(id), Nanos::ZERO) });
    log.done(Write::grant_all((2..).take(KEY_COUNT).map(child).collect()));
    log.user = Some("ann");
    log
}

#[test]
fn the_permissions_for_a_tree_are_checked_once_and_in_several_turns() {
    let mut log = with_tree();
    log.done(txn((0..100).map(|key| put(key, "v".into(), 1)).collect()));
    assert_eq!(log.turns, 6);
    let ttl = Some(Nanos::from_secs(1));
    log.done(Write::renew(Renewal { ids: vec![LeaseId(1); 100], ttl, at_least: Nanos::ZERO }));
    assert_eq!((log.turns, log.state.lease(LeaseId(1)).map(|row| row.terms.ttl)), (6, ttl));

    log.user = Some("root");
    let lease = PutLease::Set(LeaseId(KEY_COUNT as i64));
    log.done(Write::put(Put { key: "secret".into(), value: Some("v".into()), lease, prev: false }));
    log.user = Some("ann");
    log.refused(Write::Revoke { id: LeaseId(1) }, Refusal::PermissionDenied);
    assert!(log.turns > 1 && log.state.take_denial().is_some());
}

#[test]
fn a_tree_of_very_many_leases_ends_in_several_turns() {
    let mut log = with_tree();
    log.user = Some("root");
    let ended = log.apply(Write::Revoke { id: LeaseId(1) }).ended;
    assert!(ended.iter().map(|lease| lease.terms.id.0).eq(1..=KEY_COUNT as i64 + 1));
    assert_eq!((log.turns, log.state.lease_count()), (16, 0));
    log.state.assert_invariants();
}

#[test]
fn a_role_cannot_grow_beyond_its_limit_but_a_larger_one_stays() {
    let range = |key: u8| KeyRange::One(vec![key; ROW_BYTES_MAX as usize / 3].into());
    let grant = |key, access| {
        Write::Auth(AuthChange::GrantPermission { role: "app".into(), range: range(key), access })
    };
    let revoke = |key| Write::Auth(AuthChange::RevokePermission { role: "app".into(), range: range(key) });
    let mut log = Log::new(RESERVED_FORMAT);
    log.auth(AuthChange::AddRole { name: "app".into() });
    (1..=4).for_each(|key| drop(log.done(grant(key, Access::ReadWrite))));

    log.done(Command::UseFormat { format: BOUNDED_FORMAT, history_id: None });
    log.refused(grant(5, Access::Read), Refusal::AuthRowTooLarge);
    log.done(grant(1, Access::Read));
    (2..=4).for_each(|key| drop(log.done(revoke(key))));
    log.done(grant(2, Access::Read));
    log.refused(grant(3, Access::Read), Refusal::AuthRowTooLarge);

    let name = "n".repeat(ROW_BYTES_MAX as usize);
    log.refused(Write::Auth(AuthChange::AddRole { name: name.clone() }), Refusal::AuthRowTooLarge);
    log.refused(Write::Auth(AuthChange::AddUser { name, password: None }), Refusal::AuthRowTooLarge);
}
