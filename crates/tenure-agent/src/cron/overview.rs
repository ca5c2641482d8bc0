//! Reads the current state of many jobs with few requests, for the report of problems. Unlike a `Status`, it has no history.

use std::{collections::HashSet, iter};

use tenure_client::{
    Client, ClientError, Get, LeaseId,
    leases::{LEASES_PER_REQUEST_MAX, ListRequest},
};

use super::{
    entry::Entry,
    error::CronError,
    keys::{JOBS, job_name, parse},
    listing::Listing,
    recent::{RecentRuns, last_result},
    run::Record,
    status::{due_times, gaps},
};

/// Limits the work for a job that has not run for a long time.
const MISSED_COUNT_MAX: usize = 1000;

/// The current state of a job.
pub struct Overview {
    pub job: String,
    entry: Entry,
    /// Its recent runs. `lost` is also set if no runner has recorded it yet.
    runs: Vec<Record>,
    /// All its runners have exited. Older programs do not list themselves, so this is false for their jobs.
    pub is_abandoned: bool,
}

#[derive(Default)]
pub struct Overviews {
    pub jobs: Vec<Overview>,
    /// The jobs whose entries cannot be parsed.
    pub damaged: Vec<(String, CronError)>,
    pub has_more: bool,
}

/// Reads the first `limit` jobs.
pub async fn read(client: &Client, limit: usize) -> Result<Overviews, ClientError> {
    let listed = client.get(Get::prefix(JOBS).limit(limit as i64)).await?;
    let mut all = Overviews { has_more: listed.more, ..Overviews::default() };
    for kv in &listed.kvs {
        let job = job_name(kv);
        match parse(kv) {
            Ok(entry) => all.jobs.push(Overview { job, entry, runs: Vec::new(), is_abandoned: false }),
            Err(error) => all.damaged.push((job, error)),
        }
    }
    let entries: Vec<_> = all.jobs.iter().map(|one| (one.job.as_str(), &one.entry)).collect();
    let recent = RecentRuns::read(client, &entries).await?;
    for one in &mut all.jobs {
        one.runs = recent.of(&one.job, &one.entry).into_iter().map(|(_, run)| run).collect();
    }
    let sessions = all.jobs.iter().flat_map(Overview::sessions).collect();
    let live = live_leases(client, sessions).await?;
    for one in &mut all.jobs {
        one.is_abandoned = !one.entry.runners.is_empty() && !one.sessions().any(|id| live.contains(&id));
        for run in &mut one.runs {
            run.lost |= run.running_session().is_some_and(|id| !live.contains(&id));
        }
    }
    Ok(all)
}

/// Those of these leases that have not ended.
async fn live_leases(client: &Client, ids: HashSet<LeaseId>) -> Result<HashSet<LeaseId>, ClientError> {
    let numbers: Vec<_> = ids.iter().map(|id| id.0).collect();
    let mut live = HashSet::new();
    for numbers in numbers.chunks(LEASES_PER_REQUEST_MAX) {
        let request = ListRequest { ids: numbers.to_vec(), ..ListRequest::default() };
        match client.lease_pages(request).collect().await {
            Err(error) if error.needs_upgrade() => {
                return Ok(client.leases().await?.into_iter().filter(|id| ids.contains(id)).collect());
            }
            leases => live.extend(leases?.iter().map(|lease| LeaseId(lease.id))),
        }
    }
    Ok(live)
}

impl Overview {
    pub fn running(&self) -> impl Iterator<Item = &Record> {
        self.runs.iter().filter(|run| run.is_running())
    }

    /// The run that has ended last.
    pub async fn last_result(&self, client: &Client) -> Result<Option<Listing>, CronError> {
        let listing = |run: &Record| Listing { record: run.clone(), is_lost: run.lost };
        match (last_result(&self.runs), self.running().next()) {
            // Older programs name no earlier runs in the entry.
            (None, Some(running)) => listing(running).previous(client, &self.job).await,
            (last, _) => Ok(last.map(listing)),
        }
    }

    /// The scheduled times after this one. Unix times in seconds.
    pub fn times_after(&self, time: i64) -> impl Iterator<Item = i64> {
        let schedule = self.entry.schedule();
        iter::successors(Some(time), move |time| schedule.as_ref()?.next(*time)).skip(1)
    }

    /// How many times have been missed since the last run, up to 1,000.
    pub async fn missed_count(&self, client: &Client, now: i64) -> Result<usize, CronError> {
        let times = due_times(&self.entry, self.entry.reached(), now, MISSED_COUNT_MAX);
        // Scripts record runs without changing the entry.
        let last_gap = gaps(client, &self.job, &times).await?.pop();
        Ok(last_gap.filter(|gap| Some(&gap.last) == times.last()).map_or(0, |gap| gap.count))
    }

    fn sessions(&self) -> impl Iterator<Item = LeaseId> {
        let of_runners = self.entry.runners.iter().map(|runner| &runner.session);
        of_runners.chain(self.runs.iter().map(|run| &run.session)).filter_map(|id| id.parse().ok())
    }
}
