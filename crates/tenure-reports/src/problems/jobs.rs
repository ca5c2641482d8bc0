//! Finds scheduled jobs that have failed, hang, or do not run.

use tenure_agent::cron::{
    CronError, Record, local_ms,
    overview::{self, Overview},
};
use tenure_client::{Client, ClientError};
use tenure_text::show::date;

use super::{
    problem::{Detail, Problem},
    report::Findings,
    unchecked::Obstacle,
};
use crate::jobs::Outcome;

const JOB_COUNT_MAX: usize = 10_000;

/// A run gets this time to stop after its time limit. No shorter run counts as hung.
const HUNG_AFTER_MS: i64 = 60_000;

pub async fn check(client: &Client) -> Result<Findings, ClientError> {
    // Taken first, so that a slow read does not look like a missed time.
    let now_ms = local_ms();
    let mut all = overview::read(client, JOB_COUNT_MAX).await?;
    let mut problems = Vec::new();
    for job in all.jobs {
        match problem(client, &job, now_ms).await {
            Ok(detail) => problems.extend(detail.map(|detail| Problem::new(&job.job, detail))),
            Err(CronError::Client(error)) => return Err(error),
            Err(error) => all.damaged.push((job.job, error)),
        }
        // Schedules take time to evaluate, and the agent's only thread also renews leases.
        tokio::task::yield_now().await;
    }
    for (job, error) in all.damaged {
        problems.push(Problem::new(job, Detail::JobUnreadable { error: error.to_string() }));
    }
    Ok(Findings::new(problems, all.has_more.then_some(Obstacle::Truncated { checked: JOB_COUNT_MAX })))
}

/// The worst problem of a job. The others often follow from it.
async fn problem(client: &Client, job: &Overview, now_ms: i64) -> Result<Option<Detail>, CronError> {
    let now = now_ms / 1000;
    if job.is_abandoned && job.times_after(now).next().is_some() {
        return Ok(Some(Detail::JobWithoutRunner));
    }
    if let Some(run) = job.running().find(|run| is_hung(job, run, now_ms)) {
        return Ok(Some(Detail::JobHung { at: date(run.started_at_unix_ms) }));
    }
    if let Some(result) = job.last_result(client).await?.as_ref().map(Outcome::of).filter(Outcome::is_failure)
    {
        return Ok(Some(Detail::JobFailed { result }));
    }
    let count = job.missed_count(client, now).await?;
    Ok((count > 0).then_some(Detail::JobMissed { count }))
}

/// Without a time limit, a run may last until the second scheduled time after its start.
fn is_hung(job: &Overview, run: &Record, now_ms: i64) -> bool {
    let limit_ms = run.started_at_unix_ms.saturating_add_unsigned(run.timeout_ms.unwrap_or(0));
    let second_time = || job.times_after(run.started_at_unix_ms / 1000).nth(1);
    now_ms.saturating_sub(limit_ms) > HUNG_AFTER_MS
        && (run.timeout_ms.is_some() || second_time().is_some_and(|time| time * 1000 < now_ms))
}
