//! Schedules and executes faults, and ends them.

use super::*;

/// The period of a CPU limit, as in Linux.
const CPU_PERIOD: u64 = 100 * MS;

impl World {
    pub(super) fn fault(&mut self, fault: Fault, mean: u64) {
        let h = self.h;
        if h >= self.heal_at {
            return;
        }
        let next = h + self.rng.wait(mean) + 10 * MS;
        self.push(next, Event::Fault(fault, mean));
        self.strike(fault, None);
    }

    /// Called when members change. Often causes a fault soon afterwards.
    pub(crate) fn inject_fault_soon(&mut self, changed: u64, per_mille: u64) {
        self.changed = changed;
        if self.rng.chance(per_mille) && !self.history.transfers_only {
            let (fault, _) = *self.rng.pick(&self.faults.kinds);
            let at = self.h + self.rng.wait(10 * MS);
            self.push(at, Event::Strike(fault, None));
        }
    }

    /// Returns the member that the fault affects, and when it ends. `None` after the time for faults.
    pub(super) fn strike(&mut self, fault: Fault, victim: Option<u64>) -> Option<(u64, u64)> {
        let h = self.h;
        if h >= self.heal_at {
            return None;
        }
        self.trace.event(h, "fault", fault as u64);
        let span = fault.duration(&mut self.rng);
        let until = (h + span).min(self.heal_at);
        let id = victim.filter(|id| self.living().contains(id)).unwrap_or_else(|| self.victim());
        if self.trace.verbose {
            println!("{:>14.6} ms  {fault:?} of {id} for {} ms", h as f64 / 1e6, (until - h) / MS);
        }
        #[cfg(test)]
        if fault != Fault::LoseDisk || self.may_lose(id) {
            self.struck.push((fault, h, until));
        }
        match fault {
            Fault::Kill => self.crash(id, false, until),
            Fault::CrashLoop => {
                self.crash(id, false, until);
                let most = if self.rng.chance(300) { 40 } else { 9 };
                let pace = self.rng.between(150 * MS, 650 * MS);
                for n in 1..=self.rng.between(2, most) {
                    let at = until + n * pace;
                    self.push(at, Event::KillAgain(id));
                }
            }
            Fault::PowerLoss | Fault::SyncError => self.crash(id, true, until),
            Fault::KillAll | Fault::PowerLossAll => self.kill_all(fault == Fault::PowerLossAll, span),
            Fault::TakeTurns => self.take_turns(until),
            Fault::LoseDisk => self.lose_disk(id, until),
            Fault::Pause => self.pause(id, until),
            Fault::PauseAll => {
                for id in self.living() {
                    let until = until + self.rng.below(5 * MS);
                    self.pause(id, until);
                }
            }
            Fault::CpuLimit => {
                let runs = self.rng.between(10 * MS, 40 * MS);
                let member = self.member(id);
                if member.limited_until + CPU_PERIOD <= h {
                    member.limited_until = until;
                    self.history.limited.push((id, h, until));
                    self.limit_cpu(id, runs);
                }
            }
            Fault::DiskStall => {
                let member = self.member(id);
                member.stalled_until = member.stalled_until.max(until);
                self.outage(h, until + FULL_RETRY, Outage::DiskStalled);
            }
            Fault::SlowDisk => {
                let slowness = self.rng.between(2, 30);
                self.member(id).slowness = slowness;
                self.push(until, Event::FaultOver(fault, id));
            }
            Fault::FullDisk => {
                self.member(id).disk.full = true;
                self.outage(h, until + 2 * CHECKPOINT_RETRY, Outage::DiskFull);
                self.push(until, Event::FaultOver(fault, id));
            }
            Fault::Disconnect => {
                let client = self.draw_client();
                self.disconnect(client);
            }
            Fault::CutOffClient => {
                let client = self.affected_client();
                self.clients[client].cut_off_until = until;
                self.disconnect(client);
            }
            Fault::PauseClient => {
                let client = self.affected_client();
                self.clients[client].paused_until = until;
            }
            Fault::DisconnectAll => (0..self.clients.len()).for_each(|client| self.disconnect(client)),
            Fault::BreakLinks => self.break_links(),
            Fault::Cut => {
                let to = self.draw_member();
                if to != id {
                    self.block(id, to, until);
                }
            }
            Fault::Isolate => self.isolate(id, until),
            Fault::Partition => {
                let (here, there) = self.sides();
                self.partition(&here, &there, until);
            }
            Fault::SlowNetwork => {
                self.links.slowness = self.rng.between(3, 60);
                self.push(until, Event::FaultOver(fault, id));
            }
            Fault::Undialed => self.undial(id, until),
            Fault::Transfer => self.transfer(),
            Fault::TransferStorm => {
                self.storm_until = until;
                let pace = *self.rng.pick(&[200 * MS, 400 * MS]);
                self.push(h, Event::TransferAgain(pace));
            }
        }
        Some((id, until))
    }

