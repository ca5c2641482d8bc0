//! A client-side cache: a copy of all keys with a prefix, which a watch keeps up to date. Reads from the copy do not contact the server.
//!
//! A watch can fall behind unnoticed. So an ordinary cache regularly reads the cluster's current revision, and waits until its watch has
//! reached it. The copy may then answer for `max_stale`, counted from when that read was *sent*. After this time, readers wait for a new
//! check. A *strict* cache is never stale: it answers from the copy only while it holds a lease (see `strict.rs`).

mod fill;
mod follow;
mod partial;
mod prefixes;
mod strict;

use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use tenure_proto::{
    etcdserverpb::{
        ResponseHeader,
        range_request::{SortOrder, SortTarget},
    },
    mvccpb::{self, KeyValue, event::EventType},
};
use tokio::{
    runtime,
    sync::{Mutex, Notify, watch},
    task::JoinSet,
    time,
};

use self::{
    follow::Journal,
    strict::{LeaseState, Strict},
};
use crate::{
    channel::Client,
    clock::{Deadline, Moment},
    error::{ClientError, Reason},
    kv::{Get, KeyRange},
    lock::local_queue::LocalQueues,
    panics::log,
    watch::{Notice, Watch, Watcher},
};

pub use follow::{CacheFollower, CacheUpdate};
pub use partial::PartialCache;
pub use tenure_proto::leases::CachePrefix;

const MAX_STALE: Duration = Duration::from_secs(10);

/// The server is asked this often within `max_stale`, so that two successive attempts may fail.
const ASKS_PER_MAX_STALE: u32 = 3;

/// Limits for the pause between these requests. The upper one keeps the age of answers low if `max_stale` is long.
const ASK_PAUSE_MIN: Duration = Duration::from_millis(50);
const ASK_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The pause before the progress of the watch is requested again.
const PROGRESS_PAUSE: Duration = Duration::from_millis(100);

/// The pause before another attempt to read all keys.
const LOAD_PAUSE: Duration = Duration::from_secs(1);

/// A copy up to this size is compared completely when its watch starts. Of a larger one, only the count and the newest key are.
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
        CacheOptions { client: self.clone(), prefix: prefix.into(), max_stale: MAX_STALE, strict: None }
    }
}

impl CacheOptions {
    /// How old an answer may be. The default is 10 s.
    ///
    /// While the cluster is unreachable, the cache answers for this time. With `Duration::MAX`, it always answers, and [`Answer::age`] says how
    /// old the answer may be.
    ///
    /// The cache confirms its age with a linearizable read, three times within this time and at least every 5 s.
    pub fn max_stale(mut self, max_stale: Duration) -> CacheOptions {
        self.max_stale = max_stale;
        self
    }

    /// Reads all keys and starts the watch. Fails if the cluster is unavailable, or the user may not read the prefix. A strict cache can
    /// also fail with [`Reason::CachesNotAllowed`] or [`Reason::TooManyCaches`].
    pub async fn open(self) -> Result<Cache, ClientError> {
        self.start(false).await
    }

