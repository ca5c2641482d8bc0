//! A client-side cache: a copy of all keys with a prefix, which a watch keeps up to date. Reads from the copy do not contact the server.
//!
//! A watch can fall behind unnoticed. So an ordinary cache answers only for `max_stale` after the last time at which it is known to have
//! been current. The heartbeats of its watch tell it such times. Without them, it reads the cluster's revision, and waits until its watch
//! has reached it. A *strict* cache is never stale: it answers from the copy only while it holds a lease (see `strict.rs`).

mod age;
mod fill;
mod follow;
mod mirror;
mod partial;
mod prefixes;
mod strict;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use tenure_proto::{
    etcdserverpb::ResponseHeader,
    mvccpb::{self, KeyValue, event::EventType},
};
use tokio::{
    runtime,
    sync::{Mutex, Notify, watch},
    task::JoinSet,
};

use self::{
    follow::Journal,
    strict::{LeaseState, Strict},
};
use crate::{
    channel::Client,
    clock::Moment,
    error::{ClientError, Reason},
    kv::Get,
    lock::local_queue::LocalQueues,
    watch::shared_stream::SharedStream,
};

pub use age::CacheAge;
pub use follow::{CacheFollower, CacheUpdate};
pub use partial::PartialCache;
pub use tenure_proto::leases::CachePrefix;

const MAX_STALE: Duration = Duration::from_secs(10);

/// A copy up to this size is compared completely with a member that has started since. Of a larger one, only the count and the newest key are.
const COMPARED_BYTES_MAX: usize = 64 << 10;

/// An up-to-date copy of all keys with a prefix; see [`Client::cache`]. All clones share it. The last one that is dropped ends the watch.
#[derive(Clone)]
#[must_use = "dropping the last clone stops the updates"]
pub struct Cache(Arc<Inner>);

struct Inner {
    mirror: Arc<Mirror>,
    fills: LocalQueues,
    /// Dropping it aborts the background tasks.
    tasks: JoinSet<()>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        // Without a runtime, the lease is left to expire.
        if let (Some(release), Ok(runtime)) = (self.mirror.give_up_lease(), runtime::Handle::try_current()) {
            runtime.spawn(release);
        }
    }
}

/// Options for a cache; see [`Client::cache`].
#[derive(Debug, Clone)]
#[must_use = "nothing is cached until `open` is called"]
pub struct CacheOptions {
    client: Client,
    prefix: Bytes,
    max_stale: Duration,
    strict: Option<Strict>,
    stream: Option<SharedStream>,
}

/// The result of a read from a cache, and how fresh it is.
#[derive(Debug, Clone, PartialEq)]
pub struct Answer<T> {
    /// The data that was read.
    pub value: T,
    /// The value is as of this revision, or a later one that did not change the keys of the cache. It never decreases, except when a
    /// strict cache gets its lease back.
    pub revision: i64,
    /// The answer includes all changes that were acknowledged longer ago than this. It is zero for a strict cache.
    pub age: Duration,
}

impl Client {
    /// Prepares a cache of all keys with this prefix.
    ///
    /// ```no_run
    /// # async fn demo(client: tenure_client::Client) -> Result<(), tenure_client::ClientError> {
    /// let cache = client.cache("flags/").open().await?;
    /// let flag = cache.get("flags/dark-mode").await?;
    /// println!("{:?} at revision {}", flag.value, flag.revision);
    /// # Ok(()) }
    /// ```
    pub fn cache(&self, prefix: impl Into<Bytes>) -> CacheOptions {
        CacheOptions {
            client: self.clone(),
            prefix: prefix.into(),
            max_stale: MAX_STALE,
            strict: None,
            stream: None,
        }
    }
}

impl CacheOptions {
    /// How old an answer may be. The default is 10 s.
    ///
    /// While the cluster is unreachable, the cache answers for this time. With `Duration::MAX`, it always answers, and [`Answer::age`] says how
    /// old the answer may be.
    ///
    /// The server's heartbeats confirm the copy every 2 s. With less than 9 s, or with etcd, the cache confirms it with a linearizable read,
    /// three times within this time and at least every 5 s.
    pub fn max_stale(mut self, max_stale: Duration) -> CacheOptions {
        self.max_stale = max_stale;
        self
    }

