//! Adds this agent to the list of nodes, and keeps its key and its record up to date.

use std::sync::atomic::Ordering;

use futures_util::future::BoxFuture;
use tenure_agent::services::node::{key, record_key};
use tenure_client::{Compare, Get, Grant, GroupLease, LeaseId, Loss, Put, Txn, leases::NewLease};
use tokio::time::{sleep, timeout};

use super::{Node, Nodes, RETRY_PAUSE, name::Verdict};
use crate::{
    consul_store::keys::SESSIONS,
    problem::{Problem, Result},
};

impl Nodes {
    /// Fails when the agent has lost its place in the list. Returns the other agent if that keeps the name.
    ///
    /// If renewals get no answer in time, the lease is left in `lapsed`, and is renewed until the agent joins again. The cluster's clock
    /// stops during an outage, so the lease usually still exists. Otherwise, all nodes of a large fleet would expire while they return.
    pub(super) async fn join_and_stay(
        &self,
        mut has_record: bool,
        lapsed: &mut Option<GroupLease>,
    ) -> Result<Node> {
        if !*self.is_needed.borrow() && !self.has_sessions().await? {
            self.until_needed().await;
        }
        let lacks_sessions = match self.client.get(Get::key(SESSIONS)).await {
            Err(error) if error.is_permission_denied() => true,
            response => response.map(|_| false)?,
        };
        self.lacks_sessions.store(lacks_sessions, Ordering::Relaxed);
        let (grant, alive) = loop {
            let stored =
                self.client.get(Get::key(key(&self.local.node.name))).await?.kvs.pop().unwrap_or_default();
            *lapsed = None;
            let verdict = match Node::decode(&stored).filter(|holder| holder.lease != 0) {
                Some(holder) => match self.judge(&holder).await? {
                    Verdict::Refuse => return Ok(holder),
                    verdict => Some(verdict),
                },
                None => None,
            };
            let earlier = LeaseId(stored.lease);
            let grant = self.lease((verdict == Some(Verdict::Resume)).then_some(earlier)).await?;
            let alive = self.keep_alive(&grant);
            if self.write(grant.id, stored.mod_revision, &mut has_record).await? {
                if verdict == Some(Verdict::Replace) {
                    self.discard(earlier, "another agent has taken over its node").await;
                } else if verdict.is_some() && grant.id != earlier {
                    self.discard(earlier, "its node has a new lease").await;
                }
                break (grant, alive);
            }
            if grant.id != earlier {
                self.discard(grant.id, "the key of its node has changed").await;
            }
        };
        self.local.admission.grant();
        self.warn_if_cloned();
        self.own.send_replace(Some(Ok(grant.id)));
        Err(tokio::select! {
            problem = self.stay(grant.id, has_record) => problem,
            (loss, lease) = alive => {
                *lapsed = lease.filter(|_| matches!(loss, Loss::Unanswered { .. }));
                Problem::unavailable(format!("the agent has lost the lease of its node: {loss}"))
            }
            never = self.guard_name(&grant) => match never {},
            never = self.keep_reaping(grant.id) => match never {},
        })
    }

