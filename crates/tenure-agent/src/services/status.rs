//! The state of a service registration.

use tenure_client::{ClientError, LeaseId, error::Explanation};

/// The state of a registration; see [`Registration::status`](super::Registration::status).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    /// It is not in the list yet, or no longer. The error is that of the last attempt, and `None` until the first one has ended.
    Registering { error: Option<Explanation> },
    /// The instance is listed, and its key is attached to this lease. It is not necessarily healthy.
    Registered { lease: LeaseId },
    /// Its checks have failed for too long. It is registered again when they pass.
    Dropped,
    /// Someone has deregistered it. This is final.
    Deregistered,
    /// Another process has registered the same instance, and is healthy. This one returns if the other one fails or ends.
    Replaced,
}

impl Default for Status {
    fn default() -> Status {
        Status::Registering { error: None }
    }
}

impl Status {
    pub(super) fn problem(why: impl Into<Explanation>) -> Status {
        Status::Registering { error: Some(why.into()) }
    }

    pub(super) fn failed(error: &ClientError) -> Status {
        let text = error.to_string();
        Status::problem(match error.reason() {
            Some(reason) => Explanation::new(reason, text),
            None => text.into(),
        })
    }

    /// Whether the instance is listed.
    pub fn is_registered(&self) -> bool {
        matches!(self, Status::Registered { .. })
    }
}
