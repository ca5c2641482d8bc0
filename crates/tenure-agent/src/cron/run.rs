//! One run of a job, and its record.

use std::{
    future::pending,
    ops::Not,
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};
use tenure_client::{Client, ClientError, Compare, LeaseId, Put, Session, Txn, leases::NewLease};
use tokio::time::sleep;

use super::{DAY_S, HISTORY_S, RETRY_PAUSE, error::CronError, keys::encode, notice::Reporter};

/// Older programs show only the exit code of a stopped run. These are the codes of `timeout` and of `tenure lock run`.
const TIMED_OUT_CODE: i32 = 124;
const LOST_CODE: i32 = 75;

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
    /// The time limit of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// It was stopped at its time limit.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub timed_out: bool,
    /// Nothing ran, because an earlier run had not ended. The exit code is 0.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub skipped: bool,
    /// Its runner has died, or lost contact with the cluster. A runner that comes back replaces this with the result.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub lost: bool,
}

impl Record {
    pub(super) fn is_running(&self) -> bool {
        self.ended_at_unix_ms.is_none() && !self.lost
    }

    /// The lease that shows whether the run continues. Scripts record runs without one.
    pub(super) fn running_session(&self) -> Option<LeaseId> {
        self.session.parse().ok().filter(|_| self.is_running())
    }
}

/// Why the work of a run must stop before it is done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stop {
    /// It has reached its [time limit](super::Job::timeout).
    TimedOut,
    /// It [must not overlap](super::Job::no_overlap) with the next run, and the lease of its runner is at risk or lost.
    LostContact,
}

/// A run that this process has claimed. No other process gets it. Do the work, and then call [`Run::end`].
#[derive(Debug)]
#[must_use = "no other process gets this run: do its work, and call `end`"]
pub struct Run {
    client: Client,
    reporter: Reporter,
    pub(super) key: String,
    pub(super) record: Record,
    session: Option<Session>,
    /// The wall clock may be wrong, or change during the run.
    started: Instant,
}

impl Run {
    pub(super) fn new(
        client: &Client,
        reporter: &Reporter,
        key: String,
        record: Record,
        session: Option<Session>,
    ) -> Run {
        Run {
            client: client.clone(),
            reporter: reporter.clone(),
            key,
            record,
            session,
            started: Instant::now(),
        }
    }

    /// The time for which it was scheduled. Unix time in seconds.
    pub fn scheduled(&self) -> i64 {
        self.record.scheduled
    }

    /// The time until its limit, if the job has one.
    pub fn time_left(&self) -> Option<Duration> {
        Some(Duration::from_millis(self.record.timeout_ms?).saturating_sub(self.started.elapsed()))
    }

    /// With [`Job::no_overlap`](super::Job::no_overlap), the session that keeps other runs from starting.
    pub fn session(&self) -> Option<&Session> {
        self.session.as_ref()
    }

    /// Waits until the work must stop. Stop it, and then call [`Run::end_stopped`]. [`Job::perform`](super::Job::perform) does all this.
    ///
    /// This method is cancel safe.
    pub async fn must_stop(&self) -> Stop {
        tokio::select! {
            biased;
            () = wait_if_some(self.time_left().map(sleep)) => Stop::TimedOut,
            () = wait_if_some(self.session().map(Session::at_risk)) => Stop::LostContact,
        }
    }

    /// Like [`Run::end`], for work that was stopped. The run counts as failed.
    pub async fn end_stopped(mut self, why: Stop) -> Result<(), CronError> {
        self.record.timed_out = why == Stop::TimedOut;
        self.record.lost = why == Stop::LostContact;
        self.end(if why == Stop::TimedOut { TIMED_OUT_CODE } else { LOST_CODE }).await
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

/// Never returns for `None`.
async fn wait_if_some(event: Option<impl Future<Output = ()>>) {
    match event {
        Some(event) => event.await,
        None => pending().await,
    }
}

/// Grants the lease for the runs of one day. Its ID is random, because any user can take an ID that is known in advance.
pub async fn grant_history(client: &Client, job: &str) -> Result<LeaseId, ClientError> {
    let ttl_ms = ((HISTORY_S + DAY_S) * 1000).unsigned_abs();
    client
        .grant_anywhere(NewLease { ttl_ms, holder: job.to_owned(), forget: true, ..NewLease::default() })
        .await
}