    /// The watch uses this stream instead of its own.
    #[doc(hidden)]
    pub fn on_stream(self, stream: &SharedStream) -> CacheOptions {
        CacheOptions { stream: Some(stream.clone()), ..self }
    }

    /// Reads all keys and starts the watch. Fails if the cluster is unavailable, or the user may not read the prefix. A strict cache can
    /// also fail with [`Reason::CachesNotAllowed`] or [`Reason::TooManyCaches`].
    pub async fn open(self) -> Result<Cache, ClientError> {
        self.start(false).await
    }

    async fn start(self, is_partial: bool) -> Result<Cache, ClientError> {
        let CacheOptions { client, prefix, max_stale, strict, stream } = self;
        let copy = watch::Sender::new(Copy::empty(is_partial));
        let (needs_progress, is_lagging, is_outdated, needs_confirmation, is_closed, granting) =
            Default::default();
        let is_strict = strict.is_some();
        let mirror = Arc::new(Mirror {
            client,
            prefix,
            max_stale,
            is_strict,
            stream,
            copy,
            needs_progress,
            is_lagging,
            may_lack_heartbeats: Notify::new(),
            is_outdated,
            needs_confirmation,
            is_closed,
            granting,
        });
        // If an error ends this function, dropping this releases the lease.
        let mut inner =
            Inner { mirror: Arc::clone(&mirror), fills: LocalQueues::default(), tasks: JoinSet::new() };
        if let Some(strict) = strict {
            let granted = match mirror.grant(&strict).await {
                // Reads still work, so they ask the cluster until there is room.
                Err(error) if error.reason() == Some(Reason::StoreFull) => None,
                granted => Some(granted?),
            };
            // It is not aborted, because it must release a lease that arrives after the cache is closed.
            tokio::spawn(Arc::clone(&mirror).hold(strict, granted));
        }
        let watcher = mirror.load().await?;
        inner.tasks.spawn(mirror.run(watcher));
        Ok(Cache(Arc::new(inner)))
    }
}

impl Cache {
    /// The key with its value, or `None` if it does not exist. Fails if the copy may be too old and the cluster cannot be read.
    ///
    /// # Panics
    ///
    /// If the key does not have the prefix of the cache.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Answer<Option<KeyValue>>, ClientError> {
        let key = key.as_ref();
        self.check(key);
        self.0
            .mirror
            .read(|| one_key(key), |copy| copy.keys.get(key).filter(|kv| !fill::is_mark(kv)).cloned())
            .await
    }

    /// All keys with this prefix in their order, as of one revision.
    ///
    /// # Panics
    ///
    /// If the prefix does not start with that of the cache.
    pub async fn list(&self, prefix: impl AsRef<[u8]>) -> Result<Answer<Vec<KeyValue>>, ClientError> {
        let prefix = Bytes::copy_from_slice(prefix.as_ref());
        self.check(&prefix);
        let list = |copy: &Copy| {
            let from = copy.keys.range(prefix.clone()..).map(|(_, kv)| kv);
            let with_prefix = from.take_while(|kv| kv.key.starts_with(&prefix));
            with_prefix.filter(|kv| !fill::is_mark(kv)).cloned().collect()
        };
        self.0.mirror.read(|| Get::prefix(prefix.clone()), list).await
    }

    /// Waits until a key of the cache has changed after this revision, as long as necessary. Also returns if the cluster's data is replaced, so
    /// that its revision goes back.
    pub async fn changed(&self, revision: i64) {
        let mut copy = self.0.mirror.copy.subscribe();
        let mut reached = 0;
        let is_changed = |copy: &Copy| {
            let went_back = copy.revision < reached;
            reached = copy.revision;
            went_back || copy.changed > revision
        };
        // The sender cannot be dropped while `self` exists.
        let _ = copy.wait_for(is_changed).await;
    }

    /// Why the last attempt to read or confirm the keys has failed. `None` if it has succeeded.
    #[doc(hidden)]
    pub fn failure(&self) -> Option<ClientError> {
        self.0.mirror.copy.borrow().failure.as_deref().cloned()
    }

    fn check(&self, key: &[u8]) {
        let prefix = &self.0.mirror.prefix;
        assert!(key.starts_with(prefix), "this cache has only keys that start with {prefix:?}, not {key:?}");
    }
}

