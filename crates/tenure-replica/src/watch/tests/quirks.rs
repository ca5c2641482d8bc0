//! Details of etcd's behaviour that clients rely on.

use std::sync::Arc;

use tenure_state::command::{Access, AuthChange};
use tenure_state::ids::Nanos;

use super::random::assert_empty;
use super::world::{World, one, range};
use crate::effect::WatchOutput;
use crate::ids::StreamId;
use crate::input::{WatchCreate, WatchInput};
use crate::watch::WatchConfig;

fn world() -> World {
    World::new(WatchConfig::default())
}

/// Reads all messages to stream 1, in a short form.
fn told(world: &mut World) -> Vec<String> {
    world.turns();
    world.take_all(1).iter().map(short).collect()
}

fn short(output: &WatchOutput) -> String {
    match output {
        WatchOutput::Created { id, revision } => format!("{id} created at {revision}"),
        WatchOutput::Refused { why, revision } => format!("refused at {revision}: {why}"),
        WatchOutput::Cancelled { id, revision } => format!("{id} cancelled at {revision}"),
        WatchOutput::Forbidden { id, why, .. } => format!("{id} forbidden: {why}"),
        WatchOutput::Compacted { id, compacted } => format!("{id} compacted {compacted}"),
        WatchOutput::Progress { id, revision } => format!("{id} noted {revision}"),
        WatchOutput::Events { id, revision, batch, .. } => {
            let events = batch.events.iter().map(|event| {
                let kind = if event.record.is_tombstone() { "-" } else { "+" };
                let key = std::str::from_utf8(&event.record.key).expect("keys of tests are text");
                format!("{kind}{key}@{}", event.record.at.main)
            });
            format!("{id} at {revision}: {}", events.collect::<Vec<_>>().join(" "))
        }
    }
}

/// Checks that stream 1 got exactly these messages.
#[track_caller]
fn check(world: &mut World, wanted: &[&str]) {
    assert_eq!(told(world), wanted);
}

#[test]
fn an_empty_range_a_negative_start_and_a_name_in_use_are_refused() {
    let mut world = world();
    world.put("x");
    world.create(1, range("b", "a"));
    world.create(1, range("b", "b"));
    world.create(1, range("b", "\0"));
    world.create(1, WatchCreate { start: -1, ..one("a") });
    world.create(1, WatchCreate { id: 7, ..one("a") });
    world.create(1, WatchCreate { id: 7, ..one("b") });
    check(
        &mut world,
        &[
            "refused at 2: mvcc: watcher range is empty",
            "refused at 2: mvcc: watcher range is empty",
            "0 created at 2",
            "refused at 2: etcdserver: mvcc: required revision has been compacted",
            "7 created at 2",
            "refused at 2: mvcc: duplicate watch ID provided on the WatchStream",
        ],
    );
    // IDs are unique only within a stream.
    world.create(2, WatchCreate { id: 7, ..one("a") });
    assert_eq!(world.take_all(2).iter().map(short).collect::<Vec<_>>(), ["7 created at 2"]);
}

#[test]
fn names_are_drawn_from_zero_past_those_in_use_and_never_again() {
    let mut world = world();
    for id in [0, 1, 0, 3, 0] {
        world.create(1, WatchCreate { id, ..one("a") });
    }
    world.ask(1, WatchInput::Cancel { id: 4 });
    world.create(1, one("a"));
    world.create(1, WatchCreate { id: 4, ..one("a") });
    check(
        &mut world,
        &[
            "0 created at 1",
            "1 created at 1",
            "2 created at 1",
            "3 created at 1",
            "4 created at 1",
            "4 cancelled at 1",
            "5 created at 1",
            "4 created at 1",
        ],
    );
}

#[test]
fn a_watch_from_now_on_gets_what_comes_later() {
    let mut world = world();
    world.put("a");
    world.create(1, one("a"));
    world.put("a");
    world.put("b");
    world.write(&[&[("a", None)]]);
    check(&mut world, &["0 created at 2", "0 at 3: +a@3", "0 at 5: -a@5"]);
}

#[test]
fn history_is_replayed_from_the_start_on_and_shows_the_present_in_its_header() {
    let mut world = world();
    for _ in 0..3 {
        world.put("a");
    }
    world.put("b");
    world.create(1, WatchCreate { start: 3, ..one("a") });
    // Applied while the watch is behind. The event must not arrive before older ones.
    world.put("a");
    check(&mut world, &["0 created at 5", "0 at 6: +a@3 +a@4 +a@6"]);
    world.put("a");
    check(&mut world, &["0 at 7: +a@7"]);
}

