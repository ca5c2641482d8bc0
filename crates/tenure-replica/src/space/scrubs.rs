//! Schedules *scrubs*: the log entries that each delete a bounded number of old key versions after a compaction. Answers a compaction with
//! etcd's option `physical` once the versions are gone from the checkpoint too.

use tenure_state::applied::Reply;
use tenure_state::refusal::Refusal;

use crate::ids::Ticket;

/// How many old versions one `Scrub` entry looks at.
pub(crate) const ENTRY_LIMIT: u32 = 2000;

/// An applied physical compaction, with its answer.
type Waiting = (Ticket, Result<Reply, Refusal>);

#[derive(Default)]
pub(crate) struct Scrubs {
    /// Whether there may be old versions to delete.
    left: bool,
    in_flight: bool,
    /// Physical compactions that wait until the old versions are deleted.
    waiting: Vec<Waiting>,
    /// Physical compactions that wait until the checkpoint of this applied index is durable.
    flushing: Vec<(u64, Waiting)>,
    flush: bool,
}

impl Scrubs {
    pub(crate) fn new(left: bool) -> Scrubs {
        Scrubs { left, ..Scrubs::default() }
    }

    /// Whether the leader has to propose an entry.
    pub(crate) fn needs_entry(&self) -> bool {
        self.left && !self.in_flight
    }

    pub(crate) fn proposed(&mut self, accepted: bool) {
        self.in_flight = accepted;
    }

    /// An entry on its way may be lost.
    pub(crate) fn new_role(&mut self) {
        self.in_flight = false;
    }

    /// A compaction is applied.
    pub(crate) fn compacted(&mut self) {
        self.left = true;
    }

    /// A physical compaction is applied. It waits until all versions that are old now are gone.
    pub(crate) fn wait(&mut self, ticket: Ticket, reply: Result<Reply, Refusal>) {
        self.waiting.push((ticket, reply));
        self.left = true;
    }

    /// The entry at `index` is applied. `more` says that it has left some.
    pub(crate) fn applied(&mut self, more: bool, index: u64) {
        self.in_flight = false;
        self.left = more;
        if !more {
            self.flush |= !self.waiting.is_empty();
            self.flushing.extend(self.waiting.drain(..).map(|waiting| (index, waiting)));
        }
    }

    /// A snapshot replaced the state. Returns the requests whose outcome is unknown.
    pub(crate) fn restart(&mut self, left: bool) -> Vec<Ticket> {
        let Scrubs { waiting, flushing, .. } = std::mem::replace(self, Scrubs::new(left));
        let flushing = flushing.into_iter().map(|(_, waiting)| waiting);
        waiting.into_iter().chain(flushing).map(|(ticket, _)| ticket).collect()
    }

    /// Removes and returns the waiting requests, because there is no leader that proposes entries.
    pub(crate) fn give_up(&mut self) -> impl Iterator<Item = Ticket> {
        std::mem::take(&mut self.waiting).into_iter().map(|(ticket, _)| ticket)
    }

    /// Whether a request started to wait for the checkpoint since the last call.
    pub(crate) fn take_flush(&mut self) -> bool {
        std::mem::take(&mut self.flush)
    }

    /// The checkpoint is durable up to `applied`. Returns the answers that waited for it.
    pub(crate) fn checkpointed(&mut self, applied: u64) -> Vec<Waiting> {
        self.flushing.extract_if(.., |(index, _)| *index <= applied).map(|(_, waiting)| waiting).collect()
    }
}
