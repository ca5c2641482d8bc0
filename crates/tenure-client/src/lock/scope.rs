//! Records under which locks the current future runs, so that a nested request does not wait for its own caller. It also makes
//! `Session::close` wait for this work.
//!
//! Only work that the library runs has a known owner. A `Lock` that the program holds can move to another task, which may release it.

use std::{future, sync::Arc};

use tokio::time;

use super::{
    Lock, LockError, LockRequest,
    claim::Claim,
    local_queue::{LocalQueues, QueueGuard},
    queue::Mode,
    session::Phase,
    work::Work,
};
use crate::renew::loss::Loss;

tokio::task_local! {
    /// The innermost one comes last.
    static SCOPES: Vec<Arc<Scope>>;
}

/// One piece of work under a lock.
pub(super) struct Scope {
    claim: Arc<Claim>,
    /// The work can run several futures at once, for example with `join!`. Those that re-enter an exclusive lock take turns.
    nested: LocalQueues,
}

/// Runs work that must end before the lock is released. Fails if the session is closed before the work has returned.
pub(super) async fn under<F: Future>(lock: &Lock, work: impl FnOnce() -> F) -> Result<F::Output, Loss> {
    let session = lock.session();
    // It is dropped after the work.
    let awaited = Work::new(session.id(), session.begin_work());
    let scope = Arc::new(Scope { claim: Arc::clone(&lock.0), nested: LocalQueues::default() });
    let mut scopes = SCOPES.try_with(Vec::clone).unwrap_or_default();
    scopes.push(scope);
    let must_stop = async {
        let _ = session.phase().wait_for(|phase| *phase != Phase::Open).await;
        if awaited.is_exempt() {
            future::pending::<()>().await;
        }
    };
    let done = tokio::select! {
        biased;
        () = must_stop => None,
        done = SCOPES.scope(scopes, awaited.run(async { work().await })) => Some(done),
    };
    // Blocking work cannot be stopped, so it can outlast the close timeout.
    let was_covered = !awaited.is_exempt() && *session.phase().borrow() != Phase::Closed;
    done.filter(|_| was_covered).ok_or(Loss::Stopped { id: session.id() })
}

impl LockRequest {
    /// The innermost work of the current future whose lock has the session and all names of this request.
    pub(super) fn outer_scope(&self) -> Option<Arc<Scope>> {
        find(|claim| {
            claim.session.id() == self.session.id()
                && self.names.iter().all(|name| claim.names.contains(name))
        })
    }

    /// Re-enters the lock of that work. Its other nested requests wait until the guards are dropped.
    pub(super) async fn reenter_in_turn(self, outer: &Scope) -> Result<(Lock, Vec<QueueGuard>), LockError> {
        let names = if outer.claim.mode == Mode::Exclusive { &self.names[..] } else { &[] };
        let turn = outer.nested.acquire(names);
        let guards = match self.wait {
            Some(wait) => time::timeout(wait, turn).await.map_err(|_| LockError::TimedOut(wait))?,
            None => turn.await,
        };
        Ok((self.reenter(&Lock(Arc::clone(&outer.claim))).await?, guards))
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

fn find(is_wanted: impl Fn(&Claim) -> bool) -> Option<Arc<Scope>> {
    SCOPES.try_with(|scopes| scopes.iter().rfind(|scope| is_wanted(&scope.claim)).cloned()).ok()?
}