#[test]
fn the_present_revision_is_history_and_the_next_one_is_not() {
    let mut world = world();
    world.put("a");
    world.create(1, WatchCreate { start: 2, ..one("a") });
    world.create(1, WatchCreate { start: 3, ..one("a") });
    world.ask(1, WatchInput::Progress);
    check(&mut world, &["0 created at 2", "1 created at 2", "0 at 2: +a@2"]);
    world.put("a");
    // The order of watches is arbitrary. The first one was synced later.
    check(&mut world, &["1 at 3: +a@3", "0 at 3: +a@3"]);
}

#[test]
fn a_watch_of_the_future_is_silent_until_the_store_gets_there() {
    let mut world = world();
    world.create(1, WatchCreate { start: 4, progress: true, ..one("a") });
    world.write(&[&[("a", Some(1))], &[("a", Some(1))]]);
    world.advance(Nanos::from_secs(700));
    world.ask(1, WatchInput::Progress);
    check(&mut world, &["0 created at 1"]);
    // One batch with revisions before and after the start.
    world.write(&[&[("a", Some(1))], &[("a", Some(1))]]);
    world.ask(1, WatchInput::Progress);
    check(&mut world, &["0 at 5: +a@4 +a@5", "-1 noted 5"]);
}

#[test]
fn a_start_at_the_compact_revision_is_served_and_one_below_is_cancelled() {
    let mut world = world();
    world.put("a");
    world.put("a");
    world.write(&[&[("a", None)]]);
    world.put("b");
    world.compact(4);
    world.create(1, WatchCreate { start: 4, prev: true, ..range("\0", "\0") });
    world.create(1, WatchCreate { start: 3, ..one("a") });
    world.put("b");
    // The watch that starts at revision 4 gets the deletion in that revision.
    let told = told(&mut world);
    assert_eq!(told, ["0 created at 5", "1 created at 5", "1 compacted 4", "0 at 6: -a@4 +b@5 +b@6"]);
    world.ask(1, WatchInput::Cancel { id: 1 });
    check(&mut world, &[]);
}

#[test]
fn a_cancelled_watch_says_so_and_an_unknown_one_says_nothing() {
    let mut world = world();
    world.create(1, one("a"));
    world.put("a");
    world.ask(1, WatchInput::Cancel { id: 0 });
    world.ask(1, WatchInput::Cancel { id: 0 });
    world.ask(1, WatchInput::Cancel { id: 5 });
    world.ask(2, WatchInput::Cancel { id: 0 });
    world.put("a");
    check(&mut world, &["0 created at 1", "0 at 2: +a@2", "0 cancelled at 2"]);
}

#[test]
fn a_turn_of_writes_is_one_response_and_a_revision_is_never_split() {
    let mut world = World::new(WatchConfig { replay_limit: 1, ..WatchConfig::default() });
    world.create(1, range("a", "b"));
    let revisions: [&[_]; 2] =
        [&[("a1", Some(1)), ("b", Some(1)), ("a2", Some(1))], &[("a1", None), ("a2", None)]];
    world.write(&revisions);
    check(&mut world, &["0 created at 1", "0 at 3: +a1@2 +a2@2 -a1@3 -a2@3"]);
    world.create(1, WatchCreate { start: 1, ..range("a", "b") });
    check(&mut world, &["1 created at 3", "1 at 3: +a1@2 +a2@2", "1 at 3: -a1@3 -a2@3"]);
}

#[test]
fn a_watcher_of_few_keys_skips_the_history_of_others() {
    let mut world = World::new(WatchConfig { replay_limit: 1, ..WatchConfig::default() });
    for change in [Some(1), None] {
        (0..100).for_each(|_| world.put("other"));
        world.write(&[&[("a", change)]]);
    }
    (0..100).for_each(|_| world.put("other"));
    world.create(1, WatchCreate { start: 1, ..range("a", "b") });
    for _ in 0..3 {
        world.turn();
    }
    assert!(world.hub.behind.is_empty());
    check(&mut world, &["0 created at 303", "0 at 303: +a@102", "0 at 303: -a@203"]);
}

