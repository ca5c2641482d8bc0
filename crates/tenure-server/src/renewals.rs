//! Observes the streams on which clients renew leases, for both APIs. The replica does the renewing itself.
//!
//! A renewal may wait to share a log entry with others. Clients say how long, in the request or in [`stream_delays`]. For other clients,
//! [`pacer`] and [`idleness`] estimate it. [`renewers`] records which connection renews each lease. None of this is replicated.

pub(crate) mod idleness;
pub(crate) mod pacer;
pub(crate) mod renewers;
pub(crate) mod stream_delays;
