//! Scheduled jobs that run once in the whole cluster, on whichever machine comes first.
//!
//! | key | content |
//! |---|---|
//! | `/cron/<job>/<scheduled unix time>` | a run: machine, start, end and exit code. It is kept for 7 days |
//! | `/cron-jobs/<job>` | the schedule, and the last time for which the job has run |
//!
//! The key of a run is created only if it does not exist, so machines whose clocks differ do not run a job twice.
//!
//! ```no_run
//! # async fn demo() -> Result<(), Box<dyn std::error::Error>> {
//! use tenure_agent::cron::{Job, Missed, Schedule};
//! use tenure_client::{Client, Options};
//!
//! let client = Client::new(["127.0.0.1:2379"], Options::default())?;
//! let schedule = Schedule::parse("0 3 * * *", "Europe/Berlin")?;
//! let mut job = Job::open(&client, "nightly", schedule, Missed::Skip, "orders@node-3").await?;
//! loop {
//!     let run = job.next().await?;
//!     println!("writing the report of {}", run.scheduled());
//!     run.end(0).await?;
//! }
//! # }
//! ```

mod schedule;

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tenure_client::{
    Client, ClientError, Compare, Delete, Get, KeyRange, LeaseId, Put, Session, SessionState, Txn,
    kv::records, leases::NewLease,
};
use tokio::{sync::watch, time::sleep};

use crate::names;

pub use schedule::{Schedule, ScheduleError};

const JOBS: &str = "/cron-jobs/";

const DAY_S: i64 = 24 * 60 * 60;
const HISTORY_DAYS: i64 = 7;

/// A time that nobody could start for this long has been missed.
const LATE_S_MAX: i64 = 60;

/// The wall clock can change while a job waits for its time.
const SLEEP_MAX: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CronError {
    #[error("the name of the job {why}: {name:?}")]
    Name { name: String, why: &'static str },
    #[error("there is no job {0}")]
    NoJob(String),
    #[error("{0} does not contain what this program writes there: {1}")]
    Damaged(String, serde_json::Error),
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// What to do about times at which no machine could run the job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missed {
    /// Run once, as soon as possible.
    Run,
    /// Wait for the next time.
    Skip,
}

/// What is stored about a job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Stored {
    pub every: String,
    pub zone: String,
    /// The last scheduled time for which it has run, or the time when it was created. Unix time in seconds.
    pub last: i64,
}

/// What is stored about a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    #[serde(default)]
    pub scheduled: i64,
    pub host: String,
    /// The lease of the process that runs it.
    session: String,
    pub started_at_unix_ms: i64,
    pub ended_at_unix_ms: Option<i64>,
    pub exit_code: Option<i32>,
}

/// A process that takes part in running a job.
#[derive(Debug)]
#[must_use]
pub struct Job {
    client: Client,
    name: String,
    schedule: Schedule,
    missed: Missed,
    host: String,
    session: Session,
    /// Earlier times need no more attention.
    last: i64,
    /// The last time that this process has tried to get, and its session then. The answer may have been lost.
    tried: Option<(i64, String)>,
    outage: watch::Sender<Option<String>>,
}

/// A run that this process has got, and no other one gets.
#[derive(Debug)]
#[must_use]
pub struct Run {
    client: Client,
    key: String,
    record: Record,
}

impl Job {
    /// `host` is shown in the history.
    pub async fn open(
        client: &Client,
        name: &str,
        schedule: Schedule,
        missed: Missed,
        host: &str,
    ) -> Result<Job, CronError> {
        names::check(name).map_err(|why| CronError::Name { name: name.to_owned(), why })?;
        let key = format!("{JOBS}{name}");
        let last = loop {
            let stored = client.get(Get::key(key.clone())).await?.kvs.into_iter().next();
            let (last, revision) = match &stored {
                Some(kv) => (parse::<Stored>(&kv.key, &kv.value)?.last, kv.mod_revision),
                None => (now_ms() / 1000, 0),
            };
            let value = encode(&Stored { every: schedule.every(), zone: schedule.zone(), last });
            if stored.is_some_and(|kv| kv.value == value) {
                break last;
            }
            let unchanged = Compare::mod_revision(key.clone()).equal(revision);
            if client.txn(Txn::new().when(unchanged).then(Put::new(key.clone(), value))).await?.succeeded {
                break last;
            }
        };
        let session = client.session(host).open().await?;
        let (client, name, host) = (client.clone(), name.to_owned(), host.to_owned());
        Ok(Job {
            client,
            name,
            schedule,
            missed,
            host,
            session,
            last,
            tried: None,
            outage: watch::Sender::new(None),
        })
    }

