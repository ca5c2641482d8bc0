//! Serves reads. Linearizable ones wait until the leadership is confirmed and all due leases have expired. Long ones are served in pages,
//! so that no turn of the loop takes long.

pub(crate) mod auth;
mod ended;
mod fetches;
mod holders;
mod last_change;
mod lease_state_index;
mod list;
mod long;
mod queues;
mod range;
mod revision_times;
mod search;
mod table;
mod timeline;
mod txn;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use tenure_state::State;
use tenure_state::applied::Change;
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::command::Op;
use tenure_state::ids::{MemberId, Nanos, Revision};
use tenure_state::refusal::Refusal;

use crate::consensus::Consensus;
use crate::effect::{Answer, Failure};
use crate::ids::Ticket;
use crate::input::Read;
use crate::read::ended::EndedRead;
use crate::read::fetches::Fetches;
use crate::read::last_change::LastChangeRead;
use crate::read::lease_state_index::LeaseStateIndex;
use crate::read::list::{ListRead, cache_prefixes, time_to_live};
use crate::read::long::LongRead;
use crate::read::queues::QueuesRead;
use crate::read::range::RangeRead;
pub(crate) use crate::read::revision_times::RevisionTimes;
use crate::read::table::TableRead;
use crate::read::timeline::TimelineRead;
use crate::read::txn::TxnRead;

/// A page is full at this many records or bytes.
const PAGE: PageLimit = PageLimit { records: 1000, bytes: 1 << 20 };
/// The number of records and index entries that one turn reads for all long reads together. An approximate limit.
const TURN_LOOKS_MAX: usize = 8 * PAGE.records;
/// After more changes than this at once, lists of leases and the lease state index start again. Noting the changes would take too long.
const NOTED_CHANGES_MAX: usize = 50_000;
/// The lease state index is dropped if no read has needed it for this long.
const STATE_INDEX_IDLE_MAX: Nanos = Nanos::from_secs(600);

/// The limits of a page.
#[derive(Clone, Copy)]
struct PageLimit {
    records: usize,
    bytes: usize,
}

/// Reads that wait for a confirmation, and reads that take several turns.
pub(crate) struct Reads {
    /// Arrived in this turn, and not in a batch yet.
    open: Vec<Waiting>,
    /// By read-index context, in the order of their creation.
    batches: BTreeMap<u64, Batch>,
    next_context: u64,
    /// Serializable reads of revisions that this member has not reached. They wait until it has, or until the leader's response shows that
    /// no member has.
    ahead: BTreeMap<(Revision, Ticket), Asked>,
    long: BTreeMap<Ticket, LongRead>,
    /// Long reads that can continue in this turn.
    ready: VecDeque<Ticket>,
    /// Cancelled in this turn. They may still wait for their confirmation.
    forgotten: BTreeSet<Ticket>,
    pub(crate) fetches: Fetches,
    pub(crate) revision_times: RevisionTimes,
    state_index: LeaseStateIndex,
    /// When to drop the lease state index. `None` while it is not used.
    state_index_until: Option<Nanos>,
    /// Responses to other members.
    told: Vec<Told>,
    counts: ReadCounts,
    bugs: Bugs,
}

/// Counters since the start of the process.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadCounts {
    pub(crate) ranges: u64,
    /// Read-only transactions with several ranges.
    pub(crate) txns: u64,
    /// Requested confirmations, and how many of them were retries.
    pub(crate) batches: u64,
    pub(crate) batches_again: u64,
    /// Reads that failed without a confirmation.
    pub(crate) failed: u64,
}

struct Waiting {
    asker: Asker,
    since: Nanos,
    /// The lease clock at the time of the request.
    clock: Nanos,
}

/// A read, and the user who asked for it.
pub(crate) struct Asked {
    pub(crate) user: Option<Arc<str>>,
    pub(crate) read: Read,
}

/// Who waits for a read index.
enum Asker {
    Client {
        ticket: Ticket,
        asked: Asked,
    },
    /// A read in [`Reads::ahead`], unless it is already answered.
    Ahead {
        revision: Revision,
        ticket: Ticket,
    },
    /// Another member, for all its reads of one turn. It gets an index and serves the reads itself.
    Member {
        member: MemberId,
        life: u64,
        context: u64,
    },
}

/// A response to another member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Told {
    pub(crate) member: MemberId,
    pub(crate) life: u64,
    pub(crate) context: u64,
    pub(crate) index: u64,
    pub(crate) clock: Nanos,
}

