//! The reconciliation loop that keeps a service instance registered. Each pass, called a *round*, reads the instance's key and repairs
//! it. `plan.rs` decides what a round does, and `rounds.rs` when it runs.
//!
//! A write succeeds only if the key is still as it was read. After any error, the next round starts with a new read.

use std::{future::pending, sync::Arc, time::Duration};

use futures_util::future::OptionFuture;
use tenure_client::{
    Client, ClientError, Delete, LeaseGroup, LeaseId, Put, mvccpb::KeyValue, witness::Proof,
};
use tokio::sync::{Semaphore, oneshot, watch};

use super::status_cell::StatusCell;
use super::{
    check_state::{self, CheckState},
    gate::RenewalGate,
    health::{CheckTask, Checks, Verdict},
    instance::{Health, InstanceName, Record, endpoint},
    instance_key::{self, swap},
    key_poll::KeyPoll,
    late,
    lease::{self, DEREGISTERED, End, Lease},
    outcome::{Level, Outcome},
    plan::{Entry, Found, Plan, RoundState, Step, plan},
    rounds::{self, Next, Rounds},
    status::Status,
    value::Value,
};

/// The background task of a registration. A process can have many thousands, so they share what they can.
pub(super) struct Registrar {
    pub(super) client: Arc<Client>,
    pub(super) group: Arc<LeaseGroup>,
    pub(super) key_poll: Arc<KeyPoll>,
    pub(super) name: Arc<InstanceName>,
    /// The encoded [`Value`], without the health. A process can have many instances, and this takes a fraction of the memory.
    pub(super) value: Box<[u8]>,
    pub(super) ttl: Duration,
    pub(super) grace: Duration,
    pub(super) protection: lease::Protection,
    pub(super) checks: Checks,
    pub(super) gate: Arc<RenewalGate>,
    /// See [`Start`].
    pub(super) node_checks: Option<watch::Receiver<Vec<CheckState>>>,
    pub(super) status_sink: StatusSink,
    /// The lease is also kept while the instance is not listed, because a deregistration arrives as its end.
    pub(super) lease: Option<Lease>,
    /// See [`Start`]. The lease is removed once it was resumed.
    pub(super) earlier: Option<LeaseId>,
    pub(super) is_restart: bool,
    pub(super) round_state: RoundState,
}

/// What a registration takes over from an earlier one.
#[derive(Debug)]
pub struct Start {
    /// If this lease still exists, the instance keeps it.
    pub lease: Option<LeaseId>,
    /// Nobody has asked for the registration again. So if that lease was deregistered, the instance stays so.
    pub is_restart: bool,
    /// The last result of each check.
    pub outcomes: Vec<Option<Outcome>>,
    /// The checks that have not changed, and are still running.
    pub kept: Vec<Option<Arc<CheckTask>>>,
    /// Whether the service is stopping. Registrations that never stop can share this channel.
    pub is_stopping: watch::Receiver<bool>,
    /// What the instance's value says about each check, apart from its result. `None` if it lists no checks.
    pub labels: Option<Vec<CheckState>>,
    /// The checks of the node, which count for the instance too.
    pub node_checks: Option<watch::Receiver<Vec<CheckState>>>,
}

impl Start {
    /// For a registration without an earlier one.
    pub fn new(is_stopping: watch::Receiver<bool>) -> Start {
        Start {
            lease: None,
            is_restart: false,
            outcomes: Vec::new(),
            kept: Vec::new(),
            is_stopping,
            labels: None,
            node_checks: None,
        }
    }
}

/// Where a registration reports its status: to a user of the library, or to the agent.
pub enum StatusSink {
    Library(watch::Sender<Status>),
    Agent(Arc<StatusCell>),
}

impl StatusSink {
    fn report_status(&self, status: Status) {
        match self {
            StatusSink::Library(sender) => _ = sender.send_replace(status),
            StatusSink::Agent(status_cell) => status_cell.set(status),
        }
    }
}

impl Rounds for Registrar {
    async fn round(&mut self) -> Next {
        self.repair().await.unwrap_or_else(|error| {
            tracing::debug!(instance = %self.name, %error, "the registration is retried");
            let is_lease_lost = self.lease.as_ref().is_some_and(Lease::is_lost);
            if let Some(status) = self.round_state.after_error(&error, is_lease_lost) {
                self.report_status(status);
            }
            Next::AfterPause
        })
    }

    async fn changed(&mut self, revision: Option<i64>) {
        let key = OptionFuture::from(
            revision.map(|revision| self.key_poll.changed(self.name.instance_key(), revision)),
        );
        let lost = async {
            match &mut self.lease {
                Some(lease) if !lease.is_lost() => lease.lost().await,
                _ => pending().await,
            }
        };
        let node = OptionFuture::from(self.node_checks.as_mut().map(watch::Receiver::changed));
        tokio::select! {
            Some(()) = key => {}
            Some(Ok(())) = node => {}
            () = lost => {}
            () = self.checks.changed() => {}
        }
    }
}

