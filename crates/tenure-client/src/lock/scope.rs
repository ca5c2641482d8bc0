//! Records under which locks the current future runs, so that `LockRequest::acquire` notices if it would wait for its own caller.
//!
//! Only work that the library runs has a known owner. A `Lock` that the program holds can move to another task, which may release it.

use bytes::Bytes;

use super::{LockError, claim::Claim, queue::Mode};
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

/// Fails if the request upgrades a shared lock of the current future.
///
/// Other requests that such a lock excludes cannot succeed either. They only get a warning, because the caller may limit the wait itself.
pub(super) fn check(session: LeaseId, names: &[Bytes], asked: Mode) -> Result<(), LockError> {
    let conflicts = |(holder, name, mode): &&(LeaseId, Bytes, Mode)| {
        *holder == session && names.contains(name) && (*mode != asked || asked == Mode::Exclusive)
    };
    match HELD.try_with(|held| held.iter().find(conflicts).cloned()) {
        Ok(Some((_, _, Mode::Shared))) if asked == Mode::Exclusive => return Err(LockError::Deadlock),
        Ok(Some((_, name, _))) => tracing::warn!(?name, "work waits for its own lock; use `reenter`"),
        Ok(None) | Err(_) => {}
    }
    Ok(())
}
