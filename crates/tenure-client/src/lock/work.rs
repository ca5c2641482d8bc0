//! The work that `Session::close` waits for. Work that calls `close` itself is exempt, because it would wait for its own end.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

use crate::LeaseId;

tokio::task_local! {
    /// The work that the current future is part of.
    static CURRENT: Vec<Arc<Work>>;
}

pub(super) struct Work {
    session: LeaseId,
    /// `close` waits until it is dropped.
    awaited: Mutex<Option<watch::Receiver<()>>>,
}

impl Work {
    pub(super) fn new(session: LeaseId, awaited: watch::Receiver<()>) -> Arc<Work> {
        Arc::new(Work { session, awaited: Mutex::new(Some(awaited)) })
    }

    pub(super) fn run<F: Future>(self: &Arc<Self>, future: F) -> impl Future<Output = F::Output> + use<F> {
        let mut all = CURRENT.try_with(Vec::clone).unwrap_or_default();
        all.push(Arc::clone(self));
        CURRENT.scope(all, future)
    }

    pub(super) fn is_exempt(&self) -> bool {
        self.awaited().is_none()
    }

    fn awaited(&self) -> MutexGuard<'_, Option<watch::Receiver<()>>> {
        self.awaited.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps `close` from stopping or awaiting the work that calls it.
pub(super) fn exempt_caller(session: LeaseId) {
    for work in CURRENT.try_with(Vec::clone).unwrap_or_default() {
        if work.session == session {
            *work.awaited() = None;
        }
    }
}
