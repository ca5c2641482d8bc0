//! Follows a configuration set, for programs that use it. While the cluster is unreachable, they continue with the last copy.

use std::{
    fs, io, mem,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures_util::future::{OptionFuture, select_all};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tenure_client::{Get, Notice, Reason, RetryPause, Watch, Watcher, mvccpb::KeyValue};
use tokio::{
    sync::watch,
    task::{JoinHandle, spawn_blocking},
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    Complete, ConfigError, ConfigSet, Document, Order,
    complete::Created,
    copy_file,
    document::stored_order,
    expiry::Expiry,
    items::{Items, get},
    keys::{overrides_key, set_key},
    last_change::LastChange,
};
use crate::atomic_file;

const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_secs(1), Duration::from_secs(2));

/// A watch is silent if its member is cut off, or if the data was replaced by an older copy. So a set without changes is compared this often,
/// unless heartbeats arrive. A stream cannot outlast the data, and a silent one is given up sooner than this.
const CHECK_PAUSE: Duration = Duration::from_secs(10);

/// Follows a set until it is dropped.
#[derive(Debug)]
#[must_use = "dropping it stops the updates"]
pub struct Reader {
    latest: watch::Receiver<Latest>,
    task: JoinHandle<()>,
}

/// The last complete copy of a set.
#[derive(Debug, Clone)]
pub struct Latest {
    /// The items that apply, including inherited items and overrides.
    pub items: Arc<Items>,
    #[doc(hidden)]
    pub order: Order,
    /// The revision at which it was read. 0 if it comes from a file.
    pub revision: i64,
    /// When the set itself was last published. 0 if that is unknown, or if it does not exist.
    #[doc(hidden)]
    pub mod_revision: i64,
    /// The last revision at which it or a set that it extends has changed. Only a mirror looks up the changes of overrides. Otherwise,
    /// it is `revision` while there are any.
    #[doc(hidden)]
    pub changed_at: i64,
    /// Since when this may not be the latest version, and why.
    behind: Option<(SystemTime, String)>,
    /// When the cluster last confirmed it, on a clock that cannot be set back.
    #[doc(hidden)]
    pub confirmed_at: Instant,
    /// `None` if no override has an end.
    #[doc(hidden)]
    pub expiry: Option<Arc<Expiry>>,
    /// Whether it comes from the agent's saved copy.
    #[doc(hidden)]
    pub is_saved: bool,
    /// Whether the cluster has refused the user since it was read.
    #[doc(hidden)]
    pub is_denied: bool,
}

impl Latest {
    fn missing(revision: i64) -> Latest {
        Latest {
            items: Arc::default(),
            order: Order::default(),
            revision,
            mod_revision: 0,
            changed_at: revision,
            behind: None,
            confirmed_at: Instant::now(),
            expiry: None,
            is_saved: false,
            is_denied: false,
        }
    }

    #[doc(hidden)]
    pub fn saved(Document { items, order }: Document, mod_revision: i64, confirmed_at: Instant) -> Latest {
        let behind = Some((SystemTime::now(), "the cluster has not answered yet".to_owned()));
        let items = Arc::new(items);
        Latest { items, order, mod_revision, behind, confirmed_at, is_saved: true, ..Latest::missing(0) }
    }

    /// Ends the overrides whose time is over, if the cluster cannot report that. Returns whether there were any.
    #[doc(hidden)]
    pub fn end_overrides(&mut self) -> bool {
        let is_due = self.behind.is_some() && self.has_overdue_override();
        if let Some(expiry) = self.expiry.as_mut().filter(|_| is_due).map(Arc::make_mut) {
            expiry.remove_ended();
            self.items = Arc::new(expiry.complete.items());
        }
        is_due
    }

    fn next_end(&self) -> Option<Instant> {
        self.expiry.as_ref()?.next_end()
    }

    fn has_overdue_override(&self) -> bool {
        self.next_end().is_some_and(|end| end <= Instant::now())
    }

    #[doc(hidden)]
    pub fn ordered(complete: &Complete, order: Order) -> Latest {
        Latest { order, ..Latest::from(complete) }
    }

    /// The order of the items, if the set keeps one.
    pub fn order(&self) -> &Order {
        &self.order
    }

    /// Whether both have the same items in the same order.
    pub fn has_same_content(&self, other: &Latest) -> bool {
        self.items == other.items && self.order == other.order
    }

    /// The value of an item, such as `log.level`. A text such as `"8080"` is also a number, because variables are always texts.
    pub fn get<T: DeserializeOwned>(&self, item: &str) -> Result<Option<T>, ConfigError> {
        let Some(value) = get(&self.items, item) else { return Ok(None) };
        let parsed = T::deserialize(value).or_else(|error| match value {
            Value::String(text) => serde_json::from_str(text).map_err(|_| error),
            _ => Err(error),
        });
        let failed =
            |why: serde_json::Error| ConfigError::Type { item: item.to_owned(), why: why.to_string() };
        parsed.map(Some).map_err(failed)
    }

