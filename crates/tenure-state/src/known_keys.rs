//! The closed list of keys that have a meaning to the state. All other keys are only bytes.
//!
//! These bytes are rules of consensus: members that read them differently diverge, and an old log must replay with its old meaning. So
//! a change needs a new format. Do not add to the list. A new recipe uses plain keys and leases.
//!
//! The only other keys with a meaning are claims. They have no prefix, and [`crate::claim`] recognizes them by their end.

/// `/cron/JOB/TIME` is the run of a scheduled job. The timeline records a run whose JSON value says that it failed.
pub(crate) const CRON_RUNS: &[u8] = b"/cron/";

/// `/config-overrides/SET/ITEM` is an override. Its expired lease has its own part of the archive.
pub(crate) const OVERRIDES: &[u8] = b"/config-overrides/";
/// `/config-overrides/SET/.new/ITEM` says that the item did not exist before its override.
pub(crate) const NEW_ITEM: &[u8] = b"/.new/";

/// With `/consul/kv/KEY\0session`, the agent marks the holder of a lock of Consul. It counts for the wait after a restore.
pub(crate) const CONSUL_KEYS: &str = "/consul/kv/";
pub(crate) const CONSUL_HOLDER: &[u8] = b"\0session";

/// A comparison on `\0lease/ID` reads the time that the lease has left.
pub(crate) const LEASE_TIME: &[u8] = b"\0lease/";
