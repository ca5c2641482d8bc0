//! A cache reports all its keys if the cluster's data was replaced, but also after a mass expiry or a stalled watch. The cluster's history
//! tells these cases apart: unless it was replaced, it still has the instances that are gone.

use tenure_agent::services::{Change, INSTANCES};
use tenure_client::{Client, Get};

/// One instance that a reload has removed.
pub(crate) struct Reload {
    key: String,
    mod_revision: i64,
    /// The last revision at which the copy had it.
    seen_revision: i64,
}

impl Reload {
    /// `None` if no instance was removed.
    pub(super) fn of(changes: &[Change], seen_revision: i64) -> Option<Reload> {
        let removed = changes.iter().filter(|one| one.is_removed);
        let Change { instance, revisions, .. } = removed.max_by_key(|one| one.revisions.modify)?;
        let key = format!("{INSTANCES}{}/{}", instance.service, instance.id);
        Some(Reload { key, mod_revision: revisions.modify, seen_revision })
    }

    /// Also false if the cluster cannot answer, or has compacted that revision, as a restore does.
    pub(crate) async fn has_same_history(self, client: Client) -> bool {
        let found = client.get(Get::key(self.key).revision(self.seen_revision)).await;
        found.is_ok_and(|found| found.kvs.iter().any(|kv| kv.mod_revision == self.mod_revision))
    }
}
