//! The simulated world: true time, scheduled events, members and clients.
//!
//! A heap of events drives everything. Members are in a map by ID, and stay there after they are removed.

mod empty_disks;
mod fault_injection;
pub(crate) mod faults;
mod health;
mod links;
mod network;
pub(crate) mod pairs;
mod process;
mod renewal_delays;
mod restore;
mod snapshots;
mod storage;
mod turnover;
pub(crate) mod upgrade;
mod values;
pub(crate) mod workload;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use tenure_replica::Replica;
use tenure_replica::effect::{Answer, Effect, Failure, Halt, Header, WatchOutput};
use tenure_replica::ids::{Fetcher, StreamId, Ticket};
use tenure_replica::input::{Consistency, Input, Read, WatchInput};
use tenure_state::State;
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::command::{MemberChange, Write};
use tenure_state::ids::MemberId;
use tenure_state::key::KeyRange;
use tenure_state::record::Record;

use crate::clock::{Clock, MS, SEC};
use crate::divergence::DivergenceCheck;
use crate::history::{Ask, Finding, History, Op, Outage, Seen};
use crate::journal::Journal;
use crate::member::{LogStep, Member, Process, Shape};
use crate::rng::Rng;
use crate::trace::Trace;
use crate::world::faults::{Fault, Faults};
use crate::world::links::Links;
use crate::world::workload::{Client, Role};

/// The maximum number of inputs in one turn, as in the server.
const TURN_INPUTS_MAX: usize = 2048;
/// The log counts as idle if nothing arrives for this long, as in the server.
const LOG_IDLE: u64 = 20 * MS;
const FULL_RETRY: u64 = 100 * MS;
const CHECKPOINT_RETRY: u64 = 500 * MS;
/// The ticket of the simulator's own reads.
const OWN_TICKET: Ticket = Ticket(u64::MAX);
/// The ticket of its requests to transfer the leadership.
const MOVE_TICKET: Ticket = Ticket(u64::MAX - 2);
/// The ticket for publishing the name and URLs of a member.
const PUBLISH_TICKET: Ticket = Ticket(u64::MAX - 1);
/// The ticket of requests to finish an upgrade.
const FINISH_TICKET: Ticket = Ticket(u64::MAX - 3);

pub(crate) enum Event {
    /// An event in the process of a member: (member, life, event). Ignored if the process has ended.
    Inside(u64, u64, Inside),
    Start(u64),
    Arrive(Box<Arriving>),
    Tell(usize, u64, Box<Told>),
    Wake(usize, u64),
    /// The process of a client continues after a pause.
    Resume(usize, workload::Call),
    Timeout(usize, usize),
    Broken(usize, u64),
    Reconnect(usize),
    /// A message between members arrives.
    Deliver(LinkId, u64),
    /// A member notices that a connection is broken.
    Noticed(LinkId, u64),
    /// No acknowledgement arrived on a connection.
    Unanswered(LinkId, u64),
    /// An attempt to connect to another member ends.
    Dialed(LinkId, u64),
    /// The last part of a snapshot arrives.
    SnapshotArrives(Box<snapshots::Transfer>),
    Fault(Fault, u64),
    FaultOver(Fault, u64),
    KillAgain(u64),
    /// The second group of members goes down: (members, with a power loss, duration).
    OtherTurn(Vec<u64>, bool, u64),
    /// An additional fault, maybe of a given member.
    Strike(Fault, Option<u64>),
    /// Two faults that overlap.
    Pair([Fault; 2]),
    /// Transfers the leadership. Repeated at this interval.
    TransferAgain(u64),
    /// The next period of a CPU limit: (member, the time for which it runs).
    LimitCpu(u64, u64),
    /// The next step of an upgrade.
    Upgrade,
    /// The next step of a run in which a majority loses its disks.
    EmptyDisks,
    Look,
    Heal,
}

/// See [`Event::Inside`].
pub(crate) enum Inside {
    Turn,
    /// The effects of a turn, delayed by a pause.
    Effects(Vec<Effect>),
    /// The current operation of the log ends.
    Log,
    LogIdle(u64),
    CheckpointDue,
    CheckpointDone,
    /// A read of evicted values ends.
    Fetched(Fetcher, Vec<Arc<Record>>),
    /// The server closes a stream, because its connection broke.
    Close(StreamId),
    /// The network has an input for the main loop.
    Input(Box<Input>),
    /// Replaces the checkpoint with a snapshot. `InstallLog` replaces the log afterwards.
    InstallRows,
    InstallLog,
}

