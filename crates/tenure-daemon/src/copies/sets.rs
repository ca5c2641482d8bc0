//! The agent's in-memory copies of the configuration sets that callers have asked for. Missing sets are watched too, so that callers
//! can wait for their creation. After a restart without the cluster, they start from the saved copy.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{StreamExt, stream};
use tenure_agent::config::{ConfigError, ConfigSet, Latest, Reader};
use tenure_client::Client;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::problem::{Problem, Result};

/// Each set has two watches, and can have 512 KiB. Above this limit, the set that was not asked for the longest is dropped.
const SETS_MAX: usize = 1000;

/// How long a response waits until the copy shows the change that the request has made.
const VISIBLE_WAIT_MAX: Duration = Duration::from_secs(2);

/// How many saved sets the agent reads at a time when it starts.
const RESUMES_MAX: usize = 16;

pub(crate) struct Sets {
    client: Client,
    /// Each with the time at which it was last asked for.
    followed: Mutex<HashMap<String, (Arc<Followed>, Instant)>>,
    /// The sets of the saved copy, until the agent follows them.
    offered: Mutex<BTreeMap<String, Snapshot>>,
    /// Whether the agent has stopped waiting for the cluster to send those.
    is_overdue: watch::Sender<bool>,
    /// The highest index that a change has given to any set.
    pub(crate) any: watch::Sender<i64>,
}

pub(crate) struct Followed {
    pub(crate) latest: watch::Receiver<Latest>,
    /// The first index that the current items had. It changes after the items in `latest`, so read it first.
    pub(crate) index: watch::Receiver<i64>,
    /// Whether the agent has found ordinary keys of Consul's KV store under the name of the set.
    pub(crate) has_keys: AtomicBool,
    _task: JoinSet<()>,
}

/// What the saved copy keeps of a [`Followed`].
#[derive(Clone)]
pub(crate) struct Snapshot {
    pub(crate) latest: Latest,
    pub(crate) index: i64,
    pub(crate) has_keys: bool,
}

/// It changes if a [`Snapshot`] must be saved again.
#[derive(PartialEq)]
pub(crate) struct Version {
    index: i64,
    changed_at: Option<i64>,
    last_end: Option<Instant>,
    has_keys: bool,
}

impl Snapshot {
    pub(crate) fn version(&self) -> Version {
        let Snapshot { ref latest, index, has_keys } = *self;
        let last_end = latest.expiry.as_ref().and_then(|expiry| expiry.ends.values().max().copied());
        Version { index, changed_at: exists(latest).then_some(latest.changed_at), last_end, has_keys }
    }
}

