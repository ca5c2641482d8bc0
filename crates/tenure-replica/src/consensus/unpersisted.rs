//! The queue of Readies that are not durable yet, and its limits.
//!
//! Raft's limit on appends in flight does not bound it: a follower whose disk hangs still responds to heartbeats, and each response lets
//! the leader send another append.

use std::collections::VecDeque;

use raft::eraftpb::{Entry, Message};

/// A leader has at most this much uncommitted data. So a follower that it needs for commits hardly ever reaches the limit.
const BYTES_MAX: usize = super::UNCOMMITTED_MAX as usize;
/// The memory of an entry beside its data, in the log and on its way to the disk.
const ENTRY_BYTES: usize = 192;
/// The memory of a Ready with its messages.
const READY_BYTES: usize = 1024;
/// A queue of this length is *long*. The appends in flight alone do not make it so.
const LONG_COUNT: usize = 4 * super::INFLIGHT_MESSAGES_MAX;

/// A Ready that waits for the disk.
pub(super) struct Waiting {
    pub(super) number: u64,
    /// The batch that makes it durable.
    pub(super) batch: Option<u64>,
    /// Contains a new term or vote.
    pub(super) votes: bool,
    /// See [`bytes_of`].
    pub(super) bytes: usize,
    /// Can be sent when it is durable.
    pub(super) messages: Vec<Message>,
}

/// The memory of a Ready with these entries.
pub(super) fn bytes_of(entries: &[Entry]) -> usize {
    READY_BYTES + entries.iter().map(|entry| ENTRY_BYTES + entry.data.len()).sum::<usize>()
}

/// A Ready that needs no disk still waits for those before it, as otherwise Raft would count them as durable too.
#[derive(Default)]
pub(super) struct Unpersisted {
    readies: VecDeque<Waiting>,
    bytes: usize,
    vote_count: usize,
}

impl Unpersisted {
    pub(super) fn is_empty(&self) -> bool {
        self.readies.is_empty()
    }

    pub(super) fn has_vote(&self) -> bool {
        self.vote_count > 0
    }

    /// Whether it takes no more Readies that have only messages which Raft repeats.
    pub(super) fn is_long(&self) -> bool {
        self.readies.len() >= LONG_COUNT
    }

    /// Whether it takes no more entries from the leader.
    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    pub(super) fn push(&mut self, ready: Waiting) {
        self.bytes += ready.bytes;
        self.vote_count += usize::from(ready.votes);
        self.readies.push_back(ready);
    }

    /// Removes the oldest Ready if it needs no batch after `durable`.
    pub(super) fn pop(&mut self, durable: Option<u64>) -> Option<Waiting> {
        if self.readies.front()?.batch > durable {
            return None;
        }
        let ready = self.readies.pop_front()?;
        self.bytes -= ready.bytes;
        self.vote_count -= usize::from(ready.votes);
        Some(ready)
    }
}
