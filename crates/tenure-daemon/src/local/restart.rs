//! Resumes the saved instances and checks when the agent starts, with those results that are still valid.

use std::{sync::Arc, time::Duration};

use tenure_agent::services::{Level, Start};
use tenure_client::LeaseId;
use tokio::time::{sleep, timeout};

use super::{
    CLUSTER_WAIT_MAX, Local,
    definition::{Definition, NODE, Progress},
    saved::{self, NODE_FILE, Saved},
    source::Origin,
};
use crate::{
    problem::{Problem, Result},
    settings::StartError,
};

/// How often the agent notes that it runs. Leases are renewed as often.
const NOTES_PER_TTL: u32 = 3;

impl Local {
    /// Resumes the saved instances, and adds those of the files.
    pub(crate) async fn start(self: &Arc<Self>) -> Result<(), StartError> {
        let declared = self.read_files()?;
        self.resume_removals().map_err(StartError::System)?;
        let mut leases = Vec::new();
        let mut has_node_expired = false;
        let mut has_any_expired = false;
        // Until then, the cluster has listed the instances with their saved results anyway.
        let is_recent = saved::downtime(&self.dir).is_some_and(|time| time < self.node.ttl);
        // The node comes first, because its checks count for the instances.
        let node =
            self.dir.read(NODE_FILE).map_err(StartError::System)?.map(|content| (NODE_FILE.into(), content));
        for (path, content) in
            node.into_iter().chain(self.dir.read_all("instances").map_err(StartError::System)?)
        {
            let resumed = self.resume(&content, is_recent);
            has_any_expired |= matches!(resumed, Ok((_, true)));
            match resumed {
                Ok((_, true)) if path.as_os_str() == NODE_FILE => has_node_expired = true,
                // Such an instance is marked as critical before its lease is renewed.
                Ok((lease, has_expired)) => {
                    leases.extend(lease.filter(|_| !has_expired && !has_node_expired))
                }
                Err(error) => tracing::warn!(%error, file = %path.display(), "cannot resume a registration"),
            }
        }
        // One message gives all leases a full TTL, in which the instances resume them one by one.
        let client = self.client.clone();
        let is_admitted = self.admission.until_granted();
        tokio::spawn(async move {
            // Later, the checks may have failed.
            if timeout(CLUSTER_WAIT_MAX, is_admitted).await == Ok(true) {
                let _ = client.renew_any(&leases).await;
            }
        });
        if !has_any_expired {
            self.note_last_run().await;
        }
        self.declare(declared).await
    }

    /// Returns the lease, and whether a result has expired while the agent was down.
    fn resume(self: &Arc<Self>, content: &[u8], is_recent: bool) -> Result<(Option<LeaseId>, bool)> {
        let saved: Saved = serde_json::from_slice(content).map_err(Problem::invalid)?;
        let mut definition = Definition::read(saved.source(), &self.node)?;
        // `Status` counts only for a new check. It is among the saved results if it is still valid.
        for check in definition.checks.iter_mut().filter(|check| !check.spec.waits_for_reports()) {
            check.first_level = None;
        }
        let key = &*definition.key;
        let lease = saved.lease.map(LeaseId);
        let is_current = saved.edits.is_some();
        let mut progress = saved.progress(&self.dir, key);
        // Older agents do not note when they run, and an upgrade must not interrupt their instances.
        let is_outdated = is_current && !is_recent && forget_passes(&definition, &mut progress);
        let (prepared, start) = self.prepare(&definition, &progress)?;
        let mut table = self.table();
        table.insert(&definition, &progress);
        let entry = table.entries.get_mut(key).expect("it was just added");
        let outcomes = entry.outcomes();
        entry.lease = lease;
        if is_current && !is_outdated {
            entry.saved_outcomes = Some(outcomes.clone().into());
            entry.has_unsaved_reports = false;
        }
        drop(table);
        self.run(
            key,
            prepared,
            Start { lease, is_restart: definition.source.origin == Origin::Http, ..start },
        );
        Ok((lease, is_outdated || self.table().entries[key].outcomes() != outcomes))
    }

    /// Notes regularly that the saved results are current. The first note waits, so that outdated ones are overwritten before it.
    pub(crate) async fn note_running(self: Arc<Self>) {
        loop {
            sleep((self.node.ttl / NOTES_PER_TTL).max(Duration::from_millis(100))).await;
            self.note_last_run().await;
        }
    }

    async fn note_last_run(&self) {
        // Without the note, checks only have to pass again after a restart.
        let _ = self.on_disk(NODE, |dir, _| saved::write_last_run(dir)).await;
    }
}

/// Makes the checks that the agent runs wait for their first result, unless they have failed. Returns whether one had passed.
fn forget_passes(definition: &Definition, progress: &mut Progress) -> bool {
    let count = progress.len();
    progress.retain(|id, earlier| {
        earlier.outcome.as_ref().is_some_and(|outcome| outcome.level == Level::Critical)
            || definition.checks.iter().all(|check| check.id != *id || check.spec.waits_for_reports())
    });
    progress.len() < count
}
