//! The state of a service registration. The crate uses [`Stage`], and converts it to the public [`Status`], which cannot gain variants
//! without breaking users' code.

use tenure_client::{ClientError, LeaseId, Reason};

/// The state of a registration; see [`Registration::status`](super::Registration::status).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    /// It is not in the list yet, or no longer. The error is that of the last attempt.
    Registering { error: Option<String> },
    /// The instance is listed, and its key is attached to this lease. It is not necessarily healthy.
    Registered { lease: LeaseId },
    /// Its checks have failed for too long. It is registered again when they pass.
    Dropped,
    /// Someone has deregistered it. This is final.
    Deregistered,
    /// Another process has registered the same instance, and is healthy. This one returns if the other one fails or ends.
    Replaced,
}

/// A [`Status`] with the values that the crate decides on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Stage {
    /// The first attempt has not ended.
    #[default]
    Starting,
    /// The instance is not listed, and the registration is retried. `why` is for people; `reason` is set if a request has failed.
    Retrying {
        why: String,
        reason: Option<Reason>,
    },
    Registered {
        lease: LeaseId,
    },
    Dropped,
    Deregistered,
    Replaced,
}

impl Stage {
    pub(super) fn problem(why: impl Into<String>) -> Stage {
        Stage::Retrying { why: why.into(), reason: None }
    }

    pub(super) fn failed(error: &ClientError) -> Stage {
        Stage::Retrying { why: error.to_string(), reason: error.reason() }
    }

    pub fn is_registered(&self) -> bool {
        matches!(self, Stage::Registered { .. })
    }
}

impl From<Stage> for Status {
    fn from(stage: Stage) -> Status {
        match stage {
            Stage::Starting => Status::Registering { error: None },
            Stage::Retrying { why, .. } => Status::Registering { error: Some(why) },
            Stage::Registered { lease } => Status::Registered { lease },
            Stage::Dropped => Status::Dropped,
            Stage::Deregistered => Status::Deregistered,
            Stage::Replaced => Status::Replaced,
        }
    }
}
