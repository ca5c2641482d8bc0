//! Wraps the Raft library. No other module names it: the rest of the crate works with proposals, batches and committed entries.
//!
//! raft 0.7.0 is a pure state machine except that it draws its election timeout at random. This module replaces that value after every
//! step and tick, so that two runs with the same inputs are identical.

mod convert;
mod elections;
mod log;
mod logging;
mod notices;
mod unpersisted;

use bytes::Bytes;
use raft::eraftpb::{
    ConfChangeV2, Entry as RaftEntry, EntryType, HardState as RaftHardState, Message, MessageType,
};
use raft::{ProgressState, RawNode, ReadOnlyOption, SnapshotStatus, StateRole};
use tenure_state::ids::{MemberId, Nanos};

use self::convert::{conf_change, from_peer, single, to_conf_state, to_log_entry, to_peer};
use self::log::Log;
use self::unpersisted::{Unpersisted, Waiting};
use crate::effect::{Append, HardState, PeerProgress};
use crate::entry::{LogEntry, Reconfig};
use crate::membership::Membership;
use crate::message::{Raft, RaftKind};
use crate::space_limit::share;

/// The number of Raft ticks in an election timeout.
pub(crate) const TICKS_PER_ELECTION: usize = 50;
/// The number of appends in flight to one follower. Each has 128 KiB, or one larger entry. At 100 Mbit/s, they take less than a second.
const INFLIGHT_MESSAGES_MAX: usize = 64;
/// The number of entries that stay in memory although the checkpoint contains them, for followers that are slightly behind.
const KEPT_ENTRIES_MAX: u64 = 10_000;
/// The same limit in bytes.
const KEPT_BYTES_MAX: u64 = 64 << 20;
/// The limit in bytes while a snapshot is sent to a follower. The follower needs the entries after the snapshot when it has received it.
const KEPT_BYTES_FOR_SNAPSHOT_MAX: u64 = 512 << 20;

/// The limit of Raft for uncommitted entries. User proposals may use only [`USER_UNCOMMITTED_MAX`] of it, so that lease entries always fit.
const UNCOMMITTED_MAX: u64 = 64 << 20;
/// See [`UNCOMMITTED_MAX`].
pub(crate) const USER_UNCOMMITTED_MAX: usize = 48 << 20;

/// What recovery read from the log and the checkpoint.
#[derive(Debug, Default)]
pub(crate) struct Start {
    pub(crate) hard_state: HardState,
    /// Index and term of the last entry that the checkpoint contains.
    pub(crate) checkpoint: (u64, u64),
    pub(crate) membership: Membership,
    /// The entries after the checkpoint.
    pub(crate) entries: Vec<LogEntry>,
}

/// The content of one Raft `Ready`.
#[derive(Debug, Default)]
pub(crate) struct Round {
    /// To be made durable. [`Consensus::appended`] must get its batch number then.
    pub(crate) append: Option<Append>,
    pub(crate) committed: Vec<LogEntry>,
    /// Confirmed read-index contexts, each with the index to wait for.
    pub(crate) reads: Vec<(u64, u64)>,
    /// To be sent now.
    pub(crate) messages: Vec<(MemberId, Raft)>,
    /// Members that need a snapshot, because the entries that they lack are no longer in the log.
    pub(crate) snapshots: Vec<MemberId>,
}

/// The role of this member, and the leader that it knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Role {
    pub(crate) term: u64,
    /// 0 if there is none.
    pub(crate) leader: u64,
    pub(crate) is_leader: bool,
    pub(crate) is_learner: bool,
}

pub(crate) struct Consensus {
    node: RawNode<Log>,
    seed: u64,
    unpersisted: Unpersisted,
    /// Messages that can be sent, because everything that they promise is durable.
    messages: Vec<Message>,
    /// The hard state changed since it was last written.
    pub(crate) unwritten: bool,
    next_batch: u64,
    /// The index of a snapshot that Raft accepted but does not count as applied yet. Until then, this member must not start an election:
    /// Raft would look for entries that are gone, and panic.
    restored: Option<u64>,
    /// The leader's request to take over (`TimeoutNow`). It is kept until all committed entries and snapshots are applied, because Raft
    /// forgets it if one of them changes the membership.
    called: Option<Message>,
    /// Votes for this member that arrived before its own was durable. Raft counts the own vote at once, so it would lead too early.
    early_votes: Vec<Message>,
}

