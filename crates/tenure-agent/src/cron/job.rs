//! The runner of a scheduled job: one of the processes that compete for its runs. It regularly checks and repairs the job's key. When a
//! run is due, it tries to create the key of that run.

mod check;

use std::{pin::pin, time::Duration};

use tenure_client::{Client, Compare, Get, LeaseId, Put, Session, Txn};
use tokio::{
    sync::{broadcast, watch},
    time::{Instant, sleep, sleep_until},
};
use tonic::Code;

use self::check::Checked;
use super::{
    DAY_S, LATE_S_MAX, RETRY_PAUSE,
    clock::Clock,
    entry::{Entry, Runner, Stored},
    error::CronError,
    keys::{check_name, encode, job_key, parse, read, run_key},
    notice::{JobNotice, Reporter},
    recent::times_to_keep,
    run::{Record, Run, grant_history},
    schedule::Schedule,
};

/// The entry and the wall clock can change while a job waits for its time.
const CHECK_PAUSE_MS: i64 = 5000;

/// A repaired entry applies only to later times. So there is a check this long before each time.
const CHECK_LEAD_MS: i64 = 1000;

/// What to do about times at which no machine could run the job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missed {
    /// Run once, as soon as possible.
    Run,
    /// Wait for the next time.
    Skip,
}

/// A process that takes part in running a job.
#[derive(Debug)]
#[must_use = "a job gets runs only from `next`"]
pub struct Job {
    client: Client,
    name: String,
    schedule: Schedule,
    missed: Missed,
    timeout: Option<Duration>,
    may_overlap: bool,
    runner: Runner,
    /// `None` while the store has been full since the start.
    session: Option<Session>,
    clock: Clock,
    check_at: Instant,
    /// What the last check found.
    stored: Option<Stored>,
    /// This time needs no more attention, even if a restore removes its run.
    settled: Option<i64>,
    /// The last run that this process has tried to get. The answer may have been lost.
    tried: Option<Run>,
    /// The time of the last run that this process got.
    own_time: Option<i64>,
    reporter: Reporter,
    /// The lasting problems that the last check found. They are not reported again.
    problems: Vec<JobNotice>,
    /// Keeps the notices from the start for the first caller of [`Job::notices`].
    first_notices: Option<broadcast::Receiver<JobNotice>>,
}

impl Job {
    /// Creates the job or joins it. `host` is shown in the history.
    ///
    /// A new schedule applies from now on. If runners have different schedules, that of the one that started last applies, and those with
    /// another one get no runs.
    pub async fn open(
        client: &Client,
        name: &str,
        schedule: Schedule,
        missed: Missed,
        host: &str,
    ) -> Result<Job, CronError> {
        check_name(name)?;
        let header = client.get(Get::key(job_key(name)).count_only()).await?.header;
        let runner = Runner {
            host: host.to_owned(),
            every: schedule.every(),
            zone: schedule.zone(),
            session: String::new(),
            revision: header.map_or(0, |header| header.revision),
        };
        let reporter = Reporter::new();
        let mut job = Job {
            client: client.clone(),
            name: name.to_owned(),
            schedule,
            missed,
            timeout: None,
            may_overlap: true,
            runner,
            session: None,
            clock: Clock::default(),
            check_at: Instant::now(),
            stored: None,
            settled: None,
            tried: None,
            own_time: None,
            first_notices: Some(reporter.notices.subscribe()),
            reporter,
            problems: Vec::new(),
        };
        match job.check().await {
            // The next check reports it. Other errors, such as a missing permission, are mistakes in the setup.
            Err(CronError::Client(error))
                if error.is_transient() || error.code() == Some(Code::ResourceExhausted) =>
            {
                Ok(job)
            }
            checked => checked.map(|_| job),
        }
    }

    /// Gives each run of this process a time limit. Pass the runs to [`Job::perform`], or watch [`Run::must_stop`].
    pub fn timeout(self, timeout: Duration) -> Job {
        Job { timeout: Some(timeout), ..self }
    }

    /// Skips a time if an earlier run has not ended. That is recorded, and is no failure. Set this in all processes of the job.
    ///
    /// As with a lock, a run must stop if its process cannot renew its lease. Pass the runs to [`Job::perform`], or watch [`Run::must_stop`].
    pub fn no_overlap(self) -> Job {
        Job { may_overlap: false, ..self }
    }

    /// The reason while the cluster is unreachable; `None` while it works. This is only information for people.
    pub fn outage(&self) -> watch::Receiver<Option<String>> {
        self.reporter.outage.subscribe()
    }

