//! Scheduled jobs that run once in the whole cluster, on whichever machine comes first.
//!
//! | key | content |
//! |---|---|
//! | `/cron/<job>/<scheduled unix time>` | a run: machine, start, end and exit code. It is kept for 7 days |
//! | `/cron-jobs/<job>` | the schedule, the last time for which the job has run, and its runners: the processes that take part |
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
//!
//! # Time limits and overlaps
//!
//! [`Job::timeout`] limits each run, and [`Job::no_overlap`] skips times while a run continues. [`Job::perform`] enforces both.
//!
//! The record of a run then has `timeout_ms`, and `timed_out` or `skipped`. A runner adds `lost` to a run whose runner has lost its lease.
//! The cluster's timeline shows each run that has timed out, is lost, or has an exit code other than 0.
//!
//! # Repairs and clocks
//!
//! | problem | result |
//! |---|---|
//! | the cluster is unreachable, has no quorum, or is full | no run starts, and the runner retries every second |
//! | the job's key is deleted or damaged | the runner writes it again within 5 s; only later times run |
//! | the cluster is restored from a backup | the runner joins again; with [`Missed::Run`], a restarted runner can repeat a lost run |
//! | a runner is behind the last run, or over a minute past the next time | it warns, and uses the cluster's clock |
//! | a runner has recorded a time in the future | the others warn, and run all times that have no run yet |
//!
//! With etcd, the runner that is furthest ahead keeps the job until it exits. After that, a runner that is more than 7 days behind can
//! repeat times whose keys have expired.
//!
//! # From a script
//!
//! The machine that creates the key of a run gets that run. So a script can take part with `etcdctl`:
//!
//! ```sh
//! etcdctl get --prefix /cron/nightly/
//! time=$(date -d 'TZ="Europe/Berlin" 03:00' +%s)
//! lease=$(etcdctl lease grant 604800 | awk '{print $2}')
//! etcdctl txn <<END
//! create("/cron/nightly/$time") = "0"
//!
//! put --lease=$lease /cron/nightly/$time '{"scheduled": $time, "host": "node-3", "session": "", "started_at_unix_ms": $(date +%s)000}'
//!
//!
//! END
//! ```
//!
//! If this prints `SUCCESS`, run the job. It is listed as `running` until you add `ended_at_unix_ms` and `exit_code` to the value.

mod clock;
mod entry;
mod error;
mod job;
#[doc(hidden)]
pub mod keys;
mod listing;
mod notice;
#[doc(hidden)]
pub mod overview;
mod recent;
mod removal;
mod run;
mod schedule;
mod status;

pub use entry::{Runner, Stored};
pub use error::CronError;
pub use job::{Job, Missed};
pub use keys::key_ranges;
pub use listing::{Listed, Listing, history, list};
pub use notice::JobNotice;
pub use removal::remove;
pub use run::{Record, Run, Stop};
pub use schedule::{Schedule, ScheduleError};
#[doc(hidden)]
pub use status::status_page;
pub use status::{Gap, Status, status, statuses};

#[doc(hidden)]
pub use clock::local_ms;

use std::time::Duration;

const DAY_S: i64 = 24 * 60 * 60;

/// Runs are kept at least this long.
const HISTORY_S: i64 = 7 * DAY_S;

/// A time that nobody could start for this long has been missed.
const LATE_S_MAX: i64 = 60;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
