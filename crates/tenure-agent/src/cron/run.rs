//! One run of a job, and its record.

use std::time::Instant;

use serde::{Deserialize, Serialize};
use tenure_client::{Client, ClientError, Compare, LeaseId, Put, Txn, leases::NewLease};
use tokio::time::sleep;

use super::{DAY_S, HISTORY_S, RETRY_PAUSE, error::CronError, keys::encode, notice::Reporter};

/// What is stored about a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The time for which the run was scheduled. Unix time in seconds.
    #[serde(default)]
    pub scheduled: i64,
    /// The name of the process that got the run.
    pub host: String,
    /// The lease of the process that runs it.
    pub(super) session: String,
    pub started_at_unix_ms: i64,
    /// `None` until the process has recorded the end.
    pub ended_at_unix_ms: Option<i64>,
    /// `None` until the process has recorded the end.
    pub exit_code: Option<i32>,
}

/// A run that this process has claimed. No other process gets it. Do the work, and then call [`Run::end`].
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
        self.record.ended_at_unix_ms = Some(ended_at);
        self.record.exit_code = Some(exit_code);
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

/// Grants the lease for the runs of one day. Its ID is random, because any user can take an ID that is known in advance.
pub async fn grant_history(client: &Client, job: &str) -> Result<LeaseId, ClientError> {
    let ttl_ms = ((HISTORY_S + DAY_S) * 1000).unsigned_abs();
    client
        .grant_anywhere(NewLease { ttl_ms, holder: job.to_owned(), forget: true, ..NewLease::default() })
        .await
}
