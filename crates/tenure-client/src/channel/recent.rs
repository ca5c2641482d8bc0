//! Keeps the newest connection to each endpoint for a second, so that tasks that fail over at the same time share one TLS handshake.
//!
//! Requests, renewals and probes each ask several members at once, and take the first answer. If each attempt opened its own connection,
//! slow handshakes would cause more handshakes, until the members had no time left for renewals.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    time,
};

use super::{Client, link::Link};
use crate::error::{ClientError, Explanation};

/// A new connection is reused for this long without another check that it works.
const KEEP_TIME: Duration = Duration::from_secs(1);

/// The newest connection to an endpoint. It is locked while a task connects.
pub(super) type Recent = Arc<Mutex<Option<Link>>>;

impl Client {
    /// A link to an endpoint. If there are several endpoints, its member has just answered.
    pub(super) async fn reach(&self, index: usize) -> Result<Link, Explanation> {
        if self.shared.endpoints.len() == 1 {
            return self.dial(index).await;
        }
        self.within_dial_timeout(async {
            let recent = Arc::clone(&self.shared.recent[index]).lock_owned().await;
            // After a failure, a new connection may work, for example through a load balancer.
            if let Some(link) = recent.as_ref().filter(|link| !link.connection.is_given_up()) {
                return Ok(link.clone());
            }
            // In a task, so that the handshake goes on if another member answers first.
            let dialed = tokio::spawn(self.clone().dial_and_keep(index, recent)).await;
            dialed.unwrap_or_else(|_| Err(ClientError::SHUT_DOWN.to_string().into()))
        })
        .await
    }

    async fn dial_and_keep(
        self,
        index: usize,
        mut recent: OwnedMutexGuard<Option<Link>>,
    ) -> Result<Link, Explanation> {
        *recent = None;
        let link = recent.insert(self.dial(index).await?).clone();
        let recent = Arc::downgrade(&self.shared.recent[index]);
        let kept = Arc::downgrade(&link.connection);
        tokio::spawn(async move {
            time::sleep(KEEP_TIME).await;
            recent.upgrade()?.lock().await.take_if(|link| Arc::as_ptr(&link.connection) == kept.as_ptr())
        });
        Ok(link)
    }
}
