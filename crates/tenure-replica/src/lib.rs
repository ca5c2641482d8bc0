//! One member of a cluster as a plain struct: it takes the time and inputs, and returns effects.
//!
//! [`Replica::step`] runs one turn of the main loop. Nothing here waits, does I/O or reads a clock, so the simulator runs this code
//! unchanged.
//!
//! A replica consists of parts. Each has its own state and a small interface: its methods take what they need, and return what is to be
//! done. A new feature is a new part. To follow a write, read `proposals`, `consensus` and `commit`. Renewals use `leases`,
//! reads use `read`, and watches use `watch`.
//!
//! # Terms
//!
//! The crate `tenure_state` defines the terms of the state, such as *lease clock*, *stamp*, *take-over*, *claim*, *scrub* and *jump*.
//!
//! - A *turn* is one call of `Replica::step`. Elsewhere, a *step* usually means a *lease step*: a log entry that renews and expires leases.
//! - An *input* tells the replica what has happened. An *effect* tells the caller what to do, such as to write or send something.
//! - A *ticket* identifies a request until it is answered.
//! - A *life* is one run of a member's process. Its number keeps a restarted member from accepting responses to earlier requests.
//! - The *checkpoint* is the state on disk, stored as *rows* and updated in the background. A *snapshot* is a checkpoint as one stream.
//! - A leader is *active* once it has applied its own take-over, and so all entries of earlier leaders. Only then does it run the lease
//!   clock.
//! - A *handover* is a transfer of the leadership.
//! - A *pause* is a time in which the process did not run. A *stall* is one in which it runs, but waits in vain for a disk or a quorum.
//! - A *long read* takes several turns. Each turn has a budget of *looks*: visits to one key or lease.
//! - The *hub* is the part that serves watches.

mod bugs;
mod cluster;
mod config;
mod consensus;
mod counters;
mod dates;
pub mod disk;
pub mod effect;
pub mod entry;
pub mod formats;
pub mod ids;
pub mod input;
mod key_prefixes;
mod leases;
mod listed;
mod member_names;
pub mod membership;
pub mod message;
mod name_part;
mod read;
pub mod recover;
mod space;
pub mod space_limit;
mod start;
pub mod timeline;
mod turn;
pub mod watch;
mod writes;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tenure_state::State;
use tenure_state::applied::AuthSettings;
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::command::{Alarm, Write};
use tenure_state::ids::{MemberId, Nanos, Revision};
use tenure_state::refusal::Refusal;

use crate::cluster::catch_up::CatchUp;
use crate::cluster::disk_lag::DiskLag;
use crate::cluster::divergence::{self, Divergence};
use crate::cluster::early_election::EarlyElection;
use crate::cluster::formation::Formation;
use crate::cluster::histories::Histories;
use crate::cluster::leadership_transfer::LeadershipTransfer;
use crate::cluster::liveness::Liveness;
use crate::cluster::log_loss::LogLoss;
use crate::cluster::membership_acks::MembershipAcks;
use crate::cluster::outages::Outages;
use crate::cluster::pauses::Pauses;
use crate::cluster::stalls::Stalls;
use crate::consensus::{Consensus, Role};
use crate::dates::Dates;
use crate::effect::{Answer, Counters, Failure, Halt, Header, Op};
use crate::formats::Formats;
use crate::ids::Ticket;
use crate::leases::lease_changes::LeaseWatch;
use crate::leases::lease_steps::LeaseSteps;
use crate::leases::renewals::Renewals;
use crate::message::Message;
use crate::read::{Reads, RevisionTimes, Told};
use crate::space::alarms::Alarms;
use crate::space::scrubs::Scrubs;
use crate::space::slow_checkpoints::SlowCheckpoints;
use crate::space::values::Values;
use crate::space_limit::SpaceLimit;
use crate::watch::Hub;
use crate::writes::cache_waits::CacheWaits;
use crate::writes::commit::Commits;
use crate::writes::forwarding::Forwarding;
use crate::writes::lookahead::Lookahead;
use crate::writes::proposals::{Proposals, Submitted};
use crate::writes::replies::Replies;

