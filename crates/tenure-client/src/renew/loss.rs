//! The ways in which a holder loses its lease.

use std::fmt;

use crate::lease_id::LeaseId;

/// Why a lease was lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Loss {
    /// The lease no longer exists: it expired or was revoked.
    Gone {
        /// The lost lease.
        id: LeaseId,
    },
    /// The key with which the lease held its resource, or waited for it, was deleted.
    Unclaimed {
        /// The lease, which may still exist.
        id: LeaseId,
    },
    /// All endpoints that answer belong to another cluster than the one that granted the lease.
    OtherCluster {
        /// The lost lease.
        id: LeaseId,
        /// A message with the endpoint and both cluster IDs.
        why: String,
    },
    /// No renewal was answered in time. The lease may still exist, but the holder cannot be sure.
    Unanswered {
        /// The lost lease.
        id: LeaseId,
        /// Why the last attempt to renew it failed, if that is known.
        last_error: Option<String>,
    },
    /// The handle was dropped, its runtime shut down, its health check panicked, or the renewals were
    /// [stopped](crate::Session::stop_renewing).
    Stopped {
        /// The lease that is no longer renewed.
        id: LeaseId,
    },
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Loss::Gone { id } => write!(f, "lease {id} lost: it expired or was revoked"),
            Loss::Unclaimed { id } => {
                write!(f, "lease {id} lost its resource: the key of its claim was deleted")
            }
            Loss::OtherCluster { id, why } => write!(f, "lease {id} lost: {why}"),
            Loss::Unanswered { id, last_error: Some(error) } => {
                write!(f, "lease {id} lost: no renewal was answered in time ({error})")
            }
            Loss::Unanswered { id, last_error: None } => {
                write!(f, "lease {id} lost: no renewal was answered in time")
            }
            Loss::Stopped { id } => write!(f, "lease {id} is no longer renewed"),
        }
    }
}
