//! The files from which an agent resumes an instance, or the checks of its node.
//!
//! One file has the registration, the lease and the last results, and is fsynced. Another has the time of each TTL check's last report.
//! It changes with every report, so it is not fsynced. If it is lost or out of date, a TTL ends too early, but never too late.
//! A third file says when the agent last ran, and so how old the results of the other checks are. It is not fsynced either.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};
use tenure_agent::services::Outcome;
use tokio::time::Instant;

use super::{
    definition::{Earlier, NODE, Progress},
    source::{Edits, Origin, Source},
};
use crate::settings::state_dir::StateDir;

pub(super) const NODE_FILE: &str = "node-checks.json";

const LAST_RUN_FILE: &str = "last-run";

#[derive(Serialize, Deserialize)]
pub(super) struct Saved {
    pub(super) origin: Origin,
    pub(super) registration: Box<RawValue>,
    /// Older agents write neither this field nor the times of reports.
    #[serde(default)]
    pub(super) edits: Option<Edits>,
    pub(super) lease: Option<i64>,
    /// The last result of each check, by its ID.
    pub(super) outcomes: BTreeMap<String, Outcome>,
}

/// By the ID of the check, in milliseconds since 1970.
type ReportTimes = BTreeMap<String, u64>;

impl Saved {
    pub(super) fn source(&self) -> Source {
        let edits = self.edits.clone().unwrap_or_default();
        Source { origin: self.origin, registration: self.registration.clone(), edits }
    }

    pub(super) fn progress(self, dir: &StateDir, key: &str) -> Progress {
        let content = dir.read(&reports_file(key)).ok().flatten().unwrap_or_default();
        let times: ReportTimes = serde_json::from_slice(&content).unwrap_or_default();
        // A time in the future means that the clock was set back, so the age is unknown.
        let reported_at = |id: &str| match self.edits {
            Some(_) => {
                Instant::now().checked_sub(since_1970().checked_sub(Duration::from_millis(*times.get(id)?))?)
            }
            None => Some(Instant::now()),
        };
        let earlier = |(id, outcome): (&String, &Outcome)| {
            (id.clone(), Earlier { outcome: Some(outcome.clone()), reported_at: reported_at(id) })
        };
        self.outcomes.iter().map(earlier).collect()
    }

    pub(super) fn write(&self, dir: &StateDir, key: &str) -> Result<(), String> {
        dir.write(&file(key), &serde_json::to_vec(self).expect("all keys are texts"))
    }
}

pub(super) fn write_reports(dir: &StateDir, key: &str, times: Vec<(String, Instant)>) -> Result<(), String> {
    let in_ms =
        |(id, at): (String, Instant)| (id, since_1970().saturating_sub(at.elapsed()).as_millis() as u64);
    let times: ReportTimes = times.into_iter().map(in_ms).collect();
    dir.write_quickly(&reports_file(key), &serde_json::to_vec(&times).expect("all keys are texts"))
}

pub(super) fn write_last_run(dir: &StateDir) -> Result<(), String> {
    dir.write_quickly(LAST_RUN_FILE, since_1970().as_millis().to_string().as_bytes())
}

/// How long the agent was down, if that is known.
pub(super) fn downtime(dir: &StateDir) -> Option<Duration> {
    let last_run_ms = serde_json::from_slice(&dir.read(LAST_RUN_FILE).ok()??).ok()?;
    since_1970().checked_sub(Duration::from_millis(last_run_ms))
}

pub(super) fn remove(dir: &StateDir, key: &str) -> Result<(), String> {
    dir.remove(&reports_file(key))?;
    dir.remove(&file(key))
}

fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// IDs can be longer than names of files, and file systems can ignore case.
fn file(key: &str) -> String {
    if key == NODE {
        NODE_FILE.to_owned()
    } else {
        format!("instances/{}.json", HEXLOWER.encode(&Sha256::digest(key)[..16]))
    }
}

fn reports_file(key: &str) -> String {
    format!("reports/{}.json", HEXLOWER.encode(&Sha256::digest(key)[..16]))
}
