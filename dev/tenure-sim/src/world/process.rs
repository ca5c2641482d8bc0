//! Runs a member as a process: starts, turns, and the effects of each turn.

use tenure_state::applied::Change;

use super::*;

impl World {
    pub(super) fn start(&mut self, id: u64) {
        let h = self.h;
        self.trace.event(h, "start", id);
        let damage_chance = self.damage_chance;
        let member = self.member(id);
        if member.process.is_some() || member.gone {
            return;
        }
        let disk = member.disk.clone();
        let bugs = member.shape.bugs();
        let recovered = match disk.recover_within(member.draw_budget(), bugs) {
            Ok(recovered) => recovered,
            Err(error) => {
                self.history.findings.push(Finding::Refused { why: error.to_string() });
                self.end_at = h;
                return;
            }
        };
        let applied = recovered.state.meta().applied;
        let differs = member
            .digests
            .iter()
            .rev()
            .find(|(at, _)| *at == applied)
            .is_some_and(|(_, digest)| *digest != recovered.state.digest());
        recovered.state.assert_invariants();
        let mut accepted = None;
        if member.rng.chance(damage_chance) {
            let mut damaged = disk;
            let mut rng = member.rng.fork();
            if let Some(what) = damaged.damage(&mut rng)
                && let Ok(other) = damaged.recover(bugs)
                && (other.entries != recovered.entries
                    || other.hard_state != recovered.hard_state
                    || other.state.digest() != recovered.state.digest())
            {
                let right = recovered.hard_state;
                let wrong = other.hard_state;
                let counts = (recovered.entries.len(), other.entries.len());
                accepted = Some(format!("{what}: {right:?} became {wrong:?}, entries {counts:?}"));
            }
        }
        let settings = member.settings();
        let restart = recovered.restart(settings);
        let segment = restart.segment;
        let Some(left) = member.disk.begin(&restart) else {
            // There is no space for the first segment. The supervisor starts the process again later.
            self.push(h + SEC, Event::Start(id));
            return;
        };
        // The machine may lose power between any two steps of a start.
        if member.rng.chance(30) {
            let again = member.rng.between(10 * MS, 500 * MS);
            if member.rng.chance(500) {
                member.disk.started(segment);
            }
            let mut rng = member.rng.fork();
            member.disk.lose_power(&mut rng);
            self.push(h + again, Event::Start(id));
            return;
        }
        member.disk.started(segment);
        member.disk.recycle(left);
        member.disk.make_spares();
        member.staged = None;
        let mut start = recovered.into_start();
        if member.shape.slice_max > 0 {
            start.state.set_slice_max(member.shape.slice_max);
        }
        self.divergence.restarted(id, &start.state);
        self.journal.restarted(id, start.state.applied(), &start.entries);
        let member = self.member(id);
        // After each start, the monotonic clock has another start value.
        let fast_ppm = member.rng.between(0, 1000) as i64 - 500;
        member.clock = Clock::new(member.rng.below(1 << 50), fast_ppm);
        let mut config = member.shape.config.clone();
        config.life = member.life;
        self.choose_version(&mut config);
        let member = self.member(id);
        let mut replica = Replica::new(config, start, member.clock.at(h));
        replica.set_bugs(bugs);
        let skip_sync = bugs.has(Bug::SkipFsync);
        member.process = Some(Process::new(replica, restart.writer, skip_sync));
        self.tell_date(id);
        self.links_at_start(id);
        if differs {
            self.history.findings.push(Finding::CheckpointDiffers { applied });
        }
        if let Some(what) = accepted {
            self.history.findings.push(Finding::DamageAccepted { what });
        }
        if !self.member(id).disk.full {
            // There is space for spare files and ballast. This may clear an alarm that an earlier process raised.
            self.tell_full(id, false);
        }
        self.ask_whether_active(id);
    }

    /// Sends a linearizable read. It succeeds when the take-over of the current leader is applied.
    pub(super) fn ask_whether_active(&mut self, id: u64) {
        let consistency = Consistency::Linearizable;
        self.input(id, Input::Read { ticket: OWN_TICKET, read: Read::Barrier, consistency });
    }

    pub(super) fn schedule_turn(&mut self, id: u64, at: u64) {
        let h = self.h;
        let member = self.member(id);
        let paused_until = member.paused_until;
        let Some(process) = &mut member.process else { return };
        let at = at.max(process.busy_until).max(paused_until).max(h);
        if process.turn_at.is_none_or(|scheduled| scheduled > at) {
            process.turn_at = Some(at);
            self.push_inside(id, at, Inside::Turn);
        }
    }

    pub(super) fn input(&mut self, id: u64, input: Input) {
        if let Some(process) = &mut self.member(id).process {
            process.inbox.push_back(input);
            self.schedule_turn(id, self.h);
        }
    }