impl Consensus {
    /// `heartbeat` must be shorter than `election_timeout`.
    pub(crate) fn new(
        member: MemberId,
        seed: u64,
        heartbeat: Nanos,
        election_timeout: Nanos,
        start: Start,
    ) -> Consensus {
        let (index, term) = start.checkpoint;
        let heartbeat_ticks = heartbeat.0 * TICKS_PER_ELECTION as u64 / election_timeout.0.max(1);
        let config = raft::Config {
            id: member.0,
            election_tick: TICKS_PER_ELECTION,
            heartbeat_tick: heartbeat_ticks.clamp(1, TICKS_PER_ELECTION as u64 / 2) as usize,
            applied: index,
            max_size_per_msg: 128 << 10,
            max_inflight_msgs: INFLIGHT_MESSAGES_MAX,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            max_uncommitted_size: UNCOMMITTED_MAX,
            max_committed_size_per_ready: 16 << 20,
            ..raft::Config::default()
        };
        let log = Log::new(start.hard_state, start.membership, index, term, start.entries);
        let logger = slog::Logger::root(logging::ToTracing, slog::o!());
        let node = RawNode::new(&config, log, &logger)
            .expect("the configuration is constant, and recovery checked what the log says");
        let mut consensus = Consensus {
            node,
            seed,
            unpersisted: Unpersisted::default(),
            messages: Vec::new(),
            unwritten: false,
            next_batch: 1,
            restored: None,
            called: None,
            early_votes: Vec::new(),
        };
        consensus.settle_election_draw();
        consensus
    }

    pub(crate) fn is_sole_voter(&self) -> bool {
        let membership = self.membership();
        membership.voters == [self.node.raft.id] && membership.voters_outgoing.is_empty()
    }

    pub(crate) fn is_quorum_with(&self, other: MemberId) -> bool {
        self.node.raft.prs().has_quorum(&[self.node.raft.id, other.0].into_iter().collect())
    }

    pub(crate) fn role(&self) -> Role {
        let raft = &self.node.raft;
        Role {
            term: raft.term,
            leader: raft.leader_id,
            is_leader: raft.state == StateRole::Leader,
            is_learner: self.membership().learners.contains(&raft.id),
        }
    }