impl Registrar {
    /// Runs until the instance is deregistered or detached. Returns the lease if it was detached. All instances share `permits`.
    pub(super) async fn run(
        mut self: Box<Self>,
        permits: Arc<Semaphore>,
        stopped: oneshot::Receiver<lease::Stop>,
    ) -> Option<LeaseId> {
        let stop = tokio::select! {
            stop = stopped => stop.ok(),
            () = rounds::repeat(&mut *self, &permits) => return None,
        };
        // A service that has ended is not checked any more.
        drop(self.checks);
        let id = self.lease.map(|lease| lease.id()).or(self.round_state.attached).or(self.earlier)?;
        let reason = match stop {
            Some(lease::Stop::Detach) => return Some(id),
            Some(lease::Stop::Fail) => lease::FAILED,
            None => DEREGISTERED,
        };
        if let Err(error) = Box::pin(lease::release(&self.client, id, reason)).await {
            tracing::warn!(instance = %self.name, %error, "not deregistered; it leaves the list when its lease expires");
        }
        None
    }

    async fn repair(&mut self) -> Result<Next, ClientError> {
        let (mut key, revision) = instance_key::read(&self.client, &self.name).await?;
        self.fail_before_resuming(&mut key).await?;
        let end = self.end_of_lease(&key).await?;
        if let Some(status) = self.round_state.after_read(revision, end) {
            self.report_status(status);
        }
        if self.round_state.status == Status::Deregistered {
            return Ok(Next::Never);
        }
        let found = self.examine(&key).await?;
        self.gate.set_reads_healthy(found.reads_healthy && !self.round_state.is_foreign(&found));
        let verdict = self.verdict();
        let Plan { step, withdraws_on_error } = plan(&found, &mut self.round_state, verdict);
        let next = match step {
            Step::Write(entry) => self.write(&key, entry).await,
            Step::StandBy(status) => Ok(self.stand_by(status).await),
            Step::Leave { deletes_key } => self.leave(&key, deletes_key).await,
        };
        if next.is_err() && withdraws_on_error {
            self.withdraw(&key).await;
        }
        next
    }

    /// The worst of the instance's checks and the node's.
    fn verdict(&mut self) -> Verdict {
        let own = self.checks.verdict();
        let Some(node) = &mut self.node_checks else { return own };
        let worse = |worst: Verdict, next: Verdict| if next.phase > worst.phase { next } else { worst };
        node.borrow_and_update().iter().filter_map(CheckState::verdict).fold(own, worse)
    }

    /// A renewal would make a late instance healthy again. So if it has failed in the meantime, its key says that first.
    async fn fail_before_resuming(&mut self, key: &mut KeyValue) -> Result<(), ClientError> {
        let Some(lease) = self.earlier.filter(|earlier| earlier.0 == key.lease) else { return Ok(()) };
        let verdict = self.verdict();
        let listed = Value::decode(&key.value, &self.name.id);
        if verdict.phase.is_healthy() || listed.record.health != Health::Healthy {
            return Ok(());
        }
        let value = self.encode(verdict.into_outcome(), listed.is_stand_in);
        match swap(&self.client, key, Put::new(key.key.clone(), value.clone()).lease(lease)).await {
            Ok(Some(revision)) => (key.mod_revision, key.value) = (revision, value.into()),
            Err(error) if error.is_transient() => return Err(error),
            // The rest of the round repeats the write, or withdraws the key.
            Ok(None) | Err(_) => {}
        }
        Ok(())
    }

    /// If the lease has ended, forgets it and returns why.
    async fn end_of_lease(&mut self, key: &KeyValue) -> Result<Option<End>, ClientError> {
        if let Some(id) = self.earlier {
            return self.resume(id, key).await;
        }
        let end = match &self.lease {
            Some(lease) if lease.is_lost() || lease.id().0 != key.lease => lease.end(&self.client).await?,
            _ => None,
        };
        if end.is_some() {
            self.lease = None;
        }
        Ok(end)
    }

    async fn resume(&mut self, id: LeaseId, key: &KeyValue) -> Result<Option<End>, ClientError> {
        let resumed =
            match Lease::resume(&self.client, &self.group, &self.name, id, self.ttl, self.grace).await? {
                // Only the key proves that the ID still belongs to the same lease.
                Ok(lease) if key.lease != id.0 => lease.end(&self.client).await?.map_or(Ok(lease), Err),
                resumed => resumed,
            };
        self.earlier = None;
        match resumed {
            Ok(lease) => (self.lease, self.round_state.attached) = (Some(lease.behind(&self.gate)), Some(id)),
            Err(end) => return Ok((end == End::Deregistered && self.is_restart).then_some(end)),
        }
        Ok(None)
    }

    async fn examine(&self, key: &KeyValue) -> Result<Found, ClientError> {
        let Value { record, is_stand_in, .. } = Value::decode(&key.value, &self.name.id);
        let mut found = Found {
            revision: key.mod_revision,
            lease: (key.lease != 0).then_some(LeaseId(key.lease)),
            reads_healthy: key.mod_revision != 0 && record.health == Health::Healthy,
            is_stand_in,
            is_late: false,
        };
        if found.reads_healthy && self.round_state.is_foreign(&found) {
            found.is_late = late::includes(&self.client, key.lease).await?;
        }
        Ok(found)
    }

