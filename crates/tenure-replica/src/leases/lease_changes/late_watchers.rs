//! Serves the watchers that need only the late leases of some key prefixes, such as agents. A member can have thousands of them. So they
//! have their own list of changes, and the grants and ends of other leases cost them nothing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;
use tenure_state::State;
use tenure_state::applied::EndedLease;
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::record::Event;
use tenure_state::refusal::Refusal;

use super::{ANSWER_MAX, KEPT_MAX};
use crate::effect::LeaseChanges;
use crate::ids::Ticket;
use crate::input::{KeyPrefixes, LeaseCursor};

/// A lease with more keys concerns all watchers.
const KEYS_MAX: usize = 8;
/// How often one turn compares a change with a watcher.
const COMPARISONS_MAX: usize = 20_000;

#[derive(Debug, Default)]
pub(super) struct LateWatchers {
    changes: VecDeque<Change>,
    /// The number of the last change. It never goes back.
    last: u64,
    /// The watchers that have seen all changes that concern them. Like `behind`, it is limited by the open streams.
    current: BTreeMap<Ticket, Watcher>,
    /// The same by their prefixes, so that a change costs nothing for the others.
    by_prefix: BTreeMap<Bytes, BTreeSet<Ticket>>,
    behind: BTreeMap<Ticket, Watcher>,
    /// The watchers in `behind` take turns. This one was served last.
    served: Option<Ticket>,
}

#[derive(Debug)]
struct Watcher {
    user: Option<Arc<str>>,
    after: Option<u64>,
    key_prefixes: KeyPrefixes,
}

#[derive(Debug)]
enum Change {
    /// With up to one key more than [`KEYS_MAX`].
    Live(LeaseId, Vec<Bytes>),
    Ended(Arc<EndedLease>),
}

impl LateWatchers {
    pub(super) fn ask(
        &mut self,
        ticket: Ticket,
        user: Option<Arc<str>>,
        after: Option<u64>,
        key_prefixes: KeyPrefixes,
    ) {
        self.behind.insert(ticket, Watcher { user, after, key_prefixes });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.current.is_empty() && self.behind.is_empty()
    }

    pub(super) fn has_work(&self) -> bool {
        !self.behind.is_empty()
    }

    /// Returns whether this ticket has waited.
    pub(super) fn forget(&mut self, ticket: Ticket) -> bool {
        self.take_current(ticket).or_else(|| self.behind.remove(&ticket)).is_some()
    }

    /// Removes and returns the watchers that may no longer connect.
    pub(super) fn remove_refused(&mut self, state: &State) -> Vec<(Ticket, Refusal)> {
        let refusal = |(ticket, watcher): (&Ticket, &Watcher)| {
            Some((*ticket, state.may_connect(watcher.user.as_deref()).err()?))
        };
        let refused = Vec::from_iter(self.current.iter().chain(&self.behind).filter_map(refusal));
        refused.iter().for_each(|(ticket, _)| _ = self.forget(*ticket));
        refused
    }

    /// The same watchers for another state. They learn that changes are lost.
    pub(super) fn restarted(mut self) -> LateWatchers {
        self.wake(self.current.keys().copied().collect());
        self.changes.clear();
        self.last += 1;
        self
    }

    /// The lease has become late, or has recovered.
    pub(super) fn changed(&mut self, state: &State, id: LeaseId) {
        self.push(Change::Live(id, state.lease_keys_page(id, None, KEYS_MAX + 1)));
    }

    /// A key was written with a late lease.
    pub(super) fn key_written(&mut self, Event { record, prev }: &Event) {
        if prev.as_ref().is_none_or(|prev| prev.lease != record.lease) {
            self.push(Change::Live(record.lease, vec![record.key.clone()]));
        }
    }

    /// A late lease has ended.
    pub(super) fn ended(&mut self, lease: &Arc<EndedLease>) {
        self.push(Change::Ended(Arc::clone(lease)));
    }

    fn push(&mut self, change: Change) {
        let concerned = match &change.keys()[..] {
            keys if keys.len() <= KEYS_MAX => keys.iter().flat_map(|key| self.watchers_of(key)).collect(),
            _ => self.current.keys().copied().collect(),
        };
        self.wake(concerned);
        if self.changes.len() == KEPT_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back(change);
        self.last += 1;
    }

    /// The current watchers that have a prefix of this key. If the greatest prefix up to `probe` does not match, none does that is longer
    /// than their common part.
    fn watchers_of(&self, key: &[u8]) -> Vec<Ticket> {
        let mut found = Vec::new();
        let mut probe = Some(key);
        while let Some(rest) = probe
            && let Some((prefix, tickets)) =
                self.by_prefix.range::<[u8], _>((Unbounded, Included(rest))).next_back()
        {
            let mut common = Some(prefix.iter().zip(rest).take_while(|(a, b)| a == b).count());
            if common == Some(prefix.len()) {
                found.extend(tickets);
                common = prefix.len().checked_sub(1);
            }
            probe = common.map(|len| &rest[..len]);
        }
        found
    }

    /// Call it before the change that concerns them is counted.
    fn wake(&mut self, tickets: Vec<Ticket>) {
        for ticket in tickets {
            if let Some(watcher) = self.take_current(ticket) {
                self.behind.insert(ticket, Watcher { after: Some(self.last), ..watcher });
            }
        }
    }