    pub(super) fn turn(&mut self, id: u64) {
        let h = self.h;
        let pauses = |(fault, _): &(Fault, u64)| matches!(fault, Fault::Pause);
        let pausing = h < self.heal_at && self.faults.kinds.iter().any(pauses);
        let member = self.member(id);
        let paused_until = member.paused_until;
        let Some(process) = &mut member.process else { return };
        if process.turn_at != Some(h) {
            return;
        }
        process.turn_at = None;
        if h < paused_until.max(process.busy_until) {
            self.schedule_turn(id, h);
            return;
        }
        let count = process.inbox.len().min(TURN_INPUTS_MAX);
        let inputs: Vec<Input> = process.inbox.drain(..count).collect();
        let stated_delay = renewal_delays::shortest(&inputs);
        process.turn_count += 1;
        let effects = process.replica.step(member.clock.at(h), inputs);
        if process.turn_count.is_multiple_of(512) {
            process.replica.state().assert_invariants();
        }
        let mut busy = member.rng.between(10_000, 80_000) + 500 * effects.len() as u64;
        // The process may be paused between a turn and its effects.
        let held = pausing && !effects.is_empty() && member.rng.below(4000) == 0;
        if held {
            busy = member.rng.between(MS, 3 * SEC);
        }
        let next = process.replica.next_deadline(member.clock.at(h));
        let next = if next == tenure_state::ids::Nanos::MAX { u64::MAX } else { member.clock.when(next) };
        process.busy_until = h + busy;
        let more = !process.inbox.is_empty();
        self.journal.proposed(h, id, &effects, &mut self.history);
        self.check_renewal_delays(id, stated_delay, &effects);
        self.notice_leadership(id);
        if held {
            self.member(id).pause(h, h + busy);
            self.note_pause(id, h, h + busy);
            self.push_inside(id, h + busy, Inside::Effects(effects));
        } else {
            self.carry_out(id, effects);
        }
        self.schedule_turn(id, if more { h } else { next });
    }

    pub(super) fn carry_out(&mut self, id: u64, effects: Vec<Effect>) {
        let h = self.h;
        let mut effects = effects.into_iter();
        let mut ended = Vec::new();
        while let Some(mut effect) = effects.next() {
            let Some(process) = &mut self.member(id).process else { return };
            if process.installing.is_some() {
                process.held.push(effect);
                process.held.extend(effects);
                return;
            }
            self.member(id).complete(&mut effect);
            self.check_history(id, &effect);
            let Some(process) = &mut self.member(id).process else { return };
            match effect {
                Effect::Append(append) => {
                    self.trace.event(h, "append", append.batch);
                    self.disturb_jump(id);
                    self.check_formats(id, &append);
                    for entry in &append.entries {
                        self.trace.bytes(&entry.data);
                    }
                    if let Some(process) = &mut self.member(id).process {
                        process.log.append(h, append);
                    }
                }
                Effect::Answer { ticket: OWN_TICKET, answer, .. } => self.own_answer(id, answer),
                Effect::Answer { ticket: PUBLISH_TICKET, .. } => {
                    if let Some(process) = &mut self.member(id).process {
                        process.publishing = false;
                    }
                    self.publish(id);
                }
                Effect::Answer { ticket: FINISH_TICKET, .. } => {}
                // Another transfer is still running.
                Effect::Answer { ticket: MOVE_TICKET, answer: Err(Failure::TransferPending), .. } => {}
                Effect::Answer { ticket: MOVE_TICKET, .. } => self.moving_until = h,
                Effect::Answer { ticket, header, answer } => {
                    if matches!(answer, Ok(Answer::Renewed(_))) && process.replica.has_looked_ahead() {
                        self.history.renewed_ahead.insert(ticket.0 as usize);
                    }
                    self.answer(ticket, header, answer);
                }
                Effect::Send { to, message } => {
                    assert_ne!(to.0, id, "a member does not talk to itself");
                    self.send_message(id, to.0, message);
                }
                Effect::SendSnapshot { to } => self.want_snapshot(id, to.0),
                Effect::InstallSnapshot { applied, hard_state } => {
                    self.trace.event(h, "install", applied);
                    let Some(process) = &mut self.member(id).process else { return };
                    process.installing = Some((applied, hard_state));
                    self.divergence.restarted(id, process_state(&self.members, id));
                }
                Effect::FetchValues { fetcher, records } => self.fetch_values(id, fetcher, records),
                Effect::KeepValues(departed) => self.member(id).keep_values(&departed),
                Effect::DropSnapshot => self.member(id).staged = None,
                Effect::Members(members) => {
                    let others = members.iter().map(|member| member.id.0).filter(|other| *other != id);
                    self.link_to(id, others.collect());
                    self.publish(id);
                    self.look_for_company(id);
                }
                Effect::Halt(why) => return self.halted(id, why),
                Effect::Watch { stream, output } => self.watch_output(stream, output),
                // Clients of the simulator have logged in from the start.
                Effect::Auth(_) | Effect::Denied(..) => {}
                Effect::CachesAwaited(wait) => {
                    self.history.cache_waits.push(crate::history::CacheWait {
                        member: id,
                        took: wait.took.0,
                        end: h,
                    });
                }
                Effect::LeasesEnded(leases) => ended.extend(leases.iter().map(|lease| lease.terms.id)),
                Effect::Checkpoint(checkpoint) => {
                    let gone = checkpoint.changes.iter().filter_map(|change| match change {
                        Change::LeaseGone(id) => Some(*id),
                        _ => None,
                    });
                    assert!(
                        gone.eq(ended.drain(..)),
                        "people are told of each lease that ends, and of no other"
                    );
                    self.trace.event(h, "applied", checkpoint.meta.applied);
                    self.trace.number(checkpoint.meta.clock.0);
                    self.trace.number(checkpoint.changes.len() as u64);
                    self.divergence.applied(h, id, &checkpoint, &mut self.history);
                    let known = self.unhealthy_since.unwrap_or(h).saturating_sub(500 * MS);
                    let stamped_at = self.divergence.stamped_at.max(known);
                    self.journal.applied(h, id, checkpoint.meta.applied, stamped_at, &mut self.history);
                    self.journal.meta(id, &checkpoint.meta, &mut self.history);
                    self.digest_now_and_then(id, checkpoint.meta.applied);
                    let member = self.member(id);
                    let interval = member.shape.checkpoint_interval;
                    let rows = member.shape.checkpoint_rows;
                    let Some(process) = &mut member.process else { continue };
                    process.checkpoint.merged.add(checkpoint);
                    let many =
                        process.checkpoint.merged.row_count() >= rows && process.told_full != Some(true);
                    let at = if many { h } else { h + interval };
                    self.checkpoint_at(id, at);
                }
                Effect::FlushCheckpoint => {
                    if let Some(process) = &mut self.member(id).process {
                        process.checkpoint.flush = true;
                    }
                    self.checkpoint_at(id, h);
                }
                Effect::CutLog { through } => {
                    let member = self.member(id);
                    if let Some(process) = &mut member.process {
                        process.log.cut(through);
                        process.log.cut_now(&mut member.disk);
                    }
                }
            }
        }
        self.log_next(id);
    }

