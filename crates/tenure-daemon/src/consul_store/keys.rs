//! Builds the keys under which the cluster stores Consul's keys, sessions and nodes.
//!
//! The flags and the lock holder of a Consul key are in keys that sort directly after its value. So one range reads, watches or deletes
//! all of them.

use bytes::Bytes;
use tenure_client::KeyRange;

pub(crate) use tenure_agent::services::node::{NODES, key as node};

/// The prefix of all keys that the agent needs for Consul's KV store, sessions and nodes.
pub const CONSUL_PREFIX: &str = "/consul/";

pub(super) const VALUES: &str = "/consul/kv/";
pub(super) const DELAYS: &str = "/consul/lock-delays/";
pub(crate) const SESSIONS: &str = "/consul/sessions/";
pub(crate) const EXTERNAL_SESSIONS: &str = "/consul/external-sessions/";

/// The suffix for the flags and the lock index, unless both are 0.
pub(super) const META: &str = "\0meta";

/// The suffix for the ID of the session that holds the key. It is attached to the session's lease.
pub(super) const HOLDER: &str = "\0session";

pub(super) fn value(key: &str) -> Bytes {
    beside(key, "")
}

pub(super) fn beside(key: &str, suffix: &str) -> Bytes {
    [VALUES, key, suffix].concat().into()
}

/// Consul's key, if `stored` is the key that names its holder.
pub(crate) fn held_through(stored: &[u8]) -> Option<&str> {
    str::from_utf8(stored).ok()?.strip_prefix(VALUES)?.strip_suffix(HOLDER)
}

/// The range with the value, the metadata and the lock holder of a Consul key.
pub(crate) fn entry(key: &str) -> KeyRange {
    KeyRange::between(value(key), beside(key, "\u{1}"))
}

pub(crate) fn tree(prefix: &str) -> KeyRange {
    KeyRange::prefix(value(prefix))
}

pub(super) fn delay(key: &str) -> Bytes {
    [DELAYS, key].concat().into()
}

/// The prefix of the sessions that depend on checks of this node.
pub(crate) fn checked_sessions(node: &str) -> String {
    format!("/consul/checked-sessions/{}/", node.to_lowercase())
}

/// The prefix of all sessions of this external node.
pub(crate) fn external_sessions(node: &str) -> String {
    format!("{EXTERNAL_SESSIONS}{}/", node.to_lowercase())
}

pub(crate) fn node_of_external_session(key: &[u8]) -> &str {
    let rest = str::from_utf8(key).ok().and_then(|key| key.strip_prefix(EXTERNAL_SESSIONS));
    rest.and_then(|rest| rest.split('/').next()).unwrap_or_default()
}
