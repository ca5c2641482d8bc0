//! Keeps an agent's instances from changing the cluster until `nodes.rs` has found that no other agent has its name. Their checks run
//! meanwhile.

use tenure_agent::services::Services;
use tokio::{
    sync::{OwnedSemaphorePermit, watch},
    time::timeout,
};

use super::CLUSTER_WAIT_MAX;
use crate::problem::{Problem, Result};

/// Holds the pause of all registrations until it is granted.
pub(crate) struct Admission(watch::Sender<Option<OwnedSemaphorePermit>>);

impl Admission {
    pub(super) fn new(services: &Services) -> Admission {
        Admission(watch::Sender::new(Some(services.pause())))
    }

    /// Returns whether the instances were waiting for it.
    pub(crate) fn grant(&self) -> bool {
        self.0.send_replace(None).is_some()
    }

    pub(crate) fn is_granted(&self) -> bool {
        self.0.borrow().is_none()
    }

    /// Waits briefly for it. Call this before a request writes in the node's name.
    pub(crate) async fn require(&self) -> Result<()> {
        match timeout(CLUSTER_WAIT_MAX, self.until_granted()).await {
            Ok(true) => Ok(()),
            _ => Err(Problem::unavailable(
                "the agent has not joined yet; the cluster is unreachable, or another agent has this --node",
            )),
        }
    }

    /// Returns false if the agent has stopped before.
    pub(super) fn until_granted(&self) -> impl Future<Output = bool> + use<> {
        let mut pause = self.0.subscribe();
        async move { pause.wait_for(Option::is_none).await.is_ok() }
    }
}
