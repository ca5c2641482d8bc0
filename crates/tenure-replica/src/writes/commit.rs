//! Applies committed entries, a bounded number in each turn.

use std::collections::VecDeque;
use std::sync::Arc;

use tenure_state::State;
use tenure_state::applied::{Applied, Change, Progress};
use tenure_state::command::{Command, Entry, MemberChange, Write};
use tenure_state::ids::{Revision, WriteId};
use tenure_state::record::{Event, Record};

use crate::entry::{self, LogEntry, Proposal, Reconfig};
use crate::ids::ProposalId;

/// The most that one turn applies. See [`weight`].
const TURN_WEIGHT_MAX: usize = 2000;

/// Entries that are committed but not applied.
#[derive(Default)]
pub(crate) struct Commits {
    queue: VecDeque<LogEntry>,
    /// The entry that is partly applied.
    unfinished: Option<(LogEntry, Running)>,
}

/// An entry that is being applied.
pub(crate) struct Running {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) origin: ProposalId,
    pub(crate) write_id: Option<WriteId>,
    pub(crate) batches: Vec<ProposalId>,
    pub(crate) kind: Kind,
    /// What the entry may add. `None` if the NOSPACE alarm was active before it: then a refusal says nothing about the quota.
    pub(crate) cost: Option<u64>,
    /// The revision before this entry. A step renews the leases that exist at this revision, and expires others only after that.
    pub(crate) before: Revision,
}

/// The properties of a command that matter after it was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Put,
    DeleteRange,
    Txn,
    Compact,
    Scrub,
    Grant,
    GrantAll,
    Renew,
    Revoke,
    LeaseStep {
        may_expire: bool,
    },
    TakeOver,
    Alarm,
    /// `change` is what Raft must know about it.
    Member {
        change: Option<Reconfig>,
        is_promotion: bool,
    },
    Nothing,
    UseFormat,
    Leadership,
    WaitForHolders,
    AllowCaches,
    Auth,
    Jump {
        unix_ms: u64,
    },
}

impl Commits {
    pub(crate) fn add(&mut self, entries: Vec<LogEntry>) {
        self.queue.extend(entries);
    }

    /// A snapshot contains all these entries.
    pub(crate) fn clear(&mut self) {
        *self = Commits::default();
    }

    pub(crate) fn has_work(&self) -> bool {
        self.unfinished.is_some() || !self.queue.is_empty()
    }

    /// Whether an entry is only partly applied.
    pub(crate) fn is_in_entry(&self) -> bool {
        self.unfinished.is_some()
    }

    /// Applies as many entries as one turn may. Calls `done` for each finished entry.
    ///
    /// # Panics
    ///
    /// If an entry cannot be decoded. Its checksum was right, so a newer version or a bug wrote it, and this member must not continue
    /// without it.
    pub(crate) fn apply(&mut self, state: &mut State, mut done: impl FnMut(&State, Running, Applied)) {
        let mut total = 0;
        while total < TURN_WEIGHT_MAX {
            let (entry, running, progress) = if let Some((entry, running)) = self.unfinished.take() {
                // Some reads wait for the end of an entry. They could wait forever if the next one began in the same turn.
                total = TURN_WEIGHT_MAX;
                (entry, running, state.resume())
            } else if let Some(entry) = self.queue.pop_front() {
                let (running, decoded) = decode(state, entry.clone());
                (entry, running, state.apply(&decoded))
            } else {
                return;
            };
            match progress {
                Progress::Done(applied) => {
                    total += weight(&entry, &applied);
                    done(state, running, applied);
                }
                Progress::Unfinished => {
                    self.unfinished = Some((entry, running));
                    return;
                }
            }
        }
    }
}

/// How long an entry took to decode and apply. A small put weighs two.
fn weight(entry: &LogEntry, applied: &Applied) -> usize {
    1 + entry.data.len() / 512 + applied.events.len().max(applied.effort / 4) + applied.changes.len() / 16
}

fn decode(state: &State, entry: LogEntry) -> (Running, Entry) {
    let LogEntry { term, index, kind, data } = entry;
    let proposal = match Proposal::decode(data) {
        Ok(proposal) => proposal,
        Err(error) => panic!("{error}"),
    };
    assert!(proposal.kind() == kind, "log entry {index} is not of the kind that its command is");
    let running = Running {
        index,
        term,
        origin: proposal.origin,
        write_id: proposal.write_id,
        batches: proposal.batches.clone(),
        kind: kind_of(&proposal),
        cost: match &proposal.command {
            Command::Write(write) if !state.is_out_of_space() => Some(tenure_state::cost(write)),
            _ => None,
        },
        before: state.revision(),
    };
    (running, proposal.into_entry(index, term))
}

/// Applies an entry as a member does, but in one go. `read` returns a record with its evicted value.
///
/// # Panics
///
/// Where a member would.
pub fn apply_whole(
    state: &mut State,
    entry: LogEntry,
    read: &dyn Fn(&Arc<Record>) -> Arc<Record>,
) -> Applied {
    let (_, decoded) = decode(state, entry);
    state.apply_reading(&decoded, read)
}

fn kind_of(proposal: &Proposal) -> Kind {
    let command = &proposal.command;
    match command {
        Command::Nothing => Kind::Nothing,
        Command::Invalid(_) => Kind::Txn,
        Command::UseFormat { .. } => Kind::UseFormat,
        Command::Leadership(_) => Kind::Leadership,
        Command::WaitForHolders => Kind::WaitForHolders,
        Command::Write(write) => match write {
            Write::Put(_) => Kind::Put,
            Write::DeleteRange(_) | Write::Break(_) => Kind::DeleteRange,
            Write::Txn(_) | Write::Enqueue(_) => Kind::Txn,
            Write::Compact { .. } => Kind::Compact,
            Write::Grant(_) => Kind::Grant,
            Write::GrantAll(_) => Kind::GrantAll,
            Write::Renew(_) => Kind::Renew,
            Write::Revoke { .. } | Write::RevokeAll { .. } | Write::Release { .. } | Write::Exit(_) => {
                Kind::Revoke
            }
            Write::AllowCaches { .. } => Kind::AllowCaches,
            Write::Alarm { .. } => Kind::Alarm,
            Write::Auth(_) => Kind::Auth,
            Write::Member(change) => Kind::Member {
                change: entry::change_of_command(command),
                is_promotion: matches!(change, MemberChange::Promote { .. }),
            },
        },
        Command::Scrub { .. } => Kind::Scrub,
        Command::LeaseStep(step) => Kind::LeaseStep { may_expire: step.may_expire },
        Command::TakeOver { .. } => Kind::TakeOver,
        Command::Jump { .. } => Kind::Jump { unix_ms: proposal.unix_ms },
    }
}

/// What the entries of one turn changed.
#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) events: Vec<Event>,
    pub(crate) changes: Vec<Change>,
    /// The term of the last applied entry, if there was one.
    pub(crate) term: Option<u64>,
    /// Whether an entry was a jump. The checkpoint is then committed at once: members that join later start from it, and may be too old to
    /// apply a jump.
    pub(crate) has_jump: bool,
}

impl Outcome {
    /// Takes the events and changes of an entry. Those of the first one are not copied, because there can be very many.
    pub(crate) fn take_from(&mut self, applied: &mut Applied) {
        fn append<T>(all: &mut Vec<T>, more: &mut Vec<T>) {
            if all.is_empty() { std::mem::swap(all, more) } else { all.append(more) }
        }
        append(&mut self.events, &mut applied.events);
        append(&mut self.changes, &mut applied.changes);
    }
}
