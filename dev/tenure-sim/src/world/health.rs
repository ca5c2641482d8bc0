//! Determines whether a cluster can commit despite the current faults. The checks need this for clusters with several members.

use super::storage::LOG_DELAY_MAX;
use super::*;

const LOOK_EVERY: u64 = 10 * MS;

impl World {
    pub(super) fn look(&mut self) {
        let h = self.h;
        let healthy = self.is_healthy();
        let leased = self.members.values().any(|member| {
            member
                .process
                .as_ref()
                .is_some_and(|process| process.leads && process.replica.state().lease_count() > 0)
        });
        if leased
            && self.trace.verbose
            && healthy
            && self.unhealthy_since.is_none()
            && h > self.divergence.stamped_at + 400 * MS
        {
            println!(
                "{:>14.6} ms  no stamp for {} ms",
                h as f64 / 1e6,
                (h - self.divergence.stamped_at) / MS
            );
        }
        match (healthy, self.unhealthy_since) {
            (true, Some(since)) => {
                self.history.outages.push((since, h, Outage::NoQuorum));
                self.unhealthy_since = None;
            }
            (false, None) => self.unhealthy_since = Some(h.saturating_sub(LOOK_EVERY)),
            _ => {}
        }
        if h >= self.heal_at {
            self.join_whoever_is_missing();
        }
        self.look_at_members();
        self.push(h + LOOK_EVERY, Event::Look);
    }

    /// Starts members that were added but never started. They count for the quorum and do not respond, so this must end with the other
    /// faults.
    fn join_whoever_is_missing(&mut self) {
        let states =
            self.members.values().filter_map(|member| Some(member.process.as_ref()?.replica.state()));
        let known: BTreeSet<u64> =
            states.flat_map(|state| state.members().map(|member| member.id.0)).collect();
        for id in known {
            if !self.members.contains_key(&id) && !self.is_removed(id) {
                self.join(id);
            }
        }
    }

    fn look_at_members(&mut self) {
        let h = self.h;
        let leader = self.leader();
        for id in self.members.keys().copied().collect::<Vec<u64>>() {
            let reaches = leader.is_some_and(|leader| leader == id || self.links.both_ways(h, leader, id));
            let is_well = reaches && self.is_able(id) && h >= self.members[&id].limited_until;
            let member = self.member(id);
            match (is_well, member.unwell_since) {
                (true, Some(since)) => {
                    member.unwell_since = None;
                    self.history.unwell.push((id, since, h));
                }
                (false, None) => member.unwell_since = Some(h.saturating_sub(LOOK_EVERY)),
                _ => {}
            }
        }
    }

    /// Prints the state of everything that may explain why a client got no response.
    pub(crate) fn explain(&mut self, client: usize) {
        let to = self.clients[client].member;
        println!("client {client} of member {to}");
        for op in self.history.ops.iter().filter(|op| op.client == client) {
            println!("  {op:?}");
        }
        for watch in self.history.watches.iter().filter(|watch| watch.client == client) {
            println!("  {watch:?}");
        }
        let h = self.h;
        for member in self.members.values() {
            let id = member.id.0;
            println!(
                "  member {id}: gone {} down {} full {}",
                member.gone,
                member.process.is_none(),
                member.disk.full
            );
            let Some(process) = &member.process else { continue };
            let replica = &process.replica;
            let state = replica.state();
            let members: Vec<(u64, bool)> =
                state.members().map(|member| (member.id.0, member.is_learner)).collect();
            println!(
                "    leads {} applied {} revision {} turn {:?} paused {} stalled {} installing {:?} log quiet {} members {members:?}",
                replica.is_active_leader(),
                state.applied(),
                state.revision(),
                process.turn_at,
                h < member.paused_until,
                h < member.stalled_until,
                process.installing,
                process.log.is_quiet(),
            );
            println!("    alarms {:?} told full {:?}", state.meta().alarms, process.told_full);
            for other in self.members.keys().filter(|other| **other != id) {
                println!("    to {other}: {}", self.links.describe(h, id, *other));
            }
        }
    }

    fn is_able(&self, id: u64) -> bool {
        let h = self.h;
        self.members.get(&id).is_some_and(|member| {
            member.process.as_ref().is_some_and(|process| process.log.delay(h) <= LOG_DELAY_MAX)
                && !member.lost
                && h >= member.stopped_until
                && h >= member.stalled_until
                && !member.disk.full
        })
    }

    /// Whether an active leader reaches a quorum.
    fn is_healthy(&self) -> bool {
        if self.h < self.moving_until && !self.history.transfers_only {
            return false;
        }
        let leads = |member: &&Member| {
            self.is_able(member.id.0)
                && member.process.as_ref().is_some_and(|process| process.replica.is_active_leader())
        };
        self.members.values().filter(leads).any(|leader| {
            let Some(process) = &leader.process else { return false };
            let voters = process.replica.state().voters();
            let mut all = 0;
            let mut able = 0;
            for voter in voters {
                let id = voter.id.0;
                all += 1;
                let reached = id == leader.id.0 || self.links.both_ways(self.h, leader.id.0, id);
                able += usize::from(reached && self.is_able(id));
            }
            2 * able > all && self.links.are_swift(self.h)
        })
    }

    /// The active leader. If several members think that they lead, the one that became leader last.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leads = |member: &&Member| {
            member.process.as_ref().is_some_and(|process| process.replica.is_active_leader())
        };
        self.members.values().filter(leads).max_by_key(|member| member.leads_since).map(|member| member.id.0)
    }

    /// Called after each turn. Records when a member becomes the active leader.
    pub(super) fn notice_leadership(&mut self, id: u64) {
        let h = self.h;
        let member = self.member(id);
        let Some(process) = &mut member.process else { return };
        let leads = process.replica.is_active_leader();
        if std::mem::replace(&mut process.leads, leads) != leads && leads {
            member.leads_since = h;
            self.history.leaders.push((h, id));
            self.trace.event(h, "leads", id);
        }
    }
}
