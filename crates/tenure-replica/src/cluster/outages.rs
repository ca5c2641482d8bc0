//! Measures for how long the cluster had no leader with a quorum, so that the next leader can log it for the timeline.
//!
//! A follower *sees* a quorum when it hears from a leader, and a leader when a majority responds. The *silence* is the time since then. One
//! member cannot tell an outage from its own isolation. So each vote carries the silence of the voter, and the shortest one counts: the
//! voters include a member of the last quorum.
//!
//! Heartbeats do not wait for disks. So they count neither for a follower whose disk hangs, nor for a leader that can commit nothing.

use bytes::Bytes;
use tenure_state::command::Leadership;
use tenure_state::ids::{MemberId, Nanos};

use crate::config::Config;
use crate::message::{Raft, RaftKind};

/// A silence of more than this many election timeouts is an outage. An ordinary election takes up to two.
const OUTAGE_ELECTIONS: u64 = 3;

#[derive(Debug)]
pub(crate) struct Outages {
    member: MemberId,
    election_timeout: Nanos,
    /// When this process last saw a quorum.
    seen: Option<Nanos>,
    /// The first and the last sign of a quorum after an outage. They count only once they span an election timeout, because a process that
    /// was paused first reads old messages.
    resumed: Option<(Nanos, Nanos)>,
    /// When the vote with the shortest silence arrived, and this silence.
    voted: Option<(Nanos, Nanos)>,
    /// What this leader has yet to log.
    pub(crate) report: Option<Leadership>,
}

impl Outages {
    pub(crate) fn new(config: &Config) -> Outages {
        let Config { member, election_timeout, .. } = *config;
        Outages { member, election_timeout, seen: None, resumed: None, voted: None, report: None }
    }

    pub(crate) fn quorum_seen(&mut self, now: Nanos, is_leader: bool) {
        let silence_max = self.silence_max();
        let is_recent = |at: Nanos| now <= at + silence_max;
        let first = self.resumed.take().filter(|(_, last)| is_recent(*last)).map(|(first, _)| first);
        if self.seen.is_none_or(is_recent) || first.is_some_and(|first| now >= first + self.election_timeout)
        {
            self.seen = Some(now);
        } else if is_leader && first.is_none() {
            self.leads(now);
        } else {
            self.resumed = Some((first.unwrap_or(now), now));
        }
    }

    /// This member has won an election, or has its quorum back.
    pub(crate) fn leads(&mut self, now: Nanos) {
        self.report = Some(Leadership {
            leader: self.member,
            silence: self.silence(now).into_iter().chain(self.silence_of_voters(now)).min(),
            silence_max: self.silence_max(),
            has_restarted: self.seen.is_none(),
        });
        self.resumed = Some((now, now));
    }

    /// Adds the silence to a vote. Raft does not use the context of a vote, so older versions ignore it.
    pub(crate) fn add_to_vote(&self, now: Nanos, mut raft: Raft) -> Raft {
        if let (RaftKind::VoteResponse, Some(silence)) = (raft.kind(), self.silence(now)) {
            raft.context = Bytes::copy_from_slice(&silence.0.to_le_bytes());
        }
        raft
    }

    pub(crate) fn vote_heard(&mut self, now: Nanos, vote: &Raft) {
        if let Ok(silence) = vote.context[..].try_into().map(u64::from_le_bytes) {
            self.voted = Some((now, Nanos(silence).min(self.silence_of_voters(now).unwrap_or(Nanos::MAX))));
        }
    }

    fn silence(&self, now: Nanos) -> Option<Nanos> {
        self.seen.map(|seen| now.saturating_sub(seen))
    }

    fn silence_of_voters(&self, now: Nanos) -> Option<Nanos> {
        self.voted.map(|(at, silence)| silence + now.saturating_sub(at))
    }

    fn silence_max(&self) -> Nanos {
        self.election_timeout.saturating_mul(OUTAGE_ELECTIONS)
    }
}
