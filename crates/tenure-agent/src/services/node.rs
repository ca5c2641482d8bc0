//! The stored forms of a *node*, Consul's term for the machine of an agent or of an external service. Agents write them, and the report
//! of problems also reads them.
//!
//! A [`Node`] is attached to the agent's lease, and means that the agent runs. A `NodeRecord` outlives the agent.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tenure_client::{KeyRange, mvccpb::KeyValue};

use super::check_state::CheckState;

pub const NODES: &str = "/consul/nodes/";
pub const RECORDS: &str = "/consul/node-records/";

/// The prefix of both the agents' keys and the records, so that one read has them at the same revision.
pub const NODES_AND_RECORDS: &str = "/consul/node";

/// How long the record of a stopped agent is kept. This is Consul's default.
pub const REAP_AFTER: Duration = Duration::from_secs(72 * 3600);

/// The value of a running agent's key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Node {
    pub name: String,
    pub address: String,
    pub version: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<CheckState>,
    /// The UUID in its state directory. Older agents have none.
    #[serde(default)]
    pub id: String,
    /// A hash of the path of its state directory.
    #[serde(default)]
    pub directory: String,
    /// It renews its lease every few seconds, and does not share its name. Older agents did not always set this.
    #[serde(default)]
    pub guards_name: bool,
    /// Its user may not read Consul's sessions, so another agent must end them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_sessions: bool,
    #[serde(skip)]
    pub lease: i64,
}

/// The durable record of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeRecord {
    /// A UUID. An external node needs none.
    pub id: String,
    pub name: String,
    pub address: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tagged_addresses: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub locality: Option<Locality>,
    /// It has no agent, and was written to the catalog.
    #[serde(rename = "external", skip_serializing_if = "std::ops::Not::not")]
    pub is_external: bool,
    /// Only for an external node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<CheckState>,
    /// Its agent was removed with `leave` or `force-leave`.
    #[serde(rename = "left", skip_serializing_if = "std::ops::Not::not")]
    pub has_left: bool,
    /// It is a problem if its agent stops without leaving. Older agents did not always set this.
    #[serde(rename = "like_consul", skip_serializing_if = "std::ops::Not::not")]
    pub outlives_agent: bool,
}

/// Where a node or an instance runs. It is only stored and listed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Locality {
    pub region: String,
    pub zone: String,
}

impl Node {
    pub fn decode(record: &KeyValue) -> Option<Node> {
        let node = Node { lease: record.lease, ..serde_json::from_slice(&record.value).ok()? };
        (record.key == key(&node.name)).then_some(node)
    }
}

impl NodeRecord {
    pub fn decode(stored: &KeyValue) -> Option<NodeRecord> {
        let record: NodeRecord = serde_json::from_slice(&stored.value).ok()?;
        (stored.key == record_key(&record.name)).then_some(record)
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are texts")
    }
}

/// As in Consul, the case of a node's name does not matter.
pub fn key(name: &str) -> String {
    format!("{NODES}{}", name.to_lowercase())
}

pub fn record_key(name: &str) -> String {
    format!("{RECORDS}{}", name.to_lowercase())
}

/// The keys that the agent of a node writes, and those that it reads.
pub fn node_key_ranges(name: &str) -> ([KeyRange; 2], KeyRange) {
    ([KeyRange::one(key(name)), KeyRange::one(record_key(name))], KeyRange::prefix(NODES_AND_RECORDS))
}
