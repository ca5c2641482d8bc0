//! Remembers the lease renewals that this member refused for lack of permission. Without this, `tenure lease explain` would report that
//! the client stopped renewing.
//!
//! This information is local to the member and lost on restart. It is only for people; no decision depends on it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_state::ids::{LeaseId, Nanos};

const LEASES_MAX: usize = 10_000;
/// When the table is full, leases whose last refusal is older than this are removed.
const KEPT_FOR: Nanos = Nanos::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct DeniedRenewals(Mutex<BTreeMap<LeaseId, Denied>>);

#[derive(Clone, Debug)]
pub(crate) struct Denied {
    /// On the lease clock.
    pub(crate) first: Nanos,
    pub(crate) last: Nanos,
    /// `None`: the client has not logged in.
    pub(crate) user: Option<Arc<str>>,
}

impl Denied {
    /// Completes the sentence "its renewals were refused: …".
    pub(crate) fn why(&self) -> String {
        match &self.user {
            None => "the client was not logged in".to_owned(),
            Some(user) => format!("user {user} may not write the keys of the lease"),
        }
    }
}

impl DeniedRenewals {
    pub(crate) fn note(&self, leases: &[LeaseId], user: Option<&Arc<str>>, now: Nanos) {
        let mut known = self.lock();
        for lease in leases {
            if known.len() >= LEASES_MAX && !known.contains_key(lease) {
                known.retain(|_, denied| now.saturating_sub(denied.last) < KEPT_FOR);
                if known.len() >= LEASES_MAX {
                    return;
                }
            }
            match known.get_mut(lease) {
                Some(denied) if denied.user.as_ref() == user => denied.last = now,
                _ => drop(known.insert(*lease, Denied { first: now, last: now, user: user.cloned() })),
            }
        }
    }

    pub(crate) fn of(&self, lease: LeaseId) -> Option<Denied> {
        self.lock().get(&lease).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<LeaseId, Denied>> {
        // Each change of the map is complete, even if a thread panicked.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_keeps_its_first_and_last_refusal() {
        let denied = DeniedRenewals::default();
        let user: Arc<str> = "ann".into();
        denied.note(&[LeaseId(7), LeaseId(8)], Some(&user), Nanos(1));
        denied.note(&[LeaseId(7)], Some(&user), Nanos(2));
        let seven = denied.of(LeaseId(7)).expect("it was noted");
        assert!(seven.first < seven.last && seven.why().contains("ann"));
        assert!(denied.of(LeaseId(9)).is_none());
        denied.note(&[LeaseId(7)], None, Nanos(3));
        let again = denied.of(LeaseId(7)).expect("it was noted");
        assert!(again.first > seven.last && again.why().contains("logged in"), "the reason is another one");
    }

    #[test]
    fn the_number_of_leases_is_bounded() {
        let denied = DeniedRenewals::default();
        let ids: Vec<LeaseId> = (0..=LEASES_MAX as i64).map(LeaseId).collect();
        denied.note(&ids, None, Nanos::ZERO);
        assert!(denied.of(LeaseId(0)).is_some() && denied.of(ids[LEASES_MAX]).is_none());
    }
}
