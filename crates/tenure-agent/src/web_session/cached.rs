//! Checks sessions without waiting for the cluster, for gateways that check one with each request.

use std::time::Duration;

use tenure_client::PartialCache;

use super::{SessionId, WebSession, WebSessionError, WebSessions, stored::parse};

/// A copy of the sessions that were asked for; see [`WebSessions::cached`]. All clones share it.
#[derive(Clone)]
pub struct CachedSessions {
    sessions: WebSessions,
    cache: PartialCache,
}

impl WebSessions {
    /// Starts a cache of at most `bytes_max`. It stops returning a session at most `max_stale` after the session has ended.
    pub async fn cached(
        &self,
        max_stale: Duration,
        bytes_max: usize,
    ) -> Result<CachedSessions, WebSessionError> {
        let cache =
            self.client.cache(self.keys.sessions()).max_stale(max_stale).open_partial(bytes_max).await?;
        Ok(CachedSessions { sessions: self.clone(), cache })
    }

    /// Starts a [strict](tenure_client::CacheOptions::strict) cache of at most `bytes_max`: when a logout returns, the cache no longer has
    /// the session. The prefix `/web-sessions/NS/sessions/` must [allow](tenure_client::Client::allow_caches) that.
    pub async fn cached_strictly(
        &self,
        holder: impl Into<String>,
        bytes_max: usize,
    ) -> Result<CachedSessions, WebSessionError> {
        let cache = self.client.cache(self.keys.sessions()).strict(holder).open_partial(bytes_max).await?;
        Ok(CachedSessions { sessions: self.clone(), cache })
    }
}

impl CachedSessions {
    /// Returns a session and touches it in the background. It asks the cluster only if the session is not in the copy, or if the copy is
    /// too old.
    pub async fn check(&self, id: SessionId) -> Result<Option<WebSession>, WebSessionError> {
        let Some(kv) = self.cache.get(self.sessions.keys.session(id)).await?.value else { return Ok(None) };
        let session = parse(id, &kv)?.session;
        self.sessions.touch_without_waiting(&session);
        Ok(Some(session))
    }

    /// Removes a session from the cache. Call this after you change the session, so that the next check in this process shows the
    /// change.
    pub fn forget(&self, id: SessionId) {
        self.cache.forget(self.sessions.keys.session(id));
    }

    /// Releases the lease of a strict cache, so that logouts no longer wait for it. Call this before the process exits.
    pub async fn close(self) -> Result<(), WebSessionError> {
        Ok(self.cache.close().await?)
    }

    /// How many sessions the copy has now.
    pub fn session_count(&self) -> usize {
        self.cache.key_count()
    }
}
