//! Removes the instances that an earlier agent has left on this node, for example one that lost its state directory.
//! They would stay listed for days.

use std::{collections::HashSet, sync::Arc, time::Duration};

use tenure_client::ClientError;
use tokio::time::sleep;

use super::Local;
use crate::records::node_leases;

const POLL_EVERY: Duration = Duration::from_secs(2);

impl Local {
    /// Runs once after the start, until all leases of the node's instances belong to this agent.
    pub(crate) async fn remove_leftovers(self: Arc<Self>) {
        self.admission.until_granted().await;
        while let Err(error) = self.try_removing_leftovers().await {
            if !error.is_passing() {
                tracing::warn!(%error, "cannot remove the instances of an earlier agent");
                return;
            }
            sleep(POLL_EVERY).await;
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
