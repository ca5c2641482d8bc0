//! Records under which locks the current future runs, so that `LockRequest::acquire` can fail instead of waiting for its own caller.
//!
//! Only work that the library runs has a known owner. A `Lock` that the program holds can move to another task, which may release it.

use bytes::Bytes;

use super::{claim::Claim, queue::Mode};
use crate::lease::LeaseId;

tokio::task_local! {
    /// The session, name and mode of each lock.
    static HELD: Vec<(LeaseId, Bytes, Mode)>;
}

/// Runs work that must end before the claim is released.
pub(super) fn under<F: Future>(claim: &Claim, work: F) -> impl Future<Output = F::Output> + use<F> {
    let mut held = HELD.try_with(Vec::clone).unwrap_or_default();
    held.extend(claim.names.iter().map(|name| (claim.session.id(), name.clone(), claim.mode)));
    HELD.scope(held, work)
}

/// Whether the current future runs under a lock that excludes this request.
pub(super) fn excludes(session: LeaseId, names: &[Bytes], asked: Mode) -> bool {
    let conflicts = |(holder, name, mode): &(LeaseId, Bytes, Mode)| {
        *holder == session && names.contains(name) && (*mode != asked || asked == Mode::Exclusive)
    };
    HELD.try_with(|held| held.iter().any(conflicts)).unwrap_or(false)
}