#[test]
fn watchers_of_deletions_skip_the_puts_of_their_own_keys() {
    let mut world = World::new(WatchConfig { replay_limit: 1, ..WatchConfig::default() });
    (0..10).for_each(|_| ["a", "b"].into_iter().for_each(|key| world.put(key)));
    world.write(&[&[("a", None)]]);
    (0..5).for_each(|_| world.put("b"));
    for key in ["a", "b"] {
        world.create(1, WatchCreate { start: 1, puts: false, ..one(key) });
    }
    for _ in 0..2 {
        world.turn();
    }
    assert!(world.hub.behind.is_empty());
    check(&mut world, &["0 created at 27", "1 created at 27", "0 at 27: -a@22"]);
}

#[test]
fn a_paced_watcher_gets_one_batch_at_once_and_the_rest_before_the_next_heartbeat() {
    let mut world = world();
    world.create(1, WatchCreate { id: 7, ..one("a") });
    world.ask(1, WatchInput::Pace { id: 7 });
    (0..3).for_each(|_| world.put("a"));
    check(&mut world, &["7 created at 1", "7 at 2: +a@2"]);
    world.ask(1, WatchInput::Heartbeat);
    check(&mut world, &["7 at 4: +a@3 +a@4", "-1 noted 4"]);
    world.put("a");
    world.ask(1, WatchInput::Progress);
    world.put("a");
    world.ask(1, WatchInput::Cancel { id: 7 });
    check(&mut world, &["7 at 5: +a@5", "-1 noted 5", "7 at 6: +a@6", "7 cancelled at 6"]);
    assert!(world.hub.paused.is_empty());
}

#[test]
fn a_batch_that_is_filtered_out_sends_nothing() {
    let mut world = world();
    world.create(1, WatchCreate { puts: false, ..one("a") });
    world.create(1, WatchCreate { deletes: false, ..one("a") });
    world.create(1, WatchCreate { puts: false, deletes: false, ..one("a") });
    world.put("a");
    world.write(&[&[("a", None)]]);
    world.ask(1, WatchInput::Progress);
    check(
        &mut world,
        &["0 created at 1", "1 created at 1", "2 created at 1", "1 at 2: +a@2", "0 at 3: -a@3", "-1 noted 3"],
    );
}

#[test]
fn progress_is_noted_after_a_quiet_interval_only() {
    let interval = Nanos::from_secs(600);
    // The interval is up to a tenth longer, depending on the stream.
    let longest = Nanos::from_secs(660);
    let mut world = world();
    assert_eq!(world.hub.next_deadline(), None);
    world.create(1, WatchCreate { progress: true, ..one("a") });
    world.create(1, one("b"));
    let due = world.hub.next_deadline().expect("a note is due");
    assert!(due >= world.now + interval && due <= world.now + longest);
    check(&mut world, &["0 created at 1", "1 created at 1"]);

    world.advance(due - world.now);
    world.put("b");
    check(&mut world, &["1 at 2: +b@2", "0 noted 2"]);
    assert!(world.hub.next_deadline().expect("the next one") >= world.now + interval);

    // An interval with an event, then one without.
    world.put("a");
    world.advance(longest);
    check(&mut world, &["0 at 3: +a@3"]);
    world.advance(longest);
    check(&mut world, &["0 noted 3"]);
    world.ask(1, WatchInput::Cancel { id: 0 });
    assert_eq!(world.hub.next_deadline(), None);
}

#[test]
fn streams_that_come_together_are_not_noted_together() {
    let mut world = world();
    for stream in 0..100 {
        world.create(stream, WatchCreate { progress: true, ..one("a") });
    }
    let mut dues: Vec<Nanos> = world.hub.notes.iter().map(|(due, _)| *due).collect();
    dues.dedup();
    assert!(dues.len() > 80);
}

#[test]
fn a_watch_from_the_next_revision_gets_heartbeats_but_a_later_one_does_not() {
    let mut world = world();
    world.put("a");
    world.create(1, WatchCreate { start: 3, ..one("a") });
    world.ask(1, WatchInput::Progress);
    check(&mut world, &["0 created at 2"]);
    world.ask(1, WatchInput::Heartbeat);
    check(&mut world, &["-1 noted 2"]);
    world.create(1, WatchCreate { start: 4, ..one("a") });
    world.ask(1, WatchInput::Heartbeat);
    check(&mut world, &["1 created at 2"]);
}