struct Batch {
    reads: Vec<Waiting>,
    asked: Nanos,
    /// Known once the leadership is confirmed.
    index: Option<u64>,
    /// A lease was due. The reads must wait until more than this number of steps that can expire leases are applied.
    after_step: Option<u64>,
}

/// Receives the response to a request.
pub(crate) type Out<'a> = &'a mut dyn FnMut(Ticket, Result<Answer, Failure>);

impl Reads {
    pub(crate) fn new(revision_times: RevisionTimes) -> Reads {
        Reads {
            revision_times,
            open: Vec::new(),
            batches: BTreeMap::new(),
            next_context: 1,
            ahead: BTreeMap::new(),
            long: BTreeMap::new(),
            ready: VecDeque::new(),
            forgotten: BTreeSet::new(),
            fetches: Fetches::default(),
            state_index: LeaseStateIndex::default(),
            state_index_until: None,
            told: Vec::new(),
            counts: ReadCounts::default(),
            bugs: Bugs::default(),
        }
    }

    #[cfg(feature = "planted-bugs")]
    pub(crate) fn set_bugs(&mut self, bugs: Bugs) {
        self.bugs = bugs;
    }

    pub(crate) fn counts(&self) -> ReadCounts {
        self.counts
    }

    /// Adds a linearizable read. `clock` is the lease clock at the time of the request.
    pub(crate) fn add(&mut self, ticket: Ticket, asked: Asked, now: Nanos, clock: Nanos) {
        self.open.push(Waiting { asker: Asker::Client { ticket, asked }, since: now, clock });
    }

    /// Adds a serializable read. Serves it at once if this member has reached all revisions in the request.
    pub(crate) fn add_serializable(
        &mut self,
        state: &State,
        ticket: Ticket,
        asked: Asked,
        now: Nanos,
        clock: Nanos,
        out: Out<'_>,
    ) {
        let revision = newest_asked(&asked.read);
        if revision <= state.revision() {
            return self.serve(state, ticket, asked, now, clock, out);
        }
        self.ahead.insert((revision, ticket), asked);
        self.open.push(Waiting { asker: Asker::Ahead { revision, ticket }, since: now, clock });
    }

    /// Adds the read-index request of another member. This member leads.
    pub(crate) fn add_foreign(
        &mut self,
        member: MemberId,
        life: u64,
        context: u64,
        now: Nanos,
        clock: Nanos,
    ) {
        self.open.push(Waiting { asker: Asker::Member { member, life, context }, since: now, clock });
    }

    /// Creates one batch for all reads of this turn, to ask the leader, which is another member. Returns the context. It also asks
    /// for batches without a response. They keep their contexts, because a leader with a slow disk answers late.
    pub(crate) fn ask_leader(&mut self, now: Nanos, retry_after: Nanos) -> Option<u64> {
        let stale =
            self.batches.values_mut().filter(|it| it.index.is_none() && it.asked + retry_after <= now);
        let mut again = 0;
        stale.for_each(|batch| (batch.asked, again) = (now, again + 1));
        self.counts.batches_again += again;
        (again > 0 || !self.open.is_empty()).then(|| self.batch_up(now, None))
    }

    /// Batches without a response for too long are retried as a new batch, because no context can be used twice.
    fn reopen_stale(&mut self, now: Nanos, retry_after: Nanos) {
        let before = self.batches.len();
        self.batches.retain(|_, batch| {
            let is_stale = batch.index.is_none() && batch.asked + retry_after <= now;
            if is_stale {
                self.open.append(&mut batch.reads);
            }
            !is_stale
        });
        self.counts.batches_again += (before - self.batches.len()) as u64;
    }

    fn batch_up(&mut self, now: Nanos, after_step: Option<u64>) -> u64 {
        self.counts.batches += 1;
        let context = self.next_context;
        self.next_context += 1;
        let mut reads = std::mem::take(&mut self.open);
        if self.bugs.has(Bug::ReadContextAgain) {
            let context = 1;
            reads.extend(self.batches.remove(&context).into_iter().flat_map(|batch| batch.reads));
            self.batches.insert(context, Batch { reads, asked: now, index: None, after_step });
            return context;
        }
        self.batches.insert(context, Batch { reads, asked: now, index: None, after_step });
        context
    }

    /// When to send a request to the leader again.
    pub(crate) fn ask_again_at(&self, retry_after: Nanos) -> Option<Nanos> {
        let asked = self.batches.values().filter(|batch| batch.index.is_none()).map(|batch| batch.asked);
        asked.min().map(|asked| asked + retry_after)
    }

