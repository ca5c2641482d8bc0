//! Observes the streams on which clients renew leases, for both APIs. The replica does the renewing itself.
//!
//! [`pacer`] and [`idleness`] estimate how long a renewal may wait to share a log entry with others. [`renewers`] records which
//! connection renews each lease. None of this is replicated.

pub(crate) mod idleness;
pub(crate) mod pacer;
pub(crate) mod renewers;
