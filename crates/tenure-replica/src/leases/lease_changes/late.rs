//! Detects when a lease becomes *late*: its TTL has run out, but its grace period has not. Watchers of leases must learn of this, although
//! no log entry marks it.

use std::collections::{BTreeMap, BTreeSet};

use tenure_state::State;
use tenure_state::applied::LeaseRow;
use tenure_state::ids::{LeaseId, Nanos};

/// How many leases are looked at in one turn.
const LOOKS_MAX: usize = 1_000;
/// When to look at a lease that is late.
const NEVER: Nanos = Nanos::MAX;

/// The leases with a grace period, and when to look at each. Renewals rarely change that: a lease that was renewed is put back when its time
/// comes.
#[derive(Debug, Default)]
pub(super) struct LateLeases {
    known: BTreeMap<LeaseId, Nanos>,
    /// The same in the order of time.
    due: BTreeSet<(Nanos, LeaseId)>,
}

impl LateLeases {
    /// A lease was found, granted or renewed. Returns whether it is no longer late.
    pub(super) fn changed(&mut self, row: &LeaseRow, clock: Nanos) -> bool {
        if row.terms.details().grace.is_zero() {
            return false;
        }
        let id = row.terms.id;
        let at = look_at(row, clock);
        let is_early_enough = self.known.get(&id).is_some_and(|known| *known <= at);
        !is_early_enough && self.put(id, at) == Some(NEVER)
    }

    /// Whether the lease was reported as late, or was late when it was found.
    pub(super) fn is_late(&self, id: LeaseId) -> bool {
        self.known.get(&id) == Some(&NEVER)
    }

    pub(super) fn ended(&mut self, id: LeaseId) {
        if let Some(at) = self.known.remove(&id) {
            self.due.remove(&(at, id));
        }
    }

    /// Returns the leases that have become late.
    pub(super) fn turn(&mut self, state: &State, clock: Nanos) -> Vec<LeaseId> {
        let due = self.due.iter().take_while(|(at, _)| *at <= clock).take(LOOKS_MAX);
        let mut late: Vec<LeaseId> = due.map(|(_, id)| *id).collect();
        late.retain(|id| {
            let row = state.lease(*id).expect("leases are removed when they end");
            let at = look_at(&row, clock);
            self.put(*id, at);
            at == NEVER
        });
        late
    }

    /// When to look at the next lease, on the lease clock.
    pub(super) fn next(&self) -> Option<Nanos> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Returns the time that was known before.
    fn put(&mut self, id: LeaseId, at: Nanos) -> Option<Nanos> {
        let before = self.known.insert(id, at);
        if let Some(before) = before {
            self.due.remove(&(before, id));
        }
        self.due.insert((at, id));
        before
    }
}

fn look_at(row: &LeaseRow, clock: Nanos) -> Nanos {
    Some(row.usable_until()).filter(|until| *until > clock).unwrap_or(NEVER)
}