    /// The leader, which is another member, returned the read index of a batch. It is valid for earlier batches too.
    pub(crate) fn told(&mut self, context: u64, index: u64, clock: Nanos) {
        for (_, batch) in self.batches.range_mut(..=context).filter(|(_, batch)| batch.index.is_none()) {
            batch.index = Some(index);
            for waiting in &mut batch.reads {
                waiting.clock = waiting.clock.max(clock);
            }
        }
    }

    /// Returns the responses to other members.
    pub(crate) fn take_told(&mut self) -> Vec<Told> {
        std::mem::take(&mut self.told)
    }

    /// Asks Raft for one confirmation for all reads of this turn. `clock` is the lease clock now. `due` means that a lease is due, which
    /// the reads must not see. `steps` is the number of proposed steps that can expire leases.
    pub(crate) fn ask(
        &mut self,
        consensus: &mut Consensus,
        now: Nanos,
        clock: Nanos,
        due: bool,
        steps: u64,
        retry_after: Nanos,
    ) {
        if !consensus.role().is_leader || !consensus.committed_in_term() {
            return;
        }
        self.reopen_stale(now, retry_after);
        if self.open.is_empty() {
            return;
        }
        for read in &mut self.open {
            // If a read arrived before this member was the active leader, it has the clock of the state, which may be from an old
            // checkpoint.
            read.clock = read.clock.max(clock);
        }
        // A member asks only the leader of its term, after its reads have begun. So its request proves what its response to a
        // heartbeat would.
        let is_confirmed = self.open.iter().all(|read| match read.asker {
            Asker::Member { member, .. } => {
                consensus.is_quorum_with(member) || self.bugs.has(Bug::ReadConfirmedByMinority)
            }
            Asker::Client { .. } | Asker::Ahead { .. } => consensus.is_sole_voter(),
        });
        let context = self.batch_up(now, due.then_some(steps));
        if is_confirmed || self.bugs.has(Bug::ReadUnconfirmed) {
            return self.confirmed(context, consensus.committed());
        }
        consensus.read_index(context);
    }

    /// Whether a batch waits for a step that is not proposed yet.
    pub(crate) fn wants_step(&self, proposed: u64) -> bool {
        self.batches.values().any(|batch| batch.after_step.is_some_and(|steps| steps >= proposed))
    }

    pub(crate) fn confirmed(&mut self, context: u64, index: u64) {
        // The batch is missing if it was retried with another context.
        if let Some(batch) = self.batches.get_mut(&context) {
            batch.index = Some(index);
        }
    }

    /// These changes were applied.
    pub(crate) fn note(&mut self, state: &State, changes: &[Change]) {
        if changes.len() > NOTED_CHANGES_MAX {
            return self.start_again(state);
        }
        self.long.values_mut().for_each(|long| long.note(changes));
        self.state_index.note(state, changes);
    }

    /// A snapshot replaced the state.
    pub(crate) fn state_replaced(&mut self, state: &State) {
        self.revision_times.skip_to(state.revision());
        self.start_again(state);
        self.restart();
    }

    fn start_again(&mut self, state: &State) {
        self.long.values_mut().for_each(|long| long.start_again(state));
        self.state_index = LeaseStateIndex::default();
    }

    /// The role, term or leader changed, so all reads need a new confirmation. Other members retry their requests themselves.
    pub(crate) fn restart(&mut self) {
        for (_, batch) in std::mem::take(&mut self.batches) {
            self.open.extend(batch.reads);
        }
        self.open.retain(|waiting| !matches!(waiting.asker, Asker::Member { .. }));
    }

    /// Answers the batches whose index is applied. `steps_applied` is the number of applied steps that can expire leases.
    pub(crate) fn answer(&mut self, state: &State, now: Nanos, steps_applied: u64, out: Out<'_>) {
        self.drop_forgotten();
        if self.state_index_until.take_if(|until| *until < now && self.ready.is_empty()).is_some() {
            self.state_index = LeaseStateIndex::default();
        }
        while let Some(entry) = self.ahead.first_entry().filter(|entry| entry.key().0 <= state.revision()) {
            let ((_, ticket), asked) = entry.remove_entry();
            self.serve(state, ticket, asked, now, state.clock(), out);
        }
        let applied = state.applied();
        let done: Vec<u64> = self
            .batches
            .iter()
            .filter(|(_, batch)| batch.index.is_some_and(|index| index <= applied))
            .filter(|(_, batch)| batch.after_step.is_none_or(|steps| steps < steps_applied))
            .map(|(context, _)| *context)
            .collect();
        for context in done {
            let batch = self.batches.remove(&context).expect("it was just found");
            for Waiting { asker, clock, .. } in batch.reads {
                match asker {
                    Asker::Client { ticket, asked } => self.serve(state, ticket, asked, now, clock, out),
                    // This member has applied everything that any member had at the time of the request, so the state decides.
                    Asker::Ahead { revision, ticket } => {
                        if let Some(asked) = self.ahead.remove(&(revision, ticket)) {
                            self.serve(state, ticket, asked, now, clock, out);
                        }
                    }
                    Asker::Member { member, life, context } => {
                        self.told.push(Told { member, life, context, index: applied, clock });
                    }
                }
            }
        }
    }

