//! Notices that this member has missed entries, and does not get them: it waits for a snapshot, which its disk may never complete. Raft
//! does not show that, because a leader reports only the commits that a follower has.

use tenure_state::ids::Nanos;

use super::disk_lag::STUCK_ELECTIONS;
use crate::config::Config;
use crate::consensus::Role;

/// The term and index of the last entry of a log. A later term is newer, whatever its index.
type LogEnd = (u64, u64);

#[derive(Debug)]
pub(crate) struct CatchUp {
    patience: Nanos,
    /// Members report the ends of their logs on each new connection.
    newest: LogEnd,
    /// Where this log ends, and since when, while it is behind.
    waiting: Option<(LogEnd, Nanos)>,
    is_stuck: bool,
}

impl CatchUp {
    pub(crate) fn new(config: &Config) -> CatchUp {
        let patience = config.election_timeout.saturating_mul(STUCK_ELECTIONS);
        CatchUp { patience, newest: (0, 0), waiting: None, is_stuck: false }
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.is_stuck
    }

    pub(crate) fn heard(&mut self, end: LogEnd) {
        self.newest = self.newest.max(end);
    }

    pub(crate) fn measure(&mut self, now: Nanos, role: Role, own: LogEnd) {
        let is_behind =
            role.leader != 0 && !role.is_leader && own < self.newest && self.newest.0 <= role.term;
        self.waiting = is_behind.then(|| self.waiting.filter(|(end, _)| *end == own).unwrap_or((own, now)));
        let is_stuck = self.waiting.is_some_and(|(_, since)| since + self.patience <= now);
        if is_stuck && !self.is_stuck {
            tracing::warn!("this member is not catching up; it refuses all calls that need current data");
        }
        self.is_stuck = is_stuck;
    }
}
