//! Serves watches of the lease table: records which leases changed their state, for example because they were granted or got a lock.
//!
//! Watchers ask for the changes after a cursor, and read the new values themselves. So all of them share one list, a slow one holds up
//! nobody, and without watchers, this costs nothing. Leases that ended are in the table, so only their positions are remembered.

mod arrivals;
mod late;
mod late_watchers;
mod queues;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::{Applied, Change, EndedLease, Reply};
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::lease::Group;
use tenure_state::record::Event;
use tenure_state::refusal::Refusal;

use self::arrivals::Arrivals;
use self::late::LateLeases;
use self::late_watchers::LateWatchers;
use self::queues::Queues;
use crate::effect::LeaseChanges;
use crate::ids::Ticket;
use crate::input::{KeyPrefixes, LeaseCursor};

/// How many changes are kept for watchers that are behind.
const KEPT_MAX: usize = 100_000;
/// How many changes, and how many ended leases, one answer is about.
const ANSWER_MAX: usize = 1_000;
/// How many leases are read in one turn to learn which ones can be late or pending.
const SCAN_MAX: usize = 4_000;
/// Changes are recorded until nobody has asked for this long.
const RECORD_FOR: Nanos = Nanos::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct LeaseWatch {
    recent: Recent,
    /// Until when changes are recorded. `None` if they are not.
    until: Option<Nanos>,
    /// Limited by the open streams, each of which has one of them.
    waiting: BTreeMap<Ticket, Waiting>,
    /// `late` and `queues` learn next from the leases after this one. `None` once they know all leases.
    scan: Option<Option<LeaseId>>,
    late: LateLeases,
    late_watchers: LateWatchers,
    queues: Queues,
    arrivals: Arrivals,
    /// How many events of the unfinished entry are recorded.
    event_count: usize,
    bugs: Bugs,
}

/// A watcher that waits for changes.
#[derive(Debug)]
struct Waiting {
    /// Hidden leases count only if this user names them or may read one of their keys.
    user: Option<Arc<str>>,
    cursor: LeaseCursor,
    ids: Arc<BTreeSet<LeaseId>>,
    key_prefix: Option<Bytes>,
    /// It has not asked for so long that its prefix was forgotten.
    has_missed_arrivals: bool,
}

/// The last changes.
#[derive(Debug, Default)]
struct Recent {
    changes: VecDeque<Changed>,
    /// The number of the last change. It never goes back.
    last: u64,
}

#[derive(Debug)]
enum Changed {
    Live(LeaseId),
    /// This resource has passed to it.
    Holds(LeaseId, Bytes),
    /// It got its first key with this prefix.
    Arrived(LeaseId, Bytes),
    /// No lease has changed. This separates the cursors from before and after a new prefix.
    PrefixAdded,
    /// The lease ended, and is not kept in the table.
    Forgotten(Arc<EndedLease>),
}

impl LeaseWatch {
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn set_bugs(&mut self, bugs: Bugs) {
        self.bugs = bugs;
    }

    /// Somebody waits for changes after a cursor, or asks where to start. Without `ids`, changes of all leases count.
    pub(crate) fn ask(
        &mut self,
        now: Nanos,
        ticket: Ticket,
        user: Option<Arc<str>>,
        cursor: LeaseCursor,
        ids: Arc<BTreeSet<LeaseId>>,
        key_prefix: Option<&[u8]>,
    ) {
        self.keep_recording(now);
        let starts_late = self.bugs.has(Bug::PositionIgnored) && cursor.change.is_none();
        let cursor = if starts_late { LeaseCursor::default() } else { cursor };
        let key_prefix = key_prefix.map(arrivals::kept_part);
        let since = key_prefix.as_ref().map_or(0, |prefix| self.arrivals.watch(prefix, &mut self.recent));
        let has_missed_arrivals = cursor.change.is_some_and(|change| change < since);
        self.waiting.insert(ticket, Waiting { user, cursor, ids, key_prefix, has_missed_arrivals });
    }

