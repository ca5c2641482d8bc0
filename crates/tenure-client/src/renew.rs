//! Renews leases in the background, and detects their loss: one lease, or many with few messages.

mod adaptation;
mod api;
mod claim_watch;
mod grace;
pub(crate) mod keep_alive;
pub(crate) mod lease_group;
pub(crate) mod loss;

use std::time::Duration;

/// A lease is renewed after this fraction of its remaining TTL, so that two successive renewals may fail.
pub(crate) const RENEWALS_PER_TTL: u32 = 3;

/// A child without a TTL needs no renewals. They are sent at least this often anyway, because their answers show whether it has ended.
const CHILD_CHECK_INTERVAL: Duration = Duration::from_secs(2);