/// The keys as of a revision.
struct Copy {
    keys: BTreeMap<Bytes, KeyValue>,
    cluster_id: u64,
    /// `None` if the server does not tell it, or if the copy is partial.
    history_id: Option<String>,
    revision: i64,
    /// The last revision that changed one of the keys.
    changed: i64,
    /// The copy has all changes that were acknowledged before this time.
    asked_at: Moment,
    /// When the read of all keys was sent.
    loaded_at: Moment,
    /// When the watch last showed that it works.
    heard_at: Moment,
    /// Until then, the cache relies on heartbeats instead of asking the server.
    expects_heartbeats_until: Moment,
    /// See [`Cache::failure`].
    failure: Option<Box<ClientError>>,
    lease_state: LeaseState,
    journal: Journal,
    /// Whether this copy belongs to a [`PartialCache`].
    is_partial: bool,
    /// The size of `keys` in that case.
    partial_bytes: usize,
}

impl Copy {
    fn empty(is_partial: bool) -> Copy {
        Copy {
            keys: BTreeMap::new(),
            cluster_id: 0,
            history_id: None,
            revision: 0,
            changed: 0,
            asked_at: Moment::FIRST,
            loaded_at: Moment::FIRST,
            heard_at: Moment::FIRST,
            expects_heartbeats_until: Moment::FIRST,
            failure: None,
            lease_state: LeaseState::default(),
            journal: Journal::default(),
            is_partial,
            partial_bytes: 0,
        }
    }

    fn apply(&mut self, event: mvccpb::Event) {
        let is_deleted = event.r#type() == EventType::Delete;
        let Some(kv) = event.kv else { return };
        self.changed = kv.mod_revision;
        self.journal.add(&kv.key, self.keys.len());
        if self.is_partial {
            self.forget(&kv.key);
        } else if is_deleted {
            self.keys.remove(&kv.key);
        } else {
            // Slices would keep the connection's whole buffer in memory, with all the other events in it.
            let key = Bytes::copy_from_slice(&kv.key);
            let value = Bytes::copy_from_slice(&kv.value);
            self.keys.insert(key.clone(), KeyValue { key, value, ..kv });
        }
    }

    fn is_small(&self) -> bool {
        self.keys
            .values()
            .try_fold(COMPARED_BYTES_MAX, |room, kv| room.checked_sub(kv.key.len() + kv.value.len()))
            .is_some()
    }

    fn has_reached(&self, header: &ResponseHeader) -> bool {
        self.cluster_id == header.cluster_id && self.revision >= header.revision
    }
}

fn one_key(key: &[u8]) -> Get {
    Get::key(Bytes::copy_from_slice(key))
}

/// The copy, and what keeps it up to date.
struct Mirror {
    client: Client,
    prefix: Bytes,
    max_stale: Duration,
    is_strict: bool,
    stream: Option<SharedStream>,
    copy: watch::Sender<Copy>,
    /// Asks the watch to report its progress, because a task waits for the copy to reach a revision.
    needs_progress: Notify,
    /// A task has waited for the watch in vain.
    is_lagging: Notify,
    /// The watch has started on a new stream.
    may_lack_heartbeats: Notify,
    /// All keys must be read again.
    is_outdated: Notify,
    /// Wakes the task that tells the cluster which revision a strict cache has reached.
    needs_confirmation: Notify,
    /// A strict cache must no longer hold a lease.
    is_closed: Notify,
    /// Locked while a grant is in flight.
    granting: Mutex<()>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_does_not_keep_its_message_in_memory() {
        let mut copy = Copy::empty(false);
        let message = Bytes::from(b"key value, and other events".to_vec());
        let kv = KeyValue { key: message.slice(..3), value: message.slice(4..9), ..KeyValue::default() };
        copy.apply(mvccpb::Event { kv: Some(kv), ..mvccpb::Event::default() });
        assert_eq!(copy.keys[&b"key"[..]].value, "value");
        assert!(message.is_unique());
    }
}