    async fn write(&mut self, key: &KeyValue, entry: Entry) -> Result<Next, ClientError> {
        let Entry { outcome, is_stand_in, damage, replaces } = entry;
        if let Some(damage) = damage {
            self.report_status(Status::problem(damage));
        }
        let is_healthy = outcome.level != Level::Critical;
        let value = self.encode(outcome, is_stand_in);
        let replaces = replaces.or(self.update_terms().await?);
        let lease = self.lease().await?;
        if is_healthy {
            // A write can succeed without an answer.
            self.gate.set_reads_healthy(true);
        }
        if key.lease != lease.0 || key.value != value {
            self.round_state.attached = Some(lease);
            let put = Put::new(self.name.instance_key(), value).lease(lease);
            let Some(revision) = swap(&self.client, key, put).await? else { return Ok(Next::AfterPause) };
            self.round_state.written = revision;
        }
        self.gate.set_reads_healthy(is_healthy);
        if let Some(earlier) = replaces.filter(|earlier| *earlier != lease) {
            lease::replace(&self.client, earlier).await;
        }
        self.round_state.after_write();
        self.report_status(Status::Registered { lease });
        Ok(Next::OnChange(self.round_state.written))
    }

    fn encode(&self, outcome: Outcome, is_stand_in: bool) -> Vec<u8> {
        let (health, output) = outcome.encode();
        let Value { record, checks, .. } = Value::decode(&self.value, &self.name.id);
        let node = self.node_checks.as_ref().map(watch::Receiver::borrow);
        let node = node.as_deref().map_or(&[][..], Vec::as_slice);
        let checks = checks.map(|own| check_state::pack(own, &self.checks.verdicts.borrow(), node));
        Value { record: Record { health, output, ..record }, is_stand_in, checks }.encode()
    }

    async fn stand_by(&mut self, status: Status) -> Next {
        if let Err(error) = self.lease().await {
            tracing::debug!(instance = %self.name, %error, "it stands by without a lease");
        }
        self.report_status(status);
        // The rival can become late without a change of the key.
        Next::AfterPause
    }

    async fn leave(&mut self, key: &KeyValue, deletes_key: bool) -> Result<Next, ClientError> {
        if let Some(lease) = self.lease.take() {
            lease::release(&self.client, lease.id(), lease::DROPPED).await?;
        }
        if deletes_key {
            swap(&self.client, key, Delete::key(self.name.instance_key())).await?;
        }
        self.report_status(Status::Dropped);
        Ok(Next::OnChange(key.mod_revision))
    }

    /// Removes a key that wrongly reads healthy and cannot be overwritten. A full store still accepts deletions.
    async fn withdraw(&mut self, key: &KeyValue) {
        let delete = Delete::key(self.name.instance_key());
        let is_refusal = |error: ClientError| !error.is_transient();
        // A full etcd 3.4 refuses all transactions.
        if swap(&self.client, key, delete.clone()).await.is_err_and(is_refusal)
            && self.client.delete(delete).await.is_err_and(is_refusal)
        {
            // Without renewals, the instance becomes late.
            self.lease = None;
        }
    }

    /// The current lease, or a new one.
    async fn lease(&mut self) -> Result<LeaseId, ClientError> {
        if let Some(lease) = &self.lease {
            return Ok(lease.id());
        }
        self.grant().await
    }

    /// A grace period cannot change, so new terms need a new lease. Returns the lease that it replaces.
    async fn update_terms(&mut self) -> Result<Option<LeaseId>, ClientError> {
        let Some(old) = self.lease.as_ref().filter(|lease| lease.has_other_terms()).map(Lease::id) else {
            return Ok(None);
        };
        match self.grant().await {
            // A full store must not take the instance off the list.
            Err(error) if !error.is_transient() => Ok(None),
            granted => granted.map(|_| Some(old)),
        }
    }

    async fn grant(&mut self) -> Result<LeaseId, ClientError> {
        let lease = Lease::grant(
            &self.client,
            &self.group,
            &self.name,
            self.ttl,
            self.grace,
            self.protection,
            self.proof(),
        )
        .await?;
        Ok(self.lease.insert(lease.behind(&self.gate)).id())
    }

    /// The workers of a server can outlive its process, so the port must be closed too. The agent's instances outlive the agent.
    fn proof(&self) -> Option<Proof> {
        let StatusSink::Library(_) = self.status_sink else { return None };
        let Record { address, port, .. } = Value::decode(&self.value, &self.name.id).record;
        Some(port.map_or(Proof::AllProcesses, |port| Proof::ClosedPort(endpoint(&address, port))))
    }

    fn report_status(&mut self, status: Status) {
        if self.round_state.status != status {
            self.round_state.status = status.clone();
            self.status_sink.report_status(status);
        }
    }
}
