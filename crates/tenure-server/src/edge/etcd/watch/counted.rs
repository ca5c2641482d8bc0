//! Counts the watches of one stream and their memory for its client, and writes the refused ones to the audit log.

use std::collections::BTreeMap;
use std::sync::Arc;

use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;
use tonic::Status;

use crate::calls::caller::Caller;
use crate::client_memory::{Charge, Use, WATCH_BYTES};
use crate::edge::errors;
use crate::telemetry::audit::{Access, Subject};

pub(super) struct Counted {
    caller: Arc<Caller>,
    /// By the ID of the watch.
    charges: BTreeMap<i64, Charge>,
}

impl Counted {
    pub(super) fn new(caller: Arc<Caller>) -> Counted {
        Counted { caller, charges: BTreeMap::new() }
    }

    pub(super) fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The memory for a new watch.
    pub(super) fn charge(&self, range: &KeyRange) -> Result<Charge, Status> {
        // Clients ping a stream with an empty range, which never becomes a watch.
        if range.is_empty() {
            return Ok(Charge::default());
        }
        let end_len = if let KeyRange::Span { end, .. } = range { end.len() } else { 0 };
        self.caller.charge(Use::Watch, WATCH_BYTES + 2 * (range.start().len() + end_len) as u64)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.charges.is_empty()
    }

    pub(super) fn created(&mut self, id: i64, charge: Charge) {
        self.charges.insert(id, charge);
        self.caller.client().inspect(|client| client.watches.add(1));
    }

    pub(super) fn ended(&mut self, id: i64) {
        if self.charges.remove(&id).is_some() {
            self.subtract(1);
        }
    }

    /// The keys are unknown if the watch had started.
    pub(super) fn refused(&self, range: Option<KeyRange>, why: Refusal) {
        let subject = Subject { keys: range.map(|range| vec![(Access::Watch, range)]), ..Subject::default() };
        self.caller.refused(&subject, &errors::refusal(why));
    }

    fn subtract(&self, count: u64) {
        self.caller.client().inspect(|client| client.watches.subtract(count));
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.subtract(self.charges.len() as u64);
    }
}