    pub(crate) fn committed(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    pub(crate) fn membership(&self) -> &Membership {
        &self.node.store().membership
    }

    fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// Term and index of the last entry of the log.
    pub(crate) fn last(&self) -> (u64, u64) {
        let log = &self.node.raft.raft_log;
        (log.last_term(), log.last_index())
    }

    /// Marks the durable entries up to `index` as committed, without a leader.
    pub(crate) fn commit_to(&mut self, index: u64) {
        let log = &mut self.node.raft.raft_log;
        log.commit_to(index.min(log.persisted));
    }

    /// The entries of the log after `applied`, committed or not.
    pub(crate) fn unapplied(&self, applied: u64) -> impl Iterator<Item = LogEntry> {
        self.node.store().entries.iter().filter(move |entry| entry.index > applied).map(to_log_entry)
    }

    /// An entry that is committed and not applied. It need not be durable here.
    pub(crate) fn committed_entry(&self, index: u64) -> Option<LogEntry> {
        let entries = &self.node.store().entries;
        let place = usize::try_from(index.checked_sub(entries.front()?.index)?).ok()?;
        entries.get(place).filter(|_| index <= self.committed()).map(to_log_entry)
    }

    /// Processes a message from another member. Returns false if the leader expects more log entries than this member has: then this member
    /// has lost some.
    #[must_use]
    pub(crate) fn receive(&mut self, from: MemberId, message: Raft) -> bool {
        // Raft would panic on this.
        let log = &self.node.raft.raft_log;
        if message.kind() == RaftKind::Heartbeat
            && message.term >= self.node.raft.term
            && message.commit > log.last_index()
        {
            return false;
        }
        let is_call = message.kind() == RaftKind::TimeoutNow;
        let is_behind = log.applied < log.committed;
        let message = from_peer(self.node.raft.id, from, message);
        if is_call && is_behind {
            self.called = Some(message);
        } else {
            self.step(message);
        }
        true
    }

    /// Whether this is an append of the leader, and too much already waits for the disk.
    pub(crate) fn must_skip(&self, from: MemberId, message: &Raft) -> bool {
        let raft = &self.node.raft;
        self.unpersisted.is_full()
            && message.kind() == RaftKind::Append
            && (from.0, message.term) == (raft.leader_id, raft.term)
    }

    /// Drops the entries of an append, which the leader sends again later. The append still shows that the leader is alive, and whether the
    /// others commit without this member.
    pub(crate) fn skip(&mut self, append: &Raft) {
        let raft = &mut self.node.raft;
        raft.election_elapsed = 0;
        // If this entry has the leader's term, the log up to it is the same as the leader's.
        let index = append.commit.min(raft.raft_log.last_index());
        raft.raft_log.maybe_commit(index, append.term);
    }

    fn step(&mut self, message: Message) {
        if self.is_early_vote(&message) {
            return self.early_votes.push(message);
        }
        let was_leader = self.is_leader();
        let notice_term = notices::term_of(&message);
        let earlier_count = self.node.raft.msgs.len();
        // Fails only if the sender is not a member. Then the message is dropped.
        let _ = self.node.step(message);
        if let Some(term) = notice_term.filter(|_| self.node.raft.msgs.len() > earlier_count) {
            self.node.raft.msgs.pop_if(|response| notices::is_needless(response, term));
        }
        if !was_leader && self.is_leader() {
            self.postpone_first_appends();
        }
        self.settle_election_draw();
    }

    /// Messages to this member may be lost.
    pub(crate) fn unreachable(&mut self, member: MemberId) {
        self.node.report_unreachable(member.0);
    }

    /// The snapshot for this member was sent, or sending it failed.
    pub(crate) fn snapshot_sent(&mut self, member: MemberId, ok: bool) {
        self.node
            .report_snapshot(member.0, if ok { SnapshotStatus::Finish } else { SnapshotStatus::Failure });
    }

    /// Installs a snapshot whose state is durable here. A snapshot contains only committed entries, so it is passed to Raft as if the
    /// current leader had sent it. Returns the hard state for the new log. Returns `None` if the log does not change, because it already
    /// contains everything or there is no leader.
    pub(crate) fn restore(&mut self, index: u64, term: u64, membership: &Membership) -> Option<HardState> {
        let raft = &self.node.raft;
        if raft.leader_id == raft::INVALID_ID || raft.leader_id == raft.id || index <= raft.raft_log.committed
        {
            return None;
        }
        let mut message =
            Message { to: raft.id, from: raft.leader_id, term: raft.term, ..Message::default() };
        message.set_msg_type(MessageType::MsgSnapshot);
        let metadata = message.mut_snapshot().mut_metadata();
        metadata.index = index;
        metadata.term = term;
        metadata.set_conf_state(to_conf_state(membership));
        // Fails only if the sender is not a member. Then the message is dropped.
        let _ = self.node.step(message);
        self.settle_election_draw();
        let restored = self.node.raft.snap().is_some_and(|snapshot| snapshot.get_metadata().index == index);
        restored.then(|| {
            let hs = self.node.raft.hard_state();
            HardState { term: hs.term, vote: hs.vote, commit: hs.commit }
        })
    }

    /// The progress of the other members, ordered by ID. Empty except on the leader.
    pub(crate) fn progress(&self) -> Vec<PeerProgress> {
        if !self.is_leader() {
            return Vec::new();
        }
        let tracker = self.node.raft.prs();
        let mut all: Vec<PeerProgress> = tracker
            .iter()
            .filter(|(id, _)| **id != self.node.raft.id)
            .map(|(id, progress)| PeerProgress {
                member: MemberId(*id),
                matched: progress.matched,
                is_voter: tracker.conf().voters().contains(*id),
                needs_snapshot: progress.state == ProgressState::Snapshot,
            })
            .collect();
        all.sort_by_key(|progress| progress.member);
        all
    }

    /// The size of all proposals that are not committed yet.
    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.node.raft.uncommitted_size()
    }

    /// Whether a membership change may be pending. Raft silently replaces another one by an empty entry.
    pub(crate) fn is_change_pending(&self) -> bool {
        self.node.raft.has_pending_conf()
    }

    /// Proposes a membership change. Call this only if none is pending.
    #[must_use]
    pub(crate) fn propose_change(&mut self, data: Bytes) -> bool {
        let mut entry = RaftEntry { data: conf_change(&data), ..RaftEntry::default() };
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        self.step_proposals(vec![entry])
    }

