//! `cron`: scheduled jobs, as in [`tenure_agent::cron`].

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Error, Result};
use tenure_agent::cron::{self, CronError, Job, Listed, Listing, Schedule};
use tenure_client::Client;

use super::{lease::rough, user_and_host, watch::Outages};
use crate::{
    child::{Child, Event, Leftovers, Signals},
    cli::{self, Cron},
    exit::{self, Failure},
    print::{self, Format, Out, date, shown},
};

pub async fn cron(client: &Client, command: Cron, out: &mut Out) -> Result<()> {
    match command {
        Cron::Run(args) => run(client, args).await,
        Cron::Ls(cli::CronLs { name: None }) => ls(client, out).await,
        Cron::Ls(cli::CronLs { name: Some(name) }) => history(client, &name, out).await,
        Cron::Rm(args) => Ok(cron::remove(client, &args.name).await.map_err(failure)?),
    }
}

/// With the exit code that belongs to it.
fn failure(error: CronError) -> Error {
    let text = error.to_string();
    match error {
        CronError::Client(error) => error.into(),
        CronError::Name { .. } => Failure::Usage(text).into(),
        CronError::NoJob(_) => Failure::NotFound(text).into(),
        other => other.into(),
    }
}

async fn run(client: &Client, args: cli::CronRun) -> Result<()> {
    let cli::CronRun { name, every, tz, missed, host, command } = args;
    let schedule = Schedule::parse(&every, &tz).map_err(|error| Failure::Usage(error.to_string()))?;
    let missed = match missed {
        cli::Missed::Run => cron::Missed::Run,
        cli::Missed::Skip => cron::Missed::Skip,
    };
    let mut signals = Signals::catch()?;
    let host = host.unwrap_or_else(user_and_host);
    let next = schedule.next(now_ms() / 1000).unwrap_or_default();
    let mut job = Job::open(client, &name, schedule, missed, &host).await.map_err(failure)?;
    print::note(&format!("{} runs next at {}", shown(name.as_bytes()), date(next * 1000)));
    let mut outages = Outages::new(job.outage(), "reconnected");
    loop {
        let run = tokio::select! {
            biased;
            () = outages.changed() => continue,
            _ = signals.next() => return Ok(()),
            run = job.next() => run.map_err(failure)?,
        };
        print::note(&format!(
            "running {}, scheduled for {}",
            shown(name.as_bytes()),
            date(run.scheduled() * 1000)
        ));
        let mut child = Child::options(&command, Leftovers::Kill)
            .env("TENURE_JOB", &name)
            .env("TENURE_SCHEDULED", run.scheduled().to_string())
            .start()
            .await?;
        let mut is_stopping = false;
        let code = loop {
            match child.next(&mut signals).await {
                Event::Signal(_) => is_stopping = true,
                Event::Leftovers => {}
                Event::Ended(status) => break exit::code_of_status(status).into(),
            }
        };
        print::note(&format!("{} ended with exit code {code}", shown(name.as_bytes())));
        tokio::select! {
            done = run.end(code) => done.map_err(failure)?,
            // The server does not answer.
            _ = signals.next() => is_stopping = true,
        }
        if is_stopping {
            return Ok(());
        }
    }
}

async fn ls(client: &Client, out: &mut Out) -> Result<()> {
    let jobs = cron::list(client).await.map_err(failure)?;
    match out.format() {
        Format::Table => {
            let seconds = |time: Option<i64>| time.map_or("-".to_owned(), |time| date(time * 1000));
            let row = |Listed { job, stored, next, last_run }: &Listed| {
                let last = last_run.as_ref();
                vec![
                    shown(job.as_bytes()),
                    shown(stored.every.as_bytes()),
                    shown(stored.zone.as_bytes()),
                    seconds(*next),
                    seconds(last.map(|last| last.record.scheduled)),
                    last.map_or("-".to_owned(), |last| shown(last.record.host.as_bytes())),
                    last.map_or("-".to_owned(), result),
                ]
            };
            let rows: Vec<_> = jobs.iter().map(row).collect();
            out.table(&["JOB", "SCHEDULE", "ZONE", "NEXT", "LAST", "HOST", "RESULT"], &rows)?;
        }
        Format::Name => jobs.iter().try_for_each(|job| out.line(&shown(job.job.as_bytes())))?,
        Format::Json | Format::Yaml => out.document(&jobs)?,
    }
    Ok(())
}

async fn history(client: &Client, name: &str, out: &mut Out) -> Result<()> {
    let runs = cron::history(client, name).await.map_err(failure)?;
    match out.format() {
        Format::Table => {
            let row = |run: &Listing| {
                let record = &run.record;
                let host = shown(record.host.as_bytes());
                vec![
                    date(record.scheduled * 1000),
                    host,
                    date(record.started_at_unix_ms),
                    took(run),
                    result(run),
                ]
            };
            let rows: Vec<_> = runs.iter().map(row).collect();
            out.table(&["SCHEDULED", "HOST", "STARTED", "TOOK", "RESULT"], &rows)?;
        }
        Format::Name => runs.iter().try_for_each(|run| out.line(&run.record.scheduled.to_string()))?,
        Format::Json | Format::Yaml => out.document(&runs)?,
    }
    Ok(())
}

fn result(run: &Listing) -> String {
    match run.record.exit_code {
        Some(code) => format!("exit code {code}"),
        None if run.is_lost => "lost contact".to_owned(),
        None => "running".to_owned(),
    }
}

fn took(run: &Listing) -> String {
    let end = match run.record.ended_at_unix_ms {
        Some(end) => end,
        None if run.is_lost => return "-".to_owned(),
        None => now_ms(),
    };
    rough((end - run.record.started_at_unix_ms).max(0).unsigned_abs())
}

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64)
}