    fn add_current(&mut self, ticket: Ticket, watcher: Watcher) {
        for prefix in watcher.key_prefixes.as_slice() {
            if let Some(tickets) = self.by_prefix.get_mut(prefix) {
                tickets.insert(ticket);
            } else {
                // A clone would keep the request of the first watcher in memory.
                self.by_prefix.insert(Bytes::copy_from_slice(prefix), [ticket].into());
            }
        }
        self.current.insert(ticket, watcher);
    }

    fn take_current(&mut self, ticket: Ticket) -> Option<Watcher> {
        let watcher = self.current.remove(&ticket)?;
        for prefix in watcher.key_prefixes.as_slice() {
            let tickets = self.by_prefix.get_mut(prefix).expect("it was added with the watcher");
            if tickets.remove(&ticket) && tickets.is_empty() {
                self.by_prefix.remove(prefix);
            }
        }
        Some(watcher)
    }

    /// Returns the answers that are ready.
    pub(super) fn turn(&mut self, state: &State, clock: Nanos) -> Vec<(Ticket, LeaseChanges)> {
        let mut answers = Vec::new();
        let mut comparison_count = 0;
        while comparison_count < COMPARISONS_MAX
            && let Some((ticket, mut watcher)) = self.take_next()
        {
            let before = watcher.after.unwrap_or(self.last);
            let answer = self.answer(state, clock, &mut watcher);
            comparison_count += 1 + ANSWER_MAX.min(self.last.saturating_sub(before) as usize);
            match answer {
                Some(answer) => answers.push((ticket, answer)),
                None if watcher.after == Some(self.last) => {
                    comparison_count += watcher.key_prefixes.as_slice().len();
                    self.add_current(ticket, watcher);
                }
                None => drop(self.behind.insert(ticket, watcher)),
            }
        }
        answers
    }

    fn take_next(&mut self) -> Option<(Ticket, Watcher)> {
        let later = self.served.and_then(|served| self.behind.range(Ticket(served.0 + 1)..).next());
        let ticket = *later.or(self.behind.first_key_value())?.0;
        self.served = Some(ticket);
        self.behind.remove_entry(&ticket)
    }

    /// Moves a watcher past the next changes. `None` if none of them concerns it.
    fn answer(&self, state: &State, clock: Nanos, watcher: &mut Watcher) -> Option<LeaseChanges> {
        let first = self.last - self.changes.len() as u64;
        let known = watcher.after.filter(|after| (first..=self.last).contains(after));
        let after = known.unwrap_or(self.last);
        let changes = self.changes.range((after - first) as usize..).take(ANSWER_MAX);
        let mut answer = LeaseChanges {
            cursor: LeaseCursor { change: Some(after + changes.len() as u64), ended: state.last_ended() },
            clock,
            live: BTreeSet::new(),
            passed: BTreeSet::new(),
            ended: Vec::new(),
            hidden: BTreeSet::new(),
            is_lost: known != watcher.after,
        };
        watcher.after = answer.cursor.change;
        let user = watcher.user.as_deref();
        for change in changes.filter(|change| change.concerns(&watcher.key_prefixes)) {
            match change {
                Change::Live(id, _) if state.sees(user, *id) || state.sees_key_with(user, *id, &[]) => {
                    answer.live.insert(*id);
                }
                Change::Live(..) => {}
                Change::Ended(lease) => {
                    let is_hidden = !state.sees_ended(user, lease);
                    let lease = state.with_seen_keys(user, lease);
                    if !is_hidden || !lease.keys.is_empty() {
                        answer.hidden.extend(is_hidden.then_some(lease.terms.id));
                        answer.ended.push(lease);
                    }
                }
            }
        }
        (known.is_none() || !answer.live.is_empty() || !answer.ended.is_empty()).then_some(answer)
    }
}

impl Change {
    /// Up to one more than [`KEYS_MAX`].
    fn keys(&self) -> SmallVec<&[u8], 2> {
        match self {
            Change::Live(_, keys) => keys.iter().map(|key| &key[..]).collect(),
            Change::Ended(lease) => lease.keys.iter().take(KEYS_MAX + 1).map(|key| &key.key[..]).collect(),
        }
    }

    fn concerns(&self, prefixes: &KeyPrefixes) -> bool {
        let keys = self.keys();
        keys.len() > KEYS_MAX || keys.iter().any(|key| prefixes.cover(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_wakes_only_the_watchers_of_its_keys() {
        let mut watchers = LateWatchers::default();
        let all: [&[&'static str]; 5] = [&[""], &["a/"], &["a/b/", "c/"], &["a/a"], &["b"]];
        for (ticket, prefixes) in (0..).map(Ticket).zip(all) {
            let key_prefixes = KeyPrefixes::new(prefixes.iter().map(|prefix| Bytes::from(*prefix)).collect());
            watchers.add_current(ticket, Watcher { user: None, after: Some(0), key_prefixes });
        }
        let mut woken_by = |keys: &[&'static str]| {
            watchers.push(Change::Live(LeaseId(1), keys.iter().map(|key| Bytes::from(*key)).collect()));
            let woken = std::mem::take(&mut watchers.behind);
            Vec::from_iter(woken.into_iter().map(|(ticket, watcher)| (ticket.0, watcher.after)))
        };
        assert_eq!(woken_by(&["a/b/1"]), [(0, Some(0)), (1, Some(0)), (2, Some(0))]);
        assert_eq!(woken_by(&["c/1", "d"]), []);
        assert_eq!(woken_by(&["z"; KEYS_MAX + 1]), [(3, Some(2)), (4, Some(2))]);
        assert!(watchers.by_prefix.is_empty());
    }
}
