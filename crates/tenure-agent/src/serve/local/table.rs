//! The instances of an agent and their checks, by the IDs that callers know.

use std::collections::{BTreeMap, HashMap, VecDeque};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, value::RawValue};
use tenure_client::LeaseId;
use tokio::sync::watch;

use super::{
    check::{CheckId, Origin},
    definition::Definition,
    node::Node,
};
use crate::{
    serve::problem::{Problem, Result},
    services::{Handle, Outcome, Stage},
};

/// How many IDs of removed instances are remembered.
const REMOVED_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct Table {
    pub(super) entries: HashMap<String, Box<Entry>>,
    /// The ID of each check, with that of its instance.
    pub(super) checks: HashMap<String, String>,
    pub(super) removed: VecDeque<String>,
    /// The last problem that was logged. Thousands of instances can have the same one.
    pub(super) logged: String,
    pub(super) is_closed: bool,
}

pub(super) struct Entry {
    pub(super) service: String,
    pub(super) check_ids: Vec<CheckId>,
    /// `None` while it waits for its predecessor to stop.
    pub(super) registration: Option<Running>,
    pub(super) saved: Saved,
    pub(super) is_on_disk: bool,
}

/// The task that keeps an instance registered.
pub(super) struct Running {
    pub(super) handle: Handle,
    pub(super) stage: watch::Receiver<Stage>,
}

/// The content of an instance's file.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Saved {
    pub(super) origin: Origin,
    pub(super) registration: Box<RawValue>,
    pub(super) lease: Option<i64>,
    /// The last result of each check, by its ID.
    pub(super) outcomes: BTreeMap<String, Outcome>,
}

/// An instance of this agent, under its names in the cluster.
pub(in crate::serve) struct Own {
    pub(in crate::serve) service: String,
    pub(in crate::serve) id: String,
    pub(in crate::serve) check_count: usize,
}

impl Table {
    pub(super) fn admit(&self, new: &Definition, count_max: usize) -> Result<()> {
        let id = &new.id;
        match self.entries.get(id) {
            _ if self.is_closed => return Err(Problem::unavailable("the agent is stopping")),
            None if count_max == 0 => {
                return Err(Problem::forbidden("this agent takes no registrations; use `tenure agent`"));
            }
            None if self.entries.len() >= count_max => {
                return Err(Problem::too_many(format!(
                    "the agent has {count_max} instances; raise its --max-instances"
                )));
            }
            Some(old) if (old.saved.origin, new.origin) == (Origin::File, Origin::Http) => {
                return Err(Problem::conflict(format!(
                    "field ID: {id:?} is declared in a file of the agent"
                )));
            }
            _ => {}
        }
        for CheckId { id: check, .. } in &new.check_ids {
            if let Some(other) = self.checks.get(check).filter(|other| *other != id) {
                return Err(Problem::conflict(format!(
                    "field CheckID: {check:?} is a check of the instance {other:?}"
                )));
            }
        }
        Ok(())
    }

    /// Returns the entry that it replaces.
    pub(super) fn insert(&mut self, new: &Definition, saved: Saved, is_on_disk: bool) -> Option<Box<Entry>> {
        let old = self.take(&new.id);
        self.checks.extend(new.check_ids.iter().map(|check| (check.id.clone(), new.id.clone())));
        let (service, check_ids) = (new.instance.service.clone(), new.check_ids.clone());
        self.entries.insert(
            new.id.clone(),
            Box::new(Entry { service, check_ids, registration: None, saved, is_on_disk }),
        );
        old
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<Box<Entry>> {
        self.removed.truncate(REMOVED_MAX - 1);
        self.removed.push_front(id.to_owned());
        self.take(id)
    }

    fn take(&mut self, id: &str) -> Option<Box<Entry>> {
        let entry = self.entries.remove(id)?;
        entry.check_ids.iter().for_each(|check| drop(self.checks.remove(&check.id)));
        Some(entry)
    }
}

impl Entry {
    pub(super) fn outcomes(&self) -> BTreeMap<String, Outcome> {
        let outcomes = self.registration.iter().flat_map(|registration| registration.handle.outcomes.now());
        self.check_ids
            .iter()
            .zip(outcomes)
            .filter_map(|(check, outcome)| Some((check.id.clone(), outcome?)))
            .collect()
    }

    /// The new content of its file, or `None` if the file is up to date.
    pub(super) fn to_save(&self, lease: Option<LeaseId>) -> Option<Saved> {
        let (lease, outcomes) = (lease.map(|lease| lease.0).or(self.saved.lease), self.outcomes());
        let is_saved = self.is_on_disk && (lease, &outcomes) == (self.saved.lease, &self.saved.outcomes);
        (!is_saved).then(|| Saved { lease, outcomes, ..self.saved.clone() })
    }

    pub(super) fn own(&self, node: &Node, id: &str) -> Own {
        Own { service: self.service.clone(), id: node.stored_id(id), check_count: self.check_ids.len() }
    }
}

impl Saved {
    pub(super) fn new(Definition { origin, json, .. }: &Definition) -> Saved {
        Saved { origin: *origin, registration: json.clone(), lease: None, outcomes: BTreeMap::new() }
    }

    pub(super) fn object(&self) -> Result<Map<String, Value>> {
        serde_json::from_str(self.registration.get()).map_err(Problem::invalid)
    }
}
