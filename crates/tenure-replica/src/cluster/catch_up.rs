//! Detects that this follower is behind and is not catching up, for example because its disk cannot finish writing a snapshot. The member
//! then counts as *stuck*, and refuses calls that need current data.
//!
//! Raft does not show this, because a leader reports only the commits that a follower has.

use tenure_state::ids::Nanos;

use super::disk_lag::STUCK_ELECTIONS;
use crate::config::Config;
use crate::consensus::Role;

/// The term and index of the last entry of a log. A later term is newer, whatever its index.
type LogEnd = (u64, u64);

#[derive(Debug)]
pub(crate) struct CatchUp {
    timeout: Nanos,
    /// The newest end of a log that another member has reported. Members report theirs on each new connection.
    newest: LogEnd,
    /// While this member is behind: the end of its log, and the time since which that has not changed.
    waiting: Option<(LogEnd, Nanos)>,
    is_stuck: bool,
}

impl CatchUp {
    pub(crate) fn new(config: &Config) -> CatchUp {
        let timeout = config.election_timeout.saturating_mul(STUCK_ELECTIONS);
        CatchUp { timeout, newest: (0, 0), waiting: None, is_stuck: false }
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
        let is_stuck = self.waiting.is_some_and(|(_, since)| since + self.timeout <= now);
        if is_stuck && !self.is_stuck {
            tracing::warn!("this member is not catching up; it refuses all calls that need current data");
        }
        self.is_stuck = is_stuck;
    }
}
