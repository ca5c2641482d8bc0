//! Publishes this member's name and client URLs in the cluster, as etcd does. A member serves clients after that.

use std::sync::Arc;
use std::time::Duration;

use tenure_replica::effect::{Failure, Status};
use tenure_replica::input::Consistency;
use tenure_state::command::MemberChange;
use tenure_state::refusal::Refusal;

use crate::compat::etcd_lines;
use crate::config::identity::Identity;
use crate::driver::handle::Handle;
use crate::driver::members::Members;

/// Maximum time until a single member leads. After it, the start fails.
const FIRST_LEADER_MAX: Duration = Duration::from_secs(30);
/// A member of a larger cluster starts to serve after this time, even without a leader.
const WITHOUT_LEADER_AFTER: Duration = Duration::from_secs(3);
const PUBLISH_RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Publisher {
    pub(crate) handle: Handle,
    pub(crate) identity: Arc<Identity>,
    pub(crate) members: Members,
}

impl Publisher {
    /// Waits until all committed entries are applied and the cluster knows this member's name. No clients are served before that. If there are
    /// other members, it stops waiting after some time, because there may be no leader.
    pub(crate) async fn wait_to_serve(&self, is_alone: bool) -> anyhow::Result<Box<Status>> {
        let wait_max = if is_alone { FIRST_LEADER_MAX } else { WITHOUT_LEADER_AFTER };
        match tokio::time::timeout(wait_max, self.publish()).await {
            Ok(_) => {}
            Err(_) if is_alone => {
                return Err(anyhow::anyhow!("the start timed out, because the disk does not respond"));
            }
            Err(_) => {
                tracing::warn!(
                    "there is no leader yet; until there is one, only requests that need no leader are served"
                );
            }
        }
        match self.handle.status().await {
            Ok((_, status)) => Ok(status),
            Err(failure) => Err(anyhow::anyhow!("the start failed: {failure}")),
        }
    }

    pub(crate) async fn publish_and_log(&self) {
        if self.publish().await {
            etcd_lines::published(&self.identity);
        }
    }

    /// Waits until all committed entries are applied, and then publishes. Other members take this as proof that this member has the whole
    /// state. If it published while it still needs a snapshot, it would seem to have lost this state at its next connection.
    ///
    /// Returns true when the cluster knows the name and the URLs, or false when publishing is no longer possible.
    async fn publish(&self) -> bool {
        loop {
            match self.handle.barrier(Consistency::Linearizable).await {
                Ok(_) => break,
                Err(Failure::Stopped) => return false,
                // The members will elect a leader. A member that has just become the only one leads after it has applied that change.
                Err(_) => tokio::time::sleep(PUBLISH_RETRY_INTERVAL).await,
            }
        }
        loop {
            let Identity { name, client_urls, .. } = &*self.identity;
            let known = self.members.me();
            if known.is_some_and(|known| known.name == *name && known.client_urls == *client_urls) {
                return true;
            }
            let change = MemberChange::Publish {
                id: self.identity.member,
                name: name.clone(),
                client_urls: client_urls.clone(),
            };
            match self.handle.change_members(change).await {
                Ok(_) => return true,
                Err(Failure::Stopped | Failure::Refused(Refusal::MemberRemoved)) => return false,
                Err(failure) => tracing::debug!(%failure, "the cluster does not know this member's name yet"),
            }
            tokio::time::sleep(PUBLISH_RETRY_INTERVAL).await;
        }
    }
}
