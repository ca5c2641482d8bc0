//! Reports which processes run a job, and which runs were missed. Missed runs are not stored, because often no process could have
//! written them. They are computed as the scheduled times that have no run.

use std::{collections::HashSet, iter};

use serde::Serialize;
use tenure_client::{Client, Get, KeyRange};

use super::{
    HISTORY_S, LATE_S_MAX,
    clock::local_ms,
    entry::{Entry, Runner, Stored, ended_sessions, has_ended},
    error::CronError,
    keys::{job_key, parse, read, run_key, runs_prefix},
    listing::{Listed, Listing, entries, entries_from},
};

/// Limits the work for one job. It covers the whole history of a job that runs every minute.
const TIME_COUNT_MAX: usize = 7 * 24 * 60;

/// A job with its runners and missed times.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Status {
    #[serde(flatten)]
    pub listed: Listed,
    /// Empty if nobody runs the job. `None` if that is unknown, because older programs are visible only by their runs.
    pub runners: Option<Vec<Runner>>,
    /// How many of the runners have another schedule than the job.
    pub differing_count: usize,
    /// The times of the current schedule without a run, in the last 7 days or since the last run. Only the last 10,080 times are checked.
    /// The oldest come first.
    pub missed: Vec<Gap>,
    /// The schedule in English words. `None` if it is invalid.
    pub description: Option<String>,
}

/// Successive scheduled times without a run. Unix times in seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Gap {
    pub first: i64,
    pub last: i64,
    pub count: usize,
}

/// The status of one job.
pub async fn status(client: &Client, job: &str) -> Result<Status, CronError> {
    let kv = read(client, job_key(job)).await?.ok_or_else(|| CronError::NoJob(job.to_owned()))?;
    Status::read(client, job.to_owned(), parse(&kv)?).await
}

/// The status of each job.
pub async fn statuses(client: &Client) -> Result<Vec<Status>, CronError> {
    let mut jobs = Vec::new();
    for (job, entry) in entries(client).await? {
        jobs.push(Status::read(client, job, entry).await?);
    }
    Ok(jobs)
}

/// The status of up to `limit` jobs whose names have this prefix, starting with the name `first`. Also returns the next name.
pub async fn status_page(
    client: &Client,
    prefix: &str,
    first: &str,
    limit: usize,
) -> Result<(Vec<Status>, Option<String>), CronError> {
    let mut entries = entries_from(client, prefix, first, limit + 1).await?.into_iter();
    let mut jobs = Vec::new();
    for (job, entry) in entries.by_ref().take(limit) {
        jobs.push(Status::read(client, job, entry).await?);
    }
    Ok((jobs, entries.next().map(|(job, _)| job)))
}

impl Status {
    async fn read(client: &Client, job: String, mut entry: Entry) -> Result<Status, CronError> {
        let missed = gaps(client, &job, &past_times(&entry, local_ms() / 1000)).await?;
        let listed = Listed::read(client, job, &entry).await?;
        let is_overdue = missed.last().is_some_and(|gap| gap.last > entry.stored.last);
        let is_known = !entry.runners.is_empty() || is_overdue;

        let ended = ended_sessions(client, &entry.runners).await?;
        entry.runners.retain(|runner| !ended.contains(&runner.session));
        if let Some(Listing { record, .. }) = &listed.last_run
            && entry.runners.iter().all(|runner| runner.session != record.session)
            && !has_ended(client, &record.session).await?
        {
            // An older program, which does not list itself.
            let Stored { every, zone, .. } = entry.stored.clone();
            let host = record.host.clone();
            let session = record.session.clone();
            entry.runners.push(Runner { host, every, zone, session, revision: 0 });
        }
        let differing_count = entry.schedule().map_or(0, |schedule| entry.differing(&schedule).count());
        let description = entry.schedule().map(|schedule| schedule.description());
        let runners = Some(entry.runners).filter(|runners| is_known || !runners.is_empty());
        Ok(Status { listed, runners, differing_count, missed, description })
    }
}

/// The times that should have the key of a run by now, the oldest first.
fn past_times(entry: &Entry, now: i64) -> Vec<i64> {
    let after = entry.since().max(entry.stored.last.min(now - HISTORY_S));
    due_times(entry, after, now, TIME_COUNT_MAX)
}

/// The last times since `after` for which it is too late to start a run, the oldest first.
pub fn due_times(entry: &Entry, after: i64, now: i64, count_max: usize) -> Vec<i64> {
    let Some(schedule) = entry.schedule() else { return Vec::new() };
    let latest = schedule.last(now);
    let can_still_run = latest.is_some_and(|time| now - time <= LATE_S_MAX);
    let times = iter::successors(latest, |time| schedule.last(time - 1)).skip(can_still_run.into());
    let mut times: Vec<_> = times.take_while(|time| *time > after).take(count_max).collect();
    times.reverse();
    times
}

pub async fn gaps(client: &Client, job: &str, times: &[i64]) -> Result<Vec<Gap>, CronError> {
    let Some(first_key) = times.iter().map(|time| run_key(job, *time)).min() else { return Ok(Vec::new()) };
    let range = KeyRange::between(first_key, KeyRange::prefix(runs_prefix(job)).range_end);
    let runs = client.get(Get::new(range).keys_only()).await?.kvs;
    let keys: HashSet<_> = runs.iter().map(|kv| &kv.key[..]).collect();
    let gaps = times.split(|time| keys.contains(run_key(job, *time).as_bytes()));
    Ok(gaps
        .filter_map(|gap| Some(Gap { first: *gap.first()?, last: *gap.last()?, count: gap.len() }))
        .collect())
}