    fn draw_client(&mut self) -> usize {
        self.rng.below(self.clients.len() as u64) as usize
    }

    /// The client that a fault affects: often the last one that got the lock.
    fn affected_client(&mut self) -> usize {
        let holder = self.history.lock_holds.last().map(|hold| hold.client);
        holder.filter(|_| self.rng.chance(500)).unwrap_or_else(|| self.draw_client())
    }

    /// The member that a fault affects: often the leader, or the one that the operator changed last.
    fn victim(&mut self) -> u64 {
        let leader = self.leader().filter(|_| self.rng.chance(400));
        let changed = self.changed;
        let preferred = leader.or_else(|| self.rng.chance(200).then_some(changed));
        let living = self.living();
        preferred.filter(|id| living.contains(id)).unwrap_or_else(|| *self.rng.pick(&living))
    }

    /// Records an outage of a single member. For clusters, `is_healthy` shows whether they can commit.
    pub(super) fn outage(&mut self, from: u64, to: u64, kind: Outage) {
        if !self.history.is_cluster {
            self.history.outages.push((from, to, kind));
        }
    }

    fn pause(&mut self, id: u64, until: u64) {
        let h = self.h;
        let member = self.member(id);
        if member.process.is_some() && member.paused_until < until {
            member.pause(h, until);
            self.note_pause(id, h, until);
        }
    }

    /// One period of a CPU limit, in which the process `runs` at the end. Its pause is no outage: leases must expire on time.
    pub(super) fn limit_cpu(&mut self, id: u64, runs: u64) {
        let h = self.h;
        let member = self.member(id);
        let until = h + CPU_PERIOD - runs;
        if until > member.limited_until {
            return;
        }
        if member.process.is_some() && member.paused_until < until {
            member.pause(h, until);
            self.history.paused.push((id, h, until));
        }
        self.push(h + CPU_PERIOD, Event::LimitCpu(id, runs));
    }

    pub(super) fn note_pause(&mut self, id: u64, from: u64, until: u64) {
        self.member(id).stopped_until = until;
        self.history.paused.push((id, from, until));
        self.outage(from, until, Outage::Paused);
    }

    fn break_links(&mut self) {
        let h = self.h;
        for from in self.living() {
            for to in self.living() {
                if from != to && self.rng.chance(500) {
                    let noticed = h + self.rng.latency(2 * MS);
                    self.break_link((from, to), noticed, false);
                }
            }
        }
    }

    fn isolate(&mut self, id: u64, until: u64) {
        let others: Vec<u64> = self.members.keys().copied().filter(|other| *other != id).collect();
        if others.is_empty() {
            return;
        }
        if self.voters().len() > 1 {
            self.history.isolated.push((id, self.h, until));
        }
        self.partition(&[id], &others, until);
    }

    /// Splits the members into two groups, at random or by age.
    fn sides(&mut self) -> (Vec<u64>, Vec<u64>) {
        let mut all: Vec<(u64, u64)> =
            self.living().into_iter().map(|id| (self.member(id).since, id)).collect();
        if self.rng.chance(500) {
            let first = self.rng.between(1, all.len() as u64) as usize;
            all.sort_unstable();
            let late = all.split_off(first);
            return (
                all.into_iter().map(|(_, id)| id).collect(),
                late.into_iter().map(|(_, id)| id).collect(),
            );
        }
        all.into_iter().map(|(_, id)| id).partition(|_| self.rng.chance(500))
    }

    /// Disconnects two groups from each other.
    fn partition(&mut self, here: &[u64], there: &[u64], until: u64) {
        // Two of five voters are no quorum, even if a removal is on its way.
        if here.len() + there.len() == self.members.len() && self.voters().len() >= 5 {
            let pairs = [here, there].into_iter().filter(|side| side.len() == 2);
            self.history.outnumbered.extend(pairs.flatten().map(|id| (*id, self.h, until)));
        }
        for a in here {
            for b in there {
                self.block(*a, *b, until);
                self.block(*b, *a, until);
            }
        }
    }

    /// All members go down at once. Some may return much later, or be disconnected from the others at first.
    fn kill_all(&mut self, power_loss: bool, span: u64) {
        let (first, second) = self.sides();
        let later = self.rng.between(300 * MS, 4 * SEC);
        let waits = self.rng.chance(400);
        let apart = self.rng.chance(300);
        self.kill(&first, power_loss, span);
        self.kill(&second, power_loss, if waits { span + later } else { span });
        if apart {
            let until = (self.h + span + later).min(self.heal_at);
            self.partition(&first, &second, until);
        }
    }