    /// All other problems and repairs, for a log. The first receiver also gets those since [`Job::open`].
    pub fn notices(&mut self) -> broadcast::Receiver<JobNotice> {
        self.first_notices.take().unwrap_or_else(|| self.reporter.notices.subscribe())
    }

    /// The next time of this runner's schedule. Unix time in seconds.
    pub fn next_time(&self) -> Option<i64> {
        self.schedule.next(self.clock.now())
    }

    /// Waits until this process gets a run. Fails only if the job was [removed](super::remove). All other failures are reported and retried.
    ///
    /// This method is cancel safe: if the future is dropped, the next call returns the run.
    pub async fn next(&mut self) -> Result<Run, CronError> {
        loop {
            sleep_until(self.check_at).await;
            let began = self.clock.now();
            match self.try_for_run().await {
                Ok(Some(run)) => {
                    self.settled = Some(run.scheduled());
                    self.own_time = Some(run.scheduled());
                    self.reporter.written();
                    return Ok(run);
                }
                outcome => self.plan_check(began, outcome.map(drop))?,
            }
        }
    }

    /// Does the work of a run, and records the exit code that it returns. If the run [must stop](Run::must_stop), `work` is dropped. Fails
    /// only if the job was removed meanwhile.
    pub async fn perform(&mut self, run: Run, work: impl Future<Output = i32>) -> Result<(), CronError> {
        let mut performed = pin!(async {
            let result = tokio::select! {
                biased;
                why = run.must_stop() => Err(why),
                code = work => Ok(code),
            };
            match result {
                Ok(code) => run.end(code).await,
                Err(why) => run.end_stopped(why).await,
            }
        });
        tokio::select! {
            done = &mut performed => done,
            removed = self.maintain() => performed.await.and(Err(removed)),
        }
    }

    /// Keeps this runner listed and the job's key repaired, but takes no run. Use it during a long run. Returns only if the job was removed.
    /// With [`Job::no_overlap`], it also records the skipped times.
    ///
    /// This method is cancel safe.
    pub async fn maintain(&mut self) -> CronError {
        let mut pause = self.pause_after(self.clock.now(), &Ok(()));
        loop {
            // `check_at` stays in the past, so that `next` looks for a run at once.
            sleep(if self.may_overlap { millis(CHECK_PAUSE_MS) } else { pause }).await;
            let began = self.clock.now();
            let outcome = self.check_and_skip().await.map(drop);
            pause = self.pause_after(began, &outcome);
            if let Err(removed) = self.report(outcome) {
                return removed;
            }
        }
    }

    /// Leaves the job. Without this, a process that exits is listed as a runner for up to 10 s longer.
    pub async fn close(self) -> Result<(), CronError> {
        let Some(session) = self.session else { return Ok(()) };
        Ok(session.close().await?)
    }

    fn plan_check(&mut self, began: i64, outcome: Result<(), CronError>) -> Result<(), CronError> {
        self.check_at = Instant::now() + self.pause_after(began, &outcome);
        self.report(outcome)
    }

    /// A time may have become due since the last check `began`. Then the next one follows at once.
    fn pause_after(&self, began: i64, outcome: &Result<(), CronError>) -> Duration {
        let next = self.schedule.next(began.min(self.clock.now()));
        let left_ms = next.map_or(i64::MAX, |next| next * 1000 - self.clock.now_ms());
        let pause_ms = if left_ms > CHECK_LEAD_MS { left_ms - CHECK_LEAD_MS } else { left_ms };
        if outcome.is_ok() { millis(pause_ms.min(CHECK_PAUSE_MS)) } else { RETRY_PAUSE }
    }

    /// Passes on only the error that ends a runner.
    fn report(&self, outcome: Result<(), CronError>) -> Result<(), CronError> {
        match outcome {
            Ok(()) => self.reporter.answered(),
            Err(removed @ CronError::NoJob(_)) => return Err(removed),
            Err(error) => self.reporter.failed(&error),
        }
        Ok(())
    }

    /// Returns `None` if no time is due for this process.
    async fn try_for_run(&mut self) -> Result<Option<Run>, CronError> {
        loop {
            let checked = self.check_and_skip().await?;
            if let Some(run) = self.recover_tried().await? {
                return Ok(Some(run));
            }
            let Some(due) = self.due(&checked).await? else { return Ok(None) };
            let record = self.new_record(due);
            let session = self.session.clone().filter(|_| !self.may_overlap);
            let key = run_key(&self.name, due);
            self.tried = Some(Run::new(&self.client, &self.reporter, key, record.clone(), session));
            if self.claim(&record, checked).await? {
                return Ok(self.tried.take());
            }
        }
    }