#[test]
fn a_stream_is_told_how_far_it_is_when_all_its_watches_are_there() {
    let mut world = world();
    world.ask(1, WatchInput::Progress);
    world.put("a");
    world.create(1, one("a"));
    world.ask(1, WatchInput::Progress);
    check(&mut world, &["0 created at 2", "-1 noted 2"]);

    // One watch is behind. The response waits for it, and answers both requests.
    world.create(1, WatchCreate { start: 1, ..one("a") });
    world.ask(1, WatchInput::Progress);
    world.put("b");
    world.ask(1, WatchInput::Progress);
    check(&mut world, &["1 created at 2", "1 at 3: +a@2", "-1 noted 3"]);

    // One watch starts in the future. There is no response, not even later.
    world.create(1, WatchCreate { start: 5, ..one("a") });
    world.ask(1, WatchInput::Progress);
    world.put("b");
    world.put("b");
    check(&mut world, &["2 created at 3"]);
    world.ask(1, WatchInput::Progress);
    check(&mut world, &["-1 noted 5"]);

    // A cancelled watch that would start in the future does not prevent the response.
    world.create(1, WatchCreate { start: 50, ..one("a") });
    world.ask(1, WatchInput::Cancel { id: 3 });
    world.ask(1, WatchInput::Progress);
    check(&mut world, &["3 created at 5", "3 cancelled at 5", "-1 noted 5"]);

    // A stream without watches gets no response.
    for id in 0..3 {
        world.ask(1, WatchInput::Cancel { id });
    }
    told(&mut world);
    world.ask(1, WatchInput::Progress);
    check(&mut world, &[]);
}

#[test]
fn progress_is_answered_also_after_a_compaction_cancelled_a_watch() {
    let mut world = world();
    world.put("a");
    world.put("a");
    world.compact(3);
    world.create(1, one("a"));
    world.create(1, WatchCreate { start: 1, ..one("a") });
    world.ask(1, WatchInput::Progress);
    check(&mut world, &["0 created at 3", "1 created at 3", "1 compacted 3", "-1 noted 3"]);
    world.ask(1, WatchInput::Progress);
    check(&mut world, &["-1 noted 3"]);
}

#[test]
fn a_cancel_frees_the_answer_that_waited_for_the_watch() {
    let mut world = world();
    world.put("a");
    world.create(1, one("a"));
    world.create(1, WatchCreate { start: 1, ..one("a") });
    world.ask(1, WatchInput::Progress);
    world.ask(1, WatchInput::Cancel { id: 1 });
    let told: Vec<_> = world.take_all(1).iter().map(short).collect();
    assert_eq!(told, ["0 created at 2", "1 created at 2", "1 cancelled at 2", "-1 noted 2"]);
}

#[test]
fn watches_that_want_the_same_share_what_they_are_sent() {
    let mut world = world();
    for stream in 1..=1000 {
        world.create(stream, range("a", "b"));
    }
    world.create(1001, WatchCreate { prev: true, ..range("a", "b") });
    world.create(1001, WatchCreate { start: 1, ..range("a", "b") });
    world.create(1001, WatchCreate { start: 1, ..range("a", "b") });
    assert_eq!(world.hub.groups.len(), 2);
    world.write(&[&[("a", Some(1))], &[("a", Some(1))]]);
    world.turns();

    let mut batches = Vec::new();
    for stream in 1..=1001 {
        for output in world.take_all(stream) {
            if let WatchOutput::Events { batch, .. } = output {
                assert_eq!(batch.events.len(), 2);
                batches.push(batch);
            }
        }
    }
    assert_eq!(batches.len(), 1003);
    assert!(batches[..1000].iter().all(|batch| Arc::ptr_eq(batch, &batches[0])));
    // The watch with `prev` is in another group, which has its own batch. The two watches from history share one.
    assert!(!Arc::ptr_eq(&batches[1000], &batches[0]) && Arc::ptr_eq(&batches[1001], &batches[1002]));
}

#[test]
fn one_who_is_far_behind_does_not_hold_up_one_who_is_nearly_there() {
    let mut world = World::new(WatchConfig { replay_limit: 1, ..WatchConfig::default() });
    for _ in 0..50 {
        world.put("a");
    }
    world.create(1, WatchCreate { start: 1, ..one("a") });
    world.create(2, WatchCreate { start: 50, ..one("a") });
    // Scans for the two watchers alternate. Each reads one revision.
    for _ in 0..4 {
        world.turn();
    }
    let told: Vec<_> = world.take_all(2).iter().map(short).collect();
    assert_eq!(told, ["0 created at 51", "0 at 51: +a@50", "0 at 51: +a@51"]);
    assert_eq!(world.hub.stats().slow_watchers, 1);
    world.turns();
    assert_eq!(world.hub.stats().slow_watchers, 0);
}