    pub(super) fn own_answer(&mut self, id: u64, answer: Result<Answer, Failure>) {
        let h = self.h;
        if answer.is_err() {
            let read = Input::Read {
                ticket: OWN_TICKET,
                read: Read::Barrier,
                consistency: Consistency::Linearizable,
            };
            return self.push_inside(id, h + 20 * MS, Inside::Input(Box::new(read)));
        }
        let member = self.member(id);
        let Some(process) = &mut member.process else { return };
        process.active = true;
        let down_since = member.down_since;
        if !self.history.is_cluster {
            self.history.outages.push((down_since, h, Outage::Down));
        }
        self.publish(id);
    }

    /// Compares states at some applied indexes. All members use the same indexes.
    fn digest_now_and_then(&mut self, id: u64, applied: u64) {
        let member = self.members.get(&id).expect("members stay in the map");
        let looks = applied.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 59 == 0;
        if looks
            && member.shape.slice_max == 0
            && let Some(process) = &member.process
            && process.replica.state().applied() == applied
            && !process.replica.state().is_in_entry()
        {
            self.journal.digest(&mut self.history, applied, || process.replica.state().digest());
        }
    }

    /// Publishes the member's name and client URLs after it has caught up. Before that, it does not count as started.
    pub(super) fn publish(&mut self, id: u64) {
        let Some(process) = &mut self.member(id).process else { return };
        let own = process.replica.state().member(MemberId(id));
        let says = process.active && own.is_some_and(|own| own.client_urls.is_empty());
        if says && !process.publishing {
            process.publishing = true;
            let member = MemberId(id);
            let client_urls = vec![format!("http://n{id}:2379")];
            let change = MemberChange::Publish { id: member, name: format!("n{id}"), client_urls };
            let write = Input::Write { ticket: PUBLISH_TICKET, write: Write::Member(change) };
            self.push_inside(id, self.h + 50 * MS, Inside::Input(Box::new(write)));
        }
    }

    /// The process exits. It does not start again if it was removed.
    pub(super) fn halted(&mut self, id: u64, why: Halt) {
        self.trace.event(self.h, "halt", id);
        let own = self.member(id).process.as_ref().map(|process| process.replica.state());
        let knows = own.is_some_and(|state| state.was_removed(MemberId(id)));
        if why == Halt::Removed && (knows || self.is_removed(id)) {
            if !self.is_removed(id) {
                self.history.removed.push((id, self.h));
            }
            self.retire(id);
        } else if self.exits_after_loss(id, why) || self.member(id).lost && self.follows_from_lost_disk(&why)
        {
            self.retire(id);
        } else {
            self.history.findings.push(Finding::Halted { member: id, why });
            self.end_at = self.h;
        }
    }

    fn follows_from_lost_disk(&self, why: &Halt) -> bool {
        match why {
            Halt::LostLog { .. } => true,
            // A member that founded the cluster alone leads again, and so has a history of its own.
            Halt::Diverged | Halt::OtherHistory { .. } => {
                self.members.values().filter(|member| !member.first.is_empty()).count() == 1
            }
            _ => false,
        }
    }
}

fn process_state(members: &BTreeMap<u64, Member>, id: u64) -> &tenure_state::State {
    members[&id].process.as_ref().expect("its turn has just ended").replica.state()
}
