//! Reads *evicted* values for responses: large values that were removed from memory, and are only in the checkpoint on disk. The main
//! loop does not take part, so it never waits for these reads.

use std::sync::Arc;
use std::time::Duration;

use tenure_replica::effect::Failure;
use tenure_state::record::Record;
use tenure_storage::Storage;
use tokio::sync::oneshot;
use tonic::Status;

use super::{Context, errors};
use crate::calls::response_memory::{Held, ResponseMemory};

const CONTENTION_CHECK_EVERY: Duration = Duration::from_millis(5);

#[derive(Clone)]
pub(super) struct Values {
    storage: Option<Arc<Storage>>,
    memory: Arc<ResponseMemory>,
}

impl Context {
    pub(super) fn values(&self) -> Values {
        Values { storage: self.storage.clone(), memory: Arc::clone(&self.response_memory) }
    }
}

impl Values {
    /// Returns the records with inline values, and the memory that is reserved for them.
    pub(super) async fn fetch(&self, records: Vec<Arc<Record>>) -> Result<(Vec<Arc<Record>>, Held), Status> {
        let bytes = records.iter().map(|record| record.key.len() + record.value.len()).sum();
        let held = self.memory.fetched_values.take(bytes).await;
        let (done, read) = oneshot::channel();
        let storage = self.storage.as_ref().expect("only a member with a data directory evicts values");
        storage.read_values(records, move |records| drop(done.send(records.map(|records| (records, held)))));
        read.await.map_err(|_| errors::stopped())?.ok_or_else(|| errors::failure(Failure::Unreadable))
    }

    /// Waits until another call needs the memory of fetched values.
    pub(super) async fn contended(&self) {
        loop {
            tokio::time::sleep(CONTENTION_CHECK_EVERY).await;
            if self.memory.fetched_values.is_used_up() {
                return;
            }
        }
    }

    /// Like [`Values::fetch`], for callers that limit their memory themselves.
    pub(super) async fn inline(&self, records: Vec<Arc<Record>>) -> Result<Vec<Arc<Record>>, Status> {
        let resident: Option<_> = records.iter().map(Record::inlined).collect();
        match resident {
            Some(records) => Ok(records),
            None => Ok(self.fetch(records).await?.0),
        }
    }
}
