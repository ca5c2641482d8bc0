//! The parts that renew and expire leases, run the lease clock, and report which leases changed their state.

pub(crate) mod lease_changes;
pub(crate) mod lease_clock;
pub(crate) mod lease_steps;
pub(crate) mod lost_time;
pub(crate) mod renewal_delay;
pub(crate) mod renewals;