    /// Serves a read from the current state.
    pub(crate) fn serve(
        &mut self,
        state: &State,
        ticket: Ticket,
        Asked { user, read }: Asked,
        now: Nanos,
        clock: Nanos,
        out: Out<'_>,
    ) {
        if let Err(refusal) = auth::permit(state, user.as_deref(), &read) {
            return out(ticket, Err(refusal.into()));
        }
        if matches!(read, Read::Range(_)) {
            self.counts.ranges += 1;
        }
        match read {
            Read::Range(range) => match state.resolve(range.revision) {
                Ok(at) => match range::one(state, &range, at) {
                    Some(page) => out(ticket, Ok(Answer::Page(page))),
                    None => self.start(ticket, LongRead::Range(RangeRead::new(range, at, now))),
                },
                Err(refusal) => out(ticket, Err(refusal.into())),
            },
            Read::Txn(txn) => self.start(ticket, LongRead::Txn(Box::new(TxnRead::new(txn, state, now)))),
            Read::TimeToLive { id, keys: true } if state.lease_key_count(id) > PAGE.records => {
                self.start(ticket, LongRead::List(ListRead::keys(user, id, clock)));
            }
            Read::TimeToLive { id, keys } if state.is_changing_leases() => {
                let list = if keys { ListRead::keys(user, id, clock) } else { ListRead::Lease { id, clock } };
                self.start(ticket, LongRead::List(list));
            }
            Read::TimeToLive { id, keys } => {
                out(ticket, Ok(Answer::TimeToLive(time_to_live(state, user.as_deref(), id, keys, clock))))
            }
            Read::Leases => self.start(ticket, LongRead::List(ListRead::leases(user))),
            Read::LeaseTable(query) if query.ended => {
                self.start(ticket, LongRead::Ended(Box::new(EndedRead::new(*query, user, clock))));
            }
            Read::LeaseTable(query) => {
                let read = TableRead::new(*query, user, state, &self.revision_times, clock);
                if read.needs_state_index() {
                    self.state_index_until = Some(now + STATE_INDEX_IDLE_MAX);
                }
                self.start(ticket, LongRead::Table(Box::new(read)));
            }
            Read::Queues(query) => {
                self.start(ticket, LongRead::Queues(Box::new(QueuesRead::new(*query, user, state))));
            }
            Read::Timeline { scan, filter } => {
                self.start(ticket, LongRead::Timeline(TimelineRead { scan, filter, user }));
            }
            Read::LastChange { key } => {
                let read = LastChangeRead::new(key, user, state, &self.revision_times, clock);
                self.start(ticket, LongRead::LastChange(Box::new(read)));
            }
            Read::CachePrefixes => out(ticket, Ok(cache_prefixes(state, user.as_deref()))),
            Read::ReleaseHash(id) => out(ticket, Ok(Answer::ReleaseHash(state.release_hash(id)))),
            Read::HashKv { revision } => {
                let hash = tenure_state::HashKv { at: revision, ..Default::default() };
                self.start(ticket, LongRead::HashKv(hash));
            }
            Read::Fingerprint => self.start(ticket, LongRead::Fingerprint),
            Read::Auth(read) => {
                out(
                    ticket,
                    auth::answer(state, user.as_deref(), read).map(Answer::Auth).map_err(Failure::from),
                );
            }
            Read::Barrier => out(ticket, Ok(Answer::Barrier)),
            Read::Status | Read::LeaseChanges { .. } | Read::LatenessChanges { .. } => {
                unreachable!("the replica answers these itself")
            }
        }
    }

    fn start(&mut self, ticket: Ticket, long: LongRead) {
        self.long.insert(ticket, long);
        self.ready.push_back(ticket);
    }

