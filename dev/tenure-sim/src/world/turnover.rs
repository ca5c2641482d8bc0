//! Simulates the replacement of machines: starts members that join the cluster, and makes members lose their disks.

use super::*;
use crate::disk::Disk;

impl World {
    /// Creates the machine of a member that joins.
    pub(crate) fn join(&mut self, id: u64) {
        if self.members.contains_key(&id) {
            return;
        }
        let joins = self.living();
        let mut shape = self.shape.clone();
        shape.config.member = MemberId(id);
        let origin = tenure_replica::disk::wal::Origin { cluster: crate::CLUSTER, member: id };
        let disk = Disk::new(origin, shape.segment_bytes, shape.spare_count);
        let mut member = Member::new(MemberId(id), shape, Clock::new(0, 0), disk, self.rng.fork());
        member.joins = joins;
        member.since = self.h;
        self.members.insert(id, member);
        // Isolated members are disconnected from the new one too.
        for (alone, _, until) in self.history.isolated.clone() {
            if until > self.h {
                self.block(alone, id, until);
                self.block(id, alone, until);
            }
        }
        // Both sides of a partition reach the new one.
        for (_, _, until) in &mut self.history.outnumbered {
            *until = self.h.min(*until);
        }
        let at = self.h + self.rng.between(MS, 300 * MS);
        self.push(at, Event::Start(id));
    }

    /// Whether any running member has this one in its list of members.
    pub(crate) fn is_member(&self, id: u64) -> bool {
        self.members.values().filter(|member| !member.gone).any(|member| {
            let Some(process) = &member.process else { return false };
            process.replica.state().members().any(|known| known.id.0 == id)
        })
    }

    pub(crate) fn is_voter(&self, id: u64) -> bool {
        self.members.values().filter(|member| !member.gone).any(|member| {
            let Some(process) = &member.process else { return false };
            process.replica.state().members().any(|known| known.id.0 == id && !known.is_learner)
        })
    }

    pub(crate) fn is_removed(&self, id: u64) -> bool {
        self.history.removed.iter().any(|(removed, _)| *removed == id)
    }

    /// A member loses its disk, and the operator must replace it. Never two at once, because acknowledged data could be lost.
    pub(super) fn lose_disk(&mut self, id: u64, until: u64) {
        if !self.may_lose(id) {
            return;
        }
        self.erase_disk(id);
        let starts_anew = self.rng.chance(600);
        let member = self.member(id);
        member.lost = true;
        // Some operators start the member again with an empty directory, as they did at first. This is not possible for members that joined
        // later.
        if starts_anew && !member.first.is_empty() {
            self.push(until, Event::Start(id));
        } else {
            member.gone = true;
        }
    }

    /// Ends the process, and leaves what a first start would write.
    pub(super) fn erase_disk(&mut self, id: u64) {
        self.trace.event(self.h, "lost", id);
        self.end_process(id, true);
        let member = self.member(id);
        let shape = &member.shape;
        member.disk = Disk::new(member.disk.origin, shape.segment_bytes, shape.spare_count);
        member.disk.rows = member.first.clone();
        member.digests.clear();
        self.journal.lost(id);
    }

    /// All voters must be running, and no change of members may be pending. All members must know that this one has started. Otherwise they
    /// would not stop it if it returned without data.
    pub(super) fn may_lose(&self, id: u64) -> bool {
        let voters = self.voters();
        let is_sure = self.changes_unsure == 0 && self.lost().is_none();
        let is_there = |id: &u64| self.members.get(id).is_some_and(|member| member.process.is_some());
        let knows = |member: &Member| {
            member.process.as_ref().is_some_and(|process| {
                let known = process.replica.state().member(MemberId(id));
                known.is_some_and(|known| !known.client_urls.is_empty())
            })
        };
        is_sure
            && voters.len() >= 3
            && voters.contains(&id)
            && voters.iter().all(is_there)
            && self.members.values().filter(|member| !member.gone).all(knows)
    }

    /// The member that lost its disk and is not removed yet.
    pub(crate) fn lost(&self) -> Option<u64> {
        let mut lost = self.members.values().filter(|member| member.lost).map(|member| member.id.0);
        lost.find(|id| !self.is_removed(*id))
    }

    pub(crate) fn is_lost(&self, id: u64) -> bool {
        self.members.get(&id).is_some_and(|member| member.lost)
    }

    /// The voters according to the member with the highest applied index.
    pub(super) fn voters(&self) -> Vec<u64> {
        let states =
            self.members.values().filter_map(|member| Some(member.process.as_ref()?.replica.state()));
        let furthest = states.max_by_key(|state| state.applied());
        furthest.map_or(Vec::new(), |state| state.voters().map(|voter| voter.id.0).collect())
    }

    /// If a member is the only voter, it can commit even without the others. So it does not count as isolated any more.
    pub(super) fn look_for_company(&mut self, id: u64) {
        let Some(process) = &self.member(id).process else { return };
        if process.replica.state().voters().all(|voter| voter.id.0 == id) {
            for (_, _, until) in self.history.isolated.iter_mut().filter(|(alone, ..)| *alone == id) {
                *until = (*until).min(self.h);
            }
        }
    }
}