    async fn start(self, is_partial: bool) -> Result<Cache, ClientError> {
        let CacheOptions { client, prefix, max_stale, strict } = self;
        let copy = watch::Sender::new(Copy::empty(is_partial));
        let (needs_progress, is_lagging, is_outdated, needs_confirmation, is_closed, granting) =
            Default::default();
        let is_strict = strict.is_some();
        let mirror = Arc::new(Mirror {
            client,
            prefix,
            max_stale,
            is_strict,
            copy,
            needs_progress,
            is_lagging,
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
    /// When the last linearizable read was sent whose revision the copy has reached.
    asked_at: Moment,
    /// When the read of all keys was sent.
    loaded_at: Moment,
    /// When the watch last showed that it works.
    heard_at: Moment,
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

/// The cheapest read that a user of the prefix is allowed.
fn only_revision(prefix: &Bytes) -> Get {
    Get::new(KeyRange::one(KeyRange::prefix(prefix.clone()).key)).count_only()
}

/// The copy, and what keeps it up to date.
struct Mirror {
    client: Client,
    prefix: Bytes,
    max_stale: Duration,
    is_strict: bool,
    copy: watch::Sender<Copy>,
    /// Asks the watch to report its progress, because a task waits for the copy to reach a revision.
    needs_progress: Notify,
    /// A task has waited for the watch in vain.
    is_lagging: Notify,
    /// All keys must be read again.
    is_outdated: Notify,
    /// Wakes the task that tells the cluster which revision a strict cache has reached.
    needs_confirmation: Notify,
    /// A strict cache must no longer hold a lease.
    is_closed: Notify,
    /// Locked while a grant is in flight.
    granting: Mutex<()>,
}

impl Mirror {
    /// Answers from the copy. If the copy may be too old, asks the server first. `needed` has the keys that `read` looks at.
    async fn read<T>(
        &self,
        needed: impl Fn() -> Get,
        read: impl Fn(&Copy) -> T,
    ) -> Result<Answer<T>, ClientError> {
        {
            let copy = self.copy.borrow();
            let (deadline, age) = self.freshness(&copy);
            if !deadline.has_passed() {
                return Ok(Answer { value: read(&copy), revision: copy.revision, age });
            }
        }
        // Boxed, because the large futures would slow down every read.
        if self.is_strict {
            // Without a lease, nothing shows that the copy is still of the same data.
            let response = Box::pin(self.client.get(needed())).await?;
            let keys = response.kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect();
            let revision = response.header.unwrap_or_default().revision;
            return Ok(Answer {
                value: read(&Copy { keys, ..Copy::empty(false) }),
                revision,
                age: Duration::ZERO,
            });
        }
        let (sent_at, newest) = Box::pin(self.ask()).await?;
        Box::pin(self.catch_up(sent_at, &newest)).await?;
        let copy = self.copy.borrow();
        Ok(Answer { value: read(&copy), revision: copy.revision, age: self.freshness(&copy).1 })
    }

    /// Until when the copy may answer, and its age.
    fn freshness(&self, copy: &Copy) -> (Deadline, Duration) {
        if self.is_strict {
            return (copy.lease_state.until(), Duration::ZERO);
        }
        (Deadline::new(copy.asked_at, self.max_stale), copy.asked_at.until(Moment::now()))
    }

    /// Replaces the copy, and starts a watch from its revision.
    async fn load(&self) -> Result<Watcher, ClientError> {
        let Mirror { client, prefix, .. } = self;
        let asked_at = Moment::now();
        let is_partial = self.copy.borrow().is_partial;
        let read = if is_partial { only_revision(prefix) } else { Get::prefix(prefix.clone()) };
        // It is read first, so that it cannot belong to newer data than the keys.
        let history_id = if is_partial { None } else { client.history_id().await? };
        let response = client.get(read).await?;
        let ResponseHeader { cluster_id, revision, .. } = response.header.unwrap_or_default();
        let keys = response.kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect();
        let watcher = client.watch(Watch::prefix(prefix.clone()).start_revision(revision + 1)).await?;
        self.copy.send_modify(|copy| {
            let journal = copy.journal.after_gap();
            let lease_state = copy.lease_state.for_new_copy();
            let changed = revision;
            let loaded_at = asked_at;
            *copy = Copy {
                keys,
                cluster_id,
                history_id,
                revision,
                changed,
                asked_at,
                loaded_at,
                heard_at: asked_at,
                lease_state,
                journal,
                is_partial,
                partial_bytes: 0,
            };
            copy.settle();
        });
        self.needs_confirmation.notify_one();
        Ok(watcher)
    }

    /// A linearizable read of the current revision, and when it was sent.
    async fn ask(&self) -> Result<(Moment, ResponseHeader), ClientError> {
        let sent_at = Moment::now();
        let response = self.client.get(only_revision(&self.prefix)).await?;
        Ok((sent_at, response.header.unwrap_or_default()))
    }

    /// Like [`Mirror::reach`], but after a timeout it also waits for the new copy. Behind a proxy, several streams in a row can be silent
    /// while the cluster works.
    async fn catch_up(&self, sent_at: Moment, newest: &ResponseHeader) -> Result<(), ClientError> {
        if self.reach(sent_at, newest).await.is_ok() {
            return Ok(());
        }
        self.reach(sent_at, newest).await
    }

    /// Waits until the copy has reached the revision of a response. The watch must also have answered since the request: while it is
    /// silent, the revision may belong to data that has replaced ours. A strict cache would lose its lease then.
    ///
    /// After a timeout, the copy is loaded again, unless the watch is receiving a large message.
    async fn reach(&self, sent_at: Moment, newest: &ResponseHeader) -> Result<(), ClientError> {
        let after = self.client.options().request_timeout;
        let is_proven =
            |copy: &Copy| copy.has_reached(newest) && (self.is_strict || copy.heard_at >= sent_at);
        let reached = async {
            let mut copy = self.copy.subscribe();
            while !is_proven(&copy.borrow()) {
                // There is no answer while the watch lags behind, so this is repeated.
                self.needs_progress.notify_one();
                let _ = time::timeout(PROGRESS_PAUSE, copy.wait_for(is_proven)).await;
            }
        };
        if time::timeout(after, reached).await.is_err() {
            // Callers that time out during the load must not cause another one.
            self.is_lagging.notify_waiters();
            return Err(self.client.connect_timeout_error(after));
        }
        self.copy.send_if_modified(|copy| {
            copy.asked_at = copy.asked_at.max(sent_at);
            false
        });
        Ok(())
    }

    async fn run(self: Arc<Self>, mut watcher: Watcher) {
        loop {
            let why = tokio::select! {
                error = self.follow(watcher) => error.to_string(),
                error = self.keep_fresh() => error.to_string(),
                () = self.is_outdated.notified() => "the copy may be outdated".to_owned(),
            };
            log!(debug, prefix = ?self.prefix, %why, "the cache reads all keys again");
            watcher = loop {
                match self.load().await {
                    Ok(watcher) => break watcher,
                    Err(_) => time::sleep(LOAD_PAUSE).await,
                }
            };
        }
    }

    /// Applies all changes to the copy. Returns why the watch ended: for example, because the revisions that it needs were compacted.
    async fn follow(&self, mut watcher: Watcher) -> ClientError {
        let mut start_count = 0;
        let mut is_lagging = pin!(self.is_lagging.notified());
        loop {
            let events = tokio::select! {
                notice = watcher.next_answer() => match notice {
                    Ok(Some(Notice::Events { events, .. })) => events,
                    Ok(_) => Vec::new(),
                    Err(error) => return error,
                },
                () = self.needs_progress.notified() => {
                    watcher.demand_answer();
                    continue;
                }
                () = &mut is_lagging => {
                    // A new copy would have to cross the same slow link, and within the request timeout.
                    if !watcher.is_receiving() {
                        return ClientError::WatchEnded { reason: "it does not catch up".into() };
                    }
                    is_lagging.set(self.is_lagging.notified());
                    continue;
                }
            };
            if watcher.start_count() > start_count {
                start_count = watcher.start_count();
                if let Err(error) = self.check_history(start_count > 1).await {
                    return error;
                }
            }
            let has_events = !events.is_empty();
            self.copy.send_modify(|copy| {
                events.into_iter().for_each(|event| copy.apply(event));
                copy.revision = watcher.next_revision() - 1;
                copy.heard_at = Moment::now();
                copy.settle();
            });
            if has_events {
                self.needs_confirmation.notify_one();
            }
        }
    }

    /// Fails if the cluster's data was replaced while the watch was disconnected. A server that restarts without its data has a new
    /// history ID. One that runs on an old copy of its directory has not, so this also compares keys.
    ///
    /// A strict cache then loses its lease, but its followers still need the new data. Without a history ID, the cache starts again.
    async fn check_history(&self, has_resumed: bool) -> Result<(), ClientError> {
        let is_partial = self.copy.borrow().is_partial;
        let needs_check = match (self.is_strict, is_partial) {
            (false, false) => true,
            (true, true) => false,
            _ => has_resumed,
        };
        if !needs_check {
            return Ok(());
        }
        let (history_id, revision, limit) = {
            let copy = self.copy.borrow();
            (
                copy.history_id.clone(),
                copy.revision,
                if copy.is_small() { copy.keys.len() as i64 + 1 } else { 1 },
            )
        };
        let is_same_history = match history_id {
            Some(id) => self.client.history_id().await? == Some(id),
            None => !has_resumed,
        };
        if !is_same_history {
            return Err(ClientError::WatchEnded { reason: "the data may have been replaced".into() });
        }
        let newest = Get::prefix(self.prefix.clone()).revision(revision).limit(limit);
        let found = self.client.get(newest.sort(SortTarget::Mod, SortOrder::Descend)).await?;
        let keys = &self.copy.borrow().keys;
        let is_same = usize::try_from(found.count) == Ok(keys.len())
            && found.kvs.iter().all(|kv| keys.get(&kv.key) == Some(kv));
        if is_same { Ok(()) } else { Err(ClientError::WatchEnded { reason: "the data was replaced".into() }) }
    }

    /// Asks the server regularly, so that readers need not wait. Returns if the data was replaced.
    async fn keep_fresh(&self) -> ClientError {
        let pause = (self.max_stale / ASKS_PER_MAX_STALE).clamp(ASK_PAUSE_MIN, ASK_PAUSE_MAX);
        loop {
            time::sleep(pause).await;
            let reached = self.copy.borrow().revision;
            let Ok((sent_at, newest)) = self.ask().await else { continue };
            // A new cluster with the same members has the same ID.
            if newest.revision < reached {
                return ClientError::Protocol { what: "the revision went back, so the data was replaced" };
            }
            // If this fails, `follow` decides whether to give up the watch.
            let _ = self.reach(sent_at, &newest).await;
        }
    }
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
