//! Keeps an agent's instances from changing the cluster until `nodes.rs` has found that no other agent has its name. Their checks run
//! meanwhile.

use tokio::sync::{OwnedSemaphorePermit, watch};

use crate::services::Services;

/// Holds the pause of all registrations until it is granted.
pub(in crate::serve) struct Admission(watch::Sender<Option<OwnedSemaphorePermit>>);

impl Admission {
    pub(super) fn new(services: &Services, is_required: bool) -> Admission {
        Admission(watch::Sender::new(is_required.then(|| services.pause())))
    }

    /// Returns whether the instances were waiting for it.
    pub(in crate::serve) fn grant(&self) -> bool {
        self.0.send_replace(None).is_some()
    }

    pub(in crate::serve) fn is_granted(&self) -> bool {
        self.0.borrow().is_none()
    }

    /// Returns false if the agent has stopped before.
    pub(super) fn until_granted(&self) -> impl Future<Output = bool> + use<> {
        let mut pause = self.0.subscribe();
        async move { pause.wait_for(Option::is_none).await.is_ok() }
    }
}
