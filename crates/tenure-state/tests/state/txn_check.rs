//! Compares the check for duplicate keys in transactions with a simple implementation.

use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use rustix::time::{ClockId, clock_gettime};
use tenure_state::command::{DeleteRange, Flaw, Op, Put, PutLease, Txn};
use tenure_state::ids::LeaseId;
use tenure_state::key::KeyRange;

fn check(txn: &Txn, ops_max: usize) -> Result<(), Flaw> {
    txn.clone().validate(ops_max).map(drop)
}

const OPS_MAX: usize = 128;

fn put(key: impl Into<Bytes>) -> Op {
    let (value, lease) = (Some(Bytes::new()), PutLease::Set(LeaseId::NONE));
    Op::Put(Put { key: key.into(), value, lease, prev: false })
}

fn delete(range: KeyRange) -> Op {
    Op::DeleteRange(DeleteRange { range, prev: false })
}

fn then(success: Vec<Op>) -> Txn {
    Txn { success, ..Txn::default() }
}

fn nest(txn: Txn) -> Op {
    Op::Txn(Box::new(txn))
}

/// Keys of up to three letters, each one of two. So they are often equal, adjacent or prefixes.
fn key() -> impl Strategy<Value = Bytes> {
    "[ab]{1,3}".prop_map(Bytes::from)
}

fn range() -> impl Strategy<Value = KeyRange> {
    let end = prop_oneof![Just(Bytes::new()), Just(Bytes::from_static(b"\0")), key()];
    (key(), end).prop_map(|(key, end)| KeyRange::new(key, end))
}

proptest! {
    #[test]
    fn a_put_is_refused_where_a_deletion_covers_its_key(
        outside in prop::collection::vec(range(), 0..6),
        inside in prop::collection::vec(prop::collection::vec(range(), 0..4), 0..4),
        key in key(),
    ) {
        let mut ops: Vec<Op> = outside.iter().cloned().map(delete).collect();
        // Alternates between the branches of nested transactions.
        for (number, ranges) in inside.iter().enumerate() {
            let deletes = ranges.iter().cloned().map(delete).collect();
            ops.push(nest(match number % 2 {
                0 => then(deletes),
                _ => Txn { failure: deletes, ..Txn::default() },
            }));
        }
        // As in etcd, a deletion of all keys from one on counts as empty here.
        let covers = |range: &KeyRange| !matches!(range, KeyRange::From(_)) && range.contains(&key);
        let is_covered = outside.iter().chain(inside.iter().flatten()).any(covers);
        ops.push(put(key));
        let expected = if is_covered { Err(Flaw::DuplicateKey) } else { Ok(()) };
        prop_assert_eq!(check(&then(ops), OPS_MAX), expected);
    }

    #[test]
    fn two_puts_of_a_key_are_refused_unless_only_one_is_taken(
        one in prop::collection::vec(key(), 0..4),
        other in prop::collection::vec(key(), 0..4),
        both_taken in any::<bool>(),
    ) {
        let puts = |keys: &[Bytes]| keys.iter().cloned().map(put).collect::<Vec<_>>();
        let ops = match both_taken {
            true => vec![nest(then(puts(&one))), nest(then(puts(&other)))],
            false => {
                vec![nest(Txn { success: puts(&one), failure: puts(&other), ..Txn::default() })]
            }
        };
        let is_twice = |keys: &[Bytes]| (1..keys.len()).any(|at| keys[..at].contains(&keys[at]));
        let refused = is_twice(&one)
            || is_twice(&other)
            || both_taken && one.iter().any(|key| other.contains(key));
        let expected = if refused { Err(Flaw::DuplicateKey) } else { Ok(()) };
        prop_assert_eq!(check(&then(ops), OPS_MAX), expected);
    }
}

/// Comparing each of these 37,044 puts with each delete would need over a billion comparisons.
#[test]
fn the_check_of_a_large_transaction_is_not_quadratic() {
    let mut keys = (0u32..).map(|number| Bytes::copy_from_slice(&number.to_be_bytes()));
    let mut key = || keys.next().expect("there are plenty");
    let mut leaf = || {
        nest(then((0..21).flat_map(|_| [put(key()), delete(KeyRange::new(key(), Bytes::new()))]).collect()))
    };
    let txn = then((0..42).map(|_| nest(then((0..42).map(|_| leaf()).collect()))).collect());
    let used = cpu_time_of_check(&txn);
    assert!(used < Duration::from_secs(3), "{used:?}");
}

#[test]
fn the_check_does_not_repeat_the_puts_at_each_level() {
    let puts = then((0..10_000_u32).map(|number| put(format!("k{number}"))).collect());
    let wrap = |inner, level| {
        let deletion = delete(KeyRange::One(format!("d{level}").into()));
        Txn { failure: vec![deletion, nest(inner)], ..Txn::default() }
    };
    let (flat, deep) = (cpu_time_of_check(&puts), cpu_time_of_check(&(0..45).fold(puts, wrap)));
    assert!(deep < 15 * flat, "{deep:?} for 45 levels, and {flat:?} for one");
}

/// Unlike elapsed time, CPU time does not grow if the machine is busy.
fn cpu_time_of_check(txn: &Txn) -> Duration {
    let cpu_time = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("it is not negative");
    let start = cpu_time();
    assert_eq!(check(txn, usize::MAX), Ok(()));
    cpu_time() - start
}
