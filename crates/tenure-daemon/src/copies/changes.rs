//! Tells callers whether keys or leases may have changed since they last asked. They can ask often, without loading the cluster.
//!
//! Each *topic*, the keys or leases that a caller asks about, has a watch that ends with its first event. The next request starts
//! another watch, which has a new version. So the cost depends on the number of requests, and not on the number of changes.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use tenure_client::{Client, Notice, Watch, leases::WatchRequest};
use tokio::{task::JoinHandle, time::timeout};

use super::index;
use crate::problem::Result;

/// Above this limit, the oldest watch ends.
const TOPICS_MAX: usize = 256;

/// A watch without an event ends after this time, because nobody may be interested any more.
const WATCH_TIME_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Topic {
    /// The states of all leases. A renewal in time is no change.
    Leases,
    Prefix(Bytes),
}

pub(crate) struct Changes {
    client: Client,
    watches: Mutex<HashMap<Topic, Watching>>,
}

struct Watching {
    version: u64,
    task: JoinHandle<()>,
}

impl Changes {
    pub(crate) fn new(client: Client) -> Changes {
        Changes { client, watches: Mutex::default() }
    }

    /// What is read after this call is current for as long as later calls return the same version.
    pub(crate) async fn version(&self, topic: Topic) -> Result<u64> {
        if let Some(watching) = self.lock().get(&topic).filter(|watching| !watching.task.is_finished()) {
            return Ok(watching.version);
        }
        let new = self.watch(&topic).await?;
        let mut watches = self.lock();
        watches.retain(|_, watching| !watching.task.is_finished());
        if watches.len() >= TOPICS_MAX {
            let oldest = watches.values().map(|watching| watching.version).min();
            watches.retain(|_, watching| Some(watching.version) != oldest);
        }
        // Another caller may have been faster.
        Ok(watches.entry(topic).or_insert(new).version)
    }

    async fn watch(&self, topic: &Topic) -> Result<Watching> {
        Ok(match topic {
            Topic::Leases => {
                let mut watcher = self.client.watch_leases(WatchRequest::default()).await?;
                Watching::until(async move {
                    while watcher.next().await.is_ok_and(|changes| {
                        changes.leases.is_empty() && !changes.history_lost && !changes.reconnected
                    }) {}
                })
            }
            Topic::Prefix(prefix) => {
                let mut watcher = self.client.watch(Watch::prefix(prefix.clone())).await?;
                let mut outage = watcher.outage();
                let event = async move {
                    while let Ok(Notice::Created { .. } | Notice::Progress { .. }) = watcher.next().await {}
                };
                Watching::until(async move {
                    tokio::select! {
                        () = event => {}
                        // The watch may resume on data that has been replaced.
                        _ = outage.changed() => {}
                    }
                })
            }
        })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Topic, Watching>> {
        self.watches.lock().expect("nothing panics while it is locked")
    }
}

impl Watching {
    fn until(change: impl Future<Output = ()> + Send + 'static) -> Watching {
        let task = tokio::spawn(async { timeout(WATCH_TIME_MAX, change).await.unwrap_or_default() });
        Watching { version: index::next(), task }
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        self.task.abort();
    }
}
