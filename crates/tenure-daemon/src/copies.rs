//! The agent's in-memory copies of the cluster's data, from which it answers without a request to the cluster. Watches and polling keep
//! them up to date.

pub(super) mod catalog;
pub(super) mod changes;
pub(super) mod history;
pub(super) mod index;
pub(crate) mod instance;
pub(super) mod leader_poll;
pub(super) mod problems;
pub(super) mod removals;
pub(crate) mod servers;
pub(super) mod sessions;
pub(super) mod sets;
