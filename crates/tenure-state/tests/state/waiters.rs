//! A claim that has to wait gets its marker in the same entry.

use tenure_state::command::{Command, LeaseTerms, NewLease, Op, Txn, Write};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::waiter::Marker;

use crate::store::{Store, put};

/// Lease 1 holds the resource `a`, and lease 2 waits for it.
fn with_waiter() -> (Store, Marker) {
    let mut store = Store::new();
    for (key, id) in [("a/1", 1), ("a/2", 2)] {
        store.grant(NewLease::new(LeaseTerms::new(LeaseId(id), Nanos::from_secs(60))));
        store.now_ms += 1000;
        store.done(enqueue(key, id));
    }
    let marker = Marker { lease: LeaseId(2), token: store.state.revision() };
    (store, marker)
}

fn enqueue(key: &'static str, lease: i64) -> Write {
    let txn = Txn { success: vec![Op::Put(put(key, lease))], ..Txn::default() };
    Write::Enqueue(txn.validate(1).expect("it has a key"))
}

#[test]
fn only_a_new_claim_behind_another_key_gets_a_marker() {
    let (mut store, marker) = with_waiter();
    store.done(enqueue("a/1", 1));
    store.done(enqueue("a/no claim", 1));
    assert_eq!(store.state.stats().leases, 3);
    assert_eq!(store.times(marker.id().0), Some((600_000, 602_000)));
    assert_eq!(Marker::of(&marker.terms()), Some(marker));
}

#[test]
fn a_forced_recovery_ends_the_markers_and_keeps_the_claims() {
    let (mut store, marker) = with_waiter();
    store.done(Command::WaitForHolders);
    assert_eq!(store.times(marker.id().0), None);
    assert_eq!(store.state.stats().keys, 2);
}
