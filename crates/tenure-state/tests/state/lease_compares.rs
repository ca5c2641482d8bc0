//! Transactions that compare the time that a lease has left.

use tenure_state::applied::Reply;
use tenure_state::command::{
    Access, BOUNDED_FORMAT, Compare, CompareResult, CompareTarget, DeleteRange, LeaseDetails, LeaseTerms,
    NewLease, Op, Txn, Write,
};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;
use tenure_state::txn::lease_of_key;

use crate::store::{Store, below, claiming, lease, plain, put};

fn txn(compare: Compare) -> Txn {
    Txn { compare: vec![compare], ..Txn::default() }
}

fn holds(store: &mut Store, compare: Compare) -> Result<bool, Refusal> {
    let Reply::Txn(reply) = store.apply(Write::txn(txn(compare))).reply? else {
        panic!("it is a transaction")
    };
    Ok(reply.succeeded)
}

fn has_left(store: &mut Store, id: i64, ms: i64) -> bool {
    holds(store, Compare::of_lease(LeaseId(id), ms)).expect("it is allowed")
}

#[test]
fn the_time_left_counts_from_the_stamp_and_without_the_grace_period() {
    let mut store = Store::new();
    store.grant(lease(-1, LeaseDetails { grace: Nanos::from_secs(60), ..LeaseDetails::default() }));
    store.grant(below(-1, NewLease::new(LeaseTerms::new(LeaseId(2), Nanos::ZERO))));
    for (now_ms, ms, expected) in
        [(500, 1499, true), (500, 1500, false), (500, i64::MAX, false), (1999, 0, true), (2000, 0, false)]
    {
        store.now_ms = now_ms;
        assert_eq!([-1, 2].map(|id| has_left(&mut store, id, ms)), [expected; 2], "{ms} at {now_ms}");
    }
    // A missing lease has the version 0, like a missing key.
    assert_eq!([0, -1].map(|ms| has_left(&mut store, 9, ms)), [false, true]);
}

#[test]
fn a_pending_lease_has_no_time_left() {
    let mut store = Store::new();
    for id in [3, 1, 2] {
        store.grant(claiming(id, "r"));
    }
    let active = |store: &mut Store| [1, 2, 3].map(|id| has_left(store, id, 0));
    assert_eq!(active(&mut store), [false, false, true]);
    store.done(Write::DeleteRange(DeleteRange { range: KeyRange::One("r/3".into()), prev: false }));
    assert_eq!(active(&mut store), [true, false, false]);
}

#[test]
fn a_nested_transaction_can_compare_a_lease() {
    let mut store = Store::new();
    store.grant(plain(1));
    for (id, key) in [(1, "active"), (2, "missing")] {
        let inner = Txn { success: vec![Op::Put(put(key, 0))], ..txn(Compare::of_lease(LeaseId(id), 0)) };
        let ops = vec![Op::Txn(inner.into())];
        assert!(Txn { failure: ops.clone(), ..Txn::default() }.compares_lease());
        store.done(Write::txn(Txn { success: ops, ..Txn::default() }));
        assert_eq!(store.state.key(key.as_bytes()).is_some(), id == 1);
    }
}

#[test]
fn no_other_comparison_is_special_and_none_before_the_format() {
    let special = || Compare::of_lease(LeaseId(1), 0);
    let mut store = Store::new();
    store.grant(plain(1));
    for other in [
        Compare { result: CompareResult::NotEqual, ..special() },
        Compare { target: CompareTarget::Create(0), ..special() },
        Compare { range: KeyRange::prefix(special().range.start().clone()), ..special() },
    ] {
        assert_eq!(holds(&mut store, other), Ok(false));
    }
    assert_eq!(lease_of_key(b"\0lease/fF"), Some(LeaseId(255)));
    for key in ["\0lease/", "\0lease/+1", "\0lease/-1", "\0lease/1 ", "\0lease/10000000000000001", "lease/1"]
    {
        assert_eq!(lease_of_key(key.as_bytes()), None, "{key:?}");
    }
    let mut older = Store::of_format(BOUNDED_FORMAT);
    older.grant(plain(1));
    assert!(!has_left(&mut older, 1, 0));
}

#[test]
fn the_permission_to_see_the_lease_is_enough() {
    let mut store = Store::with_ann(&[("open/", Access::Read)]);
    for lease in [claiming(1, "open"), claiming(2, "secret"), plain(3)] {
        store.grant(lease);
    }
    store.user = Some("ann");
    store.grant(plain(4));
    let denied = Err(Refusal::PermissionDenied);
    let results = [1, 2, 3, 4, 5].map(|id| holds(&mut store, Compare::of_lease(LeaseId(id), 0)));
    assert_eq!(results, [Ok(true), denied, denied, Ok(true), Ok(false)]);
    let nested = Op::Txn(txn(Compare::of_lease(LeaseId(2), 0)).into());
    assert_eq!(
        store.refused(Write::txn(Txn { failure: vec![nested], ..Txn::default() })),
        Refusal::PermissionDenied
    );
}
