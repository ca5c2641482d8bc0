//! Releases leases in the background if the program cannot do so: its own release has failed, or it cancelled the grant and never learned
//! the ID. A child lease without a TTL would otherwise keep its lock for as long as its parent lives.

use std::{mem, time::Duration};

use tokio::{runtime, time};

use crate::{
    channel::{Client, Rules},
    clock::Moment,
    error::ClientError,
    lease_id::LeaseId,
    panics::log,
};

/// The pause before a retry. It starts with the minimum and doubles up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Releases its leases in the background when it is dropped. The number of such tasks is limited by the grants of the program.
pub(crate) struct ReleaseOnDrop {
    /// With the secret of the leases.
    pub(crate) client: Client,
    pub(crate) ids: Vec<LeaseId>,
    pub(crate) reason: String,
    /// After this time without a renewal, they expire; see [`lifespan`].
    pub(crate) lifespan: Duration,
}

/// How long a lease lasts without a renewal.
pub(crate) fn lifespan(ttl_ms: u64, grace_ms: u64) -> Duration {
    if ttl_ms == 0 { Duration::MAX } else { Duration::from_millis(ttl_ms.saturating_add(grace_ms)) }
}

impl ReleaseOnDrop {
    /// The leases have ended, or someone else is responsible for them.
    pub(crate) fn cancel(mut self) {
        self.ids.clear();
    }

    /// Returns the result of the first attempt. If that may be different later, further attempts follow in the background.
    pub(crate) async fn release(self) -> Result<(), ClientError> {
        let released = release(&self.client, &self.ids, &self.reason).await;
        if !released.as_ref().is_err_and(may_succeed_later) {
            self.cancel();
        }
        released
    }
}

impl Drop for ReleaseOnDrop {
    fn drop(&mut self) {
        // Without a runtime, nothing renews the leases or their parents.
        if !self.ids.is_empty()
            && let Ok(runtime) = runtime::Handle::try_current()
        {
            let ids = mem::take(&mut self.ids);
            let reason = mem::take(&mut self.reason);
            runtime.spawn(keep_releasing(
                self.client.clone(),
                ids,
                reason,
                Moment::now().plus(self.lifespan),
            ));
        }
    }
}

async fn keep_releasing(client: Client, ids: Vec<LeaseId>, reason: String, until: Moment) {
    let mut pause = RETRY_PAUSE_MIN;
    while let Err(error) = release(&client, &ids, &reason).await {
        log!(debug, %error, leases = ids.len(), "release failed");
        // Leases gain time in an outage, so only an answer shows that their time is over.
        if !may_succeed_later(&error) || (!error.is_transient() && Moment::now() >= until) {
            return;
        }
        time::sleep(pause).await;
        pause = (pause * 2).min(RETRY_PAUSE_MAX);
    }
}

fn may_succeed_later(error: &ClientError) -> bool {
    error.is_transient() || error.is_permission_denied() || error.refuses_token()
}

/// On any server. It is no error if a lease has ended already.
async fn release(client: &Client, ids: &[LeaseId], reason: &str) -> Result<(), ClientError> {
    match client.release_all(ids, reason).await {
        Err(error) if error.needs_upgrade() => {}
        released => return released.map(drop),
    }
    for &id in ids {
        match client.send_revoke(id, Rules::HEDGED_WRITE).await {
            Ok(_) | Err(ClientError::LeaseNotFound { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
