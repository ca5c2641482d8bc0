//! Removes the instances that an earlier agent has left on this node, for example one that lost its state directory.
//! They would stay listed for days.

use std::{collections::HashSet, sync::Arc, time::Duration};

use tenure_client::{ClientError, RetryPause};
use tokio::time::sleep;

use super::Local;
use crate::records::node_leases;

const POLL_EVERY: Duration = Duration::from_secs(2);
const RETRY_PAUSE: RetryPause = RetryPause::new(POLL_EVERY, Duration::from_secs(60));

/// The search reads all leases. So in a large cluster, agents that start together spread their searches over this time.
const DELAY_MAX: Duration = Duration::from_secs(600);

/// The plan for the search in a large cluster. In a small one, it starts at once.
pub(super) enum Search {
    After(Duration),
    Never,
}

impl Local {
    /// Call it before the admission, if the cluster is large. A new node needs no search.
    pub(crate) fn postpone_search(&self, is_known_node: bool) {
        let _ = self.search.set(if is_known_node {
            Search::After(DELAY_MAX.mul_f64(rand::random()))
        } else {
            Search::Never
        });
    }

    /// Runs once after the start, until all leases of the node's instances belong to this agent.
    pub(crate) async fn remove_leftovers(self: Arc<Self>) {
        self.admission.until_granted().await;
        match self.search.get() {
            Some(Search::Never) => return,
            Some(Search::After(delay)) => sleep(*delay).await,
            None => {}
        }
        let mut pause = RETRY_PAUSE;
        while let Err(error) = self.try_removing_leftovers().await {
            if !error.is_passing() {
                tracing::warn!(%error, "cannot remove the instances of an earlier agent");
                return;
            }
            pause.wait().await;
        }
    }

    async fn try_removing_leftovers(&self) -> Result<(), ClientError> {
        let mut leases = node_leases::list(&self.client, &self.node.name).await?;
        while !leases.is_empty() {
            let own: HashSet<_> = self.table().entries.values().filter_map(|entry| entry.lease).collect();
            leases.retain(|lease| !own.contains(&lease.id));
            // Only a late lease shows that no other process stands behind the instance.
            let late: Vec<_> = leases.iter().filter(|lease| lease.is_late).map(|lease| lease.id).collect();
            node_leases::revoke(&self.client, &late, "the agent of its node no longer has it").await?;
            sleep(POLL_EVERY).await;
            leases = node_leases::refresh(&self.client, &leases).await?;
        }
        Ok(())
    }
}
