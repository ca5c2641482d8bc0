//! The stored form of a *node*, Consul's term for a running agent. Agents write it, and the report of problems also reads it.

use serde::{Deserialize, Serialize};
use tenure_client::mvccpb::KeyValue;

use super::check_state::CheckState;

pub(crate) const NODES: &str = "/consul/nodes/";

/// The value of a node's key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) version: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) checks: Vec<CheckState>,
    #[serde(skip)]
    pub(crate) lease: i64,
}

impl Node {
    pub(crate) fn decode(record: &KeyValue) -> Option<Node> {
        let node = Node { lease: record.lease, ..serde_json::from_slice(&record.value).ok()? };
        (record.key == key(&node.name)).then_some(node)
    }
}

/// As in Consul, the case of a node's name does not matter.
pub(crate) fn key(name: &str) -> String {
    format!("{NODES}{}", name.to_lowercase())
}
