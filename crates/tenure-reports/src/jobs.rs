//! Lists scheduled jobs and their runs, with the results and missed runs that `tenure cron ls` shows.

use std::fmt;

use serde::Serialize;
use tenure_agent::cron::{self, CronError, Gap, Listing, Status, local_ms};
use tenure_client::Client;

/// A job in the list of all jobs.
#[derive(Debug, Clone, Serialize)]
pub struct Job {
    #[serde(flatten)]
    pub status: Status,
    /// The number of times in all gaps.
    pub missed_count: usize,
    /// `None` if it has not run in the last 7 days.
    pub last_result: Option<Outcome>,
    /// The result of the run before the last. Only [`page`] sets it, and only while the job is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_result: Option<Outcome>,
}

/// A run in the history of a job.
#[derive(Debug, Clone, Serialize)]
pub struct Run {
    #[serde(flatten)]
    pub listing: Listing,
    pub result: Outcome,
    /// The duration of the run, up to now if it is still running. `None` if it is lost.
    pub took_ms: Option<u64>,
}

/// The state or result of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Outcome {
    Running,
    Exited {
        code: i32,
    },
    /// Its process has lost its lease.
    Lost,
    /// It was stopped at its time limit.
    TimedOut,
    /// Nothing ran, because an earlier run had not ended.
    Skipped,
}

/// A run, or successive times without one.
#[derive(Debug, Clone, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Entry {
    Run(Run),
    Missed(Gap),
}

/// All jobs, sorted by name.
pub async fn list(client: &Client) -> Result<Vec<Job>, CronError> {
    Ok(cron::statuses(client).await?.into_iter().map(job).collect())
}

/// Up to `limit` jobs whose names have this prefix, starting with the name `first`. Also returns the next name.
pub async fn page(
    client: &Client,
    prefix: &str,
    first: &str,
    limit: usize,
) -> Result<(Vec<Job>, Option<String>), CronError> {
    let (statuses, next) = cron::status_page(client, prefix, first, limit).await?;
    let mut jobs: Vec<_> = statuses.into_iter().map(job).collect();
    for Job { status, last_result, previous_result, .. } in &mut jobs {
        if let (Some(Outcome::Running), Some(run)) = (last_result, &status.listed.last_run) {
            *previous_result = run.previous(client, &status.listed.job).await?.as_ref().map(Outcome::of);
        }
    }
    Ok((jobs, next))
}

fn job(status: Status) -> Job {
    Job {
        missed_count: status.missed.iter().map(|gap| gap.count).sum(),
        last_result: status.listed.last_run.as_ref().map(Outcome::of),
        previous_result: None,
        status,
    }
}

/// The runs of a job in the last 7 days, the oldest first.
pub async fn runs(client: &Client, job: &str) -> Result<Vec<Run>, CronError> {
    let run = |listing: Listing| {
        let record = &listing.record;
        let end = record.ended_at_unix_ms.or_else(|| (!listing.is_lost).then(local_ms));
        let took_ms = end.map(|end| end.saturating_sub(record.started_at_unix_ms).max(0).unsigned_abs());
        Run { result: Outcome::of(&listing), took_ms, listing }
    };
    Ok(cron::history(client, job).await?.into_iter().map(run).collect())
}

/// Merges runs with the gaps from [`cron::status()`], in the order of their scheduled times.
pub fn timeline(runs: Vec<Run>, missed: &[Gap]) -> Vec<Entry> {
    let mut entries: Vec<_> =
        runs.into_iter().map(Entry::Run).chain(missed.iter().cloned().map(Entry::Missed)).collect();
    entries.sort_by_key(Entry::time);
    entries
}

impl Entry {
    /// When the run, or the first missed one, was scheduled. Unix time in seconds.
    pub fn time(&self) -> i64 {
        match self {
            Entry::Run(run) => run.listing.record.scheduled,
            Entry::Missed(gap) => gap.first,
        }
    }
}

impl Outcome {
    /// Whether the run has ended without success.
    pub fn is_failure(&self) -> bool {
        !matches!(self, Outcome::Running | Outcome::Skipped | Outcome::Exited { code: 0 })
    }

    pub(super) fn of(run: &Listing) -> Outcome {
        match run.record.exit_code {
            _ if run.record.skipped => Outcome::Skipped,
            _ if run.record.timed_out => Outcome::TimedOut,
            _ if run.record.lost => Outcome::Lost,
            Some(code) => Outcome::Exited { code },
            None if run.is_lost => Outcome::Lost,
            None => Outcome::Running,
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Running => f.write_str("running"),
            Outcome::Exited { code } => write!(f, "exit code {code}"),
            Outcome::Lost => f.write_str("lost contact"),
            Outcome::TimedOut => f.write_str("timed out"),
            Outcome::Skipped => f.write_str("skipped"),
        }
    }
}
