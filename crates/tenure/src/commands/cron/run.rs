//! `tenure cron run`: runs a user's command on a schedule. If several machines run the same job, only one of them starts each run.

use std::{ffi::OsString, pin::pin, time::Duration};

use anyhow::Result;
use tenure_agent::cron::{CronError, Job, JobNotice, Missed, Run, Schedule, Stop};
use tenure_client::{Client, Session};
use tokio::{
    sync::broadcast::{Receiver, error::RecvError},
    time::{Instant, sleep, timeout},
};

use super::failure;
use crate::{
    child::{Child, LEFTOVERS_MAX, Leftovers, Signals, Witness},
    cli,
    commands::{CLEANUP_TIMEOUT, user_and_host, watch::Outages},
    exit::{self, Failure},
    print::{self, date, shown},
    problem::Problem,
};

/// The exit code for a command that cannot be started, as in a shell.
const CANNOT_EXECUTE: i32 = 126;

/// The pause between two attempts to reach the cluster at the start.
const START_PAUSE: Duration = Duration::from_secs(1);

pub async fn run(client: &Client, witness: &Witness, args: cli::CronRun) -> Result<()> {
    let cli::CronRun { name, every, tz, missed, timeout: time_limit, no_overlap, host, command } = args;
    let schedule = Schedule::parse(&every, &tz).map_err(|error| Failure::Usage(error.to_string()))?;
    let missed = match missed {
        cli::Missed::Run => Missed::Run,
        cli::Missed::Skip => Missed::Skip,
    };
    let mut signals = Signals::catch()?;
    let in_words = format!("{} ({})", schedule.description(), schedule.zone());
    let host = host.unwrap_or_else(user_and_host);
    let mut job = tokio::select! {
        job = open(client, &name, &schedule, missed, &host) => job.map_err(failure)?,
        _ = signals.next() => return Ok(()),
    };
    if let Some(time_limit) = time_limit {
        job = job.timeout(time_limit);
    }
    if no_overlap {
        job = job.no_overlap();
    }
    print::note(&format!("{} runs {in_words}", shown(name.as_bytes())));
    if let Some(next) = job.next_time() {
        print::note(&format!("{} runs next at {}", shown(name.as_bytes()), date(next * 1000)));
    }
    tokio::spawn(report(shown(name.as_bytes()), Outages::new(job.outage(), "reconnected"), job.notices()));

    let mut runner = Runner { name, command, witness, signals, is_stopping: false };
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

/// Waits for the cluster, because this machine may have booted first. Other errors are mistakes in the setup.
async fn open(
    client: &Client,
    name: &str,
    schedule: &Schedule,
    missed: Missed,
    host: &str,
) -> Result<Job, CronError> {
    let mut unreachable = Problem::new("connected");
    loop {
        match Job::open(client, name, schedule.clone(), missed, host).await {
            Err(CronError::Client(error)) if error.is_transient() => {
                unreachable.set(Some(format!("waiting for the cluster ({error})")));
            }
            opened => return opened.inspect(|_| unreachable.set(None)),
        }
        sleep(START_PAUSE).await;
    }
}

async fn report(name: String, mut outages: Outages, mut notices: Receiver<JobNotice>) {
    loop {
        tokio::select! {
            () = outages.changed() => {}
            notice = notices.recv() => match notice {
                Ok(notice @ (JobNotice::Accepted | JobNotice::Skipped { .. })) => {
                    print::note(&format!("{name}: {notice}"));
                }
                Ok(notice) => print::warn(&format!("{name}: {notice}")),
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            },
        }
    }
}

struct Runner<'a> {
    name: String,
    command: Vec<OsString>,
    witness: &'a Witness,
    signals: Signals,
    is_stopping: bool,
}

/// How the command of a run has ended.
enum End {
    Exited(i32),
    Stopped(Stop),
}

impl Runner<'_> {
    async fn perform(&mut self, run: Run) -> Result<()> {
        let name = shown(self.name.as_bytes());
        print::note(&format!("running {name}, scheduled for {}", date(run.scheduled() * 1000)));
        let end = self.execute(&run).await.unwrap_or_else(|error| {
            print::warn(&format!("{name}: {error:#}"));
            End::Exited(CANNOT_EXECUTE)
        });
        match end {
            End::Exited(code) => print::note(&format!("{name} ended with exit code {code}")),
            End::Stopped(Stop::TimedOut) => print::warn(&format!("{name} timed out, and was stopped")),
            End::Stopped(_) => {
                print::warn(&format!("{name} was stopped, because its lease could not be renewed"))
            }
        }

        let mut recorded = pin!(async {
            match end {
                End::Exited(code) => run.end(code).await,
                End::Stopped(why) => run.end_stopped(why).await,
            }
        });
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

    async fn execute(&mut self, run: &Run) -> Result<End> {
        let mut options = Child::options(&self.command, Leftovers::Kill)
            .witness(self.witness)
            .env("TENURE_JOB", &self.name)
            .env("TENURE_SCHEDULED", run.scheduled().to_string());
        if let Some(time_left) = time_until_kill(run) {
            options = options.deadline(time_left);
        }
        let mut child = options.start().await?;
        let mut stop = None;
        let (status, signal) = loop {
            tokio::select! {
                biased;
                why = run.must_stop(), if stop.is_none() => {
                    stop = Some(why);
                    child.terminate();
                }
                ended = child.wait_or_stop(&mut self.signals) => break ended,
            }
        };
        self.is_stopping = signal.is_some();
        Ok(stop.map_or(End::Exited(exit::code_of_status(status).into()), End::Stopped))
    }
}

/// A command that ignores SIGTERM is killed some time after its limit, or before another run can start. `None` if it has no such limits.
fn time_until_kill(run: &Run) -> Option<impl Fn() -> Duration + use<>> {
    let kill_at = run.time_left().map(|left| Instant::now() + left + LEFTOVERS_MAX);
    let session = run.session().cloned();
    (kill_at.is_some() || session.is_some()).then_some(move || {
        let until_limit = kill_at.map_or(Duration::MAX, |at| at.saturating_duration_since(Instant::now()));
        until_limit.min(session.as_ref().map_or(Duration::MAX, Session::remaining))
    })
}
