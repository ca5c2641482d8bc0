//! [`Member`], a node as the agent's routes and DNS see it: its durable record, combined with the key that shows that its agent runs.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use tenure_agent::services::{CheckState, node::NodeRecord};

/// Consul's limits for metadata.
const META_COUNT_MAX: usize = 64;
const META_KEY_BYTES_MAX: usize = 128;
const META_VALUE_BYTES_MAX: usize = 512;

/// In the order of the names in lower case.
pub(crate) type Members = Arc<[Arc<Member>]>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    /// For an agent that writes no record, it has only the name and the address.
    pub(crate) record: NodeRecord,
    pub(crate) status: MemberStatus,
    /// The version of Tenure, if its agent runs.
    pub(crate) version: String,
    /// The checks of the node, without `serfHealth`.
    pub(crate) checks: Vec<CheckState>,
    /// The lease of its running agent, or 0.
    pub(crate) lease: i64,
    pub(crate) create_revision: i64,
    pub(crate) mod_revision: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MemberStatus {
    Alive,
    /// The lease of its agent has ended.
    Failed,
    /// It was removed with `leave` or `force-leave`.
    Left,
    /// It has no agent.
    External,
}

impl Member {
    /// Whether it had an agent, which no longer runs.
    pub(crate) fn is_down(&self) -> bool {
        matches!(self.status, MemberStatus::Failed | MemberStatus::Left)
    }
}

/// The case of the name does not matter.
pub(crate) fn find<'a>(members: &'a Members, name: &str) -> Option<&'a Arc<Member>> {
    let name = name.to_lowercase();
    let position = members.binary_search_by(|member| member.record.name.to_lowercase().cmp(&name));
    Some(&members[position.ok()?])
}

/// Validates the metadata of a node.
pub(crate) fn check_meta(meta: &BTreeMap<String, String>) -> Result<(), String> {
    if meta.len() > META_COUNT_MAX {
        return Err(format!("a node can have at most {META_COUNT_MAX} keys"));
    }
    for (key, value) in meta {
        let is_word = key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_word || !(1..=META_KEY_BYTES_MAX).contains(&key.len()) {
            return Err(format!(
                "the key {key:?} must have 1 to {META_KEY_BYTES_MAX} letters, digits, - or _"
            ));
        }
        if value.len() > META_VALUE_BYTES_MAX {
            return Err(format!("the value of {key:?} is longer than {META_VALUE_BYTES_MAX} bytes"));
        }
    }
    Ok(())
}
