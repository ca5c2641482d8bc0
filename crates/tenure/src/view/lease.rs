//! The JSON and YAML output of the commands that grant and renew leases.

use serde::Serialize;
use tenure_client::LeaseId;

use super::{Header, LeaseDetails, seconds_left};

#[derive(Debug, Serialize)]
pub struct Grant {
    pub header: Header,
    pub id: String,
    /// In seconds.
    pub ttl: u64,
    #[serde(flatten)]
    pub details: Option<LeaseDetails>,
    /// Of a holder-only lease, unless the user has chosen it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}

#[derive(Debug, Serialize)]
pub struct Renewal {
    pub id: String,
    /// Remaining seconds; 0 if the lease is lost.
    pub ttl: u64,
    pub ttl_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost: Option<String>,
    /// The lease was lost, and is back without its claims.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub recovered: bool,
}

impl Renewal {
    pub fn new(id: LeaseId, ttl_ms: u64) -> Renewal {
        Renewal { id: id.to_string(), ttl: seconds_left(ttl_ms), ttl_ms, lost: None, recovered: false }
    }

    pub fn of_loss(id: LeaseId, why: String) -> Renewal {
        Renewal { ttl: 0, lost: Some(why), ..Renewal::new(id, 0) }
    }
}
