//! The handle of a registered instance, and its status.

use tenure_client::LeaseId;
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
};

use super::{
    health::{Outcome, Phase, Verdict},
    instance::InstanceName,
};

/// An instance that is kept registered in the background. Dropping this value deregisters it.
#[must_use = "dropping it deregisters the instance"]
pub struct Registration {
    pub(super) name: InstanceName,
    /// One for each check.
    pub(super) reports: Vec<watch::Sender<Option<Outcome>>>,
    /// The first check that waits for reports.
    pub(super) default_report: Option<usize>,
    pub(crate) outcomes: Outcomes,
    pub(super) is_stopping: watch::Sender<bool>,
    pub(super) status: watch::Receiver<Status>,
    /// Dropping it deregisters the instance. A message ends the task without that.
    pub(super) stop: oneshot::Sender<()>,
    pub(super) task: JoinHandle<Option<LeaseId>>,
}

/// The result that last changed the health of each check.
#[derive(Clone)]
pub(crate) struct Outcomes(pub(super) watch::Receiver<Vec<Verdict>>);

impl Outcomes {
    pub(crate) fn now(&self) -> Vec<Option<Outcome>> {
        self.0.borrow().iter().map(Verdict::outcome).collect()
    }

    /// Returns false if the checks have ended.
    pub(crate) async fn changed(&mut self) -> bool {
        self.0.changed().await.is_ok()
    }

    /// Waits until a check has the health of a report.
    pub(crate) async fn reach(&mut self, check: usize, report: Result<&str, &str>) {
        let wanted = Verdict::of(Some(&report.map(str::to_owned).map_err(str::to_owned))).severity();
        let _ = self
            .0
            .wait_for(|all| all[check].severity() == wanted || all[check].phase == Phase::Dropped)
            .await;
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    /// It is not in the list yet, or no longer. The error is that of the last attempt.
    Registering {
        error: Option<String>,
    },
    Registered {
        lease: LeaseId,
    },
    /// Its checks have failed for too long. It is registered again when they pass.
    Dropped,
    /// Someone has deregistered it. This is final.
    Deregistered,
    /// Another process has registered the same instance, and is healthy. This one returns if the other one fails or ends.
    Replaced,
}

impl Registration {
    pub fn service(&self) -> &str {
        &self.name.service
    }

    pub fn id(&self) -> &str {
        &self.name.id
    }

    /// Reports the health, if the service has a check for it: an error makes the instance critical. The text is shown in lists.
    pub fn report(&self, health: Result<&str, &str>) {
        self.default_report.into_iter().for_each(|check| self.report_to(check, health));
    }

    /// The same for the check with this position.
    pub(crate) fn report_to(&self, check: usize, health: Result<&str, &str>) {
        self.reports[check].send_replace(Some(health.map(str::to_owned).map_err(str::to_owned)));
    }

    /// Makes the instance critical while the service finishes its requests. After `false`, all checks must pass again.
    pub fn set_stopping(&self, is_stopping: bool) {
        self.is_stopping.send_if_modified(|was| std::mem::replace(was, is_stopping) != is_stopping);
    }

    /// The current status, and all changes.
    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// Removes the instance from the list. If the cluster does not answer, the instance leaves the list when its lease expires.
    pub async fn deregister(self) {
        drop(self.stop);
        // An error means that the runtime is shutting down.
        let _ = self.task.await;
    }

    /// Stops the checks and renewals, and leaves the instance in the list. Another registration can resume the returned lease.
    pub(crate) fn detach(self) -> impl Future<Output = Option<LeaseId>> + use<> {
        let _ = self.stop.send(());
        let task = self.task;
        async { task.await.ok().flatten() }
    }
}
