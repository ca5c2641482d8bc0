//! Tests of the checkers. Each history is written by hand and breaks one guarantee, which the checkers must report.
//! They must accept the history that breaks none.

use std::{collections::BTreeMap, time::Duration};

use super::{
    history::{Call, Change, Held, History, Keys, Operation, Outcome},
    judge, leases, revisions,
};

const LEASE: i64 = 7;
const TTL: Duration = Duration::from_secs(2);

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn call(sent: u64, received: u64, operation: Operation, outcome: Outcome) -> Call {
    Call { sent: ms(sent), received: ms(received), term: 1, operation, outcome }
}

fn put(key: &str, value: &str, lease: i64) -> Operation {
    Operation::Put { key: key.to_owned(), value: value.to_owned(), lease }
}

fn read(key: &str) -> Operation {
    Operation::Read { keys: Keys::One(key.to_owned()), serializable: false }
}

fn done(revision: i64) -> Outcome {
    Outcome::Done { revision, done: true }
}

fn found(revision: i64, held: &[(&str, Held)]) -> Outcome {
    let found: BTreeMap<_, _> = held.iter().map(|(key, held)| ((*key).to_owned(), held.clone())).collect();
    Outcome::Read { revision, found }
}

fn held(value: &str, created: i64, modified: i64, version: i64, lease: i64) -> Held {
    Held { value: value.to_owned(), created, modified, version, lease }
}

fn change(revision: i64, keys: &[(&str, Option<Held>)]) -> Change {
    let keys = keys.iter().map(|(key, held)| ((*key).to_owned(), held.clone())).collect();
    Change { revision, keys }
}

/// Two writes to one key, a lease with two keys that is renewed once and expires, a swap, and a write without a
/// response.
fn sound() -> History {
    let alive = Outcome::Lives { ttl: TTL };
    let mut calls = vec![
        call(0, 10, put("a", "1", 0), done(2)),
        call(20, 30, Operation::Grant { lease: LEASE, ttl: TTL }, alive.clone()),
        call(40, 50, put("l/1", "2", LEASE), done(3)),
        call(60, 70, put("l/2", "3", LEASE), done(4)),
        call(80, 90, read("a"), found(4, &[("a", held("1", 2, 2, 1, 0))])),
        call(100, 110, Operation::Renew { lease: LEASE }, alive),
        call(120, 130, Operation::Swap { key: "a".to_owned(), seen: 2, value: "4".to_owned() }, done(5)),
        call(140, 150, put("a", "5", 0), Outcome::Unknown),
        call(160, 170, read("a"), found(6, &[("a", held("5", 2, 6, 3, 0))])),
        call(2_000, 2_010, read("l/1"), found(6, &[("l/1", held("2", 3, 3, 1, LEASE))])),
        call(2_300, 2_310, read("l/1"), found(7, &[])),
        call(2_320, 2_330, Operation::Renew { lease: LEASE }, Outcome::Gone),
        call(2_340, 2_350, Operation::Delete { key: "a".to_owned() }, done(8)),
    ];
    // A write every 40 ms, so that the checker sees no stall.
    calls.extend((0..250).map(|nth| {
        call(
            nth * 40,
            nth * 40 + 5,
            Operation::Grant { lease: 100 + nth as i64, ttl: TTL },
            Outcome::Lives { ttl: TTL },
        )
    }));
    let log = vec![
        change(2, &[("a", Some(held("1", 2, 2, 1, 0)))]),
        change(3, &[("l/1", Some(held("2", 3, 3, 1, LEASE)))]),
        change(4, &[("l/2", Some(held("3", 4, 4, 1, LEASE)))]),
        change(5, &[("a", Some(held("4", 2, 5, 2, 0)))]),
        change(6, &[("a", Some(held("5", 2, 6, 3, 0)))]),
        change(7, &[("l/1", None), ("l/2", None)]),
        change(8, &[("a", None)]),
    ];
    let times = [5, 45, 65, 125, 145, 2_200, 2_345];
    let watched = times.iter().zip(&log).map(|(at, change)| (ms(*at), change.clone())).collect();
    History {
        calls,
        logs: vec![log.clone(), log],
        watched: vec![watched],
        hashes: vec![1, 1],
        kept: Vec::new(),
    }
}

fn complaints(history: &History) -> String {
    let revisions = revisions::check(history);
    let leases = leases::check(history, &revisions.ends);
    [revisions.complaints, leases.complaints].concat().join("\n")
}

#[test]
fn a_correct_history_passes() {
    assert_eq!(judge(&sound()), Ok(()));
    let revisions = revisions::check(&sound());
    assert_eq!(revisions.ends, [(LEASE, 7)].into());
    let leases = leases::check(&sound(), &revisions.ends);
    // The lease expired 100 ms after the earliest allowed time. It was last seen 110 ms, plus the tolerances, before
    // the latest allowed time.
    assert_eq!(leases.early_slack, Some(ms(2_200 - 100 - 2_000 + 1)));
    assert_eq!(leases.late_slack, Some(ms(110 + 2_000 + 1_000 + 1_000 + (2_000 - 100) / 4 - 2_000)));
}