    /// Like [`LeaseWatch::ask`], for [`Read::LatenessChanges`](crate::input::Read::LatenessChanges).
    pub(crate) fn ask_lateness(
        &mut self,
        now: Nanos,
        ticket: Ticket,
        user: Option<Arc<str>>,
        after: Option<u64>,
        key_prefixes: KeyPrefixes,
    ) {
        self.keep_recording(now);
        self.late_watchers.ask(ticket, user, after, key_prefixes);
    }

    fn keep_recording(&mut self, now: Nanos) {
        if self.until.is_none() {
            self.scan = Some(None);
        }
        self.until = Some(now + RECORD_FOR);
    }

    fn has_watchers(&self) -> bool {
        !self.waiting.is_empty() || !self.late_watchers.is_empty()
    }

    /// Returns whether this ticket has waited.
    pub(crate) fn forget(&mut self, ticket: Ticket) -> bool {
        self.waiting.remove(&ticket).is_some() || self.late_watchers.forget(ticket)
    }

    /// Users or roles have changed. Removes and returns the watchers that have not logged in but must, or whose user was deleted.
    pub(crate) fn permissions_changed(&mut self, state: &State) -> Vec<(Ticket, Refusal)> {
        let mut refused = self.late_watchers.remove_refused(state);
        self.waiting.retain(|ticket, waiting| {
            state.may_connect(waiting.user.as_deref()).map_err(|why| refused.push((*ticket, why))).is_ok()
        });
        refused
    }

    /// Another state took the place of the one that was watched.
    pub(crate) fn restart(&mut self) {
        *self = LeaseWatch {
            // No earlier cursor is valid any more.
            recent: Recent { changes: VecDeque::new(), last: self.recent.last + 1 },
            until: self.until,
            waiting: std::mem::take(&mut self.waiting),
            late_watchers: std::mem::take(&mut self.late_watchers).restarted(),
            scan: self.until.map(|_| None),
            arrivals: self.until.map(|_| std::mem::take(&mut self.arrivals)).unwrap_or_default(),
            bugs: self.bugs,
            ..LeaseWatch::default()
        };
    }

    /// Records the new events of the unfinished entry, so that its last turn need not read them all.
    pub(crate) fn applying(&mut self, state: &State) {
        self.keys_changed(state, state.unfinished_events());
    }

    /// `events` are all events of the current entry so far.
    fn keys_changed(&mut self, state: &State, events: &[Event]) {
        let recorded = std::mem::replace(&mut self.event_count, events.len());
        if self.until.is_none() {
            return;
        }
        for event in &events[recorded..] {
            self.arrivals.key_changed(event);
            if self.late.is_late(event.record.lease) {
                self.late_watchers.key_written(event);
            }
            for id in self.queues.key_changed(event).filter(|id| state.lease(*id).is_some()) {
                self.recent.push(Changed::Live(id));
            }
        }
    }

    /// Records what an entry changed.
    pub(crate) fn applied(&mut self, state: &State, applied: &Applied) {
        self.keys_changed(state, &applied.events);
        self.event_count = 0;
        if self.until.is_none() {
            return;
        }
        for change in &applied.changes {
            let Change::Lease(row) = change else { continue };
            self.queues.found(&row.terms);
            if self.late.changed(row, state.clock()) {
                self.recent.push(Changed::Live(row.terms.id));
                self.late_watchers.changed(state, row.terms.id);
            }
        }
        match &applied.reply {
            Ok(Reply::Grant { id, .. }) => self.granted(*id),
            Ok(Reply::GrantAll { results, .. }) => {
                for granted in results.iter().flatten().filter(|granted| !granted.existed) {
                    self.granted(granted.id);
                }
            }
            _ => {}
        }
        for lease in &applied.ended {
            if self.late.is_late(lease.terms.id) {
                self.late_watchers.ended(lease);
            }
            self.late.ended(lease.terms.id);
            self.queues.ended(&lease.terms);
            // The others have a number, which watchers compare with their cursor.
            if lease.number == 0 {
                self.recent.push(Changed::Forgotten(Arc::clone(lease)));
            }
        }
    }

