//! Records when a client's connection ends, so that `tenure explain` can tell a crashed client from a hung one. The end of a stream does not
//! show this, because some clients open a new stream for each renewal.

use std::sync::{Arc, OnceLock};

use tenure_state::ids::Nanos;

use crate::driver::published_status::PublishedStatus;

/// On the lease clock. Empty while the connection is open.
pub(crate) type DisconnectTime = Arc<OnceLock<Nanos>>;

/// Belongs to a connection, and sets the time when it is dropped.
pub(super) struct DisconnectGuard {
    pub(super) time: DisconnectTime,
    pub(super) published_status: Arc<PublishedStatus>,
}

impl Drop for DisconnectGuard {
    fn drop(&mut self) {
        self.time.get_or_init(|| self.published_status.lease_clock());
    }
}
