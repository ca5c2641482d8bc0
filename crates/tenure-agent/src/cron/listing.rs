//! Lists jobs and their runs.

use serde::Serialize;
use tenure_client::{
    Client, Get, KeyRange,
    etcdserverpb::range_request::{SortOrder, SortTarget},
    mvccpb::KeyValue,
};

use super::{
    clock::local_ms,
    entry::{Entry, Stored, has_ended},
    error::CronError,
    keys::{JOBS, job_key, job_name, parse, read, run_key, runs_prefix},
    run::Record,
};

/// A job in the list of all jobs.
#[derive(Debug, Clone, Serialize)]
pub struct Listed {
    /// The name of the job.
    pub job: String,
    #[serde(flatten)]
    pub stored: Stored,
    /// The next scheduled time, if there is one. Unix time in seconds.
    pub next: Option<i64>,
    /// `None` if it has not run in the last 7 days.
    pub last_run: Option<Listing>,
}

/// A run in the history.
#[derive(Debug, Clone, Serialize)]
pub struct Listing {
    #[serde(flatten)]
    pub record: Record,
    /// Whether the run has not ended, but its process has lost its lease. Most likely, the process or its machine has crashed.
    pub is_lost: bool,
}

/// All jobs. [`statuses`](super::statuses) also returns their runners and missed times.
pub async fn list(client: &Client) -> Result<Vec<Listed>, CronError> {
    let mut jobs = Vec::new();
    for (job, entry) in entries(client).await? {
        jobs.push(Listed::read(client, job, &entry).await?);
    }
    Ok(jobs)
}

/// The runs of a job in the last 7 days, the oldest first.
pub async fn history(client: &Client, job: &str) -> Result<Vec<Listing>, CronError> {
    let mut runs = Vec::new();
    for kv in client.get(Get::prefix(runs_prefix(job))).await?.kvs {
        runs.push(Listing::read(client, &kv).await?);
    }
    if runs.is_empty() && read(client, job_key(job)).await?.is_none() {
        return Err(CronError::NoJob(job.to_owned()));
    }
    runs.sort_by_key(|run| run.record.scheduled);
    Ok(runs)
}

pub async fn entries(client: &Client) -> Result<Vec<(String, Entry)>, CronError> {
    read_entries(client, Get::prefix(JOBS)).await
}

/// Up to `limit` jobs whose names have this prefix, starting with the name `first`.
pub async fn entries_from(
    client: &Client,
    prefix: &str,
    first: &str,
    limit: usize,
) -> Result<Vec<(String, Entry)>, CronError> {
    let keys = KeyRange::between(job_key(first.max(prefix)), KeyRange::prefix(job_key(prefix)).range_end);
    read_entries(client, Get::new(keys).limit(limit as i64)).await
}

async fn read_entries(client: &Client, get: Get) -> Result<Vec<(String, Entry)>, CronError> {
    let named = |kv: &KeyValue| Ok((job_name(kv), parse(kv)?));
    client.get(get).await?.kvs.iter().map(named).collect()
}

impl Listed {
    pub(super) async fn read(client: &Client, job: String, entry: &Entry) -> Result<Listed, CronError> {
        let last_run = match read(client, run_key(&job, entry.stored.last)).await? {
            Some(kv) => Some(Listing::read(client, &kv).await?),
            None => None,
        };
        let next = entry.schedule().and_then(|schedule| schedule.next(local_ms() / 1000));
        Ok(Listed { job, stored: entry.stored.clone(), next, last_run })
    }
}

impl Listing {
    /// The run of a job before this one.
    #[doc(hidden)]
    pub async fn previous(&self, client: &Client, job: &str) -> Result<Option<Listing>, CronError> {
        let earlier = KeyRange::between(runs_prefix(job), run_key(job, self.record.scheduled));
        let last = Get::new(earlier).sort(SortTarget::Key, SortOrder::Descend).limit(1);
        let Some(kv) = client.get(last).await?.kvs.pop() else { return Ok(None) };
        Listing::read(client, &kv).await.map(Some)
    }

    async fn read(client: &Client, kv: &KeyValue) -> Result<Listing, CronError> {
        let record: Record = parse(kv)?;
        let is_lost =
            record.lost || record.running_session().is_some() && has_ended(client, &record.session).await?;
        Ok(Listing { record, is_lost })
    }
}
