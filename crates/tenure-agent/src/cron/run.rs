//! One run of a job, and its record.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    time::Instant,
};

use serde::{Deserialize, Serialize};
use tenure_client::{Client, ClientError, Compare, LeaseId, Put, Txn, leases::NewLease};
use tokio::time::sleep;
use tonic::Code;

use super::{DAY_S, HISTORY_S, RETRY_PAUSE, error::CronError, keys::encode, notice::Reporter};

/// What is stored about a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    #[serde(default)]
    pub scheduled: i64,
    pub host: String,
    /// The lease of the process that runs it.
    pub(super) session: String,
    pub started_at_unix_ms: i64,
    pub ended_at_unix_ms: Option<i64>,
    pub exit_code: Option<i32>,
}

/// A run that this process has got, and no other one gets.
#[derive(Debug)]
#[must_use = "no other process gets this run: do its work, and call `end`"]
pub struct Run {
    client: Client,
    reporter: Reporter,
    pub(super) key: String,
    pub(super) record: Record,
    /// The wall clock may be wrong, or change during the run.
    started: Instant,
}

impl Run {
    pub(super) fn new(client: &Client, reporter: &Reporter, key: String, record: Record) -> Run {
        Run { client: client.clone(), reporter: reporter.clone(), key, record, started: Instant::now() }
    }

    /// The time for which it was scheduled. Unix time in seconds.
    pub fn scheduled(&self) -> i64 {
        self.record.scheduled
    }

    /// Records the end. While the cluster is unreachable or refuses the write, this waits, and the job reports why.
    pub async fn end(mut self, exit_code: i32) -> Result<(), CronError> {
        let ended_at = self.record.started_at_unix_ms + self.started.elapsed().as_millis() as i64;
        (self.record.ended_at_unix_ms, self.record.exit_code) = (Some(ended_at), Some(exit_code));
        let exists = Compare::create_revision(self.key.clone()).greater(0);
        let put = Put::new(self.key.clone(), encode(&self.record)).ignore_lease();
        let txn = Txn::new().when(exists).then(put);
        // Repeating it does no harm.
        while let Err(error) = self.client.txn(txn.clone()).await {
            self.reporter.failed(&error.into());
            sleep(RETRY_PAUSE).await;
        }
        self.reporter.written();
        Ok(())
    }
}

/// All runs of a job on the same day share a lease, so that a job that runs every minute does not fill the lease table.
pub async fn lease_of(client: &Client, job: &str, scheduled: i64) -> Result<LeaseId, ClientError> {
    let mut hasher = DefaultHasher::new();
    (job, scheduled / DAY_S).hash(&mut hasher);
    let id = (hasher.finish() >> 1).cast_signed().max(1);
    let ttl_ms = ((HISTORY_S + DAY_S) * 1000).unsigned_abs();
    let lease = NewLease { id, ttl_ms, holder: job.to_owned(), forget: true, ..NewLease::default() };
    match client.grant_anywhere(lease).await {
        // It was granted to another user, or before authentication was enabled.
        Err(error) if error.code() == Some(Code::AlreadyExists) => Ok(LeaseId(id)),
        granted => granted,
    }
}