    /// The reason while the cluster is unreachable at a scheduled time; `None` while it works. This is only information for people.
    pub fn outage(&self) -> watch::Receiver<Option<String>> {
        self.outage.subscribe()
    }

    /// Waits until this process gets a run. This method is cancel safe: if the future is dropped, the next call returns the run.
    pub async fn next(&mut self) -> Result<Run, CronError> {
        loop {
            let now = now_ms() / 1000;
            if let Some(due) = self.schedule.last(now).filter(|due| *due > self.last) {
                let is_late = now - due > LATE_S_MAX && self.missed == Missed::Skip;
                match self.claim(due, is_late).await {
                    Err(CronError::Client(error)) if error.is_passing() => {
                        // Only the start is reported: who reacts to a report calls this again, which would end the pause.
                        self.outage.send_if_modified(|outage| outage.replace(error.to_string()).is_none());
                        sleep(RETRY_PAUSE).await;
                    }
                    claimed => {
                        let run = claimed?;
                        self.last = due;
                        self.outage.send_if_modified(|outage| outage.take().is_some());
                        if let Some(run) = run {
                            return Ok(run);
                        }
                    }
                }
                continue;
            }
            let next_ms = self.schedule.next(now).map_or(i64::MAX, |next| next.saturating_mul(1000));
            let wait = Duration::from_millis(u64::try_from(next_ms - now_ms()).unwrap_or(0));
            sleep(wait.min(SLEEP_MAX)).await;
        }
    }

    /// Returns `None` if another process has got the run, or if it is too late for it.
    async fn claim(&mut self, due: i64, is_late: bool) -> Result<Option<Run>, CronError> {
        let has_tried = self.tried.as_ref().is_some_and(|(time, _)| *time == due);
        if is_late && !has_tried {
            return Ok(None);
        }
        if let SessionState::Lost(_) = self.session.state() {
            self.session = self.client.session(self.host.clone()).open().await?;
        }
        let (job_key, key) = (format!("{JOBS}{}", self.name), run_key(&self.name, due));
        loop {
            let read = Txn::new().then(Get::key(job_key.clone())).then(Get::key(key.clone()));
            let response = self.client.txn(read).await?;
            if let Some(kv) = records(&response, 1).first() {
                let record: Record = parse(&kv.key, &kv.value)?;
                // An earlier attempt has succeeded, and its answer was lost.
                let is_own = self.tried == Some((due, record.session.clone()));
                return Ok(is_own.then(|| Run { client: self.client.clone(), key, record }));
            }
            let Some(kv) = records(&response, 0).first() else {
                return Err(CronError::NoJob(self.name.clone()));
            };
            let mut stored: Stored = parse(&kv.key, &kv.value)?;
            if stored.last >= due || is_late {
                return Ok(None);
            }
            stored.last = due;
            let record = Record {
                scheduled: due,
                host: self.host.clone(),
                session: self.session.id().to_string(),
                started_at_unix_ms: now_ms(),
                ended_at_unix_ms: None,
                exit_code: None,
            };
            let lease = self.client.grant_anywhere(lease_of(&self.name, due)).await?;
            let txn = Txn::new()
                .when(Compare::create_revision(key.clone()).equal(0))
                .when(Compare::mod_revision(job_key.clone()).equal(kv.mod_revision))
                .then(Put::new(key.clone(), encode(&record)).lease(lease))
                .then(Put::new(job_key.clone(), encode(&stored)));
            self.tried = Some((due, record.session.clone()));
            if self.client.txn(txn).await?.succeeded {
                return Ok(Some(Run { client: self.client.clone(), key, record }));
            }
        }
    }
}

impl Run {
    /// The time for which it was scheduled. Unix time in seconds.
    pub fn scheduled(&self) -> i64 {
        self.record.scheduled
    }

    /// Records the end. While the cluster is unreachable, this waits.
    pub async fn end(mut self, exit_code: i32) -> Result<(), CronError> {
        (self.record.ended_at_unix_ms, self.record.exit_code) = (Some(now_ms()), Some(exit_code));
        let exists = Compare::create_revision(self.key.clone()).greater(0);
        let put = Put::new(self.key.clone(), encode(&self.record)).ignore_lease();
        let txn = Txn::new().when(exists).then(put);
        loop {
            match self.client.txn(txn.clone()).await {
                // Repeating it does no harm.
                Err(error) if error.is_passing() => sleep(RETRY_PAUSE).await,
                done => return Ok(done.map(drop)?),
            }
        }
    }
}

