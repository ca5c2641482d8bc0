//! The agent's in-memory copies of the configuration sets that callers have asked for. Missing sets are watched too, so that callers
//! can wait for their creation.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, atomic::AtomicBool},
    time::Duration,
};

use tenure_client::Client;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::{
    config::{ConfigError, ConfigSet, Latest, Reader},
    serve::problem::{Problem, Result},
};

/// Each set has two watches, and can have 512 KiB. Above this limit, the set that was not asked for the longest is dropped.
const SETS_MAX: usize = 1000;

/// How long a response waits until the copy shows the change that the request has made.
const VISIBLE_WAIT_MAX: Duration = Duration::from_secs(2);

pub(in crate::serve) struct Sets {
    client: Client,
    /// Each with the time at which it was last asked for.
    followed: Mutex<HashMap<String, (Arc<Followed>, Instant)>>,
    /// The highest index that a change has given to any set.
    pub(in crate::serve) any: watch::Sender<i64>,
}

pub(in crate::serve) struct Followed {
    pub(in crate::serve) latest: watch::Receiver<Latest>,
    /// The index for blocking queries: a revision since which the items are unchanged. It changes after the items in `latest`, so read
    /// it first.
    pub(in crate::serve) index: watch::Receiver<i64>,
    /// Whether the agent has found ordinary keys of Consul's KV store under the name of the set.
    pub(in crate::serve) has_keys: AtomicBool,
    _task: JoinSet<()>,
}

impl Sets {
    pub(in crate::serve) fn new(client: Client) -> Sets {
        Sets { client, followed: Mutex::default(), any: watch::Sender::new(1) }
    }

    pub(in crate::serve) fn count(&self) -> usize {
        self.lock().len()
    }

    pub(in crate::serve) async fn follow(&self, name: &str) -> Result<Arc<Followed>> {
        if let Some(followed) = self.find(name) {
            return Ok(followed);
        }
        let reader = ConfigSet::new(&self.client, name)?.mirror().await?;
        let mut all = self.lock();
        if all.len() >= SETS_MAX && !all.contains_key(name) {
            let unused = all.iter().filter(|(_, (followed, _))| Arc::strong_count(followed) == 1);
            let oldest = unused.min_by_key(|(_, (_, asked_at))| *asked_at).map(|(name, _)| name.clone());
            let full = || Problem::too_many(format!("callers wait for changes of {SETS_MAX} other sets"));
            all.remove(&oldest.ok_or_else(full)?);
        }
        let start = || (Arc::new(Followed::start(reader, self.any.clone())), Instant::now());
        Ok(Arc::clone(&all.entry(name.to_owned()).or_insert_with(start).0))
    }

    /// Waits a moment until the copy shows the set as it is now, so that a caller finds its own change in its next read.
    pub(in crate::serve) async fn wait_until_visible(&self, set: &ConfigSet) {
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
        *asked_at = Instant::now();
        Some(Arc::clone(followed))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, (Arc<Followed>, Instant)>> {
        self.followed.lock().expect("nothing panics while it is locked")
    }
}

impl Followed {
    fn start(mut reader: Reader, any: watch::Sender<i64>) -> Followed {
        let mut task = JoinSet::new();
        let mut old = reader.latest();
        let (sender, index) = watch::channel(old.changed_at);
        let latest = reader.subscribe();
        task.spawn(async move {
            loop {
                reader.changed().await;
                let new = reader.latest();
                if !new.has_same_content(&old) || exists(&new) != exists(&old) {
                    // The end of an override leaves no revision in the set.
                    let index = if new.changed_at > *sender.borrow() { new.changed_at } else { new.revision };
                    sender.send_replace(index);
                    any.send_modify(|any| *any = index.max(*any));
                }
                old = new;
            }
        });
        Followed { latest, index, has_keys: AtomicBool::new(false), _task: task }
    }
}

pub(in crate::serve) fn exists(copy: &Latest) -> bool {
    copy.mod_revision != 0
}