pub use crate::writes::commit::apply_whole;
pub use cluster::disk_lag::Lag;
pub use config::Config;
pub use effect::Effect;
pub use input::Input;
pub use start::Start;
pub use turn::sleep::Doze;

/// How many leases that are due soon one turn prepares. This takes less than a millisecond.
const PREPARE_MAX: usize = 2_000;

/// One member of a cluster.
pub struct Replica {
    config: Config,
    state: State,
    consensus: Consensus,
    role: Role,

    // Requests.
    proposals: Proposals,
    replies: Replies,
    renewals: Renewals,
    lease_steps: LeaseSteps,
    reads: Reads,
    hub: Hub,
    lease_changes: LeaseWatch,
    cache_waits: CacheWaits,

    // What is committed.
    commits: Commits,
    applying: Arc<AtomicU64>,
    lookahead: Option<Lookahead>,
    scrubs: Scrubs,
    alarms: Alarms,
    space_limit: SpaceLimit,
    values: Values,
    counters: Counters,
    /// Entries applied in this turn, and whether they succeeded.
    applied_ops: Vec<(Op, bool)>,
    /// Index up to which the checkpoint is durable.
    checkpointed: u64,
    /// As last sent with [`Effect::Auth`].
    auth: Option<AuthSettings>,

    // Other members.
    liveness: Liveness,
    outages: Outages,
    early_election: EarlyElection,
    transfer: LeadershipTransfer,
    stalls: Stalls,
    disk_lag: DiskLag,
    catch_up: CatchUp,
    forwarding: Forwarding,
    membership_acks: MembershipAcks,
    formation: Formation,
    histories: Histories,
    log_loss: LogLoss,
    slow_checkpoints: SlowCheckpoints,
    divergence: Divergence,
    formats: Formats,
    /// The requests of this turn to finish an upgrade.
    finishing: Vec<Ticket>,

    // The turn.
    dates: Dates,
    pauses: Pauses,
    next_tick: Nanos,
    /// Watches have work left for the next turn.
    hub_work: bool,
    /// More leases that are due soon must be prepared in the next turn.
    lease_work: bool,
    /// The end of the turn changed something that its earlier steps must see.
    turn_again: bool,
    effects: Vec<Effect>,
    bugs: Bugs,
}

impl Replica {
    /// A member that starts at `now`. It does not know a leader yet.
    pub fn new(config: Config, start: Start, now: Nanos) -> Replica {
        let formation = Formation::new(&config, &start, now);
        let Start { state, applied_term, membership, mut hard_state, entries } = start;
        let applied = state.applied();
        hard_state.commit = membership::committed(config.member, &state, hard_state.commit, &entries);
        let revision_times = RevisionTimes::new(state.revision(), applied + entries.len() as u64);
        let log = consensus::Start { hard_state, checkpoint: (applied, applied_term), membership, entries };
        let consensus =
            Consensus::new(config.member, config.seed, config.heartbeat, config.election_timeout, log);
        let mut replica = Replica {
            role: consensus.role(),
            consensus,
            proposals: Proposals::new(config.member, config.life, config.memory_bytes),
            replies: Replies::new(config.memory_bytes),
            renewals: Renewals::new(config.member, config.life),
            lease_steps: LeaseSteps::new(now),
            reads: Reads::new(revision_times),
            hub: Hub::new(config.watch.clone()),
            lease_changes: LeaseWatch::default(),
            cache_waits: CacheWaits::default(),
            commits: Commits::default(),
            applying: Arc::default(),
            lookahead: None,
            // The state does not say whether old versions are left. The first entry finds out.
            scrubs: Scrubs::new(state.compacted().0 > 0),
            alarms: Alarms::default(),
            space_limit: SpaceLimit::new(&config),
            values: Values::new(&state),
            counters: Counters::default(),
            applied_ops: Vec::new(),
            checkpointed: applied,
            auth: None,
            liveness: Liveness::new(&config, now),
            outages: Outages::new(&config),
            early_election: EarlyElection::new(&config),
            transfer: LeadershipTransfer::new(&config),
            stalls: Stalls::new(&config),
            disk_lag: DiskLag::new(&config),
            catch_up: CatchUp::new(&config),
            forwarding: Forwarding::new(now),
            membership_acks: MembershipAcks::default(),
            formation,
            histories: Histories::new(&state),
            log_loss: LogLoss::default(),
            slow_checkpoints: SlowCheckpoints::default(),
            divergence: Divergence::new(&config, now),
            formats: Formats::new(&config, now),
            finishing: Vec::new(),
            dates: Dates::default(),
            pauses: Pauses::new(now),
            next_tick: now,
            hub_work: false,
            lease_work: false,
            turn_again: true,
            effects: Vec::new(),
            bugs: Bugs::default(),
            state,
            config,
        };
        replica.consensus.campaign_if_alone();
        replica.tell_members();
        replica.tell_auth();
        replica
    }

