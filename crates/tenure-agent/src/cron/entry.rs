//! The *entry* of a scheduled job, stored in `/cron-jobs/<job>`: its schedule, its last run, and its *runners*, the processes that
//! compete for its runs.
//!
//! Runners have no keys of their own. Users of a job may write only this key and those of runs, and older programs take every key below
//! `/cron/<job>/` for a run. These programs also drop all fields but those of [`Stored`], so runners add them again.

use std::{collections::HashSet, ops::RangeInclusive};

use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use tenure_client::{
    Client, ClientError, LeaseId,
    leases::{Lease, ListRequest},
};

use super::{HISTORY_S, LATE_S_MAX, clock::SKEW_S_MAX, schedule::Schedule};

/// The schedule of a job and the time of its last run, as the cluster stores them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Stored {
    /// The cron expression, such as `0 3 * * *`.
    pub every: String,
    /// The time zone of the schedule, such as `Europe/Berlin`.
    pub zone: String,
    /// The last scheduled time for which it has run, or the time when it was created. Unix time in seconds.
    pub last: i64,
}

/// A process that takes part in a job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Runner {
    /// The name that the process passed to [`Job::open`](super::Job::open).
    pub host: String,
    /// The schedule that it was started with.
    pub every: String,
    /// The time zone of its schedule.
    pub zone: String,
    /// Its lease.
    pub(super) session: String,
    /// The revision at its start, which orders runners without their clocks.
    pub(super) revision: i64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    #[serde(flatten)]
    pub stored: Stored,
    /// The schedule applies after this time.
    since: Option<i64>,
    /// Some of them may have exited. Empty if an older program has written the entry.
    #[serde(default)]
    pub runners: Vec<Runner>,
    /// The lease of the last run. Older programs drop it. Their leases are not used, because another user may have granted them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,
    /// The times of the runs that had not ended when the last one started, and of the one that had ended last. Older programs drop them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_runs: Vec<i64>,
}

impl Entry {
    pub fn new(schedule: &Schedule, now: i64) -> Entry {
        let stored = Stored { every: schedule.every(), zone: schedule.zone(), last: now };
        Entry { stored, since: Some(now), runners: Vec::new(), history: None, earlier_runs: Vec::new() }
    }

    /// `None` if it is invalid, or if this machine does not know its zone.
    pub fn schedule(&self) -> Option<Schedule> {
        Schedule::read(&self.stored.every, &self.stored.zone).ok()
    }

    pub fn has(&self, schedule: &Schedule) -> bool {
        schedule.is(&self.stored.every, &self.stored.zone)
    }

    pub fn since(&self) -> i64 {
        self.since.unwrap_or(self.stored.last)
    }

    /// The latest time that the clock of a runner has shown.
    pub fn reached(&self) -> i64 {
        self.stored.last.max(self.since())
    }

    /// What time it can be, if the clocks of the writers were right and no time has been missed since.
    pub fn expected_now(&self) -> RangeInclusive<i64> {
        let next = self.schedule().and_then(|schedule| schedule.next(self.reached()));
        self.reached().saturating_sub(SKEW_S_MAX)..=next.map_or(i64::MAX, |next| next + LATE_S_MAX)
    }

    /// Moves the start of the schedule back if a wrong clock has put it in the future.
    pub fn correct_since(&mut self, now: i64) {
        if self.since() > now {
            self.since = Some(now - LATE_S_MAX);
        }
    }

    /// Like [`Entry::reached`], but ignores a last run in the future. Then only the keys of runs show which times have run.
    pub fn reached_before(&self, now: i64) -> i64 {
        if self.stored.last > now { self.since().max(now - HISTORY_S) } else { self.reached() }
    }

    /// Lists a runner. Its schedule applies from now on, unless a runner with another one has started later.
    pub fn join(&mut self, runner: &Runner, schedule: &Schedule, now: i64) {
        self.since = Some(self.since());
        if !self.runners.contains(runner) {
            self.runners.push(runner.clone());
        }
        let is_later = |other: &Runner| (other.revision, &other.session) > (runner.revision, &runner.session);
        if !self.has(schedule) && !self.differing(schedule).any(is_later) {
            self.stored.every = schedule.every();
            self.stored.zone = schedule.zone();
            self.since = Some(now);
        }
    }

    /// The runners that have another schedule than this one.
    pub fn differing(&self, schedule: &Schedule) -> impl Iterator<Item = &Runner> {
        self.runners.iter().filter(|runner| !schedule.is(&runner.every, &runner.zone))
    }
}

/// The sessions of those runners that have exited, or lost contact with the cluster.
pub async fn ended_sessions(client: &Client, runners: &[Runner]) -> Result<HashSet<String>, ClientError> {
    let ended = try_join_all(runners.iter().map(|runner| has_ended(client, &runner.session))).await?;
    let runners = runners.iter().zip(ended).filter(|(_, has_ended)| *has_ended);
    Ok(runners.map(|(runner, _)| runner.session.clone()).collect())
}

/// A text that is not the ID of a lease counts as ended.
pub async fn has_ended(client: &Client, session: &str) -> Result<bool, ClientError> {
    let Ok(id) = session.parse() else { return Ok(true) };
    match client.time_to_live(id, false).await {
        Ok(_) => Ok(false),
        Err(ClientError::LeaseNotFound { .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Like [`has_ended`], but also if another user has taken the ID since.
pub async fn has_ever_ended(client: &Client, session: &str) -> Result<bool, ClientError> {
    let Ok(id) = session.parse() else { return Ok(true) };
    match first_end(client, id).await {
        Ok(Some(_)) => Ok(true),
        Err(error) if !error.needs_upgrade() => Err(error),
        _ => has_ended(client, session).await,
    }
}

/// The oldest ended lease with this ID. A session has a random ID, so later ones belong to others.
pub async fn first_end(client: &Client, session: LeaseId) -> Result<Option<Lease>, ClientError> {
    let request = ListRequest { ids: vec![session.0], ended: true, ..ListRequest::default() };
    Ok(client.lease_pages(request).collect().await?.pop())
}
