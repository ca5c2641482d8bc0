//! Checks that a user has each permission (`Need`) that a request requires. This takes several turns if the list is long or names large
//! trees of leases.

use alloc::collections::BTreeSet;
use alloc::vec::{self, Vec};
use core::task::Poll;

use super::{Need, cached_range};
use crate::State;
use crate::applied::User;
use crate::auth::End;
use crate::bugs::Bug;
use crate::command::{Access, LeaseTerms, RESERVED_FORMAT};
use crate::effort::Effort;
use crate::ids::LeaseId;
use crate::lease::Descent;

/// The needs that are not checked yet. The state must not change until all are.
pub(crate) struct Checks {
    needs: vec::IntoIter<Need>,
    /// The need that concerns a whole tree, and the rest of that tree.
    tree: Option<(Need, Descent)>,
    /// The needs for leases that were checked. Each can cost much, and a request may repeat it.
    seen: BTreeSet<Need>,
}

impl Checks {
    pub(crate) fn new(needs: Vec<Need>) -> Checks {
        Checks { needs: needs.into_iter(), tree: None, seen: BTreeSet::new() }
    }

    /// The next need that the user lacks. `None` if there is none.
    pub(super) fn next_missing(
        &mut self,
        state: &State,
        user: &User,
        effort: &mut Effort,
    ) -> Poll<Option<Need>> {
        while !effort.is_spent() {
            if let Some((need, mut descent)) = self.tree.take() {
                match descent.next(&state.leases) {
                    Some(lease) if state.may_change(user, lease, effort) => self.tree = Some((need, descent)),
                    Some(_) => return Poll::Ready(Some(need)),
                    None => {}
                }
                continue;
            }
            let Some(need) = self.needs.next() else { return Poll::Ready(None) };
            if !self.is_repeated(&need) && !self.begin(state, user, &need, effort) {
                return Poll::Ready(Some(need));
            }
        }
        Poll::Pending
    }

    fn is_repeated(&mut self, need: &Need) -> bool {
        if !matches!(need, Need::Lease(id) | Need::Tree(id) | Need::Attach(id) if !id.is_none()) {
            return false;
        }
        if self.needs.len() == 0 { self.seen.contains(need) } else { !self.seen.insert(need.clone()) }
    }

    /// Returns false if the user lacks the need. The leases of a tree are checked afterwards.
    fn begin(&mut self, state: &State, user: &User, need: &Need, effort: &mut Effort) -> bool {
        effort.spend(1 + user.roles.len() / 8);
        match need {
            Need::Root => false,
            Need::Read(range) => state.auth.covers(user, Access::Read, range),
            Need::Write(range) => state.auth.covers(user, Access::Write, range),
            Need::Lease(id) => state.may_change(user, *id, effort),
            Need::Attach(id) if state.format < RESERVED_FORMAT || state.is_granted_to(user, *id) => {
                state.may_change(user, *id, effort)
            }
            Need::Tree(id) | Need::Attach(id) => {
                self.tree = Some((need.clone(), Descent::new(&state.leases, *id)));
                true
            }
            // If the same entry grants the parent, so does the same user.
            Need::Parent(id) => !state.leases.contains(*id) || state.is_granted_to(user, *id),
            Need::See(id) => {
                let is_bare = state.leases.key_from(*id, &[]).is_none();
                let is_owned = state.leases.terms(*id).is_some_and(|terms| !terms.details().user.is_empty());
                state.is_granted_to(user, *id)
                    || !(is_bare && is_owned) && state.covers_keys_of(user, Access::Read, *id, effort)
            }
        }
    }
}

impl State {
    /// Whether a user has [`Need::Lease`].
    fn may_change(&self, user: &User, lease: LeaseId, effort: &mut Effort) -> bool {
        effort.spend(1);
        let cached = self.leases.terms(lease).and_then(cached_range);
        cached.is_none_or(|range| self.auth.covers(user, Access::Read, &range))
            && !self.is_reserved_for_other(user, lease)
            && self.covers_keys_of(user, Access::Write, lease, effort)
    }

    fn is_granted_to(&self, user: &User, lease: LeaseId) -> bool {
        self.leases.terms(lease).is_some_and(|terms| terms.details().user == user.name)
    }

    fn is_reserved_for_other(&self, user: &User, lease: LeaseId) -> bool {
        let details = self.leases.terms(lease).map(LeaseTerms::details);
        details.is_some_and(|details| details.reserved && details.user != user.name)
            && !self.bugs.has(Bug::ReservationIgnored)
    }

    /// Skips keys that one permission covers, because a lease may have very many.
    fn covers_keys_of(&self, user: &User, access: Access, lease: LeaseId, effort: &mut Effort) -> bool {
        let mut next = self.leases.key_from(lease, &[]);
        while let Some(key) = next {
            effort.spend(1 + user.roles.len() / 8);
            match self.auth.reach(user, access, key) {
                None => return false,
                Some(End::Never) => return true,
                Some(End::Before(end)) => next = self.leases.key_from(lease, end),
            }
        }
        true
    }
}
