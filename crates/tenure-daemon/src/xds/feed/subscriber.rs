//! The side of the feed that an xDS stream uses: it subscribes to names, and takes what is due.
//!
//! A *version* is the date of the newest data that the client has, in Unix milliseconds. A revision would not do: leases become late
//! without one, and a replaced cluster can have lower ones.

use std::{
    collections::BTreeSet,
    mem,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use tenure_xds::Source;
use tokio::time::Instant;

use super::{Feed, audience::Inbox, service::Service};

pub(crate) struct Subscriber {
    feed: Arc<Feed>,
    inbox: Arc<Inbox>,
    names: BTreeSet<Arc<str>>,
    /// The date of what the client has for the names in its current request.
    resumed_date: Option<Instant>,
    newest_date: Option<Instant>,
}

impl Feed {
    pub(crate) fn subscriber(self: &Arc<Self>) -> Subscriber {
        let mut state = self.state();
        state.last_subscriber_id += 1;
        let inbox = Arc::new(Inbox::new(state.last_subscriber_id));
        Subscriber {
            feed: Arc::clone(self),
            inbox,
            names: BTreeSet::new(),
            resumed_date: None,
            newest_date: None,
        }
    }
}

impl Subscriber {
    /// Waits until something more may be due. It is cancel-safe.
    pub(crate) async fn changed(&self) {
        self.inbox.filled.notified().await;
    }
}

impl Source for Subscriber {
    /// Notes the version from an earlier stream. It applies to the subscriptions until the next [`Subscriber::take_assignments`].
    fn resume_from(&mut self, version: &str) {
        let ms = version.split('-').next().and_then(|ms| ms.parse().ok()).filter(|ms| *ms > 0);
        // A date in the future counts as now, so a wrong clock holds a client only until the cluster next confirms the copy.
        let age = ms.map(|ms| unix_time().saturating_sub(Duration::from_millis(ms)));
        self.resumed_date = age.and_then(|age| Instant::now().checked_sub(age));
        self.newest_date = self.newest_date.max(self.resumed_date);
    }

    fn version(&self) -> String {
        self.newest_date.map_or(0, |date| unix_time().saturating_sub(date.elapsed()).as_millis()).to_string()
    }

    fn watch(&mut self, name: &str) {
        let key = name.to_ascii_lowercase();
        let mut state = self.feed.state();
        let spellings = state.services.entry(key.clone()).or_default();
        let service = spellings.entry(name.into()).or_insert_with_key(Service::new);
        service.audience.join(&self.inbox, self.resumed_date);
        self.names.insert(Arc::clone(&service.name));
        state.joined.insert(key);
        self.feed.changed.added.notify_one();
    }

    fn unwatch(&mut self, name: &str) {
        let key = name.to_ascii_lowercase();
        let mut state = self.feed.state();
        self.names.remove(name);
        self.inbox.due().assignments.remove(name);
        let Some(spellings) = state.services.get_mut(&key) else { return };
        let Some(service) = spellings.get_mut(name) else { return };
        service.audience.leave(&self.inbox);
        if service.audience.is_empty() {
            spellings.remove(name);
        }
        if spellings.is_empty() {
            state.services.remove(&key);
            state.joined.remove(&key);
        }
    }

    fn watch_clusters(&mut self, is_wanted: bool) {
        let audience = &mut self.feed.state().clusters.audience;
        if is_wanted {
            audience.join(&self.inbox, self.resumed_date);
            self.feed.changed.added.notify_one();
        } else {
            audience.leave(&self.inbox);
            self.inbox.due().has_clusters = false;
        }
    }

    fn take_clusters(&mut self) -> Option<Arc<[String]>> {
        let is_due = mem::take(&mut self.inbox.due().has_clusters);
        let (names, date) = self.feed.state().clusters.published.clone().filter(|_| is_due)?;
        self.newest_date = self.newest_date.max(Some(date));
        Some(names)
    }

    fn take_assignments(&mut self) -> Vec<Bytes> {
        self.resumed_date = None;
        let state = self.feed.state();
        let due = mem::take(&mut self.inbox.due().assignments);
        let take = |name: Arc<str>| {
            let (bytes, date) =
                state.services.get(&name.to_ascii_lowercase())?.get(&name)?.published.clone()?;
            self.newest_date = self.newest_date.max(Some(date));
            Some(bytes)
        };
        due.into_iter().filter_map(take).collect()
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.watch_clusters(false);
        mem::take(&mut self.names).iter().for_each(|name| self.unwatch(name));
    }
}

fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
