//! What watchers of the lease table are told.

use std::collections::BTreeSet;
use std::sync::Arc;

use tenure_replica::effect::{Answer, LeaseChanges};
use tenure_replica::ids::Ticket;
use tenure_replica::input::{Consistency, Input, LeaseCursor, Read};
use tenure_state::FIRST_POSITION;
use tenure_state::command::{LeaseDetails, NewLease, Write};
use tenure_state::ids::{LeaseId, Nanos};

use super::member::{Member, delete, lease, waiting};

/// A watcher of some leases, or of all if there are none.
struct Watcher {
    ids: Arc<BTreeSet<LeaseId>>,
    key_prefix: Option<&'static str>,
    cursor: LeaseCursor,
    asked: Ticket,
}

impl Watcher {
    fn start(member: &mut Member, ids: &[i64]) -> Watcher {
        Watcher::after(member, ids, 0)
    }

    /// Wants to know of the leases that ended after this position.
    fn after(member: &mut Member, ids: &[i64], ended: u64) -> Watcher {
        let ids = Arc::new(ids.iter().copied().map(LeaseId).collect());
        let mut watcher =
            Watcher { ids, key_prefix: None, cursor: LeaseCursor { change: None, ended }, asked: Ticket(0) };
        watcher.ask(member);
        watcher
    }

    fn of_prefix(member: &mut Member, prefix: &'static str) -> Watcher {
        let mut watcher = Watcher {
            ids: Arc::default(),
            key_prefix: Some(prefix),
            cursor: LeaseCursor::default(),
            asked: Ticket(0),
        };
        watcher.ask(member);
        watcher.changes(member);
        watcher
    }

    fn ask(&mut self, member: &mut Member) {
        self.asked = member.ticket();
        let read = Read::LeaseChanges {
            cursor: self.cursor,
            ids: Arc::clone(&self.ids),
            key_prefix: self.key_prefix.map(Into::into),
        };
        member.turn(vec![Input::Read { ticket: self.asked, read, consistency: Consistency::Serializable }]);
    }

    /// The answer, if there is one. Then asks again.
    fn hear(&mut self, member: &mut Member) -> Option<LeaseChanges> {
        let answer = member.answer(self.asked)?;
        let Ok(Answer::LeaseChanges(changes)) = answer else { panic!("{answer:?}") };
        self.cursor = changes.cursor;
        self.ask(member);
        Some(changes)
    }

    /// All leases that changed, and those that ended.
    fn changes(&mut self, member: &mut Member) -> (Vec<i64>, Vec<i64>) {
        member.run(Nanos::from_millis(5));
        let (mut live, mut ended) = (BTreeSet::new(), Vec::new());
        while let Some(changes) = self.hear(member) {
            assert!(!changes.is_lost);
            live.extend(changes.live.iter().map(|id| id.0));
            ended.extend(changes.ended.iter().map(|lease| lease.terms.id.0));
        }
        (live.into_iter().collect(), ended)
    }
}

#[test]
fn a_watcher_receives_its_start_position_and_then_the_changes() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(60));
    let mut all = Watcher::start(&mut member, &[]);
    let mut some = Watcher::start(&mut member, &[2, 3]);
    let start = all.hear(&mut member).expect("it waits for nothing");
    assert!(start.live.is_empty() && start.ended.is_empty() && !start.is_lost, "{start:?}");
    assert_eq!(start.cursor.ended, FIRST_POSITION);
    assert_eq!(some.hear(&mut member), Some(start));
    assert_eq!(all.hear(&mut member), None);

    member.grant(4, Nanos::from_secs(60));
    member.grant_all(vec![lease(2, LeaseDetails { holder: "ann".into(), ..LeaseDetails::default() })]);
    assert_eq!(all.changes(&mut member), (vec![2, 4], vec![]));
    assert_eq!(some.changes(&mut member), (vec![2], vec![]));
    member.put("k", 1).expect("a put on a living lease");
    member.renew(&[1, 2, 4]);
    assert_eq!(all.changes(&mut member), (vec![], vec![]), "their state is the same");
    member.revoke(&[1]);
    assert_eq!(some.changes(&mut member), (vec![], vec![]), "another lease ended");
    member.revoke(&[2]);
    assert_eq!(all.changes(&mut member), (vec![], vec![1, 2]));
    assert_eq!(some.changes(&mut member), (vec![], vec![2]));
    assert_eq!(all.cursor, some.cursor);
    assert_eq!(all.cursor.ended, FIRST_POSITION + 2);
}

