//! Decides whether an agent may use its node's name while another process, the *holder*, has the node's key. The key outlives a crash, so
//! only the renewals of its lease show that the holder runs.

use std::{convert::Infallible, future::pending, time::Duration};

use tenure_agent::services::node::key;
use tenure_client::{Get, Grant, LeaseId};
use tokio::time::sleep;

use super::{Node, Nodes};
use crate::{
    consul_store::Session,
    problem::{Problem, Result},
};

/// An agent renews its lease at least this often, whatever its TTL is.
const RENEW_EVERY: Duration = Duration::from_millis(3400);

/// After this time without a renewal, such a holder counts as stopped.
const SILENCE_SECONDS_MAX: i64 = 10;

/// The same for a holder with this agent's ID. It is below the default TTL, so an agent that returns at a new address keeps its sessions.
const SILENCE_SECONDS_MAX_SAME_ID: i64 = 5;

/// The same for a holder with another ID and address, which is more likely to be cut off or restarting.
const SILENCE_SECONDS_MAX_OTHER_MACHINE: i64 = 60;

/// Rounding and a change of the leader can add a second to the remaining TTL. More than that takes a renewal.
const TOLERANCE_SECONDS: i64 = 1;

const POLLS_PER_SECOND: u32 = 4;

/// The list of sessions can be long, so it is polled less often.
const SESSIONS_PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Continue with the holder's lease, and so with its sessions.
    Resume,
    /// End the holder's lease.
    Replace,
    Refuse,
}

impl Nodes {
    pub(super) async fn judge(&self, holder: &Node) -> Result<Verdict> {
        let own = &self.local.node;
        let is_same_node = own.identity.is_that_of(holder);
        let is_earlier_process = is_same_node
            && own.address.is_or_was(&holder.address)
            && (holder.id.is_empty() || holder.directory == own.identity.directory);
        if is_earlier_process {
            return Ok(Verdict::Resume);
        }
        tracing::info!(
            address = ?holder.address,
            lease = %LeaseId(holder.lease),
            "another agent has this --node; checking whether it still runs"
        );
        let (silence_seconds_max, if_stopped) = match (is_same_node, holder.guards_name) {
            (true, _) => (SILENCE_SECONDS_MAX_SAME_ID, Verdict::Resume),
            (false, true) if self.is_other_machine(holder) => {
                (SILENCE_SECONDS_MAX_OTHER_MACHINE, Verdict::Replace)
            }
            (false, true) => (SILENCE_SECONDS_MAX, Verdict::Replace),
            (false, false) => (i64::MAX, Verdict::Replace),
        };
        let runs = self.is_renewed(holder, silence_seconds_max).await?;
        Ok(if runs { Verdict::Refuse } else { if_stopped })
    }

    /// Waits until the holder's lease is renewed, has ended, or has had no renewal for too long.
    async fn is_renewed(&self, holder: &Node, silence_seconds_max: i64) -> Result<bool> {
        let lease = LeaseId(holder.lease);
        let mut lowest = i64::MAX;
        let mut poll_count = 0;
        loop {
            let found = match self.client.time_to_live(lease, false).await {
                Err(error) if error.is_lease_not_found() => return Ok(false),
                found => found?,
            };
            let is_silent = found.granted_ttl - found.ttl > silence_seconds_max;
            // Programs on a machine that is cut off rely on their locks for the node's whole TTL.
            if is_silent && !(self.is_other_machine(holder) && self.may_have_sessions(lease).await?) {
                return Ok(false);
            }
            lowest = lowest.min(found.ttl);
            // Whole seconds hide the renewals of a short lease.
            let has_outlived_ttl =
                i64::from(poll_count / POLLS_PER_SECOND) > found.granted_ttl + TOLERANCE_SECONDS;
            if found.ttl > lowest + TOLERANCE_SECONDS || has_outlived_ttl {
                return Ok(true);
            }
            let waiting = Problem::unavailable("another agent has this --node, and may still run");
            self.own.send_replace(Some(Err(waiting)));
            sleep(if is_silent { SESSIONS_PAUSE } else { Duration::from_secs(1) / POLLS_PER_SECOND }).await;
            poll_count += 1;
        }
    }

    fn is_other_machine(&self, holder: &Node) -> bool {
        let own = &self.local.node;
        !own.identity.is_that_of(holder) && !own.address.is_or_was(&holder.address)
    }

    /// Whether sessions depend on this lease of a node. Also true if the agent's user may not read them.
    pub(super) async fn may_have_sessions(&self, lease: LeaseId) -> Result<bool> {
        let found = match self.client.get(Get::new(Session::range(None))).await {
            Err(error) if error.is_permission_denied() => return Ok(true),
            found => found?,
        };
        Ok(found.kvs.iter().filter_map(Session::decode).any(|one| one.terms.node_lease == Some(lease.0)))
    }

    /// Asks the cluster whether another agent guards this one's name. After a partition, the copy may not show that yet.
    pub(crate) async fn is_displaced(&self) -> Result<bool> {
        Ok(self.read_holder().await?.is_some_and(|holder| holder.guards_name && !self.is_own(&holder)))
    }

    /// `None` also if the agent's user may not read it.
    pub(super) async fn read_holder(&self) -> Result<Option<Node>> {
        match self.client.get(Get::key(key(&self.local.node.name))).await {
            Err(error) if error.is_permission_denied() => Ok(None),
            found => Ok(found?.kvs.first().and_then(Node::decode)),
        }
    }

    /// Adds renewals if the usual three in each TTL are too rare.
    pub(super) async fn guard_name(&self, grant: &Grant) -> Infallible {
        if grant.ttl <= 3 * RENEW_EVERY {
            pending::<()>().await;
        }
        let renew = async || match grant.uses_etcd_api {
            false => self.client.renewals().in_background(grant.ttl).renew(&[grant.id], None).await.map(drop),
            true => self.client.keep_alive_once(grant.id).await.map(drop),
        };
        loop {
            // The usual renewals notice if the lease is lost.
            let _ = tokio::join!(sleep(RENEW_EVERY), renew());
        }
    }
}