impl Sets {
    pub(crate) fn new(client: Client) -> Sets {
        Sets {
            client,
            followed: Mutex::default(),
            offered: Mutex::default(),
            is_overdue: watch::Sender::default(),
            any: watch::Sender::new(1),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.lock().len()
    }

    pub(crate) async fn follow(&self, name: &str) -> Result<Arc<Followed>> {
        if let Some(followed) = self.find(name) {
            return Ok(followed);
        }
        let followed = self.open(name).await?;
        let mut all = self.lock();
        if all.len() >= SETS_MAX && !all.contains_key(name) {
            let unused = all.iter().filter(|(_, (followed, _))| Arc::strong_count(followed) == 1);
            let oldest = unused.min_by_key(|(_, (_, asked_at))| *asked_at).map(|(name, _)| name.clone());
            let full = || Problem::too_many(format!("callers wait for changes of {SETS_MAX} other sets"));
            all.remove(&oldest.ok_or_else(full)?);
        }
        let start = || (Arc::new(followed), Instant::now());
        Ok(Arc::clone(&all.entry(name.to_owned()).or_insert_with(start).0))
    }

    async fn open(&self, name: &str) -> Result<Followed> {
        let set = ConfigSet::new(&self.client, name)?;
        let saved = self.offered().get(name).cloned();
        let has_keys = saved.as_ref().is_some_and(|saved| saved.has_keys);
        let mut is_overdue = self.is_overdue.subscribe();
        let read = tokio::select! {
            read = set.mirror() => read.map_err(Problem::from),
            _ = is_overdue.wait_for(|is_overdue| *is_overdue), if saved.is_some() => {
                Err(Problem::unavailable("the cluster has not answered yet"))
            }
        };
        self.offered().remove(name);
        let (index, reader) = match (read, saved) {
            // Its clients can keep their index, even if the last change was compacted meanwhile.
            (Ok(reader), Some(saved))
                if saved.latest.has_same_content(&reader.latest()) && exists(&saved.latest) =>
            {
                (saved.index.min(reader.latest().changed_at), reader)
            }
            (Ok(reader), _) => (reader.latest().changed_at, reader),
            (Err(problem), Some(Snapshot { mut latest, index, .. })) if problem.is_unavailable() => {
                (index + i64::from(latest.end_overrides()), set.mirror_from(latest))
            }
            (Err(problem), _) => return Err(problem),
        };
        Ok(Followed::start(reader, index, has_keys, self.any.clone()))
    }

    /// Adds a set of the saved copy, which is served if the cluster does not answer.
    pub(crate) fn offer(&self, name: &str, saved: Snapshot) {
        self.offered().insert(name.to_owned(), saved);
    }

    /// Follows all offered sets, so that they stay current even if their programs read them only at boot. It waits for the cluster until
    /// `overdue` returns.
    pub(crate) async fn resume(&self, overdue: impl Future<Output = ()>) {
        let names = Vec::from_iter(self.offered().keys().cloned());
        let follow = |name: String| async move { drop(self.follow(&name).await) };
        let mut all = stream::iter(names).for_each_concurrent(RESUMES_MAX, follow);
        tokio::select! {
            () = &mut all => return,
            () = overdue => self.is_overdue.send_replace(true),
        };
        all.await;
    }

    /// Drops the sets that still come from the saved copy.
    pub(crate) fn forget_saved(&self) {
        self.lock().retain(|_, (followed, _)| !followed.latest.borrow().is_saved);
    }

    /// The sets that the agent's user may read.
    pub(crate) fn snapshots(&self) -> BTreeMap<String, Snapshot> {
        let all = self.lock();
        let snapshots = all.iter().map(|(name, (followed, _))| (name.clone(), followed.snapshot()));
        snapshots.filter(|(_, snapshot)| !snapshot.latest.is_denied).collect()
    }

    /// Waits a moment until the copy shows the set as it is now, so that a caller finds its own change in its next read.
    pub(crate) async fn wait_until_visible(&self, set: &ConfigSet) {
        let Some(followed) = self.find(set.name()) else { return };
        let visible = async {
            let now = match set.read().await {
                Ok(complete) => Some(Latest::from(&complete)),
                Err(ConfigError::NoSet(_)) => None,
                Err(_) => return,
            };
            let is_current = |copy: &Latest| match &now {
                Some(now) => {
                    copy.revision >= now.revision
                        || (&copy.items, copy.mod_revision) == (&now.items, now.mod_revision)
                }
                None => !exists(copy),
            };
            let _ = followed.latest.clone().wait_for(is_current).await;
        };
        let _ = timeout(VISIBLE_WAIT_MAX, visible).await;
    }

    fn find(&self, name: &str) -> Option<Arc<Followed>> {
        let mut all = self.lock();
        let (followed, asked_at) = all.get_mut(name)?;
        if matches!(*followed.latest.borrow(), Latest { is_saved: true, is_denied: true, .. }) {
            all.remove(name);
            return None;
        }
        *asked_at = Instant::now();
        Some(Arc::clone(followed))
    }

    fn offered(&self) -> MutexGuard<'_, BTreeMap<String, Snapshot>> {
        self.offered.lock().expect("nothing panics while it is locked")
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, (Arc<Followed>, Instant)>> {
        self.followed.lock().expect("nothing panics while it is locked")
    }
}

impl Followed {
    fn start(mut reader: Reader, index: i64, has_keys: bool, any: watch::Sender<i64>) -> Followed {
        let mut task = JoinSet::new();
        let mut old = reader.latest();
        let (sender, index) = watch::channel(index);
        let latest = reader.subscribe();
        task.spawn(async move {
            loop {
                reader.changed().await;
                let new = reader.latest();
                if !new.has_same_content(&old) || exists(&new) != exists(&old) {
                    let index = next_index(shared_index(*sender.borrow(), &old), &new);
                    sender.send_replace(index);
                    any.send_modify(|any| *any = index.max(*any));
                }
                old = new;
            }
        });
        Followed { latest, index, has_keys: AtomicBool::new(has_keys), _task: task }
    }

    /// The index that all agents have. It also grows with a change that leaves the items as they are.
    pub(crate) fn shared_index(&self) -> i64 {
        let first = *self.index.borrow();
        shared_index(first, &self.latest.borrow())
    }

    fn snapshot(&self) -> Snapshot {
        let index = self.shared_index();
        Snapshot {
            index,
            latest: self.latest.borrow().clone(),
            has_keys: self.has_keys.load(Ordering::Relaxed),
        }
    }
}

fn shared_index(first: i64, latest: &Latest) -> i64 {
    if exists(latest) { first.max(latest.changed_at) } else { first }
}

/// The index after a change of the items.
fn next_index(old: i64, new: &Latest) -> i64 {
    if new.changed_at > old {
        new.changed_at
    } else if new.problem().is_some() || new.revision == old {
        // The agent has ended an override by itself, now or before.
        old + 1
    } else {
        // The timeline lacks the end of an override, or the data was replaced.
        new.revision
    }
}

pub(crate) fn exists(copy: &Latest) -> bool {
    copy.mod_revision != 0
}
