//! Which membership changes are safe now. All members check the rules that depend only on the state when they apply a change. The leader
//! checks these before it proposes one, because only it knows them.

use tenure_state::State;
use tenure_state::ids::{MemberId, Nanos};
use tenure_state::members::Member;

use crate::cluster::liveness::Liveness;
use crate::consensus::Consensus;
use crate::effect::PeerProgress;
use crate::entry::Reconfig;
use crate::membership::quorum;
use crate::message::Why;

/// A learner may vote once it has this part of the leader's log, as on etcd.
const READY_PERCENT: u64 = 90;

/// Whether a learner that is to be promoted is too far behind to vote.
pub(crate) fn is_behind(now: Nanos, change: Reconfig, consensus: &Consensus, liveness: &Liveness) -> bool {
    let Reconfig::AddVoter(member) = change else { return false };
    let (_, last) = consensus.last();
    let lacks = |peer: PeerProgress| {
        peer.matched.saturating_mul(100) < last.saturating_mul(READY_PERCENT)
            || !liveness.is_reachable(now, member)
    };
    let progress = consensus.progress();
    progress.into_iter().find(|peer| peer.member == member && !peer.is_voter).is_some_and(lacks)
}

/// etcd's rules for `--strict-reconfig-check`: a change must leave a quorum of members that were started and are reachable. If a member is
/// added, this is the quorum of the enlarged cluster, even for a learner.
pub(crate) fn strict_objection(
    now: Nanos,
    change: Reconfig,
    state: &State,
    liveness: &Liveness,
) -> Option<Why> {
    let is_started = |member: &Member| !member.name.is_empty();
    let voters: Vec<&Member> = state.voters().collect();
    let started = voters.iter().filter(|member| is_started(member)).count();
    let is_reachable = |id: MemberId| liveness.is_reachable(now, id);
    match change {
        Reconfig::AddVoter(new) | Reconfig::AddLearner(new) => {
            let quorum = quorum(voters.len() + 1);
            let is_alone = voters.len() == 1;
            // A learner that is promoted runs and is reachable, see `is_behind`.
            let promoted = usize::from(state.members().any(|member| member.id == new));
            let is_voter = matches!(change, Reconfig::AddVoter(_));
            // A single member that adds a second one cannot have a quorum of two.
            if is_voter && started + promoted < quorum && !(is_alone && started == 1) {
                return Some(Why::NotEnoughStarted);
            }
            let reachable = voters.iter().filter(|member| is_reachable(member.id)).count() + promoted;
            (reachable < quorum && !is_alone).then_some(Why::Unhealthy)
        }
        Reconfig::Remove(gone) => {
            let leaving = voters.iter().find(|member| member.id == gone)?;
            if voters.len() == 1 {
                // The state refuses to remove the last one.
                return None;
            }
            let left = started - usize::from(is_started(leaving));
            let quorum = quorum(voters.len() - 1);
            if left < quorum {
                return Some(Why::NotEnoughStarted);
            }
            // An unreachable member may always go. A reachable one must leave a quorum of reachable members.
            let reachable =
                voters.iter().filter(|member| member.id != gone && is_reachable(member.id)).count();
            (is_reachable(gone) && reachable < quorum).then_some(Why::Unhealthy)
        }
    }
}
