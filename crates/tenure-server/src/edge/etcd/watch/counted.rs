//! Counts the watches of one stream for its client, and writes the refused ones to the audit log.

use std::sync::Arc;

use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

use crate::calls::caller::Caller;
use crate::edge::errors;
use crate::telemetry::audit::{Access, Subject};

pub(super) struct Counted {
    caller: Arc<Caller>,
    watch_count: u64,
}

impl Counted {
    pub(super) fn new(caller: Arc<Caller>) -> Counted {
        Counted { caller, watch_count: 0 }
    }

    pub(super) fn created(&mut self) {
        self.watch_count += 1;
        self.caller.client().inspect(|client| client.watches.add(1));
    }

    pub(super) fn ended(&mut self) {
        self.subtract(self.watch_count.min(1));
    }

    /// The keys are unknown if the watch had started.
    pub(super) fn refused(&self, range: Option<KeyRange>, why: Refusal) {
        let subject = Subject { keys: range.map(|range| vec![(Access::Watch, range)]), ..Subject::default() };
        self.caller.refused(&subject, &errors::refusal(why));
    }

    fn subtract(&mut self, count: u64) {
        self.watch_count -= count;
        self.caller.client().inspect(|client| client.watches.subtract(count));
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.subtract(self.watch_count);
    }
}
