//! Starts an election early when the leader's process is known to be gone.
//!
//! Without this, the others would wait for an election timeout. Each member waits for a short delay that differs between members
//! and terms, so that they do not split the vote.

use tenure_state::ids::{MemberId, Nanos};

use crate::config::Config;

/// The longest delay before a member asks for votes.
const DELAY_MAX: Nanos = Nanos::from_millis(100);

/// After this many terms without a leader, the attempts are as far apart as Raft's own.
const FAILED_TERMS_MAX: u64 = 4;

#[derive(Debug)]
pub(crate) struct EarlyElection {
    member: MemberId,
    seed: u64,
    /// The term of the leader that is gone.
    term: u64,
    at: Option<Nanos>,
}

impl EarlyElection {
    pub(crate) fn new(config: &Config) -> EarlyElection {
        EarlyElection { member: config.member, seed: config.seed, term: 0, at: None }
    }

    /// The leader of `term` is gone.
    pub(crate) fn schedule(&mut self, now: Nanos, term: u64) {
        self.term = term;
        self.at = Some(now + self.delay(term));
    }

    /// Cancels the election, because there is a leader.
    pub(crate) fn cancel(&mut self) {
        self.at = None;
    }

    /// Whether to ask for votes now. If so, schedules the next attempt: other members may not have noticed yet that the leader is gone.
    ///
    /// Each attempt abandons the election before it, whose votes may only be waiting for slow disks. So the interval doubles with each term.
    pub(crate) fn is_due(&mut self, now: Nanos, term: u64) -> bool {
        let is_due = self.at.is_some_and(|at| at <= now);
        if is_due {
            let failed = term.saturating_sub(self.term);
            let interval = DELAY_MAX + self.delay(term);
            self.at = (failed < FAILED_TERMS_MAX).then(|| now + Nanos(interval.0 << failed));
        }
        is_due
    }

    pub(crate) fn next_deadline(&self) -> Option<Nanos> {
        self.at
    }

    fn delay(&self, term: u64) -> Nanos {
        let mut draw = self.seed ^ self.member.0.rotate_left(31) ^ term.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        draw = (draw ^ (draw >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        draw ^= draw >> 31;
        Nanos(draw % DELAY_MAX.0)
    }
}
