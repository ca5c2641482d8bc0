//! The trailer with which a server names the cause of one of Tenure's own errors, so that clients need not read the message. Errors that
//! etcd has too are recognized by etcd's fixed messages. A refused grant has such a name in [`Refusal::reason`](crate::leases::Refusal).

/// The name of the trailer. Its value is one of the other constants. Later versions may add more.
pub const TRAILER: &str = "tenure-reason";

/// The request needs a newer version on a member, or formats that the cluster holds back.
pub const NEEDS_UPGRADE: &str = "NEEDS_UPGRADE";
/// The prefix does not allow strict caches.
pub const CACHES_NOT_ALLOWED: &str = "CACHES_NOT_ALLOWED";
/// The prefix or the cluster has as many strict caches as it can have.
pub const TOO_MANY_CACHES: &str = "TOO_MANY_CACHES";
/// A stream has ended, because users must log in from now on.
pub const AUTH_WAS_ENABLED: &str = "AUTH_WAS_ENABLED";
/// The disk of the member does not keep up with the cluster. The request was not executed.
pub const LEFT_BEHIND: &str = "LEFT_BEHIND";
/// The request or its response does not fit the memory of the member.
pub const NOT_ENOUGH_MEMORY: &str = "NOT_ENOUGH_MEMORY";
/// The cluster was just restored, and grants no locks of Consul yet.
pub const LOCK_DELAY: &str = "LOCK_DELAY";
/// The cluster was just restored, and grants no new locks yet. The request was not executed.
pub const LOCKS_WAIT: &str = "LOCKS_WAIT";
/// The cluster cannot tell from the write ID whether it has applied the write before. This attempt did nothing.
pub const WRITE_ID_OUTDATED: &str = "WRITE_ID_OUTDATED";
