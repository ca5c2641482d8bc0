//! Queues the reads that need evicted values from the disk, and limits how many of them fetch at once. Only reads that compare or hash
//! values come here. If a read only returns a value, the server loads it while it encodes the response.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tenure_state::fetch::Fetch;
use tenure_state::record::Record;

use super::Reads;
use crate::ids::Ticket;

/// The number of reads that may have fetched values at once. Each has about 1 MiB.
const READS_MAX: usize = 4;

/// The fetches of unfinished reads. A read is listed only until its next answer.
#[derive(Default)]
pub(crate) struct Fetches {
    by_ticket: BTreeMap<Ticket, Fetch>,
    /// Reads that have not asked the disk yet.
    queue: VecDeque<Ticket>,
    in_flight_count: usize,
}

impl Fetches {
    pub(super) fn take(&mut self, ticket: Ticket) -> Fetch {
        self.by_ticket.remove(&ticket).unwrap_or_default()
    }

    pub(crate) fn take_wanted(&mut self) -> Vec<(Ticket, Vec<Arc<Record>>)> {
        let mut wanted = Vec::new();
        if self.queue.is_empty() {
            return wanted;
        }
        let supplied_count = self.by_ticket.values().filter(|fetch| fetch.has_values()).count();
        while self.in_flight_count + supplied_count < READS_MAX
            && let Some(ticket) = self.queue.pop_front()
        {
            if let Some(fetch) = self.by_ticket.get_mut(&ticket) {
                self.in_flight_count += 1;
                wanted.push((ticket, fetch.take_wanted()));
            }
        }
        wanted
    }

    /// The disk has answered for one read, with values or with a failure.
    pub(crate) fn answered(&mut self) {
        self.in_flight_count -= 1;
    }
}

impl Reads {
    /// Continues a read in a later turn, or once it has its values.
    pub(super) fn postpone(&mut self, ticket: Ticket, fetch: Fetch) {
        if fetch.is_waiting() {
            self.fetches.queue.push_back(ticket);
        } else {
            self.ready.push_back(ticket);
        }
        self.fetches.by_ticket.insert(ticket, fetch);
    }

    pub(crate) fn supply(&mut self, ticket: Ticket, records: Vec<Arc<Record>>) {
        if let Some(fetch) = self.fetches.by_ticket.get_mut(&ticket) {
            fetch.supply(records);
            // This read goes first, so that fetched values do not pile up in memory.
            self.ready.push_front(ticket);
        }
    }
}