    /// Runs one turn at `now`, which must be read after the last of `inputs` arrived. Returns what to do, in order.
    pub fn step(&mut self, now: Nanos, inputs: impl IntoIterator<Item = Input>) -> Vec<Effect> {
        self.begin_turn(now);
        self.take_inputs(now, inputs.into_iter());
        // Before Raft's output is taken, so that the proposals of this turn share its write to the log.
        self.make_proposals(now);
        self.take_ready(now);
        self.apply_committed(now);
        // After the entries, so that nothing that they completed waits another turn, or times out.
        self.serve_clients(now);
        // Last, because entries and reads name the values that they need from the disk.
        self.move_values(now);
        self.report_denial();
        std::mem::take(&mut self.effects)
    }

    /// The index of the entry that is being applied at this moment, or 0. Only for the report of a panic.
    pub fn applying(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.applying)
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    /// The log entries that the last turn finished to apply, and whether each succeeded.
    pub fn applied_ops(&self) -> &[(Op, bool)] {
        &self.applied_ops
    }

    /// Whether committed entries wait for the next turn. Renewals are then answered before they are applied.
    pub fn is_behind(&self) -> bool {
        self.commits.has_work()
    }

    /// Whether this member leads and has applied all entries of earlier leaders.
    pub fn is_active_leader(&self) -> bool {
        self.lease_steps.is_active()
    }

    /// Whether Raft names a leader, even a silent one.
    pub fn knows_leader(&self) -> bool {
        self.role.leader != 0
    }

    /// Whether this process has never known a leader.
    pub fn is_starting(&self) -> bool {
        self.counters.leader_changes == 0
    }

    pub fn lag(&self) -> Lag {
        if self.catch_up.is_stuck() || self.values.is_stuck { Lag::Stuck } else { self.disk_lag.lag() }
    }

    /// Whether this member leads, or heard from a leader within an election timeout.
    pub fn is_led(&self, now: Nanos) -> bool {
        self.role.leader != 0 && !self.is_leaderless(now)
    }

    fn is_leaderless(&self, now: Nanos) -> bool {
        !self.role.is_leader && self.liveness.is_leader_silent(now)
    }

    /// The lease clock in this turn. Members that are not the active leader know only its replicated value.
    pub fn lease_clock(&self) -> Nanos {
        self.lease_steps.clock().unwrap_or(self.state.clock())
    }

    /// Elections and transfers of the leadership.
    fn check_leadership(&mut self, now: Nanos) {
        if self.role.is_leader {
            self.liveness.leader_heard(now);
            self.early_election.cancel();
        }
        if self.early_election.is_due(now, self.role.term) {
            if self.role.leader == 0 {
                self.consensus.campaign();
            } else {
                self.early_election.cancel();
            }
        }
        let state = &self.state;
        let consensus = &self.consensus;
        let liveness = &self.liveness;
        if let Some(to) = self.transfer.leave_full_disk(now, self.role, state, consensus, liveness) {
            self.hand_over(now, to);
        }
        self.begin_transfer(now);
        if let Some((ticket, answer)) = self.transfer.finish(now, self.role) {
            self.answer(ticket, answer);
        }
    }

    fn begin_transfer(&mut self, now: Nanos) {
        if let Some(to) = self.transfer.begin(&self.consensus) {
            self.hand_over(now, to);
        }
    }