    /// Less than a majority goes down. When these members return, the others go down. Then the first ones must not commit anything.
    fn take_turns(&mut self, until: u64) {
        let voters = self.voters();
        let living = self.living();
        let mut all: Vec<(bool, u64, u64)> = Vec::new();
        for id in voters.iter().filter(|id| living.contains(id)) {
            all.push((self.rng.chance(300), self.member(*id).since, *id));
        }
        all.sort_unstable();
        let mut first = Vec::new();
        let mut second = Vec::new();
        for (_, _, id) in all {
            if 2 * (first.len() + 1) < voters.len() { first.push(id) } else { second.push(id) }
        }
        for id in living.into_iter().filter(|id| !voters.contains(id)) {
            if self.rng.chance(500) { first.push(id) } else { second.push(id) }
        }
        let power_loss = self.rng.chance(300);
        self.kill(&first, power_loss, until - self.h);
        // In between, all members may be down or up for a moment.
        let at = (until + self.rng.below(200 * MS)).saturating_sub(100 * MS);
        let span = self.rng.between(300 * MS, 4 * SEC);
        self.push(at, Event::OtherTurn(second, power_loss, span));
    }

    pub(super) fn kill(&mut self, ids: &[u64], power_loss: bool, span: u64) {
        for id in ids {
            let until = self.h + span + self.rng.below(300 * MS);
            self.crash(*id, power_loss, until.min(self.heal_at));
        }
    }

    /// Asks the leader to transfer the leadership.
    fn transfer(&mut self) {
        let (Some(from), to) = (self.leader(), self.draw_member()) else { return };
        let ticket = MOVE_TICKET;
        // Nothing is proposed until the transfer is done, or times out because the other member does not respond.
        self.moving_until = self.h + self.history.election_timeout + 200 * MS;
        self.tell_network(from, Input::MoveLeader { ticket, to: MemberId(to) });
    }

    pub(super) fn transfer_again(&mut self, pace: u64) {
        if self.h < self.storm_until {
            self.transfer();
            let next = self.h + pace;
            self.push(next, Event::TransferAgain(pace));
        }
    }

    pub(super) fn fault_over(&mut self, fault: Fault, id: u64) {
        match fault {
            Fault::SlowDisk => self.member(id).slowness = 1,
            Fault::SlowNetwork => self.links.be_swift(self.h),
            Fault::FullDisk => {
                let member = self.member(id);
                member.disk.full = false;
                member.disk.make_spares();
                self.tell_full(id, false);
            }
            _ => {}
        }
    }

    pub(super) fn heal(&mut self) {
        for id in self.living() {
            self.fault_over(Fault::SlowDisk, id);
            self.fault_over(Fault::FullDisk, id);
        }
        self.links.be_swift(self.h);
        self.damage_chance = 0;
        self.transfers_lost = 0;
        for id in self.living() {
            workload::add_prober(self, id);
        }
    }

    pub(super) fn crash(&mut self, id: u64, power_loss: bool, until: u64) {
        let h = self.h;
        if self.member(id).process.is_none() {
            return;
        }
        self.end_process(id, power_loss);
        self.push(until, Event::Start(id));
        // The last applied entry was stamped before it was committed.
        let stamped_at = self.divergence.stamped_at.saturating_sub(100 * MS);
        self.outage(stamped_at, h, Outage::Unstamped);
    }

    /// Stops a removed member for good.
    pub(crate) fn retire(&mut self, id: u64) {
        self.member(id).gone = true;
        self.end_process(id, false);
    }

    pub(super) fn end_process(&mut self, id: u64, power_loss: bool) {
        let h = self.h;
        self.trace.event(h, "end", id);
        let member = self.member(id);
        if !member.process.as_ref().is_some_and(|process| process.active) {
            // The member had not recovered from the previous crash.
            let since = member.down_since;
            member.crash(h, power_loss);
            member.down_since = since;
        } else {
            member.crash(h, power_loss);
        }
        // A pause ends with the process.
        for (_, _, end) in self.history.paused.iter_mut().filter(|(paused, ..)| *paused == id) {
            *end = (*end).min(h);
        }
        for (_, end, _) in self.history.outages.iter_mut().filter(|(.., kind)| *kind == Outage::Paused) {
            *end = (*end).min(h);
        }
        self.links_at_end(id, power_loss);
        for client in 0..self.clients.len() {
            if self.clients[client].member == id {
                self.disconnect(client);
            }
        }
    }
}
