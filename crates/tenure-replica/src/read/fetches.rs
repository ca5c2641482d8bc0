//! The evicted values that long reads compare or hash. Values that a read only returns are left to the caller.

use std::collections::BTreeMap;
use std::sync::Arc;

use tenure_state::fetch::Fetch;
use tenure_state::record::Record;

use super::Reads;
use crate::ids::Ticket;

/// A read has an item here only until its next answer.
#[derive(Default)]
pub(crate) struct Fetches {
    by_ticket: BTreeMap<Ticket, Fetch>,
    wanted: Vec<(Ticket, Vec<Arc<Record>>)>,
}

impl Fetches {
    pub(super) fn take(&mut self, ticket: Ticket) -> Fetch {
        self.by_ticket.remove(&ticket).unwrap_or_default()
    }

    pub(crate) fn take_wanted(&mut self) -> Vec<(Ticket, Vec<Arc<Record>>)> {
        std::mem::take(&mut self.wanted)
    }
}

impl Reads {
    /// Continues a read in a later turn, or once it has its values.
    pub(super) fn postpone(&mut self, ticket: Ticket, mut fetch: Fetch) {
        if fetch.is_waiting() {
            self.fetches.wanted.push((ticket, fetch.take_wanted()));
        } else {
            self.ready.push_back(ticket);
        }
        self.fetches.by_ticket.insert(ticket, fetch);
    }

    pub(crate) fn supply(&mut self, ticket: Ticket, records: Vec<Arc<Record>>) {
        if let Some(fetch) = self.fetches.by_ticket.get_mut(&ticket) {
            fetch.supply(records);
            // First, so that fetched values do not pile up.
            self.ready.push_front(ticket);
        }
    }
}
