//! Transfers of the leadership to another member: because a client asked, or because the leader's disk is full.
//!
//! Methods that return a member ask the caller to hand the leadership over to it.

use tenure_state::State;
use tenure_state::command::Alarm;
use tenure_state::ids::{MemberId, Nanos};

use crate::cluster::liveness::Liveness;
use crate::config::Config;
use crate::consensus::{Consensus, Role};
use crate::effect::{Answer, Failure, PeerProgress};
use crate::ids::Ticket;

#[derive(Debug)]
pub(crate) struct LeadershipTransfer {
    member: MemberId,
    election_timeout: Nanos,
    /// What a client asked for.
    requested: Option<Requested>,
    /// This leader's disk is full, and it tried to hand the leadership over.
    left_full_disk: bool,
}

#[derive(Clone, Copy, Debug)]
struct Requested {
    ticket: Ticket,
    to: MemberId,
    until: Nanos,
    /// Raft has started the transfer, and drops proposals from now on.
    begun: bool,
}

impl LeadershipTransfer {
    pub(crate) fn new(config: &Config) -> LeadershipTransfer {
        LeadershipTransfer {
            member: config.member,
            election_timeout: config.election_timeout,
            requested: None,
            left_full_disk: false,
        }
    }

    /// Accepts a client's request. Returns the answer if there is nothing to wait for.
    pub(crate) fn request(
        &mut self,
        now: Nanos,
        ticket: Ticket,
        to: MemberId,
        role: Role,
        consensus: &Consensus,
        liveness: &Liveness,
    ) -> Option<Result<Answer, Failure>> {
        if !role.is_leader {
            return Some(Err(Failure::NotLeader));
        }
        if to == self.member {
            return Some(Ok(Answer::Moved));
        }
        let Some(voter) = voter(consensus, to) else {
            return Some(Err(Failure::BadTransferee));
        };
        if consensus.transferring().is_some() || self.requested.is_some() {
            // Each new target would postpone Raft's check of the quorum.
            return Some(Err(Failure::TransferPending));
        }
        if !liveness.is_reachable(now, to) || voter.needs_snapshot {
            // Until the transfer times out, nothing could be written and the lease clock would stand still.
            return Some(Err(Failure::Unhealthy));
        }
        let until = now + self.election_timeout;
        self.requested = Some(Requested { ticket, to, until, begun: false });
        None
    }

    /// The target of a requested transfer that can begin now. Before that, the target must have acknowledged a part of the log: until
    /// it has all of it, nothing can be written.
    pub(crate) fn begin(&mut self, consensus: &Consensus) -> Option<MemberId> {
        let requested = self.requested.as_mut().filter(|requested| !requested.begun)?;
        let voter = voter(consensus, requested.to)?;
        requested.begun = voter.matched > 0 && !voter.needs_snapshot;
        requested.begun.then_some(requested.to)
    }

    /// The member with free disk space that is to lead instead of this one, whose disk is full. Tried once, because a transfer may fail
    /// and stops the lease clock.
    pub(crate) fn leave_full_disk(
        &mut self,
        now: Nanos,
        role: Role,
        state: &State,
        consensus: &Consensus,
        liveness: &Liveness,
    ) -> Option<MemberId> {
        let has_space = |member| !state.has_alarm_of(member, Alarm::DiskFull);
        if !role.is_leader || has_space(self.member) {
            self.left_full_disk = false;
            return None;
        }
        if self.left_full_disk || self.requested.is_some() {
            return None;
        }
        let to = liveness.successor(now, consensus, has_space)?.member;
        tracing::warn!(%to, "the disk of this leader is full; transferring the leadership");
        self.left_full_disk = true;
        Some(to)
    }

    /// The answer to a requested transfer that is over.
    pub(crate) fn finish(&mut self, now: Nanos, role: Role) -> Option<(Ticket, Result<Answer, Failure>)> {
        let Requested { ticket, to, until, .. } = self.requested?;
        let answer = if role.leader == to.0 {
            Ok(Answer::Moved)
        } else if until <= now || (role.leader != 0 && !role.is_leader) {
            Err(Failure::TransferFailed)
        } else {
            return None;
        };
        self.requested = None;
        Some((ticket, answer))
    }

    pub(crate) fn next_deadline(&self) -> Option<Nanos> {
        self.requested.map(|requested| requested.until)
    }
}

fn voter(consensus: &Consensus, member: MemberId) -> Option<PeerProgress> {
    consensus.progress().into_iter().find(|peer| peer.member == member && peer.is_voter)
}
