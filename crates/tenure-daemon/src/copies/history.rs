//! Finds out when the changes in the agent's copy of the services happened, so that all agents compute the same [indexes](super::index).
//! A written key has its revision. For deletions and late leases, the agent must ask the cluster.

mod keys;
mod lateness;
mod timeline;

use std::{mem, time::Duration};

use tenure_agent::services::{Causes, Follower};
use tenure_client::{Client, RetryPause};
use tokio::{join, time::timeout};

use self::lateness::Lateness;
pub(crate) use self::{keys::KeyHistory, timeline::Timeline};
use super::index::{Positions, Source};

/// A change waits this long for its position. After that, it is shown with a local index.
pub(crate) const WAIT_MAX: Duration = Duration::from_millis(500);

/// The first copy waits longer. It needs more of the history, and its local indexes are lower than those before the restart.
const FIRST_WAIT_MAX: Duration = Duration::from_secs(2);

/// How often to look what the cluster has forgotten. Its heartbeats say that. Without them, the agent asks.
const POLL_EVERY: Duration = Duration::from_secs(10);
pub(crate) const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_secs(1), Duration::from_secs(4));

pub(crate) struct History {
    instances: KeyHistory,
    maintenance: KeyHistory,
    lateness: Lateness,
    is_first: bool,
}

/// What the history says about a batch of changes. It is empty while the cluster has not answered.
#[derive(Default)]
pub(crate) struct Explanation {
    pub(super) positions: Vec<(Source, Positions)>,
    /// The batch is the first copy, so its instances need not have changed.
    pub(super) is_first: bool,
    /// The cluster does not record late leases.
    pub(super) lacks_timeline: bool,
}

impl History {
    pub(super) fn start(client: &Client, follower: &Follower, timeline: &Timeline) -> History {
        let prefixes = &follower.prefixes;
        History {
            instances: KeyHistory::start(client, &prefixes.instances, Source::Instances),
            maintenance: KeyHistory::start(client, &prefixes.maintenance, Source::Maintenance),
            lateness: timeline.subscribe(&prefixes.instances, follower.lease_news.clone()),
            is_first: true,
        }
    }

    /// Waits a moment for the positions of a batch of changes.
    pub(super) async fn look_up(&self, Causes { instances, maintenance, leases, .. }: Causes) {
        let answers = async {
            join!(
                self.instances.look_up(instances),
                self.maintenance.look_up(maintenance),
                self.lateness.look_up(leases),
            )
        };
        let _ = timeout(if self.is_first { FIRST_WAIT_MAX } else { WAIT_MAX }, answers).await;
    }

    /// Waits until late leases have got positions since the last [`History::explain`].
    pub(super) async fn until_news(&mut self) {
        self.lateness.until_news().await;
    }

    /// Explains the changes that were looked up. Call it regularly, because answers can arrive later.
    pub(super) fn explain(&mut self, follower: &Follower) -> Explanation {
        let is_first = mem::take(&mut self.is_first);
        self.lateness.note_seen();
        let is_complete = self.instances.is_complete() && self.maintenance.is_complete();
        let Some(has_timeline) = self.lateness.has_timeline().filter(|_| is_complete) else {
            return Explanation::default();
        };
        let lateness = self.lateness.take(|lease| follower.shows_late(lease), &follower.causes().leases);
        let lateness = (Source::Lateness, lateness);
        let positions = vec![self.instances.take(), self.maintenance.take(), lateness];
        Explanation { positions, is_first, lacks_timeline: !has_timeline }
    }
}

/// For `/services/web/1` and `/maintenance/web/1`, this is `web`.
fn service_of(key: &[u8]) -> Option<&str> {
    str::from_utf8(key).ok()?.split('/').nth(2)
}
