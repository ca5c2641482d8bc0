//! The instances of an agent and their checks. An instance's key is its ID in the cluster without `@NODE`; the node's is [`NODE`].

use std::{collections::HashMap, sync::Arc};

use tenure_agent::services::{Handle, Level, Outcome, StatusCell};
use tenure_client::LeaseId;
use tokio::time::Instant;

use super::{
    definition::{Definition, Earlier, NODE, Progress},
    saved::Saved,
    source::Source,
};
use crate::problem::{Problem, Result};

#[derive(Default)]
pub(super) struct Table {
    pub(super) entries: HashMap<Box<str>, Box<Entry>>,
    /// The ID of each check, with the key of its entry.
    pub(super) checks: HashMap<Box<str>, Box<str>>,
    /// The last problem that was logged. Thousands of instances can have the same one.
    pub(super) logged: String,
    pub(super) is_closed: bool,
}

pub(super) struct Entry {
    pub(super) service: Box<str>,
    pub(super) source: Source,
    pub(super) checks: Box<[OwnCheck]>,
    pub(super) task: Task,
    /// The lease in its file.
    pub(super) lease: Option<LeaseId>,
    /// The results in its file. `None` if the file is out of date in other ways, or does not exist.
    pub(super) saved_outcomes: Option<Box<[Option<Outcome>]>>,
    pub(super) has_unsaved_reports: bool,
}

pub(super) struct OwnCheck {
    pub(super) id: Box<str>,
    pub(super) has_ttl: bool,
    pub(super) output_bytes_max: u16,
    /// When its TTL began, if that is known.
    pub(super) reported_at: Option<Instant>,
}

pub(super) enum Task {
    /// It waits for its predecessor to stop, and will continue with these results.
    Waiting(Vec<Option<Outcome>>),
    Running(Running),
}

/// The task that runs the checks, and keeps an instance registered. The status of the node never changes.
pub(super) struct Running {
    pub(super) handle: Handle,
    pub(super) status_cell: Arc<StatusCell>,
}

impl Table {
    pub(super) fn instances(&self) -> impl Iterator<Item = (&str, &Entry)> {
        self.entries.iter().map(|(key, entry)| (&**key, &**entry)).filter(|(key, _)| *key != NODE)
    }

    pub(super) fn admit(&self, new: &Definition, count_max: usize) -> Result<()> {
        let key = &*new.key;
        let count = self.entries.len() - usize::from(self.entries.contains_key(NODE));
        match self.entries.get(key) {
            _ if self.is_closed => return Err(Problem::unavailable("the agent is stopping")),
            None if count_max == 0 => {
                return Err(Problem::forbidden("this agent takes no registrations; use `tenure agent`"));
            }
            None if key != NODE && count >= count_max => {
                return Err(Problem::too_many(format!(
                    "the agent has {count_max} instances; raise its --max-instances"
                )));
            }
            _ => {}
        }
        for id in new.checks.iter().map(|check| &*check.id) {
            let owner = match self.checks.get(id).map(|other| &**other).filter(|other| *other != key) {
                None => continue,
                Some(NODE) => "the node".to_owned(),
                Some(other) => format!("the instance {other:?}"),
            };
            return Err(Problem::conflict(format!("field CheckID: {id:?} is a check of {owner}")));
        }
        Ok(())
    }

    /// Returns the entry that it replaces.
    pub(super) fn insert(&mut self, new: &Definition, progress: &Progress) -> Option<Box<Entry>> {
        let old = self.remove(&new.key);
        let key = &*new.key;
        self.checks.extend(new.checks.iter().map(|check| (check.id.as_str().into(), key.into())));
        let mut checks = Vec::new();
        let mut outcomes = Vec::new();
        for check in &new.checks {
            let Earlier { outcome, reported_at } = Earlier::of(check, progress);
            let has_ttl = check.spec.waits_for_reports();
            let output_bytes_max = check.spec.schedule.output_bytes_max;
            checks.push(OwnCheck { id: check.id.as_str().into(), has_ttl, output_bytes_max, reported_at });
            outcomes.push(outcome);
        }
        let entry = Entry {
            service: new.instance.service.as_str().into(),
            source: new.source.clone(),
            checks: checks.into(),
            task: Task::Waiting(outcomes),
            lease: None,
            saved_outcomes: None,
            has_unsaved_reports: true,
        };
        self.entries.insert(key.into(), Box::new(entry));
        old
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<Box<Entry>> {
        let entry = self.entries.remove(key)?;
        entry.checks.iter().for_each(|check| drop(self.checks.remove(&check.id)));
        Some(entry)
    }
}

impl Entry {
    pub(super) fn running(&self) -> Option<&Running> {
        if let Task::Running(running) = &self.task { Some(running) } else { None }
    }

    pub(super) fn into_handle(self) -> Option<Handle> {
        if let Task::Running(running) = self.task { Some(running.handle) } else { None }
    }

    /// `None` for a check without a result.
    pub(super) fn outcomes(&self) -> Vec<Option<Outcome>> {
        match &self.task {
            Task::Waiting(outcomes) => outcomes.clone(),
            Task::Running(running) => running.handle.outcomes.now(),
        }
    }

    /// The results have the output of the last report, even if that has not changed the status.
    pub(super) fn progress(&self) -> Progress {
        let earlier = |(index, (check, outcome)): (usize, (&OwnCheck, Option<Outcome>))| {
            let report = self.running().and_then(|running| running.handle.last_report(index));
            let outcome = outcome.map(|old| report.filter(|new| new.level == old.level).unwrap_or(old));
            (check.id.to_string(), Earlier { outcome, reported_at: check.reported_at })
        };
        self.checks.iter().zip(self.outcomes()).enumerate().map(earlier).collect()
    }

    /// The new content of its file, or `None` if the file is up to date.
    pub(super) fn to_save(&self, lease: Option<LeaseId>, outcomes: &[Option<Outcome>]) -> Option<Saved> {
        if (self.lease, self.saved_outcomes.as_deref()) == (lease, Some(outcomes)) {
            return None;
        }
        let Source { origin, registration, edits } = self.source.clone();
        let results = self.checks.iter().zip(outcomes);
        let outcomes = results.filter_map(|(check, outcome)| Some((check.id.to_string(), outcome.clone()?)));
        let lease = lease.map(|lease| lease.0);
        Some(Saved { origin, registration, edits: Some(edits), lease, outcomes: outcomes.collect() })
    }

    /// The times of reports if their file is out of date. Those of critical checks do not matter.
    pub(super) fn reports_to_save(&self, outcomes: &[Option<Outcome>]) -> Option<Vec<(String, Instant)>> {
        let can_expire = |(check, outcome): &(&OwnCheck, &Option<Outcome>)| {
            check.has_ttl && outcome.as_ref().is_some_and(|outcome| outcome.level != Level::Critical)
        };
        let running = self.checks.iter().zip(outcomes).filter(can_expire);
        let times: Vec<_> =
            running.filter_map(|(one, _)| Some((one.id.to_string(), one.reported_at?))).collect();
        (self.has_unsaved_reports && !times.is_empty()).then_some(times)
    }
}