    pub(crate) fn next_page(&mut self, ticket: Ticket) -> Result<(), Failure> {
        if self.long.get_mut(&ticket).is_some_and(LongRead::next_page) {
            self.ready.push_back(ticket);
            Ok(())
        } else {
            // Reads are only missing if they were cancelled for their age.
            Err(Failure::Refused(Refusal::Compacted))
        }
    }

    pub(crate) fn forget(&mut self, ticket: Ticket) {
        self.fetches.take(ticket);
        if self.long.remove(&ticket).is_none() {
            self.forgotten.insert(ticket);
        }
    }

    /// Drops cancelled reads that wait for a confirmation. Otherwise they would start, and wait forever for a request for the next page.
    /// Drops all of a turn together, because many clients may disconnect at once.
    fn drop_forgotten(&mut self) {
        let forgotten = std::mem::take(&mut self.forgotten);
        if forgotten.is_empty() {
            return;
        }
        let is_wanted = |waiting: &Waiting| match &waiting.asker {
            Asker::Client { ticket, .. } | Asker::Ahead { ticket, .. } => !forgotten.contains(ticket),
            Asker::Member { .. } => true,
        };
        self.ahead.retain(|(_, ticket), _| !forgotten.contains(ticket));
        self.open.retain(is_wanted);
        for batch in self.batches.values_mut() {
            batch.reads.retain(is_wanted);
        }
    }

    /// Continues long reads, up to a limit for each turn.
    pub(crate) fn turn(&mut self, state: &State, out: Out<'_>) {
        let mut looks = TURN_LOOKS_MAX;
        while looks > 0 {
            let Some(ticket) = self.ready.pop_front() else { return };
            let mut fetch = self.fetches.take(ticket);
            let Some(long) = self.long.get_mut(&ticket) else { continue };
            let answer = match long.advance(state, &mut self.state_index, &mut looks, &mut fetch) {
                Ok(None) => {
                    self.postpone(ticket, fetch);
                    continue;
                }
                Ok(Some(answer)) => Ok(answer),
                Err(refusal) => Err(refusal.into()),
            };
            let is_last = match &answer {
                Ok(Answer::Page(page)) => page.count.is_some(),
                Ok(Answer::Txn(page)) => page.done,
                _ => true,
            };
            if is_last
                && let Some(LongRead::Txn(read)) = self.long.remove(&ticket)
                && answer.is_ok()
            {
                self.counts.ranges += read.ranges as u64;
                self.counts.txns += u64::from(read.ranges > 1);
            }
            out(ticket, answer);
        }
    }

    pub(crate) fn has_work(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Whether a long read still needs old versions that the next `Scrub` entry would delete.
    pub(crate) fn pins(&self, compacted: Revision, now: Nanos) -> bool {
        self.long.values().any(|long| long.pins(compacted, now))
    }

    /// Fails the reads that have waited for their confirmation since before `since`.
    pub(crate) fn expire(&mut self, since: Nanos, failure: Failure, out: Out<'_>) {
        let mut failed = 0;
        let ahead = &mut self.ahead;
        let mut give_up = |reads: &mut Vec<Waiting>| {
            reads.retain(|waiting| {
                if waiting.since >= since {
                    return true;
                }
                let ticket = match &waiting.asker {
                    Asker::Client { ticket, .. } => Some(*ticket),
                    Asker::Ahead { revision, ticket } => ahead.remove(&(*revision, *ticket)).map(|_| *ticket),
                    Asker::Member { .. } => None,
                };
                if let Some(ticket) = ticket {
                    failed += 1;
                    out(ticket, Err(failure));
                }
                false
            });
        };
        give_up(&mut self.open);
        self.batches.retain(|_, batch| {
            give_up(&mut batch.reads);
            !batch.reads.is_empty()
        });
        self.counts.failed += failed;
    }

    /// Since when the oldest read has waited for its confirmation.
    pub(crate) fn waiting_since(&self) -> Option<Nanos> {
        let open = self.open.iter().map(|waiting| waiting.since);
        let asked = self.batches.values().flat_map(|batch| &batch.reads).map(|waiting| waiting.since);
        open.chain(asked).min()
    }
}

/// The newest revision in a request, or 0 if there is none.
fn newest_asked(read: &Read) -> Revision {
    let revision = match read {
        Read::Range(range) => range.revision,
        Read::Txn(txn) => {
            let ops = txn.success.iter().chain(&txn.failure);
            ops.map(|op| if let Op::Range(range) = op { range.revision } else { 0 }).max().unwrap_or(0)
        }
        _ => 0,
    };
    Revision(revision)
}