    fn granted(&mut self, id: LeaseId) {
        self.arrivals.granted(id);
        self.recent.push(Changed::Live(id));
    }

    /// Finds changes that no entry names, and returns the answers that are ready.
    pub(crate) fn turn(&mut self, state: &State, now: Nanos, clock: Nanos) -> Vec<(Ticket, LeaseChanges)> {
        // The changes of an unfinished entry are recorded, but not visible yet.
        let Some(until) = self.until.filter(|_| !state.is_in_entry()) else { return Vec::new() };
        self.scan(state, clock);
        let late = self.late.turn(state, clock);
        let mut holders = self.queues.turn(state);
        if self.bugs.has(Bug::NextHolderUntold) {
            holders.clear();
        }
        for id in late {
            self.recent.push(Changed::Live(id));
            self.late_watchers.changed(state, id);
        }
        for (id, resource) in holders {
            self.recent.push(Changed::Holds(id, resource));
        }
        for (id, prefix) in self.arrivals.take(state) {
            self.recent.push(Changed::Arrived(id, prefix));
        }
        self.arrivals.sweep(now, self.waiting.values().filter_map(|waiting| waiting.key_prefix.as_ref()));
        if self.has_watchers() {
            self.until = Some(now + RECORD_FOR);
        } else if until < now {
            self.until = None;
            self.restart();
        }
        if self.scan.is_some() {
            // Changes of leases that are not known yet could be missed.
            return Vec::new();
        }
        let mut answers = self.late_watchers.turn(state, clock);
        self.waiting.retain(|ticket, waiting| {
            let answer = self.recent.answer(state, clock, waiting);
            let is_waiting = answer.is_none();
            answers.extend(answer.map(|answer| (*ticket, answer)));
            is_waiting
        });
        answers
    }

    /// Learns from the next leases of the table.
    fn scan(&mut self, state: &State, clock: Nanos) {
        let Some(last) = self.scan.take() else { return };
        for (count, id) in (1..=SCAN_MAX).zip(state.lease_group(Group::LateOrPending, last)) {
            let row = state.lease(id).expect("the leases of a group live");
            self.queues.found(&row.terms);
            self.late.changed(&row, clock);
            self.scan = (count == SCAN_MAX).then_some(Some(id));
        }
    }

    pub(crate) fn has_work(&self) -> bool {
        self.scan.is_some() || self.queues.has_work() || self.late_watchers.has_work()
    }

    /// When the TTL of the next lease with a grace period may run out, on the lease clock.
    pub(crate) fn next_late(&self) -> Option<Nanos> {
        self.late.next().filter(|_| self.has_watchers())
    }
}

impl Recent {
    fn push(&mut self, changed: Changed) {
        if self.changes.len() == KEPT_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back(changed);
        self.last += 1;
    }

