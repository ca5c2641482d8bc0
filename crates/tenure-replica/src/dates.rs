//! The wall clock of this machine. People see it as the date of an entry. It decides only where the revision jumps after a restore.

use tenure_state::ids::Nanos;

#[derive(Debug, Default)]
pub(crate) struct Dates {
    /// The wall clock when the monotonic clock was 0. `None` if nobody has told it.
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