#[test]
fn a_snapshot_is_read_from_history_or_its_loss_is_told() {
    let mut world = world();
    world.put("a");
    world.create(1, one("a"));
    world.create(1, WatchCreate { start: 6, ..one("a") });
    check(&mut world, &["0 created at 2", "1 created at 2"]);
    world.jump(&[&[("b", Some(1))], &[("a", Some(1))]], 3);
    world.put("a");
    check(&mut world, &["0 at 5: +a@4 +a@5"]);
    world.jump(&[&[("a", Some(1))], &[("a", Some(1))]], 7);
    check(&mut world, &["0 compacted 7", "1 compacted 7"]);
}

#[test]
fn a_stream_that_closes_takes_all_with_it() {
    let mut world = world();
    world.put("a");
    for key in ["a", "b", "c", "d", "e"] {
        world.create(1, WatchCreate { start: 1, progress: true, ..one(key) });
        world.create(1, WatchCreate { start: 9, ..one(key) });
        world.create(1, one(key));
    }
    world.turns();
    world.put("a");
    assert_eq!(world.hub.stats().watchers, 15);
    assert!(world.hub.stats().pending_events > 0);
    world.ask(1, WatchInput::Close);
    world.turns();
    assert_empty(&world);
    // Later requests on the closed stream have no effect.
    world.ask(1, WatchInput::Credit { id: 0, bytes: 5 });
    world.ask(1, WatchInput::Cancel { id: 0 });
    world.ask(1, WatchInput::Progress);
    world.put("a");
    assert_empty(&world);
    assert!(!world.clients.contains_key(&StreamId(1)));
}

#[test]
fn a_response_holds_no_more_revisions_than_one_of_etcd() {
    // Each revision has at least one event.
    assert!(WatchConfig::default().replay_limit <= 1000);
}

#[test]
#[should_panic(expected = "published before anything else")]
fn what_was_applied_and_not_published_is_our_mistake() {
    let mut world = world();
    world.create(1, one("a"));
    let mut other = self::world();
    other.put("a");
    world.hub.turn(&other.state, world.now, &mut Vec::new());
}

#[test]
fn a_watch_ends_when_its_user_may_no_longer_see_the_range() {
    let role = || "staff".to_owned();
    let right = |key: &'static str| one(key).range;
    let mut world = world();
    for change in [
        AuthChange::AddUser { name: "root".into(), password: None },
        AuthChange::GrantRole { user: "root".into(), role: "root".into() },
        AuthChange::AddUser { name: "ann".into(), password: None },
        AuthChange::AddRole { name: role() },
        AuthChange::GrantPermission { role: role(), range: right("a"), access: Access::Read },
        AuthChange::GrantPermission { role: role(), range: right("b"), access: Access::ReadWrite },
        AuthChange::GrantPermission { role: role(), range: right("c"), access: Access::Write },
        AuthChange::GrantRole { user: "ann".into(), role: role() },
    ] {
        world.change_auth(change);
    }
    world.create(1, one("a"));
    check(&mut world, &["0 created at 1"]);
    world.change_auth(AuthChange::Enable);
    check(&mut world, &["0 forbidden: user name is empty"]);
    for (key, told) in [
        ("a", "1 created at 1"),
        ("b", "2 created at 1"),
        ("c", "refused at 1: permission denied"),
        ("d", "refused at 1: permission denied"),
    ] {
        world.create_as("ann", 1, one(key));
        check(&mut world, &[told]);
    }
    // More watches than one turn checks.
    (0..9).for_each(|_| world.create_as("ann", 2, one("b")));
    world.change_auth(AuthChange::RevokePermission { role: role(), range: right("b") });
    world.put("a");
    world.put("b");
    check(&mut world, &["2 forbidden: permission denied", "1 at 2: +a@2"]);
    world.turns();
    let others = world.take_all(2);
    assert_eq!(others.iter().filter(|told| matches!(told, WatchOutput::Forbidden { .. })).count(), 9);
}