#[test]
fn a_lease_that_is_not_kept_is_reported_when_it_ends() {
    let mut member = Member::start();
    let mut watcher = Watcher::start(&mut member, &[]);
    watcher.changes(&mut member);
    let position = watcher.cursor.ended;
    member.grant_all(vec![lease(1, LeaseDetails { forget: true, ..LeaseDetails::default() })]);
    member.revoke(&[1]);
    assert_eq!(watcher.changes(&mut member), (vec![1], vec![1]));
    assert_eq!(watcher.cursor.ended, position);
}

#[test]
fn a_lease_is_reported_when_it_starts_to_hold_its_resource() {
    let mut member = Member::start();
    // Queues that are there before anybody watches.
    member.put("locks/x/config", 0).expect("a put");
    member.grant_all(vec![
        waiting(9, "locks/x"),
        waiting(1, "locks/x"),
        waiting(2, "locks/x/nested"),
        waiting(3, "locks/x"),
        waiting(4, "locks/x"),
    ]);
    let mut watcher = Watcher::start(&mut member, &[]);
    watcher.changes(&mut member);
    let mut reported = |member: &mut Member| watcher.changes(member).0;
    member.write(delete("locks/x/config")).expect("a delete");
    assert_eq!(reported(&mut member), [0; 0], "data is not in the queue");
    member.revoke(&[9]);
    assert_eq!(reported(&mut member), [1]);
    member.revoke(&[4]);
    assert_eq!(reported(&mut member), [0; 0], "one that waited gave up");
    member.revoke(&[1]);
    assert_eq!(reported(&mut member), [3], "a claim on a resource below this one is not in the queue");

    // Clients of etcd's API.
    for id in [5, 6] {
        member.grant(id, Nanos::from_secs(60));
        member.put(&format!("election/{id}"), id).expect("a put on a living lease");
    }
    assert_eq!(reported(&mut member), [5, 6]);
    member.write(delete("election/5")).expect("a delete");
    assert_eq!(reported(&mut member), [6]);
}

/// The first watcher in a while has to learn which leases there are.
#[test]
fn no_change_is_missed_once_a_watcher_knows_where_it_starts() {
    let mut member = Member::start();
    member.grant_all(vec![waiting(2, "locks/x")]);
    member.grant_all(vec![waiting(1, "locks/x")]);
    for ids in (2..=12_000).collect::<Vec<_>>().chunks(1000) {
        member.grant_all(ids.iter().map(|id| waiting(-*id, "locks/y")).collect());
    }
    let mut watcher = Watcher::start(&mut member, &[]);
    while watcher.hear(&mut member).is_none() {
        assert!(member.replica.next_deadline(member.now) <= member.now, "it goes on at once");
        member.turn(Vec::new());
    }
    member.revoke(&[2]);
    assert_eq!(watcher.changes(&mut member), (vec![1], vec![2]));
}

#[test]
fn the_first_watcher_does_not_wait_for_leases_that_cannot_be_late_or_pending() {
    let mut member = Member::start();
    let session = |id| lease(id, LeaseDetails { forget: true, ..LeaseDetails::default() });
    member.grant_all((1..=10_000).map(session).collect());
    assert!(Watcher::start(&mut member, &[]).hear(&mut member).is_some());
}