    /// For how long the cluster may have had a newer version. Zero while the watches respond, which is checked every 5 s.
    pub fn age(&self) -> Duration {
        let Some((since, _)) = &self.behind else { return Duration::ZERO };
        since.elapsed().unwrap_or_default().max(self.confirmed_at.elapsed())
    }

    /// Why there may be a newer version: the cluster is unreachable, or the set was deleted or is damaged.
    pub fn problem(&self) -> Option<&str> {
        self.behind.as_ref().map(|(_, why)| why.as_str())
    }
}

impl Reader {
    /// Returns the newest copy of the set, without sending a request.
    pub fn latest(&self) -> Latest {
        self.latest.borrow().clone()
    }

    #[doc(hidden)]
    pub fn subscribe(&self) -> watch::Receiver<Latest> {
        self.latest.clone()
    }

    /// Waits until there is a new version, or the connection is lost or back.
    pub async fn changed(&mut self) {
        // The other end is dropped only with this reader.
        let _ = self.latest.changed().await;
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl ConfigSet {
    /// Follows the set. Changes arrive at once, and always as a complete set. Overrides also end while the cluster is unreachable.
    ///
    /// With `copy`, the last version is saved in this file. If the cluster is unreachable, the program can start with it.
    pub async fn follow(&self, copy: Option<&Path>) -> Result<Reader, ConfigError> {
        let read = async {
            let (complete, order, created) =
                Complete::read_with_created(&self.client, vec![self.name.clone()]).await?;
            let expiry = Expiry::read(&self.client, &complete, &created).await?.map(Arc::new);
            Ok(Latest { expiry, ..Latest::ordered(&complete, order) })
        };
        let latest = match (read.await, copy) {
            (Ok(latest), _) => latest,
            (Err(error @ (ConfigError::Client(_) | ConfigError::ParentDenied { .. })), Some(file)) => {
                let Ok((Document { items, order }, expiry, since)) = load(file) else { return Err(error) };
                let mut latest = Latest {
                    items: Arc::new(items),
                    order,
                    expiry: expiry.map(Arc::new),
                    behind: Some((since, error.to_string())),
                    ..Latest::missing(0)
                };
                latest.end_overrides();
                latest
            }
            (Err(error), _) => return Err(error),
        };
        save(copy, &latest).await;
        Ok(self.start_following(latest, copy, None))
    }

    /// Follows the set exactly: also while it does not exist, and when it is published without an effect on the items.
    #[doc(hidden)]
    pub async fn mirror(&self) -> Result<Reader, ConfigError> {
        let mut last_change = LastChange::default();
        let latest = match Complete::read_with_created(&self.client, vec![self.name.clone()]).await {
            Ok((complete, order, created)) => {
                let expiry = Expiry::read(&self.client, &complete, &created).await?.map(Arc::new);
                let changed_at = last_change.find(&self.client, &complete).await?;
                Latest { expiry, changed_at, ..Latest::ordered(&complete, order) }
            }
            Err(ConfigError::NoSet(_)) => Latest::missing(0),
            Err(error) => return Err(error),
        };
        Ok(self.start_following(latest, None, Some(last_change)))
    }

    /// Like [`ConfigSet::mirror`], but it starts with this version, and needs no answer.
    #[doc(hidden)]
    pub fn mirror_from(&self, latest: Latest) -> Reader {
        self.start_following(latest, None, Some(LastChange::default()))
    }

    fn start_following(&self, latest: Latest, copy: Option<&Path>, mirror: Option<LastChange>) -> Reader {
        let (sender, receiver) = watch::channel(latest);
        let mut follower = Follower {
            set: self.clone(),
            names: vec![self.name.clone()],
            watches: Vec::new(),
            copy: copy.map(Path::to_owned),
            latest: sender.clone(),
            mirror,
            confirmed_at: SystemTime::now(),
        };
        let task = tokio::spawn(async move {
            tokio::join!(follower.run(), keep_ending_overrides(sender));
        });
        Reader { latest: receiver, task }
    }
}

impl From<&Complete> for Latest {
    fn from(complete: &Complete) -> Latest {
        let mod_revision = complete.layers.first().map_or(0, |layer| layer.mod_revision);
        let revision = complete.revision;
        let changes = complete
            .layers
            .iter()
            .map(|layer| if layer.overrides.is_empty() { layer.mod_revision } else { revision });
        let changed_at = changes.max().unwrap_or(revision);
        Latest { items: Arc::new(complete.items()), mod_revision, changed_at, ..Latest::missing(revision) }
    }
}

struct Follower {
    set: ConfigSet,
    /// The set and those that it extends, each with two watches.
    names: Vec<String>,
    watches: Vec<Followed>,
    copy: Option<PathBuf>,
    latest: watch::Sender<Latest>,
    /// Only for [`ConfigSet::mirror`].
    mirror: Option<LastChange>,
    /// The age counts from here, because a silent watch is noticed only after seconds.
    confirmed_at: SystemTime,
}

struct Followed {
    watcher: Watcher,
    outage: watch::Receiver<Option<String>>,
}

enum WatchUpdate {
    Change(KeyValue),
    Outage(String),
    Resumed,
}

impl Follower {
    async fn run(&mut self) {
        let mut pause = RETRY_PAUSE;
        loop {
            if let Err(error) = self.update().await.inspect(|()| pause.reset()) {
                self.mark_stale(error.to_string());
                self.latest.send_if_modified(|latest| {
                    latest.is_denied = latest.is_denied || is_denial(&error);
                    false
                });
                self.watches.clear();
                pause.wait().await;
            }
        }
    }

    /// Reads the set, and returns when it must be read again.
    async fn update(&mut self) -> Result<(), ConfigError> {
        let mut checked_at = (SystemTime::now(), Instant::now());
        let (mut complete, mut order, mut created) =
            match Complete::read_with_created(&self.set.client, self.names.clone()).await {
                Err(ConfigError::NoSet(_)) if self.mirror.is_some() => return self.while_missing().await,
                complete => complete?,
            };
        let read_revision = complete.revision;
        if self.watches.is_empty() || self.names != complete.names() {
            self.names = complete.names();
            self.watches = self.watch(read_revision + 1).await?;
        }
        let mut changed_at = match &mut self.mirror {
            Some(last_change) => Some(last_change.find(&self.set.client, &complete).await?),
            None => None,
        };
        let mut expiry = self.read_expiry(&complete, &created).await?;
        loop {
            // Other data can have the same revisions. So a check counts only once the watches have lasted until the next one.
            let (wall_time, confirmed_at) =
                mem::replace(&mut checked_at, (SystemTime::now(), Instant::now()));
            self.confirmed_at = wall_time;
            let mut latest = Latest::ordered(&complete, order.clone());
            latest.changed_at = changed_at.unwrap_or(latest.changed_at);
            self.publish(Latest { confirmed_at, expiry: expiry.clone(), ..latest }).await;
            let client = self.set.client.clone();
            let check = async {
                sleep(CHECK_PAUSE).await;
                if client.heartbeat().is_some() { Ok(true) } else { complete.is_current(&client).await }
            };
            tokio::select! {
                changed = self.changed_after(read_revision) => {
                    let Some(changed) = changed?.filter(|changed| complete.take_in(changed)) else {
                        return Ok(());
                    };
                    order = complete.order(&[stored_order(&changed.value)]);
                    changed_at = Some(changed.mod_revision);
                    // It was taken in only because all overridden items are published.
                    created.clear();
                    expiry = self.read_expiry(&complete, &created).await?;
                }
                is_current = check => {
                    if !is_current? || self.latest.borrow().behind.is_some() {
                        self.watches.clear();
                        return Ok(());
                    }
                    // Its lease was renewed, or has gained time in an outage.
                    if self.latest.borrow().has_overdue_override() {
                        expiry = self.read_expiry(&complete, &created).await?;
                    }
                    self.repair_copy().await;
                }
            }
        }
    }

    async fn read_expiry(
        &self,
        complete: &Complete,
        created: &Created,
    ) -> Result<Option<Arc<Expiry>>, ConfigError> {
        Ok(Expiry::read(&self.set.client, complete, created).await?.map(Arc::new))
    }

    async fn while_missing(&mut self) -> Result<(), ConfigError> {
        let found = self.set.client.get(Get::key(set_key(&self.set.name)).count_only()).await?;
        if found.count == 0 {
            let revision = found.header.unwrap_or_default().revision;
            self.names.truncate(1);
            self.watches = self.watch(revision + 1).await?;
            loop {
                self.confirmed_at = SystemTime::now();
                self.publish(Latest::missing(revision)).await;
                let news = timeout(CHECK_PAUSE, self.changed_after(revision)).await.ok().transpose()?;
                let is_confirmed =
                    self.set.client.heartbeat().is_some() && self.latest.borrow().behind.is_none();
                if news.is_some() || !is_confirmed {
                    break;
                }
            }
        }
        self.watches.clear();
        Ok(())
    }

    /// Saves a new version before the program sees it, so that the program never restarts with an older one.
    async fn publish(&self, latest: Latest) {
        let old = self.latest.borrow().clone();
        // A missing set is published at each check, and only the first time is news.
        let is_still_missing = old.revision != 0 && old.mod_revision == 0 && latest.mod_revision == 0;
        let is_other_read = (old.revision, old.mod_revision) != (latest.revision, latest.mod_revision);
        let is_new = old.behind.is_some()
            || !old.has_same_content(&latest)
            || self.mirror.is_some() && is_other_read && !is_still_missing;
        if is_new || old.expiry.as_ref().map(Arc::as_ptr) != latest.expiry.as_ref().map(Arc::as_ptr) {
            save(self.copy.as_deref(), &latest).await;
        }
        self.latest.send_if_modified(|old| {
            *old = latest;
            is_new
        });
    }

    async fn watch(&self, revision: i64) -> Result<Vec<Followed>, ConfigError> {
        let mut watches = Vec::new();
        for name in &self.names {
            for watch in [Watch::key(set_key(name)), Watch::prefix(overrides_key(name, ""))] {
                let watcher = self.set.client.watch(watch.start_revision(revision)).await?;
                watches.push(Followed { outage: watcher.outage(), watcher });
            }
        }
        Ok(watches)
    }

    /// Returns `None` after an outage. Then only a read can show that the copy is current, because the data may have been replaced.
    async fn changed_after(&mut self, revision: i64) -> Result<Option<KeyValue>, ConfigError> {
        loop {
            let next = self.watches.iter_mut().map(|followed| Box::pin(followed.next()));
            let news = select_all(next).await.0?;
            match news {
                WatchUpdate::Change(changed) if changed.mod_revision > revision => return Ok(Some(changed)),
                WatchUpdate::Change(_) => {}
                WatchUpdate::Outage(why) => self.mark_stale(why),
                WatchUpdate::Resumed => {
                    self.watches.clear();
                    return Ok(None);
                }
            }
        }
    }

    fn mark_stale(&self, why: String) {
        self.latest.send_if_modified(|latest| {
            let is_other = latest.behind.is_none();
            let since = latest.behind.take().map_or(self.confirmed_at, |(since, _)| since);
            latest.behind = Some((since, why));
            is_other
        });
    }

    /// Saves the copy again if the last attempt has failed, or somebody has deleted the file.
    async fn repair_copy(&self) {
        let Some(file) = &self.copy else { return };
        let latest = self.latest.borrow().clone();
        let wanted = latest.order.apply(&*latest.items);
        if !load(file)
            .is_ok_and(|(saved, ..)| saved.items == *latest.items && !saved.ordered().reorders(&wanted))
        {
            save(Some(file), &latest).await;
        }
    }
}

impl Followed {
    async fn next(&mut self) -> Result<WatchUpdate, ConfigError> {
        loop {
            let notice = tokio::select! {
                biased;
                Ok(()) = self.outage.changed() => {
                    return Ok(self.outage.borrow().clone().map_or(WatchUpdate::Resumed, WatchUpdate::Outage));
                }
                notice = self.watcher.next() => notice?,
            };
            if let Notice::Events { mut events, .. } = notice
                && let Some(changed) = events.pop().and_then(|event| event.kv)
            {
                return Ok(WatchUpdate::Change(changed));
            }
        }
    }
}

async fn keep_ending_overrides(latest: watch::Sender<Latest>) {
    let mut changes = latest.subscribe();
    loop {
        latest.send_if_modified(Latest::end_overrides);
        let next_end = Some(changes.borrow_and_update())
            .filter(|now| now.behind.is_some())
            .and_then(|now| now.next_end());
        tokio::select! {
            _ = changes.changed() => {}
            Some(()) = OptionFuture::from(next_end.map(sleep_until)) => {}
        }
    }
}

fn is_denial(error: &ConfigError) -> bool {
    use Reason::{LoginFailed, LoginRequired, PermissionDenied};
    match error {
        ConfigError::Client(error) => {
            matches!(error.reason(), Some(PermissionDenied | LoginRequired | LoginFailed))
        }
        other => matches!(other, ConfigError::ParentDenied { .. }),
    }
}

fn load(file: &Path) -> io::Result<(Document, Option<Expiry>, SystemTime)> {
    let (document, expiry) = copy_file::decode(&fs::read(file)?)?;
    Ok((document, expiry, fs::metadata(file)?.modified()?))
}

/// Saves the copy on another thread, because an fsync must not delay the program's other tasks, such as renewals.
async fn save(copy: Option<&Path>, latest: &Latest) {
    // The date of the file is the age of the copy, so items that may be outdated are not saved.
    let Some(file) = copy.filter(|_| latest.behind.is_none()) else { return };
    let path = file.to_owned();
    let Latest { items, order, expiry, .. } = latest.clone();
    let saved = spawn_blocking(move || {
        atomic_file::replace(&path, &copy_file::encode(&items, &order, expiry.as_deref())?)
    });
    if let Err(error) = saved.await.unwrap_or_else(|error| Err(error.into())) {
        tracing::warn!(%error, file = %file.display(), "cannot save the copy of the configuration");
    }
}
