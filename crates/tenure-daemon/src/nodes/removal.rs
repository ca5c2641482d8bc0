//! Takes nodes off the list: this one when it leaves or is refused, and those of stopped agents on request or after 72 hours.

use std::convert::Infallible;

use tenure_agent::services::{
    check_name,
    node::{NodeRecord, REAP_AFTER, key, record_key},
};
use tenure_client::{
    Compare, Delete, Get, LeaseId, Put, Txn, kv::records, leases::NewLease, mvccpb::KeyValue,
};
use tokio::time::sleep;

use super::{Ending, Node, Nodes, RETRY_PAUSE, roster::Stored};
use crate::{
    problem::{Problem, Result},
    records::node_leases,
};

const LEFT: &str = "its node has left";

impl Nodes {
    /// Stops all registrations for good, and removes them and the node from the cluster. They stay in the state directory.
    pub(crate) async fn leave(&self) -> Result<()> {
        if self.ending.receiver_count() == 0 {
            let text = "this agent is part of another program, such as `tenure dev`; stop that program";
            return Err(Problem::new(hyper::StatusCode::NOT_IMPLEMENTED, text));
        }
        // During an outage, the request fails here, and the agent keeps running.
        self.local.admission.require().await?;
        let listed = self.read_holder().await?;
        if self.is_leaving.send_replace(true) {
            return Ok(());
        }
        let left = self.remove_own(listed.filter(|listed| self.is_own(listed))).await;
        self.end(Ending::Left);
        left
    }

    async fn remove_own(&self, listed: Option<Node>) -> Result<()> {
        node_leases::revoke(&self.client, &self.local.detach().await, LEFT).await?;
        let Some(Node { name, lease, .. }) = listed else { return Ok(()) };
        // The record comes first, so that the node never appears as failed.
        let record = NodeRecord { has_left: true, ..self.local.node.record() };
        if self.client.put(Put::new(record_key(&name), record.encode())).await.is_err() {
            // A full store accepts this. A user without the permission has no record.
            let _ = self.client.delete(Delete::key(record_key(&name))).await;
        }
        Ok(node_leases::revoke(&self.client, &[LeaseId(lease)], LEFT).await?)
    }

    /// Ends this agent, because the holder has its name.
    pub(super) async fn give_way(&self, holder: Node) {
        let leases = self.local.detach().await;
        // A copy of the state directory has the same leases as the original, even if its ID was deleted.
        if self.local.admission.is_granted() && !self.local.node.identity.is_that_of(&holder) {
            // Otherwise, they expire.
            let _ = node_leases::revoke(&self.client, &leases, "another agent has taken over its node").await;
        }
        let ending = Ending::NameInUse { node: holder.name, address: holder.address };
        tracing::error!(error = %ending, "the agent is refused");
        self.end(ending);
    }

    fn end(&self, ending: Ending) {
        self.own.send_replace(Some(Err(Problem::unavailable(&ending))));
        self.ending.send_replace(Some(ending));
    }

    /// Removes the instances of a stopped agent, and marks its node as left. `prunes` deletes the record instead. It does nothing if the
    /// agent runs.
    pub(crate) async fn remove(&self, name: &str, prunes: bool) -> Result<()> {
        let unknown = || Problem::not_found(format!("agent: No node found with name '{name}'"));
        check_name(name).map_err(|_| unknown())?;
        let mut leases = node_leases::list(&self.client, name).await?;
        let (stored, record) = loop {
            let read = Txn::new().then(Get::key(key(name))).then(Get::key(record_key(name)));
            let found = self.client.txn(read).await?;
            if !records(&found, 0).is_empty() {
                return Ok(());
            }
            let stored = records(&found, 1).first().cloned().unwrap_or_default();
            let Some(record) = NodeRecord::decode(&stored).filter(|record| !record.is_external) else {
                break (stored, None);
            };
            if self.mark_as_left(&stored, &record, prunes).await? {
                break (stored, Some(record));
            }
        };
        match record {
            Some(_) if prunes => self.discard(LeaseId(stored.lease), LEFT).await,
            Some(_) => {}
            None if leases.is_empty() => return Err(unknown()),
            // An agent whose user may not join shows only through its renewals that it runs.
            None => leases.retain(|lease| lease.is_late),
        }
        let ids: Vec<_> = leases.iter().map(|lease| lease.id).collect();
        Ok(node_leases::revoke(&self.client, &ids, LEFT).await?)
    }

    /// Returns false if the node has changed since it was read.
    async fn mark_as_left(&self, stored: &KeyValue, record: &NodeRecord, prunes: bool) -> Result<bool> {
        let txn = if_still_down(&record.name, stored.mod_revision);
        let left = NodeRecord { has_left: true, ..record.clone() };
        let txn = match prunes {
            true => txn.then(Delete::key(stored.key.clone())),
            false => txn.then(Put::new(stored.key.clone(), left.encode()).lease(LeaseId(stored.lease))),
        };
        let response = self.client.txn(txn).await?;
        if response.succeeded {
            self.wait_for_revision(response.header.unwrap_or_default().revision).await;
        }
        Ok(response.succeeded)
    }

    /// Attaches the record of each stopped agent to a lease that nobody renews. So the cluster *reaps* the node, even if no agent runs then.
    pub(super) async fn keep_reaping(&self, own: LeaseId) -> Infallible {
        let mut revision = self.revision.subscribe();
        loop {
            let is_reaper = self.roster().reaper() == Some(own.0);
            let records = if is_reaper { self.roster().unreaped() } else { Vec::new() };
            for record in records {
                if let Err(error) = self.start_reaping(record).await {
                    tracing::debug!(%error, "cannot reap a node now");
                    revision.mark_changed();
                    sleep(RETRY_PAUSE).await;
                    break;
                }
            }
            let _ = revision.changed().await;
        }
    }

    async fn start_reaping(
        &self,
        Stored { value: record, mod_revision, .. }: Stored<NodeRecord>,
    ) -> Result<()> {
        let ttl_ms = REAP_AFTER.as_millis() as u64;
        // Its expiry is no failure, so it leaves no event. Lists show its key instead of a holder.
        let lease =
            self.client.grant_anywhere(NewLease { ttl_ms, forget: true, ..NewLease::default() }).await?;
        let put = Put::new(record_key(&record.name), record.encode()).lease(lease);
        let written = self.client.txn(if_still_down(&record.name, mod_revision).then(put)).await;
        match &written {
            Ok(response) if response.succeeded => {
                self.wait_for_revision(response.header.unwrap_or_default().revision).await;
            }
            // The record may be attached to it.
            Err(error) if error.is_unknown() => {}
            _ => self.discard(lease, "it was not used").await,
        }
        Ok(written.map(drop)?)
    }

    /// Revokes a lease that is no longer needed, unless its ID is 0. If this fails, it expires.
    pub(super) async fn discard(&self, lease: LeaseId, reason: &str) {
        if lease.0 != 0 {
            let _ = node_leases::revoke(&self.client, &[lease], reason).await;
        }
    }
}

fn if_still_down(name: &str, record_revision: i64) -> Txn {
    Txn::new()
        .when(Compare::create_revision(key(name)).equal(0))
        .when(Compare::mod_revision(record_key(name)).equal(record_revision))
}