#[test]
fn a_lease_that_loses_its_claim_is_reported_and_again_when_it_gets_it_back() {
    let mut member = Member::start();
    member.grant_all(vec![waiting(1, "locks/x"), waiting(2, "locks/y")]);
    let mut watcher = Watcher::start(&mut member, &[]);
    watcher.changes(&mut member);
    let mut reported = |member: &mut Member| watcher.changes(member).0;
    member.write(delete("locks/x/1")).expect("a delete");
    assert_eq!(reported(&mut member), [1]);
    member.put("locks/x/1", 1).expect("a put on a living lease");
    assert_eq!(reported(&mut member), [1]);
    member.put("locks/x/1", 1).expect("a put on a living lease");
    assert_eq!(reported(&mut member), [0; 0], "only its value changed");
    member.put("locks/x/1", 2).expect("a put on a living lease");
    assert_eq!(reported(&mut member), [1], "its claim belongs to another lease");
}

#[test]
fn a_long_queue_is_read_over_several_turns() {
    let mut member = Member::start();
    for ids in (1..=12_000).collect::<Vec<_>>().chunks(1000) {
        member.grant_all(ids.iter().map(|id| waiting(*id, "locks/x")).collect());
    }
    let mut watcher = Watcher::start(&mut member, &[2, 3]);
    watcher.changes(&mut member);
    // The next holder ends while the queue is read for it.
    for id in [1, 2] {
        member.ask(Write::Revoke { id: LeaseId(id) });
        member.sync();
        assert!(member.replica.next_deadline(member.now) <= member.now, "it goes on at once");
    }
    let (live, ended) = watcher.changes(&mut member);
    assert_eq!((live.last(), ended), (Some(&3), vec![2]));
}

#[test]
fn a_lease_with_a_grace_period_is_reported_when_it_is_late_and_when_it_is_back() {
    let mut member = Member::start();
    let patient = |id| {
        let grace = Nanos::from_secs(30);
        lease(id, LeaseDetails { grace, ..LeaseDetails::default() })
    };
    // The watcher finds the first one in the table, and hears of the grant of the second one.
    member.grant_all(vec![patient(1)]);
    let mut watcher = Watcher::start(&mut member, &[]);
    member.run(Nanos::from_secs(1));
    member.grant_all(vec![patient(2)]);
    assert_eq!(watcher.changes(&mut member).0, [2]);

    member.run(Nanos::from_secs(30));
    member.renew(&[1]);
    member.run(Nanos::from_millis(29_900));
    assert_eq!(watcher.changes(&mut member).0, [0; 0], "the first one was renewed, the second one has time");
    member.run(Nanos::from_millis(150));
    assert_eq!(watcher.changes(&mut member).0, [2], "its minute is over");
    member.run(Nanos::from_secs(10));
    assert_eq!(watcher.changes(&mut member).0, [0; 0], "it is still late");
    member.renew(&[2]);
    assert_eq!(watcher.changes(&mut member).0, [2], "it is back");

    member.run(Nanos::from_secs(21));
    assert_eq!(watcher.changes(&mut member).0, [1]);
    member.run(Nanos::from_secs(30));
    assert_eq!(watcher.changes(&mut member), (vec![], vec![1]));
}

#[test]
fn the_ends_after_a_position_are_replayed() {
    let mut member = Member::start();
    let mut watcher = Watcher::start(&mut member, &[]);
    for ids in (1..=2500).collect::<Vec<_>>().chunks(1000) {
        let plain = |id: &i64| NewLease::new(lease(*id, LeaseDetails::default()).terms);
        member.grant_all(ids.iter().map(plain).collect());
        member.revoke(ids);
    }
    let mut replay = Watcher::after(&mut member, &[], FIRST_POSITION + 100);
    let first = replay.hear(&mut member).expect("it waits for nothing");
    assert_eq!((first.ended.len(), first.is_lost), (1000, false), "an answer is limited");
    assert_eq!(first.cursor.ended, first.ended[999].number, "a new connection can continue here");
    assert_eq!(replay.changes(&mut member), (vec![], (1101..=2500).collect()));
    let all = watcher.changes(&mut member);
    assert!(all.0.is_empty() || all.0 == (1..=2500).collect::<Vec<_>>());
    assert_eq!(all.1, (1..=2500).collect::<Vec<_>>());
    assert_eq!(watcher.cursor.ended, replay.cursor.ended);

    for position in [FIRST_POSITION - 1, FIRST_POSITION + 2501] {
        let mut replay = Watcher::after(&mut member, &[], position);
        let first = replay.hear(&mut member).expect("it waits for nothing");
        assert_eq!(first.is_lost, position > 0, "position {position}");
        assert_eq!(first.cursor.ended, watcher.cursor.ended);
    }
}