/// Checks that the checkers report `text` after `harm` has changed the valid history.
fn finds(text: &str, harm: impl FnOnce(&mut History)) {
    let mut history = sound();
    harm(&mut history);
    let complaints = complaints(&history);
    assert!(complaints.contains(text), "{text:?} is not in: {complaints}");
}

/// Changes one revision in the logs of all members.
fn in_logs(history: &mut History, nth: usize, keys: &[(&str, Option<Held>)]) {
    let revision = history.logs[0][nth].revision;
    for log in &mut history.logs {
        log[nth] = change(revision, keys);
    }
    history.watched[0][nth].1 = change(revision, keys);
}

#[test]
fn broken_promises_about_revisions_are_found() {
    finds("tells another history", |history| drop(history.logs[1].pop()));
    finds("after revision 3 comes 5", |history| history.logs.iter_mut().for_each(|log| drop(log.remove(2))));
    finds("the watch at 0 was told", |history| drop(history.watched[0].remove(3)));
    finds("the hashes differ", |history| history.hashes[1] = 2);
    // K2: an acknowledged write is not in the log.
    finds("revision 9 was acknowledged and is not in the log", |history| {
        history.calls.push(call(3_000, 3_010, put("b", "lost", 0), done(9)));
    });
    finds("was acknowledged to several", |history| {
        history.calls.push(call(150, 160, put("a", "other", 0), done(5)));
    });
    finds("was acknowledged, Change", |history| {
        in_logs(history, 3, &[("a", Some(held("5", 2, 5, 2, 0)))]);
    });
    // K3: a write was applied twice, or nobody requested it.
    finds("which is of None", |history| {
        in_logs(history, 4, &[("a", Some(held("4", 2, 6, 3, 0)))]);
    });
    // K1: a read returned a value that did not exist.
    finds("but this was told", |history| {
        history.calls.push(call(180, 190, read("a"), found(6, &[("a", held("4", 2, 5, 2, 0))])));
    });
    finds("but this was told", |history| {
        let outcome = Outcome::Done { revision: 6, done: false };
        history.calls.push(call(180, 190, Operation::Delete { key: "a".to_owned() }, outcome));
    });
    finds("was swapped for 3", |history| {
        history.calls[6].operation = Operation::Swap { key: "a".to_owned(), seen: 3, value: "4".to_owned() };
    });
    // K1: a stale read.
    finds("6 had been told before this was asked", |history| {
        history.calls.push(call(200, 210, read("a"), found(4, &[("a", held("1", 2, 2, 1, 0))])));
    });
    finds("the write at 6 was asked for after this was told", |history| {
        history.calls.push(call(131, 135, read("l/9"), found(6, &[])));
    });
    // L3: only half of the lease's keys were deleted. L11: a key without the lease was deleted. Nobody requested either
    // delete.
    finds("was asked for by nobody", |history| in_logs(history, 5, &[("l/1", None)]));
    finds("was asked for by nobody", |history| in_logs(history, 5, &[("a", None)]));
    // L10: a put with an expired lease.
    finds("on a lease that ended at 7", |history| {
        history.calls[12] = call(2_340, 2_350, put("a", "late", LEASE), done(8));
        in_logs(history, 6, &[("a", Some(held("late", 2, 8, 4, LEASE)))]);
    });
    // L12: the lease was revoked, but its keys still exist.
    finds("but this was told", |history| {
        history.calls.push(call(180, 190, Operation::Revoke { lease: LEASE }, done(6)));
    });
}

#[test]
fn broken_promises_about_leases_are_found() {
    // L1: a watcher or a response reports the end too early.
    finds("but promised until", |history| history.watched[0][5].0 = ms(2_000));
    finds("but promised until", |history| {
        history.calls.push(call(1_500, 1_510, Operation::Renew { lease: LEASE }, Outcome::Gone));
    });
    // L2: a read finds the key too late.
    finds("but was to end until", |history| {
        history.calls[9] = call(6_000, 6_010, read("l/1"), found(6, &[("l/1", held("2", 3, 3, 1, LEASE))]));
    });
    // L4, L9: a renewal succeeds after the keys were deleted, and after a response said that the lease does not exist.
    finds("but acknowledged what was sent at 2.25", |history| {
        history.calls[11] =
            call(2_250, 2_260, Operation::Renew { lease: LEASE }, Outcome::Lives { ttl: TTL });
    });
    finds("but acknowledged what was sent at 2.5", |history| {
        history.calls.push(call(
            2_500,
            2_510,
            Operation::Renew { lease: LEASE },
            Outcome::Lives { ttl: TTL },
        ));
    });
    // L12: a renewal succeeds after a revoke.
    finds("but acknowledged what was sent at 4.5", |history| {
        history.calls.push(call(4_000, 4_010, Operation::Revoke { lease: 130 }, done(8)));
        history.calls.push(call(4_500, 4_510, Operation::Renew { lease: 130 }, Outcome::Lives { ttl: TTL }));
    });
    // L13: a lease was lost although it was renewed all the time.
    finds("it was renewed all the time and is gone", |history| history.kept.push(LEASE));
}