    /// The changes after the cursor of a watcher. If none concerns it, moves the cursor and returns `None`.
    fn answer(&self, state: &State, clock: Nanos, waiting: &mut Waiting) -> Option<LeaseChanges> {
        let Waiting { user, cursor, ids, key_prefix, has_missed_arrivals } = waiting;
        let end = LeaseCursor { change: Some(self.last), ended: state.last_ended() };
        if *cursor == end {
            return None;
        }
        let is_new = cursor.change.is_none();
        let first = self.last - self.changes.len() as u64;
        let known = cursor.change.or(end.change).filter(|change| (first..=self.last).contains(change));
        let known = known.filter(|_| !*has_missed_arrivals);
        let ended_after = if cursor.ended == 0 { end.ended } else { cursor.ended };
        let is_lost = known.is_none() || !state.reaches_ended(ended_after);

        let is_asked = |id: &LeaseId| ids.is_empty() || ids.contains(id);
        let user = user.as_deref();
        let is_named = !ids.is_empty();
        let is_wanted = |id: &LeaseId| {
            is_asked(id) && (is_named || state.sees(user, *id) || state.sees_key_with(user, *id, &[]))
        };
        let mut live = BTreeSet::new();
        let mut ended = Vec::new();
        let mut hidden = BTreeSet::new();
        let mut passed = BTreeSet::new();
        let mut add_ended = |lease: &Arc<EndedLease>| {
            if !is_asked(&lease.terms.id) {
                return;
            }
            let is_hidden = !state.sees_ended(user, lease);
            let lease = state.with_seen_keys(user, lease);
            if !is_hidden || is_named || !lease.keys.is_empty() {
                hidden.extend(is_hidden.then_some(lease.terms.id));
                ended.push(lease);
            }
        };
        let change = known.unwrap_or(self.last);
        *cursor = LeaseCursor { change: Some(change), ended: end.ended };
        for (count, lease) in (1..).zip(state.ended_after(ended_after)) {
            add_ended(lease);
            if count == ANSWER_MAX {
                cursor.ended = lease.number;
                break;
            }
        }
        // The ID of a lease that ended may have been granted again. So its end is told first.
        if cursor.ended == end.ended {
            let changes = self.changes.range((change - first) as usize..).take(ANSWER_MAX);
            cursor.change = Some(change + changes.len() as u64);
            for changed in changes {
                match changed {
                    Changed::Live(id) => live.extend(Some(*id).filter(is_wanted)),
                    Changed::Holds(id, resource) if is_wanted(id) => {
                        live.insert(*id);
                        passed.insert((*id, resource.clone()));
                    }
                    Changed::Arrived(id, prefix) if key_prefix.as_ref() == Some(prefix) && is_wanted(id) => {
                        live.insert(*id);
                    }
                    Changed::Holds(..) | Changed::Arrived(..) | Changed::PrefixAdded => {}
                    Changed::Forgotten(lease) => add_ended(lease),
                }
            }
        }
        // If there is more, the caller asks again.
        let is_answer = is_new || is_lost || !live.is_empty() || !ended.is_empty() || *cursor != end;
        is_answer.then(|| LeaseChanges { cursor: *cursor, clock, live, passed, ended, hidden, is_lost })
    }
}

#[cfg(test)]
mod tests {
    use tenure_state::applied::Progress;
    use tenure_state::command::{Command, Entry, LEASES_FORMAT, Write};

    use super::*;

    #[test]
    fn a_lease_is_told_after_the_end_of_an_earlier_one_with_its_id() {
        let mut state = State::new();
        let mut watch = LeaseWatch::default();
        state.set_slice_max(usize::MAX);
        let apply = |state: &mut State, watch: &mut LeaseWatch, command: Command| {
            let entry = Entry::new(state.applied() + 1, 1, command);
            let Progress::Done(applied) = state.apply(&entry) else { panic!("it takes one turn") };
            watch.applied(state, &applied);
            state.last_ended()
        };
        let grant = |id| Write::grant(LeaseId(id), Nanos::from_secs(10)).into();
        let start =
            apply(&mut state, &mut watch, Command::UseFormat { format: LEASES_FORMAT, history_id: None });
        let last = 2 * ANSWER_MAX as i64 + 1;
        for id in 1..=last {
            apply(&mut state, &mut watch, grant(id));
        }
        let ids = (1..=last).map(LeaseId).collect();
        apply(&mut state, &mut watch, Write::RevokeAll { ids, reason: String::new() }.into());

        let mut cursor = LeaseCursor { change: None, ended: start };
        let mut told = Vec::new();
        for turn in 0..3 {
            watch.ask(Nanos::ZERO, Ticket(1), None, cursor, Arc::default(), None);
            if turn == 1 {
                apply(&mut state, &mut watch, grant(last));
            }
            let (_, changes) = watch.turn(&state, Nanos::ZERO, Nanos::ZERO).remove(0);
            told.push((changes.ended.len(), changes.live.len()));
            cursor = changes.cursor;
        }
        assert_eq!(told, [(ANSWER_MAX, 0), (ANSWER_MAX, 0), (1, 1)]);
    }
}
