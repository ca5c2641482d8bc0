//! When this member last heard from the other members and from the leader.

use std::collections::BTreeMap;

use tenure_state::ids::{MemberId, Nanos};

use crate::config::Config;
use crate::consensus::Consensus;
use crate::effect::PeerProgress;

/// Members count as reachable for an election timeout after their last message.
#[derive(Debug)]
pub(crate) struct Liveness {
    member: MemberId,
    election_timeout: Nanos,
    heard: BTreeMap<MemberId, Nanos>,
    leader_heard: Nanos,
    leader_changed: Nanos,
}

impl Liveness {
    pub(crate) fn new(config: &Config, now: Nanos) -> Liveness {
        Liveness {
            member: config.member,
            election_timeout: config.election_timeout,
            heard: BTreeMap::new(),
            leader_heard: now,
            leader_changed: now,
        }
    }

    pub(crate) fn heard(&mut self, now: Nanos, member: MemberId) {
        self.heard.insert(member, now);
    }

    /// Notes that the leader is alive. Also call it each turn while this member leads.
    pub(crate) fn leader_heard(&mut self, now: Nanos) {
        self.leader_heard = now;
    }

    pub(crate) fn leader_changed(&mut self, now: Nanos) {
        self.leader_changed = now;
    }

    /// Whether the leader changed less than half an election timeout ago.
    pub(crate) fn is_leader_new(&self, now: Nanos) -> bool {
        now < self.leader_changed + Nanos(self.election_timeout.0 / 2)
    }

    /// The connection is lost: the member is unreachable until it sends something over another one.
    pub(crate) fn disconnected(&mut self, member: MemberId) {
        self.heard.remove(&member);
    }

    pub(crate) fn is_reachable(&self, now: Nanos, member: MemberId) -> bool {
        member == self.member
            || self.heard.get(&member).is_some_and(|heard| now < *heard + self.election_timeout)
    }

    /// How many of the voters are reachable, including this member, and how many there are.
    pub(crate) fn reachable_voters(&self, now: Nanos, consensus: &Consensus) -> (usize, usize) {
        let voters = &consensus.membership().voters;
        (voters.iter().filter(|voter| self.is_reachable(now, MemberId(**voter))).count(), voters.len())
    }

    pub(crate) fn reaches_quorum(&self, now: Nanos, consensus: &Consensus) -> bool {
        let (reachable, all) = self.reachable_voters(now, consensus);
        2 * reachable > all
    }

    /// Whether no leader was heard for an election timeout.
    pub(crate) fn is_leader_silent(&self, now: Nanos) -> bool {
        self.leader_silent_at() <= now
    }

    pub(crate) fn leader_silent_at(&self) -> Nanos {
        self.leader_heard + self.election_timeout
    }

    /// The voter to hand the leadership to: of those that are reachable and `suitable`, the one with the longest log.
    pub(crate) fn successor(
        &self,
        now: Nanos,
        consensus: &Consensus,
        suitable: impl Fn(MemberId) -> bool,
    ) -> Option<PeerProgress> {
        let can_lead = |peer: &PeerProgress| {
            peer.is_voter && self.is_reachable(now, peer.member) && suitable(peer.member)
        };
        consensus.progress().into_iter().filter(can_lead).max_by_key(|peer| peer.matched)
    }
}
