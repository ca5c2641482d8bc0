//! The JSON and YAML output of the commands that maintain a cluster.

use serde::Serialize;

use super::{Alarm, Header, Member};

#[derive(Debug, Serialize)]
pub struct Members {
    pub header: Header,
    /// The member that was added.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<Member>,
    /// The settings to start it with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<Start>,
    pub members: Vec<Member>,
}

/// The environment variables for a new member, with etcd's names.
#[derive(Debug, Serialize)]
pub struct Start {
    #[serde(rename = "ETCD_NAME")]
    pub name: String,
    #[serde(rename = "ETCD_INITIAL_CLUSTER")]
    pub cluster: String,
    #[serde(rename = "ETCD_INITIAL_ADVERTISE_PEER_URLS")]
    pub peer_urls: String,
    #[serde(rename = "ETCD_INITIAL_CLUSTER_STATE")]
    pub state: &'static str,
}

#[derive(Debug, Serialize)]
pub struct Alarms {
    pub alarms: Vec<Alarm>,
}

#[derive(Debug, Serialize)]
pub struct Disarmed {
    pub disarmed: Vec<Alarm>,
    /// Alarms that were raised again, or that only the server can disarm.
    pub still_on: Vec<Alarm>,
}

#[derive(Debug, Serialize)]
pub struct Defragmented {
    pub endpoint: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size_before: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Debug, Serialize)]
pub struct Health {
    pub endpoint: String,
    pub health: bool,
    pub took_ms: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Debug, Serialize)]
pub struct HashKv {
    pub endpoint: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub header: Option<Header>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hash: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hash_revision: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compact_revision: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
