//! The token with which a witness can end one lease without a login. The cluster has only its hash.

use crate::lease_id::LeaseId;

/// It has no `Debug`, so that it stays out of logs.
#[derive(Clone, Copy)]
pub struct ReleaseToken {
    /// The only lease that it ends.
    pub lease: LeaseId,
    /// A random number.
    pub token: u128,
}

impl ReleaseToken {
    /// As the cluster and the agent take it.
    pub fn text(&self) -> String {
        text_of(self.token)
    }
}

pub(crate) fn text_of(token: u128) -> String {
    format!("{token:032x}")
}
