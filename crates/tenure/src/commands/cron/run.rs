//! `tenure cron run`: runs a user's command on a schedule. If several machines run the same job, only one of them starts each run.

use std::{ffi::OsString, pin::pin};

use anyhow::Result;
use tenure_agent::cron::{Job, JobNotice, Missed, Run, Schedule};
use tenure_client::Client;
use tokio::{
    sync::broadcast::{Receiver, error::RecvError},
    time::timeout,
};

use super::failure;
use crate::{
    child::{Child, Leftovers, Signals},
    cli,
    commands::{CLEANUP_TIMEOUT, user_and_host, watch::Outages},
    exit::{self, Failure},
    hint,
    print::{self, date, shown},
};

/// The exit code for a command that cannot be started, as in a shell.
const CANNOT_EXECUTE: i32 = 126;

pub async fn run(client: &Client, args: cli::CronRun) -> Result<()> {
    let cli::CronRun { name, every, tz, missed, host, command } = args;
    let schedule = Schedule::parse(&every, &tz).map_err(|error| Failure::Usage(error.to_string()))?;
    let missed = match missed {
        cli::Missed::Run => Missed::Run,
        cli::Missed::Skip => Missed::Skip,
    };
    let mut signals = Signals::catch()?;
    if let Some(warning) = schedule.warning() {
        print::warn(&format!("warning: {warning}"));
    }
    let host = host.unwrap_or_else(user_and_host);
    let mut job = tokio::select! {
        job = Job::open(client, &name, schedule, missed, &host) => job.map_err(failure)?,
        _ = signals.next() => return Ok(()),
    };
    if let Some(next) = job.next_time() {
        print::note(&format!("{} runs next at {}", shown(name.as_bytes()), date(next * 1000)));
    }
    tokio::spawn(report(shown(name.as_bytes()), Outages::new(job.outage(), "reconnected"), job.notices()));

    let mut runner = Runner { name, command, signals, is_stopping: false };
    while !runner.is_stopping {
        let run = tokio::select! {
            biased;
            _ = runner.signals.next() => break,
            run = job.next() => run.map_err(failure)?,
        };
        let mut performed = pin!(runner.perform(run));
        tokio::select! {
            done = &mut performed => done?,
            removed = job.maintain() => return performed.await.and(Err(failure(removed))),
        }
    }
    // Otherwise, its lease expires.
    let _ = timeout(CLEANUP_TIMEOUT, job.close()).await;
    Ok(())
}

async fn report(name: String, mut outages: Outages, mut notices: Receiver<JobNotice>) {
    loop {
        tokio::select! {
            () = outages.changed() => {}
            notice = notices.recv() => match notice {
                Ok(notice @ JobNotice::Accepted) => print::note(&format!("{name}: {notice}")),
                Ok(notice) => hint::warn(&format!("{name}: {notice}")),
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            },
        }
    }
}

struct Runner {
    name: String,
    command: Vec<OsString>,
    signals: Signals,
    is_stopping: bool,
}

impl Runner {
    async fn perform(&mut self, run: Run) -> Result<()> {
        let name = shown(self.name.as_bytes());
        print::note(&format!("running {name}, scheduled for {}", date(run.scheduled() * 1000)));
        let code = self.execute(run.scheduled()).await.unwrap_or_else(|error| {
            print::warn(&format!("{name}: {error:#}"));
            CANNOT_EXECUTE
        });
        print::note(&format!("{name} ended with exit code {code}"));

        let mut recorded = pin!(run.end(code));
        if !self.is_stopping {
            tokio::select! {
                done = &mut recorded => return done.map_err(failure),
                _ = self.signals.next() => self.is_stopping = true,
            }
        }
        if timeout(CLEANUP_TIMEOUT, recorded).await.is_err() {
            print::warn(&format!("{name}: exiting although the end of the run is not recorded"));
        }
        Ok(())
    }

    /// Returns the exit code of the command.
    async fn execute(&mut self, scheduled: i64) -> Result<i32> {
        let child = Child::options(&self.command, Leftovers::Kill)
            .env("TENURE_JOB", &self.name)
            .env("TENURE_SCHEDULED", scheduled.to_string())
            .start()
            .await?;
        let (status, stop) = child.wait_or_stop(&mut self.signals).await;
        self.is_stopping = stop.is_some();
        Ok(exit::code_of_status(status).into())
    }
}
