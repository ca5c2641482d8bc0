//! Removes an instance that the agent no longer has from the cluster. If the cluster does not answer, the removal is saved and retried,
//! also after a restart. Otherwise, the instance would stay listed until its lease expires.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tenure_agent::services::{Handle, ServiceError, Services};
use tenure_client::LeaseId;
use tokio::{
    task::{JoinHandle, spawn_blocking},
    time::{sleep, timeout},
};

use super::{CLUSTER_WAIT_MAX, Local, OwnInstance, RETRY_PAUSE};

const FOLDER: &str = "removals";

#[derive(Clone, Serialize, Deserialize)]
struct Removal {
    service: String,
    id: String,
    lease: Option<i64>,
    new_service: Option<String>,
}

impl Local {
    /// Removes an instance from the cluster, and ends its maintenance or moves it to `new_service`. Without an answer, this goes on in the background.
    pub(super) async fn leave(&self, service: &str, handle: Handle, new_service: Option<&str>) {
        let id = handle.id().to_owned();
        let lease = handle.detach().await.map(|lease| lease.0);
        if lease.is_none() && !self.admission.is_granted() {
            return;
        }
        let removal =
            Removal { service: service.to_owned(), id, lease, new_service: new_service.map(str::to_owned) };
        let mut task = self.start_removal(removal.clone());
        if timeout(CLUSTER_WAIT_MAX, &mut task).await.is_err()
            && let Some(file) = removal.file()
        {
            let content = serde_json::to_vec(&removal).expect("all keys are texts");
            if let Err(error) = self.on_disk(&file, move |dir, file| dir.write(file, &content)).await {
                tracing::warn!(%error, id = removal.id, "a pending deregistration was not saved");
            }
            self.delete_after(task, file);
        }
    }

    pub(super) fn resume_removals(&self) -> Result<(), String> {
        for (path, content) in self.dir.read_all(FOLDER)? {
            match serde_json::from_slice(&content).ok().and_then(|one: Removal| Some((one.file()?, one))) {
                Some((file, removal)) => self.delete_after(self.start_removal(removal), file),
                None => tracing::warn!(file = %path.display(), "cannot resume a deregistration"),
            }
        }
        Ok(())
    }

    /// The instances with a saved removal. It reads files, so call it only at the start.
    pub(crate) fn pending_removals(&self) -> Vec<OwnInstance> {
        let files = self.dir.read_all(FOLDER).unwrap_or_default();
        let removals = files.iter().filter_map(|(_, content)| serde_json::from_slice(content).ok());
        removals.map(|Removal { service, id, .. }| OwnInstance { service, id }).collect()
    }

    /// The task returns false if the agent has stopped before it could write.
    fn start_removal(&self, removal: Removal) -> JoinHandle<bool> {
        let is_admitted = self.admission.until_granted();
        let services = self.services.clone();
        tokio::spawn(async move {
            let is_admitted = is_admitted.await;
            if is_admitted {
                removal.run(services).await;
            }
            is_admitted
        })
    }

    fn delete_after(&self, task: JoinHandle<bool>, file: String) {
        // The directory must not stay locked after the agent has stopped.
        let dir = Arc::downgrade(&self.dir);
        tokio::spawn(async move {
            if let (Ok(true), Some(dir)) = (task.await, dir.upgrade()) {
                // If the file remains, the next start repeats the removal.
                spawn_blocking(move || dir.remove(&file));
            }
        });
    }
}

impl Removal {
    fn file(&self) -> Option<String> {
        self.lease.map(|lease| format!("{FOLDER}/{lease:016x}.json"))
    }

    async fn run(self, services: Services) {
        let Removal { service, id, lease, new_service } = self;
        // Without a lease, there is nothing to wait for. So an outage leaves at most one task for each listed instance.
        while let Err(ServiceError::Client(error)) =
            services.retire(&service, &id, lease.map(LeaseId), new_service.as_deref()).await
            && error.is_passing()
            && lease.is_some()
        {
            sleep(RETRY_PAUSE).await;
        }
    }
}
