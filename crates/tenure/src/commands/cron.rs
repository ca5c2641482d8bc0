//! `tenure cron`: runs and manages scheduled jobs that several machines share. [`tenure_agent::cron`] implements them.

mod run;

use anyhow::{Error, Result};
use tenure_agent::cron::{self, CronError, Gap, Listed, Status};
use tenure_client::Client;
use tenure_reports::jobs::{self, Entry, Job, Run};
use tenure_text::show::rough;

use crate::{
    child::Witness,
    cli::{self, Cron},
    exit::Failure,
    print::{self, Format, Out, date, shown},
};

pub async fn cron(client: &Client, witness: &Witness, command: Cron, out: &mut Out) -> Result<()> {
    match command {
        Cron::Run(args) => {
            witness.note_obstacles();
            run::run(&witness.client(client), witness, args).await
        }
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

async fn ls(client: &Client, out: &mut Out) -> Result<()> {
    let jobs = jobs::list(client).await.map_err(failure)?;
    match out.format() {
        Format::Table => {
            let seconds = |time: Option<i64>| time.map_or("-".to_owned(), |time| date(time * 1000));
            let row = |Job { status, missed_count, last_result, .. }: &Job| {
                let Listed { job, stored, next, last_run } = &status.listed;
                let last = last_run.as_ref();
                vec![
                    shown(job.as_bytes()),
                    shown(stored.every.as_bytes()),
                    shown(stored.zone.as_bytes()),
                    seconds(*next),
                    runners(status),
                    missed_count.to_string(),
                    seconds(last.map(|last| last.record.scheduled)),
                    last.map_or("-".to_owned(), |last| shown(last.record.host.as_bytes())),
                    last_result.as_ref().map_or("-".to_owned(), ToString::to_string),
                ]
            };
            let rows: Vec<_> = jobs.iter().map(row).collect();
            out.table(
                &["JOB", "SCHEDULE", "ZONE", "NEXT", "RUNNERS", "MISSED", "LAST", "HOST", "RESULT"],
                &rows,
            )?;
        }
        Format::Name => jobs.iter().try_for_each(|job| out.line(&shown(job.status.listed.job.as_bytes())))?,
        Format::Json | Format::Yaml => out.document(&jobs)?,
    }
    Ok(())
}

async fn history(client: &Client, name: &str, out: &mut Out) -> Result<()> {
    let runs = jobs::runs(client, name).await.map_err(failure)?;
    match out.format() {
        Format::Table => {
            // The runs are shown even if the job's own key is missing, or this user may not read it.
            let status = cron::status(client, name).await;
            let missed = status.as_ref().map_or(&[][..], |status| &status.missed);
            let row = |entry: &Entry| match entry {
                Entry::Run(run) => run_row(run),
                Entry::Missed(gap) => missed_row(gap),
            };
            let rows: Vec<_> = jobs::timeline(runs, missed).iter().map(row).collect();
            match status {
                Ok(status) if status.runners.as_ref().is_some_and(Vec::is_empty) => {
                    print::warn("nobody runs this job")
                }
                Ok(_) => {}
                Err(error) => print::warn(&format!("cannot show missed times: {error}")),
            }
            out.table(&["SCHEDULED", "HOST", "STARTED", "TOOK", "RESULT"], &rows)?;
        }
        Format::Name => {
            runs.iter().try_for_each(|run| out.line(&run.listing.record.scheduled.to_string()))?
        }
        Format::Json | Format::Yaml => out.document(&runs)?,
    }
    Ok(())
}

fn runners(status: &Status) -> String {
    match (status.runners.as_ref().map(Vec::len), status.differing_count) {
        (None, _) => "unknown".to_owned(),
        (Some(0), _) => "nobody".to_owned(),
        (Some(count), 0) => count.to_string(),
        (Some(count), differing) => format!("{count} ({differing} with a different schedule)"),
    }
}

fn run_row(run: &Run) -> Vec<String> {
    let record = &run.listing.record;
    vec![
        date(record.scheduled * 1000),
        shown(record.host.as_bytes()),
        date(record.started_at_unix_ms),
        run.took_ms.map_or("-".to_owned(), rough),
        run.result.to_string(),
    ]
}

fn missed_row(gap: &Gap) -> Vec<String> {
    let result = match gap.count {
        1 => "missed".to_owned(),
        count => format!("missed {count} times, until {}", date(gap.last * 1000)),
    };
    vec![date(gap.first * 1000), "-".to_owned(), "-".to_owned(), "-".to_owned(), result]
}
