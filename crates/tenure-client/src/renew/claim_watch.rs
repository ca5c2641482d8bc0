//! Watches the key (the *claim*) of a lease that was granted together with a lock. If the key is deleted, the holder learns at once that it
//! has lost the lock, instead of at its next renewal.

use std::{future, pin::Pin, time::Duration};

use crate::{
    channel::Client,
    claim_key::claim_key,
    leases::Grant,
    retry_pause::RetryPause,
    watch::{Filter, Notice, Watch},
};

/// The pause before the watch is created again.
const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_millis(500), Duration::from_secs(1));

/// Completes when the claim may have been deleted.
pub(super) type ClaimWatch = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Never completes.
pub(super) fn none() -> ClaimWatch {
    Box::pin(future::pending())
}

/// A grant creates at most one claim. Those of a session are watched by its locks.
pub(super) fn of(client: &Client, granted: &Grant) -> ClaimWatch {
    let [claim] = &granted.lease.claims[..] else { return none() };
    let key = claim_key(&claim.resource, granted.id);
    let watch = Watch::key(key).start_revision(granted.header.revision + 1).without(Filter::Noput);
    let client = client.clone();
    Box::pin(async move {
        let mut pause = RETRY_PAUSE;
        let mut watcher = loop {
            match client.watch(watch.clone()).await {
                Ok(watcher) => break watcher,
                Err(error) if error.is_transient() => pause.wait().await,
                Err(_) => return,
            }
        };
        while let Ok(Notice::Created { .. } | Notice::Progress { .. }) = watcher.next().await {}
    })
}
