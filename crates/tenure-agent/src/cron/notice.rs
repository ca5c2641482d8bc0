//! Notices about the problems and repairs of a scheduled job. They are meant for a log, and do not stop the job.

use std::fmt;

use jiff::Timestamp;
use tokio::sync::{broadcast, watch};

use super::error::CronError;

/// A check causes only a few notices. A receiver that falls further behind loses the oldest.
const QUEUE_LEN_MAX: usize = 32;

/// Something that the people who run a job should know; see [`Job::notices`](super::Job::notices). Times are Unix times in seconds.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobNotice {
    /// The cluster refuses requests, for example because its store is full. They are retried.
    Refused { why: String },
    /// The cluster accepts writes again.
    Accepted,
    /// The job's key was deleted or damaged, and has been written again.
    Recreated,
    /// This runner has replaced the job's schedule with its own. The fields have the previous schedule.
    ScheduleChanged { every: String, zone: String },
    /// Another runner has this schedule. Unless `own_applies`, this runner gets no runs.
    ScheduleDiffers { host: String, every: String, zone: String, own_applies: bool },
    /// Another program has run the job for a time that is not in the schedule.
    Unscheduled { time: i64 },
    /// The schedule has no more times.
    Finished,
    /// The job does not run for this time, because it is too late.
    Missed { time: i64 },
    /// The clock of this machine is wrong, so the job uses that of the cluster.
    WrongClock { ahead_s: i64 },
    /// The job's key contains a time in the future. Unless `is_ignored`, this runner leaves the job to the one that wrote it.
    FutureTime { time: i64, is_ignored: bool },
    /// The job does not run for this time, because an earlier run continues; see [`Job::no_overlap`](super::Job::no_overlap).
    Skipped { time: i64 },
    /// The runner of this run has lost its lease. This runner has recorded that.
    LostRun { time: i64, host: String },
}

impl fmt::Display for JobNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date =
            |time: &i64| Timestamp::from_second(*time).map_or(time.to_string(), |time| time.to_string());
        match self {
            JobNotice::Refused { why } => write!(f, "the cluster refuses requests ({why}); retrying"),
            JobNotice::Accepted => write!(f, "the cluster accepts requests again"),
            JobNotice::Recreated => write!(f, "the key of the job was deleted or damaged; created it again"),
            JobNotice::ScheduleChanged { every, zone } => {
                write!(
                    f,
                    "the schedule was {every:?} in {zone:?}; the schedule of this machine applies from now on"
                )
            }
            JobNotice::ScheduleDiffers { host, every, zone, own_applies } => {
                let who = if *own_applies { "that machine" } else { "this machine" };
                write!(f, "{host:?} has a different schedule, {every:?} in {zone:?}, so {who} stands by; ")?;
                write!(f, "use the same schedule on all machines")
            }
            JobNotice::Unscheduled { time } => {
                write!(f, "a machine with a different schedule ran the job for {}", date(time))
            }
            JobNotice::Finished => write!(f, "the schedule has no future time"),
            JobNotice::Missed { time } => write!(f, "missed {}; waiting for the next time", date(time)),
            JobNotice::Skipped { time } => {
                write!(f, "skipped {}, because an earlier run continues", date(time))
            }
            JobNotice::LostRun { time, host } => {
                write!(f, "{host:?} lost contact during the run for {}", date(time))
            }
            JobNotice::WrongClock { ahead_s } => {
                let seconds = ahead_s.abs();
                let side = if *ahead_s > 0 { "ahead" } else { "behind" };
                write!(f, "the clock of this machine is {seconds} s {side}; using the clock of the cluster")
            }
            JobNotice::FutureTime { time, is_ignored } => {
                let result =
                    if *is_ignored { "times without a run still run" } else { "this machine stands by" };
                write!(f, "a machine has recorded {}, which is in the future; {result}; ", date(time))?;
                write!(f, "check the clocks of all machines")
            }
        }
    }
}

/// Sends the reports of a job and its runs.
#[derive(Debug, Clone)]
pub struct Reporter {
    pub notices: broadcast::Sender<JobNotice>,
    pub outage: watch::Sender<Option<String>>,
    refusal: watch::Sender<Option<String>>,
}

impl Reporter {
    pub fn new() -> Reporter {
        let notices = broadcast::Sender::new(QUEUE_LEN_MAX);
        Reporter { notices, outage: watch::Sender::new(None), refusal: watch::Sender::new(None) }
    }

    pub fn notify(&self, notice: JobNotice) {
        // Nobody has to listen.
        let _ = self.notices.send(notice);
    }

    /// Reports only the first of a series of failures.
    pub fn failed(&self, error: &CronError) {
        let why = error.to_string();
        if matches!(error, CronError::Client(error) if error.is_transient()) {
            self.outage.send_if_modified(|outage| outage.replace(why).is_none());
        } else if self.refusal.send_replace(Some(why.clone())).as_ref() != Some(&why) {
            self.notify(JobNotice::Refused { why });
        }
    }

    pub fn answered(&self) {
        self.outage.send_if_modified(|outage| outage.take().is_some());
    }

    /// Notes a successful write. Only a write ends a refusal, because a full store still answers reads.
    pub fn written(&self) {
        self.answered();
        if self.refusal.send_replace(None).is_some() {
            self.notify(JobNotice::Accepted);
        }
    }
}
