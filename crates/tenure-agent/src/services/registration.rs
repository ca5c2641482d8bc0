//! The handles of a registered instance: the public one, and the part that the agent uses too.

use std::sync::Arc;
use std::sync::Weak;

use tenure_client::LeaseId;
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
};

use super::health::{CheckTask, Phase, Verdict};
use super::{
    instance::InstanceName,
    lease::Stop,
    outcome::{Level, Outcome},
    status::Status,
};

/// An instance that is kept registered in the background. Dropping this value deregisters it.
#[must_use = "dropping it deregisters the instance"]
pub struct Registration {
    pub(super) handle: Handle,
    /// The position of the check that waits for reports.
    pub(super) reported: Option<usize>,
    pub(super) is_stopping: watch::Sender<bool>,
    pub(super) status: watch::Receiver<Status>,
}

impl Registration {
    /// The name of the service.
    pub fn service(&self) -> &str {
        &self.handle.name.service
    }

    /// The ID of the instance, also if it was chosen by default.
    pub fn id(&self) -> &str {
        self.handle.id()
    }

    /// Reports the health, if the service has a check for it: an error makes the instance critical. The text is shown in lists.
    ///
    /// `Ok` with a text that begins with `[warning]` is a [warning](Level::Warning). [`Registration::report_level`] takes any text as it is.
    pub fn report(&self, health: Result<&str, &str>) {
        self.send(Outcome::of_report(health));
    }

    /// Like [`Registration::report`], with one of three levels.
    pub fn report_level(&self, level: Level, output: &str) {
        self.send(Outcome::new(level, output));
    }

    fn send(&self, outcome: Outcome) {
        if let Some(check) = self.reported {
            self.handle.report(check, outcome);
        }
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
        drop(self.handle.stop);
        // An error means that the runtime is shutting down.
        let _ = self.handle.task.await;
    }

    /// Like [`Registration::deregister`], for a service that has crashed. The console reports it if no other instance is left.
    pub async fn deregister_as_failed(self) {
        let _ = self.handle.stop.send(Stop::Fail);
        let _ = self.handle.task.await;
    }
}

/// Controls the task of a registration. Dropping it deregisters the instance.
pub struct Handle {
    pub(super) name: Arc<InstanceName>,
    /// The last report to each check.
    pub(super) reports: Box<[watch::Sender<Option<Outcome>>]>,
    pub outcomes: Outcomes,
    /// The checks end with the task, unless another registration has taken them over.
    pub(super) checks: Box<[Weak<CheckTask>]>,
    /// Dropping this sender deregisters the instance.
    pub(super) stop: oneshot::Sender<Stop>,
    pub(super) task: JoinHandle<Option<LeaseId>>,
}

impl Handle {
    pub fn id(&self) -> &str {
        &self.name.id
    }

    /// Passes a report to the check with this position.
    pub fn report(&self, check: usize, outcome: Outcome) {
        self.reports[check].send_replace(Some(outcome));
    }

    pub fn last_report(&self, check: usize) -> Option<Outcome> {
        self.reports[check].borrow().clone()
    }

    /// The check with this position keeps running while the result exists. `None` if the checks have ended.
    pub fn keep(&self, check: usize) -> Option<Arc<CheckTask>> {
        self.checks.get(check)?.upgrade()
    }

    /// Stops the checks and renewals, and leaves the instance in the list. Another registration can resume the returned lease.
    pub fn detach(self) -> impl Future<Output = Option<LeaseId>> + use<> {
        let _ = self.stop.send(Stop::Detach);
        let task = self.task;
        async { task.await.ok().flatten() }
    }
}

/// The result that last changed the phase of each check.
#[derive(Clone)]
pub struct Outcomes(pub(super) watch::Receiver<Vec<Verdict>>);

impl Outcomes {
    /// `None` for a check without a result.
    pub fn now(&self) -> Vec<Option<Outcome>> {
        let outcome = |one: &Verdict| (one.phase != Phase::Unchecked).then(|| one.clone().into_outcome());
        self.0.borrow().iter().map(outcome).collect()
    }

    pub fn are_healthy(&self) -> bool {
        self.0.borrow().iter().all(|one| one.phase.is_healthy())
    }

    /// Returns false if the checks have ended.
    pub async fn changed(&mut self) -> bool {
        self.0.changed().await.is_ok()
    }

    /// Waits until a check has this level, or has dropped the instance.
    pub async fn reach(&mut self, check: usize, level: Level) {
        let _ = self.0.wait_for(|all| [Phase::of(level), Phase::Dropped].contains(&all[check].phase)).await;
    }
}