    /// Checks the job, and skips a time whose run would overlap with another. So a time that is still due may run.
    async fn check_and_skip(&mut self) -> Result<Checked, CronError> {
        loop {
            let checked = self.check().await?;
            if self.may_overlap || !checked.runs.iter().any(Record::is_running) {
                return Ok(checked);
            }
            let Some(time) = self.due(&checked).await? else { return Ok(checked) };
            let new = self.new_record(time);
            let ended_at_unix_ms = Some(new.started_at_unix_ms);
            if self
                .claim(&Record { skipped: true, ended_at_unix_ms, exit_code: Some(0), ..new }, checked)
                .await?
            {
                self.reporter.notify(JobNotice::Skipped { time });
            }
        }
    }

    /// Returns the run of an earlier attempt that has succeeded, and whose answer was lost.
    async fn recover_tried(&mut self) -> Result<Option<Run>, CronError> {
        let Some(tried) = &self.tried else { return Ok(None) };
        let Some(kv) = read(&self.client, tried.key.clone()).await? else { return Ok(None) };
        let is_own = parse::<Record>(&kv)
            .is_ok_and(|record| record.session == tried.record.session && !record.skipped);
        Ok(self.tried.take().filter(|_| is_own))
    }

    /// The latest scheduled time, if it still needs a run.
    async fn due(&mut self, checked: &Checked) -> Result<Option<i64>, CronError> {
        let latest = self.schedule.last(checked.now).filter(|time| self.settled != Some(*time));
        let Some(time) = latest.filter(|_| checked.entry.has(&self.schedule)) else { return Ok(None) };
        if time > checked.reached && read(&self.client, run_key(&self.name, time)).await?.is_none() {
            if self.missed == Missed::Run || checked.now - time <= LATE_S_MAX {
                return Ok(Some(time));
            }
            self.reporter.notify(JobNotice::Missed { time });
        }
        self.settled = Some(time);
        Ok(None)
    }

    fn new_record(&self, scheduled: i64) -> Record {
        Record {
            scheduled,
            host: self.runner.host.clone(),
            session: self.runner.session.clone(),
            started_at_unix_ms: self.clock.now_ms(),
            ended_at_unix_ms: None,
            exit_code: None,
            timeout_ms: self.timeout.map(|limit| limit.as_millis().try_into().unwrap_or(u64::MAX)),
            timed_out: false,
            skipped: false,
            lost: false,
        }
    }

    /// Creates the key of a run. Returns false if another process has done so, or has changed the entry.
    async fn claim(&self, record: &Record, checked: Checked) -> Result<bool, CronError> {
        let Checked { mut entry, mod_revision, runs, .. } = checked;
        let due = record.scheduled;
        let shared = self.shared_lease(&entry, due).await?;
        let lease = match shared {
            Some(lease) => lease,
            None => grant_history(&self.client, &self.name).await?,
        };
        entry.stored.last = due;
        entry.history = Some(lease.to_string());
        entry.earlier_runs = times_to_keep(&runs);
        let key = run_key(&self.name, due);
        let txn = self
            .replace(&entry, mod_revision)
            .when(Compare::create_revision(key.clone()).equal(0))
            .then(Put::new(key, encode(record)).lease(lease));
        let outcome = self.client.txn(txn).await;
        let has_failed = match &outcome {
            Ok(response) => !response.succeeded,
            Err(error) => error.is_permission_denied(),
        };
        if has_failed && shared.is_none() {
            // If this fails too, the unused lease expires.
            let _ = self.client.revoke(lease).await;
        }
        Ok(outcome?.succeeded)
    }

    /// All runs of a day share a lease, so that a job that runs every minute does not fill the lease table. While the last run is attached
    /// to it, only users of the job can revoke it, so nobody else can have taken its ID.
    async fn shared_lease(&self, entry: &Entry, due: i64) -> Result<Option<LeaseId>, CronError> {
        let named = entry.history.as_ref().and_then(|id| id.parse::<LeaseId>().ok());
        let Some(lease) = named.filter(|_| entry.stored.last / DAY_S == due / DAY_S) else { return Ok(None) };
        let last = read(&self.client, run_key(&self.name, entry.stored.last)).await?;
        Ok(last.is_some_and(|kv| kv.lease == lease.0).then_some(lease))
    }

    fn replace(&self, entry: &Entry, mod_revision: i64) -> Txn {
        let key = job_key(&self.name);
        Txn::new()
            .when(Compare::mod_revision(key.clone()).equal(mod_revision))
            .then(Put::new(key, encode(entry)))
    }
}

fn millis(ms: i64) -> Duration {
    Duration::from_millis(ms.max(0).unsigned_abs())
}
