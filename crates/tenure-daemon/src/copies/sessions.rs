//! The agent's web sessions in all namespaces, and the caches from which it answers the checks of proxies.
//!
//! Each namespace has its own cache, because permissions and strict caches apply to prefixes. A check needs none of the agent's tokens, and
//! can name any namespace. So a namespace gets its cache only after a check has found a session in it.
//!
//! Checks in a namespace without a cache read from the cluster. That is slower, but as exact as a strict cache.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::future::join_all;
use tenure_agent::web_session::{CachedSessions, SessionId, WebSession, WebSessionError, WebSessions};
use tenure_client::{Client, ClientError, Reason};
use tokio::{
    sync::OnceCell,
    time::{sleep, timeout},
};

use crate::settings::Settings;

/// Each cache costs memory, a watch, and several requests per second. Checks in further namespaces read from the cluster.
const CACHED_NAMESPACES_MAX: usize = 32;

/// At the limit, a cache that is unused for this long makes room for another. A refused cache is also requested again this often.
const UNUSED_TIME_MAX: Duration = Duration::from_secs(60);

/// How long a stopping agent tries to release the leases of its caches.
const RELEASE_TIME_MAX: Duration = Duration::from_secs(1);

/// Empty until the cache has started. After a failure, each check tries again.
type CacheCell = Arc<OnceCell<CachedSessions>>;

pub(crate) struct Sessions {
    without_namespace: WebSessions,
    namespaces: Mutex<BTreeMap<String, CachedNamespace>>,
    /// The namespaces whose strict caches the cluster has refused, and whether it did so since the last eviction.
    refused: Mutex<BTreeMap<String, bool>>,
    /// The holder of the caches' leases, if they are strict.
    strict_holder: Option<String>,
    max_stale: Duration,
    cache_bytes_max: usize,
}

struct CachedNamespace {
    cache: CacheCell,
    was_used: bool,
}

impl Sessions {
    pub(crate) fn new(client: Client, settings: &Settings, node: &str) -> Sessions {
        Sessions {
            without_namespace: WebSessions::without_namespace(client),
            namespaces: Mutex::default(),
            refused: Mutex::default(),
            strict_holder: settings.strict_sessions.then(|| format!("agent {node}")),
            max_stale: settings.session_max_stale,
            cache_bytes_max: settings.session_cache_bytes_max,
        }
    }

    /// The store for a request.
    pub(crate) fn store(&self, namespace: Option<&str>) -> Result<WebSessions, WebSessionError> {
        match namespace {
            Some(namespace) => self.without_namespace.in_namespace(namespace),
            None => Ok(self.without_namespace.clone()),
        }
    }

    /// Returns a session, and touches it in the background.
    pub(crate) async fn check(
        &self,
        store: &WebSessions,
        id: SessionId,
    ) -> Result<Option<WebSession>, WebSessionError> {
        let cache = match self.use_cache(store) {
            Some(cache) => cache,
            None => {
                let Some(session) = store.get(id).await? else { return Ok(None) };
                let Some(cache) = store.namespace().and_then(|name| self.add_cache(name)) else {
                    store.touch_without_waiting(&session);
                    return Ok(Some(session));
                };
                cache
            }
        };
        match (self.start(&cache, store).await, store.namespace()) {
            (Err(WebSessionError::Client(error)), Some(name)) if refuses_cache(&error) => {
                self.record_refusal(name, &error);
                Ok(store.get(id).await?.inspect(|session| store.touch_without_waiting(session)))
            }
            (started, _) => started?.check(id).await,
        }
    }

    /// Removes a changed session from this agent's cache. Other agents learn of the change through their watches.
    pub(crate) fn forget(&self, store: &WebSessions, id: SessionId) {
        if let Some(cache) = self.use_cache(store).as_deref().and_then(OnceCell::get) {
            cache.forget(id);
        }
    }

    pub(crate) fn cached_count(&self) -> usize {
        self.started().iter().map(CachedSessions::session_count).sum()
    }

    pub(crate) async fn keep_evicting(self: Arc<Self>) {
        loop {
            sleep(UNUSED_TIME_MAX).await;
            self.refused().retain(|_, is_recent| mem::take(is_recent));
            let mut namespaces = self.namespaces();
            let has_room = namespaces.len() < CACHED_NAMESPACES_MAX;
            namespaces.retain(|_, namespace| mem::take(&mut namespace.was_used) || has_room);
        }
    }

    /// Sends pending touches, and releases the leases of strict caches. Otherwise, logouts would wait until these have expired.
    pub(crate) async fn close(&self) {
        let releases = join_all(self.started().into_iter().map(CachedSessions::close));
        // The stores of all namespaces share their touches.
        let (flushed, _) = tokio::join!(self.without_namespace.flush(), timeout(RELEASE_TIME_MAX, releases));
        if let Err(error) = flushed {
            tracing::warn!(%error, "cannot renew recently used web sessions, so they may end early");
        }
    }

    fn use_cache(&self, store: &WebSessions) -> Option<CacheCell> {
        let mut namespaces = self.namespaces();
        let namespace = namespaces.get_mut(store.namespace()?)?;
        namespace.was_used = true;
        Some(Arc::clone(&namespace.cache))
    }

    /// Returns `None` if there is no room, or if the cluster has just refused this cache.
    fn add_cache(&self, name: &str) -> Option<CacheCell> {
        if self.refused().get(name) == Some(&true) {
            return None;
        }
        let mut namespaces = self.namespaces();
        if namespaces.len() == CACHED_NAMESPACES_MAX {
            return None;
        }
        let new = CachedNamespace { cache: CacheCell::default(), was_used: true };
        Some(Arc::clone(&namespaces.entry(name.to_owned()).or_insert(new).cache))
    }

    fn record_refusal(&self, namespace: &str, error: &ClientError) {
        let is_new = self.refused().insert(namespace.to_owned(), true).is_none();
        self.namespaces().remove(namespace);
        if is_new {
            tracing::warn!(namespace, %error, "the strict cache of sessions has not started, so each check reads from the cluster");
        }
    }

    async fn start<'a>(
        &self,
        cache: &'a CacheCell,
        store: &WebSessions,
    ) -> Result<&'a CachedSessions, WebSessionError> {
        let start = || {
            Box::pin(async move {
                match &self.strict_holder {
                    Some(holder) => store.cached_strictly(holder.clone(), self.cache_bytes_max).await,
                    None => store.cached(self.max_stale, self.cache_bytes_max).await,
                }
            })
        };
        cache.get_or_try_init(start).await
    }

    fn started(&self) -> Vec<CachedSessions> {
        self.namespaces().values().filter_map(|namespace| namespace.cache.get().cloned()).collect()
    }

    fn namespaces(&self) -> MutexGuard<'_, BTreeMap<String, CachedNamespace>> {
        self.namespaces.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn refused(&self) -> MutexGuard<'_, BTreeMap<String, bool>> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the cluster works, but grants no strict cache.
fn refuses_cache(error: &ClientError) -> bool {
    matches!(error.reason(), Some(Reason::CachesNotAllowed | Reason::TooManyCaches | Reason::NeedsUpgrade))
}