/// (sender, receiver).
pub(crate) type LinkId = (u64, u64);

/// A message from a client to a member.
pub(crate) struct Arriving {
    client: usize,
    member: u64,
    connection: u64,
    input: Input,
}

/// A message from a member to a client.
pub(crate) enum Told {
    Answer(usize, Header, Result<Answer, Failure>),
    Watch(usize, WatchOutput),
}

struct Entry {
    at: u64,
    sequence: u64,
    event: Event,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Entry) -> bool {
        (self.at, self.sequence) == (other.at, other.sequence)
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Entry) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Entry) -> std::cmp::Ordering {
        (self.at, self.sequence).cmp(&(other.at, other.sequence))
    }
}

fn everything() -> KeyRange {
    KeyRange::From(bytes::Bytes::from_static(&[0]))
}

pub struct World {
    /// The true time, in nanoseconds since the start of the run.
    pub(crate) h: u64,
    pub(crate) rng: Rng,
    pub(crate) history: History,
    pub(crate) clients: Vec<Client>,
    /// When the faults end.
    pub(crate) heal_at: u64,
    pub(crate) end_at: u64,
    /// Whether some renewals say how long they may wait. Otherwise, all clients behave like those of etcd.
    pub(crate) has_stated_delays: bool,
    pub trace: Trace,
    heap: BinaryHeap<Reverse<Entry>>,
    sequence: u64,
    members: BTreeMap<u64, Member>,
    links: Links,
    journal: Journal,
    divergence: DivergenceCheck,
    faults: Faults,
    next_connection: u64,
    next_stream: u64,
    /// The (client, connection, watch) of each stream.
    streams: BTreeMap<StreamId, (usize, u64, usize)>,
    /// How many starts per thousand are first tried with a damaged copy of the disk.
    damage_chance: u64,
    pub(crate) shared_leases: Vec<(i64, u32)>,
    pub(crate) next_value: u64,
    /// The leases that have a secret.
    holder_only: BTreeSet<tenure_state::ids::LeaseId>,
    pub(crate) last_header: i64,
    /// The settings of members that join.
    shape: Shape,
    /// The member that the operator changed last.
    changed: u64,
    /// How many changes by the operator have an unknown outcome.
    pub(crate) changes_unsure: usize,
    /// Since when the cluster cannot commit, because of faults.
    unhealthy_since: Option<u64>,
    storm_until: u64,
    /// Until then, a transfer of the leadership may be running.
    moving_until: u64,
    /// How many snapshots per thousand are lost.
    transfers_lost: u64,
    upgrade: Option<upgrade::Upgrade>,
    empty_disks: Option<empty_disks::EmptyDisks>,
    /// The faults so far: (kind, start, end).
    #[cfg(test)]
    struck: Vec<(Fault, u64, u64)>,
}

impl World {
    pub(crate) fn new(rng: Rng, members: Vec<Member>, faults: Faults, heal_at: u64, end_at: u64) -> World {
        let shape = members[0].shape.clone();
        let is_cluster = faults.cluster;
        let history = History {
            grace: shape.config.grace,
            election_timeout: shape.config.election_timeout.0,
            request_timeout: shape.config.request_timeout.0,
            transfers_only: faults.kinds.iter().all(|(fault, _)| matches!(fault, Fault::TransferStorm)),
            is_cluster,
            ..History::default()
        };
        let mut world = World {
            h: 0,
            rng,
            history,
            clients: Vec::new(),
            heal_at,
            end_at,
            trace: Trace::default(),
            heap: BinaryHeap::new(),
            sequence: 0,
            has_stated_delays: false,
            members: members.into_iter().map(|member| (member.id.0, member)).collect(),
            links: Links::new(faults.network),
            journal: Journal::default(),
            divergence: DivergenceCheck::default(),
            faults,
            next_connection: 1,
            next_stream: 1,
            streams: BTreeMap::new(),
            damage_chance: 300,
            shared_leases: Vec::new(),
            next_value: 1,
            holder_only: BTreeSet::new(),
            last_header: 1,
            shape,
            changed: 0,
            changes_unsure: 0,
            unhealthy_since: is_cluster.then_some(0),
            storm_until: 0,
            moving_until: 0,
            transfers_lost: 100,
            upgrade: None,
            empty_disks: None,
            #[cfg(test)]
            struck: Vec::new(),
        };
        let ids: Vec<u64> = world.members.keys().copied().collect();
        let first = State::first(ids.iter().map(|id| crate::first_row(*id)));
        world.journal.found(first.membership());
        for id in ids {
            // Members do not start at exactly the same time.
            let at = if world.history.is_cluster { world.rng.below(50 * MS) } else { 0 };
            world.push(at, Event::Start(id));
        }
        if let Some(pair) = world.faults.pair {
            world.push(pairs::FIRST_AT, Event::Pair(pair));
        } else {
            for (fault, mean) in world.faults.kinds.clone() {
                let at = world.rng.wait(mean);
                world.push(at, Event::Fault(fault, mean));
            }
        }
        world.push(heal_at, Event::Heal);
        if world.history.is_cluster {
            world.push(0, Event::Look);
        }
        world
    }