/// A job in the list of all jobs.
#[derive(Debug, Clone, Serialize)]
pub struct Listed {
    pub job: String,
    #[serde(flatten)]
    pub stored: Stored,
    pub next: Option<i64>,
    /// `None` if it has not run in the last 7 days.
    pub last_run: Option<Listing>,
}

/// A run in the history.
#[derive(Debug, Clone, Serialize)]
pub struct Listing {
    #[serde(flatten)]
    pub record: Record,
    /// It has not ended, but the process that runs it has lost its lease: most likely, it or its machine has crashed.
    pub is_lost: bool,
}

pub async fn list(client: &Client) -> Result<Vec<Listed>, CronError> {
    let mut jobs = Vec::new();
    for kv in client.get(Get::prefix(JOBS)).await?.kvs {
        let job = String::from_utf8_lossy(&kv.key[JOBS.len()..]).into_owned();
        let stored: Stored = parse(&kv.key, &kv.value)?;
        let run = client.get(Get::key(run_key(&job, stored.last))).await?.kvs.into_iter().next();
        let last_run = match run {
            Some(kv) => Some(Listing::read(client, &kv.key, &kv.value).await?),
            None => None,
        };
        let schedule = Schedule::parse(&stored.every, &stored.zone);
        let next = schedule.ok().and_then(|schedule| schedule.next(now_ms() / 1000));
        jobs.push(Listed { job, stored, next, last_run });
    }
    Ok(jobs)
}

/// The runs of a job in the last 7 days, the oldest first.
pub async fn history(client: &Client, job: &str) -> Result<Vec<Listing>, CronError> {
    let mut runs = Vec::new();
    for kv in client.get(Get::prefix(format!("/cron/{job}/"))).await?.kvs {
        runs.push(Listing::read(client, &kv.key, &kv.value).await?);
    }
    if runs.is_empty() && client.get(Get::key(format!("{JOBS}{job}"))).await?.kvs.is_empty() {
        return Err(CronError::NoJob(job.to_owned()));
    }
    runs.sort_by_key(|run| run.record.scheduled);
    Ok(runs)
}

/// Removes a job and its history. Processes that still take part in it fail at the next time.
pub async fn remove(client: &Client, job: &str) -> Result<(), CronError> {
    let runs = Delete::new(KeyRange::prefix(format!("/cron/{job}/")));
    let key = format!("{JOBS}{job}");
    let exists = Compare::create_revision(key.clone()).greater(0);
    let done = client.txn(Txn::new().when(exists).then(Delete::key(key)).then(runs)).await?;
    if done.succeeded { Ok(()) } else { Err(CronError::NoJob(job.to_owned())) }
}

impl Listing {
    async fn read(client: &Client, key: &[u8], value: &[u8]) -> Result<Listing, CronError> {
        let record: Record = parse(key, value)?;
        let mut is_lost = false;
        if record.ended_at_unix_ms.is_none()
            && let Ok(LeaseId(id)) = record.session.parse()
        {
            is_lost = match client.time_to_live(LeaseId(id), false).await {
                Ok(_) => false,
                Err(ClientError::LeaseNotFound { .. }) => true,
                Err(error) => return Err(error.into()),
            };
        }
        Ok(Listing { record, is_lost })
    }
}

/// All runs of a job on the same day share a lease, so that a job that runs every minute does not fill the lease table.
fn lease_of(job: &str, scheduled: i64) -> NewLease {
    let mut hasher = DefaultHasher::new();
    (job, scheduled / DAY_S).hash(&mut hasher);
    let id = (hasher.finish() >> 1).cast_signed().max(1);
    let ttl_ms = ((HISTORY_DAYS + 1) * DAY_S * 1000).unsigned_abs();
    NewLease { id, ttl_ms, holder: job.to_owned(), forget: true, ..NewLease::default() }
}

fn run_key(job: &str, scheduled: i64) -> String {
    format!("/cron/{job}/{scheduled}")
}

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64)
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all names are texts")
}

fn parse<T: DeserializeOwned>(key: &[u8], value: &[u8]) -> Result<T, CronError> {
    let failed = |error| CronError::Damaged(String::from_utf8_lossy(key).into_owned(), error);
    serde_json::from_slice(value).map_err(failed)
}
