//! The request header in which a client lists the optional behaviour that it supports. With it, the server need not guess this from the
//! client's version.

/// The name of the header. Its value is a comma-separated list of the capabilities in this module. Servers ignore unknown names.
pub const HEADER: &str = "tenure-capabilities";

/// The client retries failed calls at another member. So if a call has no `grpc-timeout`, a member that cannot serve it should return an
/// error soon, instead of waiting for the cluster to recover.
pub const FAIL_FAST: &str = "fail-fast";

/// The client reads [`KeepAliveResponse::refused`](crate::leases::KeepAliveResponse::refused). Only servers of `a24bf995` need this:
/// without it, they fail such a renewal.
pub const REFUSED_RENEWALS: &str = "refused-renewals";

/// The client recognizes the refusal of a lock after a restore, and repeats its request if its caller waits. So the server should refuse at
/// once, instead of holding the request until locks are granted again.
pub const LOCK_WAIT: &str = "lock-wait";