    /// Adds a client. It starts soon.
    pub(crate) fn add_client(&mut self, role: Role, clock: Clock, pinned: Option<u64>) {
        let index = self.clients.len();
        let connection = self.draw_connection();
        let member = pinned.unwrap_or_else(|| self.draw_member());
        self.clients.push(Client::new(role, clock, connection, member, pinned.is_some()));
        let at = self.h + self.rng.between(30 * MS, 200 * MS);
        self.push(at, Event::Wake(index, 0));
    }

    pub(crate) fn run(mut self) -> (History, Trace) {
        self.run_events();
        self.history.end = self.end_at;
        self.finish();
        (self.history, self.trace)
    }

    fn run_events(&mut self) {
        while let Some(Reverse(entry)) = self.heap.pop() {
            if entry.at > self.end_at {
                break;
            }
            self.h = entry.at;
            self.handle(entry.event);
        }
    }

    /// Records the final state.
    fn finish(&mut self) {
        let mut left: Option<(u64, i64, Vec<_>)> = None;
        let mut digests: BTreeMap<u64, u64> = BTreeMap::new();
        let mut differ = None;
        for member in self.members.values().filter(|member| !member.gone) {
            match member.process.as_ref().filter(|process| process.active) {
                None if !self.history.is_cluster => {
                    self.history.outages.push((member.down_since, self.end_at, Outage::Down));
                }
                None => {}
                Some(process) => {
                    let state = process.replica.state();
                    state.assert_invariants();
                    let applied = state.applied();
                    let digest = state.digest();
                    self.journal.digest(&mut self.history, applied, || digest);
                    if *digests.entry(applied).or_insert(digest) != digest {
                        differ = Some(applied);
                    }
                    if left.as_ref().is_none_or(|(applied, ..)| *applied < state.applied()) {
                        let page = state.range_page(&everything(), None, state.revision(), usize::MAX);
                        let mut records = page.expect("the present can be read").records;
                        member.inline(&mut records);
                        left = Some((state.applied(), state.revision().0, records));
                    }
                }
            }
        }
        let stopped = |finding: &Finding| matches!(finding, Finding::Halted { why: Halt::Diverged, .. });
        if let Some(applied) = differ.filter(|_| !self.history.findings.iter().any(stopped)) {
            self.history.findings.push(Finding::DifferUnseen { applied });
        }
        self.history.left = left.map(|(_, revision, records)| (revision, records));
        for member in self.members.values() {
            if let Some(since) = member.unwell_since {
                self.history.unwell.push((member.id.0, since, self.end_at));
            }
        }
        if let Some(since) = self.unhealthy_since {
            self.history.outages.push((since, self.end_at, Outage::NoQuorum));
        }
    }

    fn member(&mut self, id: u64) -> &mut Member {
        self.members.get_mut(&id).expect("members stay in the map")
    }

    /// Picks a member that was not removed and did not lose its disk.
    fn draw_member(&mut self) -> u64 {
        let ids = self.living();
        *self.rng.pick(&ids)
    }

    pub(crate) fn living(&self) -> Vec<u64> {
        self.members
            .values()
            .filter(|member| !member.gone && !member.lost)
            .map(|member| member.id.0)
            .collect()
    }

