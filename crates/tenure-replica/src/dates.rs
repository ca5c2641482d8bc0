//! Converts monotonic time to *dates*: Unix times by this machine's wall clock. Dates are shown to users, and decide how far the revision
//! jumps after a restore. Expiry never depends on them.

use tenure_state::ids::Nanos;

#[derive(Debug, Default)]
pub(crate) struct Dates {
    /// The wall clock when the monotonic clock was 0. `None` until the first `Input::Date`.
    start_ms: Option<u64>,
}

impl Dates {
    pub(crate) fn told(&mut self, now: Nanos, unix_ms: u64) {
        self.start_ms = Some(unix_ms.saturating_sub(now.as_millis()));
    }

    /// In Unix time. 0 if it is unknown.
    pub(crate) fn unix_ms(&self, now: Nanos) -> u64 {
        self.start_ms.map_or(0, |start| start + now.as_millis())
    }
}
