//! Records under which locks the current future runs, so that a nested request does not wait for its own caller.
//!
//! Only work that the library runs has a known owner. A `Lock` that the program holds can move to another task, which may release it.

use std::sync::Arc;

use super::{Lock, LockRequest, claim::Claim, queue::Mode};

tokio::task_local! {
    static HELD: Vec<Arc<Claim>>;
}

/// Runs work that must end before the lock is released.
pub(super) fn under<F: Future>(lock: &Lock, work: F) -> impl Future<Output = F::Output> + use<F> {
    let mut held = HELD.try_with(Vec::clone).unwrap_or_default();
    held.push(Arc::clone(&lock.0));
    HELD.scope(held, work)
}

impl LockRequest {
    /// The lock of the current future that has the session and all names of this request.
    pub(super) fn outer_lock(&self) -> Option<Lock> {
        find(|claim| {
            claim.session.id() == self.session.id()
                && self.names.iter().all(|name| claim.names.contains(name))
        })
    }

    /// Whether a lock of the current future excludes this request, in any session with the same cluster.
    pub(super) fn waits_for_caller(&self) -> bool {
        let excludes = |claim: &Claim| {
            (claim.mode != self.mode || self.mode == Mode::Exclusive)
                && self.names.iter().any(|name| claim.names.contains(name))
                && claim.session.client().endpoints().eq(self.session.client().endpoints())
        };
        find(excludes).is_some()
    }
}

fn find(is_wanted: impl Fn(&Claim) -> bool) -> Option<Lock> {
    HELD.try_with(|held| held.iter().find(|claim| is_wanted(claim)).cloned()).ok()?.map(Lock)
}
