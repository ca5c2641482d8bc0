//! The instances whose leases have ended recently. A search of the ended leases is expensive, so a watch keeps its result up to date.
//!
//! The first request starts the watch, because most agents never need it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::Duration,
};

use tenure_agent::services::Removal;
use tenure_client::{
    Client,
    leases::{Lease, WatchRequest},
};
use tokio::time::timeout;

use crate::problem::Result;

/// The copy is dropped after this time, because nobody may be interested any more.
const KEPT_FOR: Duration = Duration::from_secs(600);

pub(crate) struct Removals {
    client: Client,
    /// The task with the watch owns the copy.
    copy: tokio::sync::Mutex<Weak<Recent>>,
}

/// By revision, service and ID.
type Ordered = BTreeMap<(i64, String, String), Arc<Removal>>;

#[derive(Default)]
struct Recent(Mutex<Ordered>);

impl Removals {
    pub(crate) fn new(client: Client) -> Removals {
        Removals { client, copy: tokio::sync::Mutex::default() }
    }

    /// The newest come first. An instance may have been removed several times, and may be back. etcd remembers none.
    pub(crate) async fn list(&self) -> Result<Vec<Arc<Removal>>> {
        let mut copy = self.copy.lock().await;
        let recent = match copy.upgrade() {
            Some(recent) => recent,
            None => self.follow().await?,
        };
        *copy = Arc::downgrade(&recent);
        Ok(recent.lock().values().rev().cloned().collect())
    }

    async fn follow(&self) -> Result<Arc<Recent>> {
        let recent = Arc::new(Recent::default());
        // A refused watch makes the client reconnect, which a refused list does not.
        match self.client.list_leases(Removal::request(1)).await {
            Err(error) if error.needs_upgrade() => return Ok(recent),
            probe => drop(probe?),
        }
        let request = WatchRequest { key_prefix: Removal::KEY_PREFIX.into(), ..WatchRequest::default() };
        let mut watcher = self.client.watch_leases(request).await?;
        recent.add(&self.client.first_leases(Removal::request(Removal::COUNT_MAX)).await?.leases);
        let owned = Arc::clone(&recent);
        tokio::spawn(timeout(KEPT_FOR, async move {
            while let Ok(changes) = watcher.next().await
                && !changes.history_lost
            {
                owned.add(&changes.leases);
            }
        }));
        Ok(recent)
    }
}

impl Recent {
    fn add(&self, leases: &[Lease]) {
        let mut all = self.lock();
        for one in leases.iter().flat_map(Removal::all_of) {
            all.insert((one.end.revision, one.service.clone(), one.id.clone()), Arc::new(one));
            if all.len() > Removal::COUNT_MAX {
                all.pop_first();
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Ordered> {
        self.0.lock().expect("nothing panics while it is locked")
    }
}

#[cfg(test)]
mod tests {
    use tenure_client::leases::End;

    use super::*;

    #[test]
    fn only_the_newest_removals_are_kept_and_each_only_once() {
        let lease = |revision| Lease {
            keys: vec!["/services/web/a".into(), "other".into()],
            end: Some(End { revision, ..End::default() }),
            ..Lease::default()
        };
        let recent = Recent::default();
        recent.add(&(1..=Removal::COUNT_MAX as i64 + 2).rev().map(lease).collect::<Vec<_>>());
        recent.add(&[lease(7), Lease { end: None, ..lease(0) }]);
        let all = recent.lock();
        assert_eq!((all.len(), all.keys().next().map(|key| key.0)), (Removal::COUNT_MAX, Some(3)));
    }
}
