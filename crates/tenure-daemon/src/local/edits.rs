//! Changes of single checks: their registration, their removal and their reports, and the maintenance of the node.

use std::sync::Arc;

use serde_json::{Map, Value};
use tenure_agent::services::{Level, Outcome, Status};
use tokio::time::{Instant, timeout};

use super::{
    Local, OwnInstance, RETRY_PAUSE, check,
    definition::{Definition, NODE, Progress},
    source::{Origin, Source},
    table::Entry,
};
use crate::problem::{Problem, Result};

/// The check that a request has changed.
pub(crate) struct Changed {
    pub(crate) id: String,
    /// `None` for a check of the node.
    pub(crate) owner: Option<OwnInstance>,
}

impl Local {
    /// Adds a check to an instance or to the node, or replaces one.
    pub(crate) async fn add_check(self: &Arc<Self>, object: Map<String, Value>) -> Result<Changed> {
        let (service_id, added) = check::separate(object, Origin::Http)?;
        let key = service_id.as_ref().map_or(NODE.to_owned(), |id| self.node.key(id));
        let id = added.id.clone();
        let _guard = self.lock_id(&key).await;
        // Clients look for Consul's words.
        let unknown =
            || Problem::not_found(format!("ServiceID {:?} does not exist", service_id.unwrap_or_default()));
        let (Definition { mut source, checks, .. }, mut progress) =
            self.editable(&key).ok_or_else(unknown)?;
        if checks.iter().any(|check| check.id == id) {
            source.remove(&id);
        }
        source.add([added]);
        let definition = Definition::read(source, &self.node)?;
        let new = definition.checks.last().expect("one was added");
        new.refusal.clone().map_or(Ok(()), Err)?;
        progress.entry(id.clone()).and_modify(|earlier| earlier.reported_at = Some(Instant::now()));
        self.edit(&definition, &progress).await?;
        Ok(Changed { id, owner: self.own_by_key(&key) })
    }

    /// Returns `None` if there is no such check.
    pub(crate) async fn remove_check(self: &Arc<Self>, id: &str) -> Result<Option<Changed>> {
        let Some(key) = self.table().checks.get(id).cloned() else { return Ok(None) };
        let _guard = self.lock_id(&key).await;
        let found = self.editable(&key).filter(|(old, _)| old.checks.iter().any(|check| check.id == id));
        let Some((Definition { mut source, .. }, progress)) = found else { return Ok(None) };
        source.remove(id);
        self.edit(&Definition::read(source, &self.node)?, &progress).await?;
        Ok(Some(Changed { id: id.to_owned(), owner: self.own_by_key(&key) }))
    }

    /// Starts the maintenance of the node, or ends it if there is no reason. As in Consul, the first reason stays.
    pub(crate) async fn set_maintenance(self: &Arc<Self>, reason: Option<&str>) -> Result<()> {
        let _guard = self.lock_id(NODE).await;
        let (Definition { mut source, .. }, progress) = self.editable(NODE).expect("the node always exists");
        if source.edits.maintenance.is_some() == reason.is_some() {
            // An earlier request may have failed to save it.
            return self.save(NODE, None).await;
        }
        source.edits.maintenance = reason.map(Box::from);
        self.edit(&Definition::read(source, &self.node)?, &progress).await
    }

    /// Passes on a report to a TTL check. Also returns whether its status has changed.
    pub(crate) async fn report(&self, id: &str, level: Level, output: &str) -> Result<(Changed, bool)> {
        let unknown = || {
            Problem::not_found(format!(
                "Unknown check ID {id:?}; register it or its service with this agent. The default is `service:ID`"
            ))
        };
        let key = self.table().checks.get(id).cloned().ok_or_else(unknown)?;
        let _guard = self.lock_id(&key).await;
        let (index, mut outcomes) = {
            let mut table = self.table();
            let entry = table.entries.get_mut(&key).ok_or_else(unknown)?;
            let index = entry.checks.iter().position(|own| *own.id == *id).ok_or_else(unknown)?;
            if !entry.checks[index].has_ttl {
                return Err(Problem::invalid(format!(
                    "the check {id:?} has no TTL; the agent runs it itself"
                )));
            }
            (entry.checks[index].reported_at, entry.has_unsaved_reports) = (Some(Instant::now()), true);
            let handle = &entry.running().ok_or_else(unknown)?.handle;
            let before = handle.outcomes.now().swap_remove(index);
            handle.report(index, Outcome::new(level, output).cut_to(entry.checks[index].output_bytes_max));
            (index, (before.is_none_or(|before| before.level != level)).then(|| handle.outcomes.clone()))
        };
        // The service may not report again for a long time, so a change is saved before the response.
        if let Some(outcomes) = &mut outcomes {
            let _ = timeout(RETRY_PAUSE, outcomes.reach(index, level)).await;
        }
        self.save(&key, None).await?;
        Ok((Changed { id: id.to_owned(), owner: self.own_by_key(&key) }, outcomes.is_some()))
    }

    /// `None` for an instance that is gone or about to go. A change of its checks must not bring it back.
    fn editable(&self, key: &str) -> Option<(Definition, Progress)> {
        let is_gone = |entry: &Entry| {
            entry.running().is_some_and(|one| one.status_cell.status() == Status::Deregistered)
        };
        match self.current(key) {
            None if key == NODE => {
                Some((Definition::read(Source::of_node(), &self.node).ok()?, Progress::new()))
            }
            current => current.filter(|_| self.table().entries.get(key).is_some_and(|entry| !is_gone(entry))),
        }
    }

    pub(super) async fn edit(self: &Arc<Self>, definition: &Definition, progress: &Progress) -> Result<()> {
        let (_, lease) = self.replace(definition, progress, definition.source.origin == Origin::Http).await?;
        self.save(&definition.key, lease).await
    }
}