    pub(crate) fn push(&mut self, at: u64, event: Event) {
        self.sequence += 1;
        let entry = Entry { at: at.max(self.h), sequence: self.sequence, event };
        self.heap.push(Reverse(entry));
    }

    pub(super) fn push_inside(&mut self, id: u64, at: u64, inside: Inside) {
        let life = self.member(id).life;
        self.push(at, Event::Inside(id, life, inside));
    }

    fn draw_connection(&mut self) -> u64 {
        self.next_connection += 1;
        self.next_connection - 1
    }

    fn inside(&mut self, id: u64, life: u64, inside: Inside) {
        let h = self.h;
        let member = self.member(id);
        if life != member.life {
            return;
        }
        let paused_until = member.paused_until;
        if h < paused_until && !matches!(inside, Inside::Turn) {
            // A paused process does nothing. Afterwards, events from the network come after everything that was sent before.
            let lag =
                if matches!(inside, Inside::Close(_) | Inside::Input(_)) { member.socket_lag } else { 0 };
            return self.push(paused_until + lag, Event::Inside(id, life, inside));
        }
        match inside {
            Inside::Turn => self.turn(id),
            Inside::Effects(effects) => self.carry_out(id, effects),
            Inside::Log => self.log_done(id),
            Inside::LogIdle(turn) => {
                if let Some(process) = &mut member.process
                    && process.turn_count == turn
                {
                    process.log.idle(&mut member.disk);
                }
            }
            Inside::CheckpointDue => self.checkpoint_due(id),
            Inside::CheckpointDone => self.checkpoint_done(id),
            Inside::Close(stream) => {
                self.input(id, Input::Watch { stream, request: WatchInput::Close });
            }
            Inside::Input(input) => self.input(id, *input),
            Inside::Fetched(fetcher, records) => self.values_fetched(id, fetcher, records),
            Inside::InstallRows => self.install_rows(id),
            Inside::InstallLog => self.install_log(id),
        }
    }

    fn handle(&mut self, event: Event) {
        let h = self.h;
        match event {
            Event::Inside(id, life, inside) => self.inside(id, life, inside),
            Event::Start(id) => self.start(id),
            Event::Arrive(arriving) => self.arrive(*arriving),
            Event::Tell(client, connection, told) => self.tell(client, connection, *told),
            Event::Wake(client, token) => workload::wake(self, client, token),
            Event::Resume(client, call) => workload::resume(self, client, call),
            Event::Timeout(client, op) => {
                if self.history.ops[op].recv.is_none() {
                    self.history.ops[op].recv = Some(h);
                    self.history.ops[op].abandoned = true;
                    workload::answered(self, client, op);
                    self.try_another(client, op);
                }
            }
            Event::Broken(client, connection) => self.broken(client, connection),
            Event::Reconnect(client) => self.reconnect(client),
            Event::Deliver(link, epoch) => self.deliver(link, epoch),
            Event::Noticed(link, epoch) => self.noticed(link, epoch),
            Event::Unanswered(link, epoch) => self.unanswered(link, epoch),
            Event::Dialed(link, epoch) => self.dialed(link, epoch),
            Event::SnapshotArrives(transfer) => self.snapshot_arrives(*transfer),
            Event::Fault(fault, mean) => self.fault(fault, mean),
            Event::FaultOver(fault, id) => self.fault_over(fault, id),
            Event::KillAgain(id) if h < self.heal_at => {
                let until = h + self.rng.between(5 * MS, 60 * MS);
                self.crash(id, false, until);
            }
            Event::KillAgain(_) => {}
            Event::OtherTurn(side, power_loss, span) if h < self.heal_at => {
                self.kill(&side, power_loss, span);
            }
            Event::OtherTurn(..) => {}
            Event::Strike(fault, victim) => {
                self.strike(fault, victim);
            }
            Event::Pair(faults) => self.strike_pair(faults),
            Event::TransferAgain(pace) => self.transfer_again(pace),
            Event::LimitCpu(id, runs) => self.limit_cpu(id, runs),
            Event::Upgrade => self.go_on_upgrading(),
            Event::EmptyDisks => self.go_on_emptying(),
            Event::Look => self.look(),
            Event::Heal => self.heal(),
        }
    }
}