    /// A membership change was applied.
    pub(crate) fn apply_change(&mut self, change: Reconfig) {
        if change == Reconfig::Remove(MemberId(self.node.raft.id)) {
            // Raft does not make progress with a leader that is not a member.
            self.step_down();
        }
        let mut changes = ConfChangeV2::default();
        changes.set_changes(vec![single(change)].into());
        match self.node.apply_conf_change(&changes) {
            Ok(state) => self.node.mut_store().set_conf_state(state),
            // This would remove the last voter, which the state has already refused.
            Err(error) => panic!("a change of membership that all agreed on cannot be made: {error}"),
        }
        self.settle_election_draw();
    }

    /// Proposes several entries in one message, which is cheaper for Raft. Returns false if Raft dropped all of them. Then none is in the
    /// log.
    #[must_use]
    pub(crate) fn propose(&mut self, data: Vec<Bytes>) -> bool {
        self.step_proposals(data.into_iter().map(|data| RaftEntry { data, ..RaftEntry::default() }).collect())
    }

    fn step_proposals(&mut self, entries: Vec<RaftEntry>) -> bool {
        // A follower would forward them to the leader with Raft's own messages.
        if !self.is_leader() {
            return false;
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.node.raft.id;
        message.set_entries(entries.into());
        let accepted = self.node.raft.step(message).is_ok();
        self.settle_election_draw();
        accepted
    }

    /// Asks Raft to confirm the leadership. Each `context` may be used only once. Raft silently drops the request if there is no leader, or
    /// if no entry of this term is committed yet. So the caller must retry.
    pub(crate) fn read_index(&mut self, context: u64) {
        self.node.read_index(context.to_le_bytes().to_vec());
        self.settle_election_draw();
    }

    /// Whether an entry of this term is committed. Before that, Raft does not confirm read indexes.
    pub(crate) fn committed_in_term(&self) -> bool {
        self.node.raft.commit_to_current_term()
    }

    /// Whether an entry of this term is applied. After that, no entry of an earlier leader follows.
    pub(crate) fn applied_in_term(&self) -> bool {
        let raft = &self.node.raft;
        raft.raft_log.match_term(raft.raft_log.applied, raft.term)
    }

    pub(crate) fn has_ready(&self) -> bool {
        self.node.has_ready() || !self.messages.is_empty()
    }

    /// Returns the content of the next Ready: what to write, what is committed, and what to send.
    pub(crate) fn round(&mut self) -> Option<Round> {
        if !self.has_ready() {
            return None;
        }
        let mut round = Round { reads: self.take_reads(), ..Round::default() };
        if self.unpersisted.is_long() {
            self.take_repeated_messages();
        }
        if self.node.has_ready() {
            self.ready(&mut round);
        }
        for message in std::mem::take(&mut self.messages) {
            let to = MemberId(message.to);
            match to_peer(message) {
                Some(raft) => round.messages.push((to, raft)),
                None => round.snapshots.push(to),
            }
        }
        Some(round)
    }

    /// Confirmed reads do not depend on the disk, so they need no Ready.
    fn take_reads(&mut self) -> Vec<(u64, u64)> {
        let reads = self.node.raft.read_states.drain(..).map(|read| {
            let context = read.request_ctx.as_slice().try_into().expect("every context is a number of ours");
            (u64::from_le_bytes(context), read.index)
        });
        reads.collect()
    }

    /// Avoids a Ready that would have only messages which Raft repeats with each heartbeat. Those that would wait for the disk are dropped.
    fn take_repeated_messages(&mut self) {
        let messages = std::mem::take(&mut self.node.raft.msgs);
        if self.node.has_ready() {
            self.node.raft.msgs = messages;
            return;
        }
        for message in messages {
            match message.get_msg_type() {
                MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse | MessageType::MsgAppend => {
                    self.messages.extend(self.is_vote_durable().then_some(message));
                }
                MessageType::MsgAppendResponse => {}
                _ => self.node.raft.msgs.push(message),
            }
        }
    }

    fn ready(&mut self, round: &mut Round) {
        let mut ready = self.node.ready();
        let number = ready.number();

        let snapshot = ready.snapshot().get_metadata();
        if snapshot.index > 0 {
            let index = snapshot.index;
            let term = snapshot.term;
            let state = snapshot.get_conf_state().clone();
            self.node.mut_store().restore(index, term, state);
            self.restored = Some(index);
        }
        let entries = ready.take_entries();
        let bytes = unpersisted::bytes_of(&entries);
        let is_log_durable = entries.is_empty() && self.unpersisted.is_empty();
        let commits = self.committed() > self.node.store().hard_state.commit;
        let mut votes = false;
        if let Some(hs) = ready.hs() {
            let store = self.node.mut_store();
            votes = hs.term != store.hard_state.term || hs.vote != store.hard_state.vote;
            store.hard_state = hs.clone();
            self.unwritten = true;
        }
        // A commit index alone need not be durable, but it is written with the next entries. So a member that acknowledges a membership
        // change still knows after a restart that the previous change was committed. Otherwise, two members that forgot several changes
        // could elect a leader with a majority of an old membership.
        let mut batch = None;
        if !entries.is_empty() || votes {
            batch = Some(self.next_batch);
            let RaftHardState { term, vote, commit, .. } = self.node.store().hard_state;
            let hard_state = std::mem::take(&mut self.unwritten).then_some(HardState { term, vote, commit });
            let entries = entries.iter().map(to_log_entry).collect();
            let append = Append { batch: self.next_batch, entries, hard_state };
            self.next_batch += 1;
            round.append = Some(append);
        }
        self.node.mut_store().append(entries);

        round.committed = ready.take_committed_entries().iter().map(to_log_entry).collect();
        let mut of_leader = ready.take_messages();
        if commits {
            notices::mark(&mut of_leader, self.node.raft.prs());
        }
        let mut messages = ready.take_persisted_messages();
        if votes || !self.is_vote_durable() {
            // A sole voter leads before its term is durable. After a crash, it would use that term again for other entries, and a learner
            // could not tell them from those that it already has.
            messages.extend(of_leader);
        } else {
            // A leader sends entries while it writes them to its own disk.
            self.messages.extend(of_leader);
            // Once the term is durable, heartbeat responses do not depend on the disk either. So a slow disk does not make a live follower
            // look dead, and does not delay reads.
            let is_heard =
                |message: &mut Message| message.get_msg_type() == MessageType::MsgHeartbeatResponse;
            self.messages.extend(messages.extract_if(.., is_heard));
        }
        if is_log_durable {
            // The fsyncs of all votes then run at the same time.
            self.messages
                .extend(messages.extract_if(.., |message| elections::is_request_of_successor(message)));
        }
        self.unpersisted.push(Waiting { number, batch, votes, bytes, messages });
        self.node.advance_append_async(ready);
        self.persisted_through(None);
    }

    /// Whether the disk has the current term and vote.
    pub(crate) fn is_vote_durable(&self) -> bool {
        !self.unpersisted.has_vote()
    }

    /// All batches up to this one are durable.
    pub(crate) fn appended(&mut self, batch: u64) {
        self.persisted_through(Some(batch));
        std::mem::take(&mut self.early_votes).into_iter().for_each(|vote| self.step(vote));
        self.settle_election_draw();
    }

    fn persisted_through(&mut self, durable: Option<u64>) {
        let mut last = None;
        while let Some(first) = self.unpersisted.pop(durable) {
            last = Some(first.number);
            self.messages.extend(first.messages);
        }
        if let Some(number) = last {
            self.node.on_persist_ready(number);
            let log = &self.node.raft.raft_log;
            if let Some(index) = self.restored.take_if(|index| *index <= log.persisted) {
                self.applied(index);
            }
        }
    }

    pub(crate) fn applied(&mut self, index: u64) {
        if index > self.node.raft.raft_log.applied() {
            self.node.advance_apply_to(index);
        }
        let log = &self.node.raft.raft_log;
        if log.applied >= log.committed
            && let Some(call) = self.called.take()
        {
            // Dropped if it is from an earlier term.
            let _ = self.node.step(call);
            self.settle_election_draw();
        }
    }

    /// Removes entries up to `index` from memory, which the checkpoint contains. Keeps some for other members, so that a member that was
    /// away for a moment needs no snapshot.
    pub(crate) fn cut(&mut self, index: u64, at_least: u64, memory_bytes: u64) {
        let mut needed = index;
        let mut bytes_max = KEPT_BYTES_MAX.min(share(memory_bytes, 32));
        if !self.is_sole_voter() {
            needed = index.saturating_sub(KEPT_ENTRIES_MAX).max(at_least);
        }
        if self.is_leader() {
            for (_, progress) in self.node.raft.prs().iter() {
                if progress.state == ProgressState::Snapshot {
                    needed = needed.min(progress.pending_snapshot);
                    bytes_max = KEPT_BYTES_FOR_SNAPSHOT_MAX.min(share(memory_bytes, 4));
                }
            }
        }
        self.node.mut_store().cut(index, needed, bytes_max as usize);
    }
}
