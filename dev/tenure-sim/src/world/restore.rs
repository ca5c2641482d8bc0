//! Runs that begin with a cluster that was restored from a backup.

use super::*;

/// The date at which each run begins.
const BEGIN_UNIX_MS: u64 = 1_800_000_000_000;
/// How far the wall clock of a member may be ahead. Members must agree on the jump nevertheless.
const AHEAD_MS_MAX: u64 = 5_000;

impl World {
    /// The earlier cluster has used all revisions that the date allows.
    pub(crate) fn begin_restored(&mut self) {
        self.history.lost_revision = Some(BEGIN_UNIX_MS.cast_signed() * 1000 - 1);
    }

    /// Often ends processes when a member writes to its log before the jump. Faults at random times rarely hit these moments.
    pub(super) fn disturb_jump(&mut self, id: u64) {
        let must_jump =
            self.member(id).process.as_ref().is_some_and(|process| process.replica.state().must_jump());
        if must_jump && !self.history.transfers_only && self.rng.chance(150) {
            let power_loss = if self.history.is_cluster { Fault::PowerLossAll } else { Fault::PowerLoss };
            let fault = *self.rng.pick(&[Fault::Kill, power_loss]);
            let at = self.h + self.rng.below(MS);
            self.push(at, Event::Fault(fault, self.end_at));
        }
    }

    /// Tells a process that starts the wall clock of its machine. The clocks differ only after a restore.
    pub(super) fn tell_date(&mut self, id: u64) {
        let ahead_ms = if self.history.lost_revision.is_some() { self.rng.below(AHEAD_MS_MAX) } else { 0 };
        self.input(id, Input::Date { unix_ms: BEGIN_UNIX_MS + self.h / MS + ahead_ms });
    }
}