    /// Renews the lease from now on. The result waits for its loss.
    fn keep_alive(&self, grant: &Grant) -> BoxFuture<'static, (Loss, Option<GroupLease>)> {
        // etcd has no messages that renew several leases.
        if grant.uses_etcd_api {
            let alive = self.client.hold(grant, None);
            return Box::pin(async move { (alive.lost().await, None) });
        }
        let lease = self.group.keep(grant);
        Box::pin(async move { (lease.lost().await, Some(lease)) })
    }

    fn warn_if_cloned(&self) {
        let own = &self.local.node;
        let members = self.roster().members();
        let mut others = members.iter().map(|one| &one.record).filter(|one| one.name != own.name);
        if let Some(other) = others.find(|one| one.id == own.identity.id && !one.has_left) {
            tracing::warn!(
                node = ?other.name,
                "another node has this agent's ID; if --state-dir is a copy, delete its file node-id and restart the agent"
            );
        }
    }

    async fn until_needed(&self) {
        let mut is_needed = self.is_needed.subscribe();
        let mut changes = self.local.check_changes.subscribe();
        tokio::select! {
            _ = is_needed.wait_for(|is_needed| *is_needed) => {}
            _ = changes.wait_for(|()| !self.local.is_empty()) => {}
        }
    }

    /// Only agents in the list end sessions. Otherwise, those of a node that has left would live on, and end whenever an agent joins.
    async fn has_sessions(&self) -> Result<bool> {
        match self.client.get(Get::prefix(SESSIONS).count_only()).await.map_err(Problem::from) {
            // This agent could not end them.
            Err(problem) if problem.is_forbidden() => Ok(false),
            response => Ok(response?.count > 0),
        }
    }

    /// After a restart or an outage, the node keeps its lease, and so its sessions.
    async fn lease(&self, earlier: Option<LeaseId>) -> Result<Grant> {
        let mut resumed = self.client.renew_any(earlier.as_slice()).await?.pop();
        let ttl_ms = self.ttl.as_millis() as u64;
        let over_tenure_api = resumed.as_ref().filter(|grant| !grant.uses_etcd_api);
        let earlier_ttl_ms = over_tenure_api.map_or(ttl_ms, |grant| grant.lease.ttl_ms);
        if earlier_ttl_ms < ttl_ms {
            self.client.renewals().renew(earlier.as_slice(), Some(self.ttl)).await?;
            resumed = self.client.renew_any(earlier.as_slice()).await?.pop();
        }
        let new = NewLease { ttl_ms, holder: self.local.node.name.clone(), ..NewLease::default() };
        let Some(resumed) = resumed else { return Ok(self.client.grant_any(new).await?) };
        // A renewal with a shorter TTL would not move the deadline, and would hide the renewals from `name.rs` until then.
        if earlier_ttl_ms > ttl_ms {
            if !self.may_have_sessions(resumed.id).await? {
                match self.client.grant_any(new).await {
                    Err(error) if !error.is_transient() => {}
                    granted => return Ok(granted?),
                }
            }
            tracing::warn!(
                ttl = ?resumed.ttl,
                "the node keeps its longer TTL, because it has sessions or cannot get a new lease; its instances use the new --ttl"
            );
        }
        Ok(resumed)
    }

    /// Writes new results of checks, and repairs what others have changed.
    async fn stay(&self, lease: LeaseId, mut has_record: bool) -> Problem {
        let mut checks = self.local.node_checks();
        let mut revision = self.revision.subscribe();
        let mut address = self.local.node.address.subscribe();
        let mut has_new_checks = false;
        loop {
            let listed = self.roster().entry(&self.local.node.name).agent;
            let Some(listed) = listed.filter(|listed| listed.lease == lease.0) else {
                return Problem::unavailable("the agent is no longer in the list of nodes");
            };
            if !self.is_own(&listed.value) && listed.value.guards_name {
                return Problem::unavailable("another agent has taken over this node");
            }
            if !self.is_listed(lease, has_record) {
                match self.write(lease, listed.mod_revision, &mut has_record).await {
                    Ok(true) if has_new_checks => {}
                    Err(problem) if problem.is_forbidden() => return problem,
                    // The node keeps its lease, and so its sessions, while it cannot write. The pause also limits the rate of repairs.
                    _ => {
                        sleep(RETRY_PAUSE).await;
                        continue;
                    }
                }
            }
            has_new_checks = tokio::select! {
                biased;
                _ = checks.changed() => true,
                _ = revision.changed() => false,
                _ = address.changed() => false,
            };
        }
    }

    /// Whether this agent has written the key.
    pub(super) fn is_own(&self, listed: &Node) -> bool {
        let own = &self.local.node;
        (&listed.id, &listed.directory) == (&own.identity.id, &own.identity.directory)
            && own.address.is_or_was(&listed.address)
    }

    fn describe(&self, lease: LeaseId) -> Node {
        let node = &self.local.node;
        Node {
            name: node.name.clone(),
            address: node.address.get().to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            checks: self.local.node_checks().borrow().clone(),
            id: node.identity.id.clone(),
            directory: node.identity.directory.clone(),
            guards_name: true,
            lacks_sessions: self.lacks_sessions.load(Ordering::Relaxed),
            lease: lease.0,
        }
    }

    /// Whether the copy shows the node as it is now.
    fn is_listed(&self, lease: LeaseId, has_record: bool) -> bool {
        let node = &self.local.node;
        let entry = self.roster().entry(&node.name);
        entry.agent.is_some_and(|listed| listed.value == self.describe(lease))
            && (!has_record || entry.record.is_some_and(|one| one.lease == 0 && one.value == node.record()))
    }

    /// Returns true once the copy has the node, and false if its key no longer has this revision. Clears `has_record` if the agent's user
    /// may not write the record.
    async fn write(&self, lease: LeaseId, revision: i64, has_record: &mut bool) -> Result<bool> {
        if self.is_listed(lease, *has_record) {
            return Ok(true);
        }
        let node = &self.local.node;
        let reaping = self.roster().entry(&node.name).record.map_or(0, |record| record.lease);
        let value = serde_json::to_vec(&self.describe(lease)).expect("all keys are texts");
        let written = loop {
            let mut txn = Txn::new()
                .when(Compare::mod_revision(key(&node.name)).equal(revision))
                .then(Put::new(key(&node.name), value.clone()).lease(lease));
            if *has_record {
                txn = txn.then(Put::new(record_key(&node.name), node.record().encode()));
            }
            match self.client.txn(txn).await {
                Err(error) if error.is_permission_denied() && *has_record => *has_record = false,
                written => break written?,
            }
        };
        if !written.succeeded {
            return Ok(false);
        }
        if *has_record {
            self.discard(LeaseId(reaping), "its node has returned").await;
        } else if !node.meta.is_empty() {
            tracing::warn!("--node-meta is not stored; grant the permission with `tenure role allow --node`");
        }
        timeout(self.ttl, self.until_revision(written.header.unwrap_or_default().revision))
            .await
            .map_err(|_| Problem::unavailable("the list of nodes is out of date"))?;
        Ok(true)
    }
}
