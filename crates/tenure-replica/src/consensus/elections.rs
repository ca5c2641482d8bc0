//! Starts elections, and hands the leadership over.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use tenure_state::ids::MemberId;

use super::{Consensus, TICKS_PER_ELECTION};

impl Consensus {
    /// Starts an election at once if this member is the only voter.
    pub(crate) fn campaign_if_alone(&mut self) {
        // Raft would panic if the end of the log is not durable. In that case, a later tick starts the election.
        if self.is_sole_voter() && !self.is_leader() && self.unpersisted.is_empty() {
            // Fails only if a committed membership change is not applied yet. A later tick tries again.
            let _ = self.node.campaign();
            self.settle_election_draw();
        }
    }

    pub(crate) fn tick(&mut self) {
        // Raft panics if a sole voter wins its election before the end of its log is durable.
        let has_tail = self.is_sole_voter() && !self.is_leader() && !self.unpersisted.is_empty();
        // The own fsync does not count towards the timeout of an election. On slow disks, one election after another would time out.
        if has_tail || self.restored.is_some() || self.is_voting() {
            return;
        }
        self.node.tick();
        self.settle_election_draw();
    }

    /// How many of the next ticks only count the time: they neither send heartbeats nor start an election.
    pub(crate) fn quiet_ticks(&self) -> usize {
        let raft = &self.node.raft;
        let until_next = if self.is_leader() {
            let heartbeat = raft.heartbeat_timeout().saturating_sub(raft.heartbeat_elapsed());
            heartbeat.min(raft.election_timeout().saturating_sub(raft.election_elapsed))
        } else {
            raft.randomized_election_timeout().saturating_sub(raft.election_elapsed)
        };
        until_next.saturating_sub(1)
    }

    /// Call this when the leader is gone. Until Raft forgets the leader, it ignores requests for votes.
    pub(crate) fn forget_leader(&mut self) {
        if !self.is_leader() {
            self.node.raft.leader_id = raft::INVALID_ID;
        }
    }

    /// Starts an election.
    pub(crate) fn campaign(&mut self) {
        let able = self.node.raft.promotable() && self.restored.is_none();
        if !self.is_sole_voter() && !self.is_leader() && able {
            // Fails only if a committed membership change is not applied yet. A later tick tries again.
            let _ = self.node.campaign();
            self.settle_election_draw();
        }
    }

    /// Starts a transfer of the leadership. Raft drops all proposals until the transfer is done, or has timed out after an election
    /// timeout. Does nothing during another transfer, because each new target postpones Raft's check of the quorum.
    pub(crate) fn transfer(&mut self, to: MemberId) {
        if self.transferring().is_none() {
            self.node.transfer_leader(to.0);
            self.settle_election_draw();
        }
    }

    pub(crate) fn transferring(&self) -> Option<MemberId> {
        self.node.raft.lead_transferee.map(MemberId)
    }

    /// Steps down without a successor.
    pub(crate) fn step_down(&mut self) {
        if self.is_leader() && !self.is_sole_voter() {
            let term = self.node.raft.term;
            self.node.raft.become_follower(term, raft::INVALID_ID);
            self.settle_election_draw();
        }
    }

    /// Whether an election waits for this member's disk.
    pub(crate) fn is_voting(&self) -> bool {
        self.node.raft.leader_id == raft::INVALID_ID && !self.is_vote_durable()
    }

    pub(super) fn is_early_vote(&self, message: &Message) -> bool {
        let raft = &self.node.raft;
        // The vote may not even have been given to the disk yet.
        let is_durable = self.is_vote_durable() && self.node.store().hard_state.term == raft.term;
        message.get_msg_type() == MessageType::MsgRequestVoteResponse
            && raft.state == StateRole::Candidate
            && !is_durable
    }

    /// Raft sends the empty entry of a new leader alone, and nothing more until it is durable. This drops those messages, which is always
    /// safe. The entry then goes out with the next proposal, and both share an fsync.
    pub(super) fn postpone_first_appends(&mut self) {
        let raft = &mut self.node.raft;
        raft.msgs.retain(|message| message.get_msg_type() != MessageType::MsgAppend);
        raft.mut_prs().iter_mut().for_each(|(_, progress)| progress.resume());
    }

    /// The library chooses election timeouts at random. This replaces them by a function of seed, member and term.
    pub(super) fn settle_election_draw(&mut self) {
        let raft = &self.node.raft;
        let mut draw = self.seed ^ raft.id.rotate_left(17) ^ raft.term.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        draw ^= draw >> 30;
        draw = draw.wrapping_mul(0xbf58_476d_1ce4_e5b9);
        draw ^= draw >> 27;
        draw = draw.wrapping_mul(0x94d0_49bb_1331_11eb);
        draw ^= draw >> 31;
        let ticks = TICKS_PER_ELECTION + (draw % (TICKS_PER_ELECTION as u64 / 2)) as usize;
        self.node.raft.set_randomized_election_timeout(ticks);
    }
}

/// Whether this is a request for a vote after a handover. Other candidates first show that their disks work.
pub(super) fn is_request_of_successor(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgRequestVote && message.context == raft::CAMPAIGN_TRANSFER
}
