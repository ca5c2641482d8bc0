//! Proposes the [jump of the revision](tenure_state::jump) after a restore, and tells the other parts when one is applied.

use bytes::Bytes;
use tenure_state::bugs::Bug;
use tenure_state::command::Command;
use tenure_state::ids::{Nanos, Revision};
use tenure_state::jump::{self, WITHOUT_CLOCK};

use crate::Replica;
use crate::entry::Proposal;

impl Replica {
    /// The entry that must precede the take-over of this leader. Writes, renewals and linearizable reads wait for the take-over, so none of
    /// them comes before the jump.
    pub(super) fn jump_before_take_over(&self, now: Nanos) -> Option<Bytes> {
        let is_forgotten = self.bugs.has(Bug::JumpInFirstTermOnly) && self.role.term > 2;
        (self.state.must_jump() && !is_forgotten).then(|| {
            Proposal { unix_ms: self.dates.unix_ms(now), ..Proposal::new(Command::Jump { forced: false }) }
                .encode()
        })
    }

    pub(super) fn revision_jumped(&mut self, from: Revision, to: Revision, unix_ms: u64) {
        if jump::by_clock(from, unix_ms).is_some() {
            tracing::info!(%from, %to, "the revision jumped, so that new fencing tokens are above all earlier ones");
        } else {
            tracing::warn!(
                %from,
                %to,
                unix_ms,
                "the clock is wrong or behind the revision, so the revision jumped by {WITHOUT_CLOCK}. New fencing \
                 tokens may be lower than earlier ones; check the clocks of all members"
            );
        }
        self.scrubs.compacted();
        if self.state.compacted() >= to {
            self.hub.history_lost(to);
        }
    }
}