#[test]
fn a_watcher_that_comes_too_late_is_told_that_changes_are_missing() {
    let mut member = Member::start();
    let mut slow = Watcher::start(&mut member, &[7]);
    let first = slow.hear(&mut member).expect("it waits for nothing");
    member.turn(vec![Input::Forget { ticket: slow.asked }]);
    // Each of these leases causes two changes.
    let forget = |id| lease(id, LeaseDetails { forget: true, ..LeaseDetails::default() });
    let ids: Vec<i64> = (1..=10_000).collect();
    for _ in 0..5 {
        member.grant_all(ids.iter().copied().map(forget).collect());
        member.revoke(&ids);
    }
    let mut in_time = Watcher { cursor: slow.cursor, ..Watcher::start(&mut member, &[7]) };
    in_time.ask(&mut member);
    let changes = in_time.hear(&mut member).expect("something changed");
    assert!(!changes.is_lost, "100,000 changes are kept");
    member.grant(7, Nanos::from_secs(60));
    slow.ask(&mut member);
    let changes = slow.hear(&mut member).expect("changes are missing");
    assert!(changes.is_lost && changes.live.is_empty() && changes.cursor != first.cursor, "{changes:?}");
    assert_eq!(slow.hear(&mut member), None, "it is told once");

    // Changes are not recorded for ever if nobody asks.
    for watcher in [&slow, &in_time] {
        member.turn(vec![Input::Forget { ticket: watcher.asked }]);
    }
    member.run(Nanos::from_secs(70));
    slow.ask(&mut member);
    assert!(slow.hear(&mut member).is_some_and(|changes| changes.is_lost));
}

#[test]
fn a_lease_is_reported_for_its_first_key_with_each_watched_prefix() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(60));
    let mut watchers = ["", "a/", "a/a", "a/b", "b/"].map(|prefix| Watcher::of_prefix(&mut member, prefix));
    for (key, expected) in
        [("a/b", &["", "a/", "a/b"][..]), ("a/b", &[]), ("a/bc", &[]), ("a/0", &[]), ("b/1", &["b/"])]
    {
        member.put(key, 1).expect("a put on a living lease");
        let told =
            |watcher: &mut Watcher| watcher.key_prefix.filter(|_| watcher.changes(&mut member).0 == [1]);
        assert_eq!(watchers.iter_mut().filter_map(told).collect::<Vec<_>>(), expected, "{key}");
    }
}

#[test]
fn a_watcher_whose_prefix_was_forgotten_learns_that_changes_are_lost() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(600));
    let [mut slow, mut idle] = ["a/", "b/"].map(|prefix| Watcher::of_prefix(&mut member, prefix));
    member.put("a/1", 1).expect("a put on a living lease");
    member.run(Nanos::from_secs(200));
    Watcher::of_prefix(&mut member, "a/");
    assert!(!slow.hear(&mut member).expect("the old answer").is_lost);
    assert!(slow.hear(&mut member).expect("the next one").is_lost);
    assert_eq!(slow.hear(&mut member), None);
    member.put("b/1", 1).expect("a put on a living lease");
    assert_eq!(idle.changes(&mut member).0, [1]);
}