    /// Notices if Raft has another leader, term or role. If so, everything that waits is tried again.
    fn notice_role(&mut self, now: Nanos) {
        let role = self.consensus.role();
        if role == self.role {
            return;
        }
        if role.leader != self.role.leader && role.leader != 0 {
            self.counters.leader_changes += 1;
        }
        if self.role.is_leader {
            self.answer_as_deposed(role.is_leader);
        }
        let old_leader = MemberId(self.role.leader);
        let promoted = Role { is_learner: role.is_learner, ..self.role };
        self.role = role;
        if promoted == role {
            return;
        }
        match role {
            Role { term, leader: 0, .. } => tracing::info!(term, "there is no leader"),
            Role { term, is_leader: true, .. } => tracing::info!(term, "this member is the leader"),
            Role { term, leader, .. } => {
                tracing::info!(term, leader = %MemberId(leader), "following a leader")
            }
        }
        self.turn_again = true;
        self.leader_changed(now, old_leader);
        self.alarm_applied();
        self.renewals.requeue_all();
        self.reads.restart();
        self.lease_steps.new_role(now);
        self.activate_early(now);
        self.scrubs.new_role();
    }

    /// Proposes the alarm that says whether this member's disk or memory is full. Needs a leader, and everything applied that is
    /// committed: only then is it known whether an earlier process of this member raised the alarm.
    fn update_disk_alarm(&mut self, now: Nanos) {
        let is_memory_full = self.space_limit.check_short(&self.state);
        let follows = !self.role.is_leader && self.role.leader != 0;
        let is_current = follows && self.state.applied() == self.consensus.committed();
        if self.lease_steps.is_active() || is_current {
            let retry_after = self.config.request_timeout;
            let alarm = self.alarms.disk(&self.state, self.config.member, now, retry_after, is_memory_full);
            self.propose_own(now, alarm);
        }
    }

    fn end_quota_alarm(&mut self, now: Nanos) {
        let is_left = self.bugs.has(Bug::QuotaAlarmOfOthersStays)
            && !self.state.has_alarm_of(self.config.member, Alarm::Quota);
        if self.lease_steps.is_active() && !is_left {
            let change = self.alarms.quota_over(&self.state, &self.space_limit, now);
            self.propose_own(now, change);
        }
    }

    fn compare_states(&mut self, now: Nanos) {
        if self.divergence.must_halt(now, &self.state) {
            return self.halt(Halt::Diverged);
        }
        if !self.bugs.has(Bug::DivergenceUnseen) {
            let (_, last) = self.consensus.last();
            self.with_divergence(now, |divergence, view, requests| divergence.turn(view, last, requests));
        }
    }

    /// Requests a read index for the new linearizable reads.
    fn ask_reads(&mut self, now: Nanos) {
        let retry_after = self.config.election_timeout;
        if self.role.is_leader {
            // Before the take-over is applied, this member cannot tell which leases are due.
            if self.lease_steps.is_active() {
                let due = self.lease_steps.is_due(&mut self.state);
                let steps = self.lease_steps.expiring_proposed();
                let clock = self.lease_clock();
                self.reads.ask(&mut self.consensus, now, clock, due, steps, retry_after);
            }
        } else if self.role.leader != 0
            && let Some(context) = self.reads.ask_leader(now, retry_after)
        {
            let message = Message::ReadIndex { life: self.config.life, context };
            self.send(MemberId(self.role.leader), message);
        }
    }

    /// Takes what Raft has ready: messages, entries to write, and committed entries.
    fn take_ready(&mut self, now: Nanos) {
        let was_voting = self.consensus.is_voting();
        let Some(round) = self.consensus.round() else { return };
        if !was_voting && self.consensus.is_voting() {
            self.election_advanced(now);
        }
        self.forget_commit();
        for (to, message) in round.messages {
            self.send(to, Message::Raft(self.outages.add_to_vote(now, message)));
        }
        for to in round.snapshots {
            self.send_snapshot(to);
        }
        if let Some(append) = round.append {
            self.persist_early(&append);
            self.stalls.given(append.batch, now);
            self.disk_lag.given(&append, now);
            self.effects.push(Effect::Append(append));
        }
        self.commits.add(round.committed);
        for (context, index) in round.reads {
            self.reads.confirmed(context, index);
        }
    }

