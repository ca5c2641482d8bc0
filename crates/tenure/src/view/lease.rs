//! The JSON and YAML output of the commands that grant and renew leases.

use serde::Serialize;

use super::{Header, LeaseDetails};

#[derive(Debug, Serialize)]
pub struct Grant {
    pub header: Header,
    pub id: String,
    /// In seconds.
    pub ttl: u64,
    #[serde(flatten)]
    pub details: Option<LeaseDetails>,
}

#[derive(Debug, Serialize)]
pub struct Renewal {
    pub id: String,
    /// Remaining seconds; 0 if the lease is lost.
    pub ttl: u64,
    pub ttl_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost: Option<String>,
}
