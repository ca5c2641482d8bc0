//! The background workers of the demo: two locks, an election, a tree of leases and a scheduled job.

use std::{collections::VecDeque, ops::Range, time::Duration};

use anyhow::{Result, ensure};
use tenure_agent::cron::{Job, Missed, Schedule, Stored};
use tenure_client::{
    Get, LeaseId, LockRequest,
    leases::{KeyValue, NewLease},
};

use super::{
    keys, pause,
    program::{Crash, ProgramRun, Programs},
};

const BILLING: &str = "locks/billing";
const INDEX: &str = "locks/search-index";
const MAILER: &str = "leaders/mailer";

const JOB: &str = "sync-inventory";
const EVERY: &str = "*/10 * * * * *";

/// How many children the importer's lease has at a time.
const BATCH_COUNT: usize = 3;

pub fn start(programs: &mut Programs) -> Result<()> {
    for name in ["billing@node-1", "billing@node-2", "billing@node-3", "billing@node-4"] {
        programs.start(name, async move |program_run| {
            take_turns(program_run, name, BILLING, "", 4.0..9.0).await
        })?;
    }
    for (name, node) in
        [("mailer@node-1", "node-1"), ("mailer@node-2", "node-2"), ("mailer@node-3", "node-3")]
    {
        programs.start(name, async move |program_run| {
            take_turns(program_run, name, MAILER, node, 40.0..90.0).await
        })?;
    }
    programs.start("indexer@node-3", async |program_run| {
        crash_with_the_lock(program_run, "indexer@node-3").await
    })?;
    programs.start("indexer@node-2", async |program_run| {
        // The one that crashes gets the lock first.
        pause(0.4..0.5).await;
        take_turns(program_run, "indexer@node-2", INDEX, "", 8.0..14.0).await
    })?;
    programs.start("importer@node-1", async |program_run| import(program_run, "importer@node-1").await)?;
    for name in ["inventory@node-1", "inventory@node-2"] {
        programs.start(name, async move |program_run| run_job(program_run, name).await)?;
    }
    Ok(())
}

/// Holds a lock for some seconds, and queues again. A lock with a value is an election.
async fn take_turns(
    program_run: ProgramRun,
    holder: &str,
    lock: &'static str,
    value: &'static str,
    seconds: Range<f64>,
) -> Result<Crash> {
    let session = program_run.client.session(holder).ttl(Duration::from_secs(30)).open().await?;
    loop {
        work(session.lock(lock).value(value), seconds.clone()).await?;
        pause(0.5..2.0).await;
    }
}

async fn work(lock: LockRequest, seconds: Range<f64>) -> Result<()> {
    Ok(lock.run(async |_| pause(seconds).await).await?)
}

async fn crash_with_the_lock(program_run: ProgramRun, holder: &str) -> Result<Crash> {
    let ttl = Duration::from_secs(if program_run.is_first { 3 } else { 5 });
    let session = program_run.client.session(holder).ttl(ttl).open().await?;
    if !program_run.is_first {
        work(session.lock(INDEX), 4.0..8.0).await?;
    }
    let _lock = session.lock(INDEX).acquire().await?;
    pause(if program_run.is_first { 1.2..1.4 } else { 3.0..6.0 }).await;
    Ok(Crash { downtime: Duration::from_secs(25) })
}

/// Each batch has a lease that needs no renewals, and ends with that of the importer.
async fn import(ProgramRun { client, .. }: ProgramRun, holder: &str) -> Result<Crash> {
    let session = client.session(holder).ttl(Duration::from_secs(30)).open().await?;
    let mut batches = VecDeque::<LeaseId>::new();
    let mut number = 0_u64;
    loop {
        number += 1;
        let progress = KeyValue {
            key: format!("{}imports/{}/batch-{number}", keys::PREFIX, session.id()).into(),
            value: format!(r#"{{"file":"catalog.csv","first_row":{},"rows":500}}"#, number * 500 - 499)
                .into(),
        };
        let holder = format!("{holder}/batch-{number}");
        let batch = NewLease { parent: session.id().0, holder, keys: vec![progress], ..NewLease::default() };
        batches.push_back(client.grant_lease(batch).await?.id);
        if batches.len() == BATCH_COUNT {
            pause(10.0..25.0).await;
            client.revoke_all(batches.pop_front().as_slice(), "the batch is imported").await?;
        }
    }
}

async fn run_job(ProgramRun { client, .. }: ProgramRun, host: &str) -> Result<Crash> {
    let schedule = Schedule::parse(EVERY, "UTC")?;
    // A runner replaces the schedule of its job.
    if let Some(found) = client.get(Get::key(format!("/cron-jobs/{JOB}"))).await?.kvs.pop() {
        let is_own =
            serde_json::from_slice(&found.value).is_ok_and(|job: Stored| job.every == schedule.every());
        ensure!(is_own, "the job {JOB} belongs to another program");
    }
    let mut job = Job::open(&client, JOB, schedule, Missed::Skip, host).await?;
    loop {
        let run = job.next().await?;
        pause(0.4..3.0).await;
        run.end(i32::from(rand::random_ratio(1, 5))).await?;
    }
}