    fn serve_reads(&mut self, now: Nanos) {
        let steps_applied = self.lease_steps.expiring_applied();
        self.with_reads(|reads, state, out| {
            reads.answer(state, now, steps_applied, out);
            reads.turn(state, out);
        });
        for Told { member, life, context, index, clock } in self.reads.take_told() {
            self.send(member, Message::ReadIndexAnswer { life, context, index, clock });
        }
    }

    fn serve_watches(&mut self, now: Nanos) {
        let mut outputs = watch::Outputs::new();
        self.hub_work = self.hub.turn(&self.state, now, &mut outputs);
        self.tell_watchers(outputs);
    }

    fn serve_lease_changes(&mut self, now: Nanos) {
        let clock = self.lease_clock();
        for (ticket, changes) in self.lease_changes.turn(&self.state, now, clock) {
            self.answer(ticket, Ok(Answer::LeaseChanges(changes)));
        }
    }

    /// Decides whether slow checkpoints make this member refuse writes. Also call it when the voters change.
    fn check_slow_checkpoints(&mut self) {
        self.proposals.checkpoint_behind(self.slow_checkpoints.refuses_writes(&self.state));
    }

    fn propose_own(&mut self, now: Nanos, write: Option<Write>) {
        if let Some(write) = write {
            self.proposals
                .add(None, Submitted { write, user: None, id: None }, 0, now, input::ClientTimeout::Unknown)
                .expect("the replica's own writes are always taken");
        }
    }

    fn with_divergence(
        &mut self,
        now: Nanos,
        work: impl FnOnce(&mut Divergence, &divergence::View<'_>, &mut divergence::Requests),
    ) {
        let mut requests = divergence::Requests::default();
        let view = divergence::View {
            now,
            state: &self.state,
            is_in_entry: self.commits.is_in_entry(),
            is_active_leader: self.lease_steps.is_active(),
            liveness: &self.liveness,
        };
        work(&mut self.divergence, &view, &mut requests);
        for (to, message) in requests.messages {
            self.send(to, message);
        }
        for alarm in requests.alarms {
            self.propose_own(now, Some(alarm));
        }
    }

    fn with_reads(&mut self, work: impl FnOnce(&mut Reads, &State, read::Out<'_>)) {
        let header = self.header();
        let effects = &mut self.effects;
        let state = &self.state;
        work(&mut self.reads, state, &mut |ticket, answer| {
            // A read is refused right after its check, so the last denial is its own.
            if matches!(answer, Err(Failure::Refused(Refusal::PermissionDenied))) {
                effects.extend(state.take_denial().map(|denial| Effect::Denied(denial, Some(ticket))));
            }
            effects.push(Effect::Answer { ticket, header, answer });
        });
    }

    /// Answers a request, with the current revision in the header.
    fn answer(&mut self, ticket: Ticket, answer: Result<Answer, Failure>) {
        self.answer_at(self.state.revision(), ticket, answer);
    }

    /// Answers a request, with this revision in the header.
    fn answer_at(&mut self, revision: Revision, ticket: Ticket, answer: Result<Answer, Failure>) {
        let header = Header { revision, ..self.header() };
        self.effects.push(Effect::Answer { ticket, header, answer });
    }

    fn header(&self) -> Header {
        Header { revision: self.state.revision(), term: self.role.term }
    }

    fn tell_watchers(&mut self, outputs: watch::Outputs) {
        self.effects.extend(outputs.into_iter().map(|(stream, output)| Effect::Watch { stream, output }));
    }

    fn tell_members(&mut self) {
        self.check_slow_checkpoints();
        self.effects.push(Effect::Members(self.state.members().cloned().collect()));
    }

    fn send(&mut self, to: MemberId, message: Message) {
        if !self.is_premature_election(&message) {
            self.effects.push(Effect::Send { to, message });
        }
    }

    fn halt(&mut self, why: Halt) {
        self.effects.push(Effect::Halt(why));
    }
}
