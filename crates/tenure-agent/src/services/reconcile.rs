//! Keeps an instance registered. Each round reads its key, compares it with what should be there, and repairs it.
//!
//! A write succeeds only if the key is still as it was read. After any error, the next round starts with a new read.

use std::{future::pending, sync::Arc, time::Duration};

use tenure_client::{
    Client, ClientError, Compare, Delete, Get, LeaseGroup, LeaseId, Put, Txn, etcdserverpb::RequestOp,
    mvccpb::KeyValue,
};
use tokio::{
    sync::{Semaphore, oneshot, watch},
    time,
};

use super::{
    audit::Audit,
    health::{Checks, Outcome, Phase, Verdict},
    instance::{Health, InstanceName, Record},
    late,
    lease::{self, DEREGISTERED, End, Lease},
    registration::Status,
    succession::{Rival, Role},
    value::Value,
};

/// The pause before a retry. It starts with the minimum and doubles up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

/// The background task of a registration.
pub(super) struct Registrar {
    pub(super) client: Client,
    pub(super) group: LeaseGroup,
    pub(super) audit: Audit,
    /// Limits the concurrent rounds of all instances.
    pub(super) rounds: Arc<Semaphore>,
    pub(super) name: InstanceName,
    /// The encoded [`Value`], without the health. A process can have many instances, and this takes a fraction of the memory.
    pub(super) value: Box<[u8]>,
    pub(super) ttl: Duration,
    pub(super) grace: Duration,
    pub(super) checks: Checks,
    pub(super) status: watch::Sender<Status>,
    pub(super) memory: Memory,
}

/// What a registration takes over from an earlier one.
#[derive(Debug, Default)]
pub(crate) struct Start {
    /// If this lease still exists, the instance keeps it. It also keeps its health until all checks have a result.
    pub(crate) lease: Option<LeaseId>,
    /// Nobody has asked for the registration again. So if that lease was deregistered, the instance stays so.
    pub(crate) is_restart: bool,
    /// The last result of each check.
    pub(crate) outcomes: Vec<Option<Outcome>>,
    /// Registrations that never stop can share it.
    pub(crate) is_stopping: watch::Sender<bool>,
}

/// What one round leaves to the next.
#[derive(Default)]
pub(super) struct Memory {
    role: Role,
    /// It is also kept while the instance is not listed, because a deregistration arrives as the end of this lease.
    lease: Option<Lease>,
    /// The last lease that was attached to the key, or may have been.
    attached: Option<LeaseId>,
    /// The revision of the last write that is known to have succeeded.
    written: i64,
    /// See [`Start`]. The lease is removed once it was resumed.
    earlier: Option<LeaseId>,
    is_restart: bool,
    /// What is listed until the checks have a result.
    assumed: Option<Verdict>,
}

impl Memory {
    pub(super) fn new(start: &Start) -> Memory {
        Memory { earlier: start.lease, is_restart: start.is_restart, ..Memory::default() }
    }
}

/// When the next round is due, unless the health changes or the lease is lost before.
enum Next {
    /// When the key no longer has this revision.
    OnChange(i64),
    AfterPause,
    Never,
}

impl Registrar {
    /// Returns the lease if the registration was detached.
    pub(super) async fn run(mut self: Box<Self>, stopped: oneshot::Receiver<()>) -> Option<LeaseId> {
        let is_detached = tokio::select! {
            stop = stopped => stop.is_ok(),
            () = self.keep() => return None,
        };
        // A service that has ended is not checked any more.
        drop(self.checks);
        let Memory { lease, attached, earlier, .. } = self.memory;
        let id = lease.map(|lease| lease.id()).or(attached).or(earlier)?;
        if is_detached {
            return Some(id);
        }
        if let Err(error) = Box::pin(lease::revoke(&self.client, id, DEREGISTERED)).await {
            tracing::warn!(instance = %self.name, %error, "not deregistered; it leaves the list when its lease expires");
        }
        None
    }

    /// Returns when someone has deregistered the instance.
    async fn keep(&mut self) {
        let mut pause = RETRY_PAUSE_MIN;
        loop {
            let permit = Arc::clone(&self.rounds).acquire_owned().await.expect("it is never closed");
            // The box keeps the task small between two rounds.
            let next = Box::pin(self.round()).await;
            drop(permit);
            match next.unwrap_or_else(|error| self.failed(&error)) {
                Next::OnChange(revision) => {
                    pause = RETRY_PAUSE_MIN;
                    self.wait(self.audit.changed(self.name.instance_key(), revision)).await;
                }
                Next::AfterPause => {
                    // Without the box, each task would reserve room for this timer all the time.
                    self.wait(Box::pin(time::sleep(pause))).await;
                    pause = (pause * 2).min(RETRY_PAUSE_MAX);
                }
                Next::Never => return,
            }
        }
    }

    async fn wait(&mut self, due: impl Future<Output = ()>) {
        let lost = async {
            match &mut self.memory.lease {
                Some(lease) if !lease.is_lost() => lease.lost().await,
                _ => pending().await,
            }
        };
        tokio::select! {
            () = due => {}
            () = lost => {}
            () = self.checks.changed() => {}
        }
    }

    async fn round(&mut self) -> Result<Next, ClientError> {
        let mut response = self.client.get(Get::key(self.name.instance_key())).await?;
        // A missing key has revision 0 and no lease.
        let found = response.kvs.pop().unwrap_or_default();
        let revision = response.header.unwrap_or_default().revision;
        let has_lost_data = revision < self.memory.written;
        match self.end_of_lease(&found).await? {
            Some(End::Deregistered) if !has_lost_data => {
                self.tell(Status::Deregistered);
                return Ok(Next::Never);
            }
            Some(End::Deregistered) => self.tell_problem("the cluster has lost its lease"),
            Some(End::Replaced) => self.memory.role = Role::StandIn,
            Some(End::Lost(why)) => self.tell_problem(&why),
            None => {}
        }
        self.memory.written = self.memory.written.min(revision);

        let rival = self.rival(&found).await?;
        let mut verdict = self.checks.verdict();
        self.memory.assumed.take_if(|_| verdict.phase != Phase::Unchecked);
        verdict = self.memory.assumed.clone().unwrap_or(verdict);
        let is_healthy = verdict.phase == Phase::Healthy;
        if let Some(rival) = rival {
            self.memory.role = self.memory.role.beside(rival);
        }
        let repaired = match rival {
            _ if verdict.phase == Phase::Dropped => self.leave(&found).await,
            Some(rival) if !self.memory.role.displaces(is_healthy, rival) => Ok(self.stand_by(rival).await),
            _ => self.write(&found, verdict).await,
        };
        if repaired.is_err() && !is_healthy && rival.is_none() && self.reads_healthy(&found) {
            self.withdraw(&found).await;
        }
        repaired
    }

    /// If the lease has ended, forgets it and returns why.
    async fn end_of_lease(&mut self, found: &KeyValue) -> Result<Option<End>, ClientError> {
        if let Some(id) = self.memory.earlier {
            return self.resume(id, found).await;
        }
        let end = match &self.memory.lease {
            Some(lease) if lease.is_lost() || lease.id().0 != found.lease => lease.end(&self.client).await?,
            _ => None,
        };
        if end.is_some() {
            self.memory.lease = None;
        }
        Ok(end)
    }

    async fn resume(&mut self, id: LeaseId, found: &KeyValue) -> Result<Option<End>, ClientError> {
        let resumed = match Lease::resume(&self.client, &self.group, id).await? {
            // Only the key proves that the ID still belongs to the same lease.
            Ok(lease) if found.lease != id.0 => lease.end(&self.client).await?.map_or(Ok(lease), Err),
            resumed => resumed,
        };
        self.memory.earlier = None;
        match resumed {
            Ok(lease) => (self.memory.lease, self.memory.attached) = (Some(lease), Some(id)),
            Err(end) => return Ok((end == End::Deregistered && self.memory.is_restart).then_some(end)),
        }
        if found.lease == id.0 {
            let Record { health, output, .. } = Value::decode(&found.value, &self.name.id).record;
            let phase = if health == Health::Healthy { Phase::Healthy } else { Phase::Critical };
            self.memory.assumed = Some(Verdict { phase, output });
        }
        Ok(None)
    }

    /// The other process that has written the key, if there is one.
    async fn rival(&self, found: &KeyValue) -> Result<Option<Rival>, ClientError> {
        if !self.is_foreign(found) {
            return Ok(None);
        }
        let Value { record, is_stand_in } = Value::decode(&found.value, &self.name.id);
        let is_healthy =
            record.health == Health::Healthy && !late::includes(&self.client, found.lease).await?;
        Ok(Some(Rival { is_healthy, is_stand_in }))
    }

    /// No process stands behind a key without a lease. A key from before the last write has come back with a restore.
    fn is_foreign(&self, found: &KeyValue) -> bool {
        let Memory { attached, written, .. } = self.memory;
        found.lease != 0 && attached != Some(LeaseId(found.lease)) && found.mod_revision > written
    }

    fn reads_healthy(&self, found: &KeyValue) -> bool {
        found.mod_revision != 0 && Value::decode(&found.value, &self.name.id).record.health == Health::Healthy
    }

    /// Lists the instance with this verdict.
    async fn write(&mut self, found: &KeyValue, verdict: Verdict) -> Result<Next, ClientError> {
        let (health, is_stand_in) = (verdict.phase.health(), self.memory.role == Role::StandIn);
        let record =
            Record { health, output: verdict.output, ..Value::decode(&self.value, &self.name.id).record };
        let value = Value { record, is_stand_in }.encode();
        if self.memory.attached == Some(LeaseId(found.lease)) {
            // The answer to the last write may have been lost.
            self.memory.written = found.mod_revision;
        } else if self.is_registered() {
            let what = if found.mod_revision == 0 { "deleted" } else { "overwritten" };
            self.tell_problem(&format!("its key was {what}"));
        }
        let lease = self.lease().await?;
        if found.lease != lease.0 || found.value != value {
            self.memory.attached = Some(lease);
            let put = Put::new(self.name.instance_key(), value).lease(lease);
            let Some(revision) = self.swap(found, put).await? else { return Ok(Next::AfterPause) };
            self.memory.written = revision;
        }
        if ![0, lease.0].contains(&found.lease) && health == Health::Healthy && !is_stand_in {
            lease::replace(&self.client, LeaseId(found.lease)).await;
        }
        self.memory.role = self.memory.role.listed();
        self.tell(Status::Registered { lease });
        Ok(Next::OnChange(self.memory.written))
    }

    /// Leaves the key to another process.
    async fn stand_by(&mut self, rival: Rival) -> Next {
        if let Err(error) = self.lease().await {
            tracing::debug!(instance = %self.name, %error, "it stands by without a lease");
        }
        if rival.is_healthy && self.memory.role == Role::StandIn {
            self.tell(Status::Replaced);
        } else {
            self.tell_problem("another process is listed with this ID, and this one is not healthy");
        }
        // The rival can become late without a change of the key.
        Next::AfterPause
    }

    /// Takes the instance off the list, because its checks have failed for too long.
    async fn leave(&mut self, found: &KeyValue) -> Result<Next, ClientError> {
        if let Some(lease) = self.memory.lease.take() {
            lease::revoke(&self.client, lease.id(), "its checks have failed for too long").await?;
        }
        if found.mod_revision != 0 && !self.is_foreign(found) {
            self.swap(found, Delete::key(self.name.instance_key())).await?;
        }
        self.tell(Status::Dropped);
        Ok(Next::OnChange(found.mod_revision))
    }

    /// Removes a key that wrongly reads healthy and cannot be overwritten. A full store still accepts deletions.
    async fn withdraw(&mut self, found: &KeyValue) {
        let delete = Delete::key(self.name.instance_key());
        let is_refusal = |error: ClientError| !error.is_passing();
        // A full etcd 3.4 refuses all transactions.
        if self.swap(found, delete.clone()).await.is_err_and(is_refusal)
            && self.client.delete(delete).await.is_err_and(is_refusal)
        {
            // Without renewals, the instance becomes late.
            self.memory.lease = None;
        }
    }

    /// Changes the key and returns the revision, unless the key has changed since it was read.
    async fn swap(&self, found: &KeyValue, change: impl Into<RequestOp>) -> Result<Option<i64>, ClientError> {
        let is_unchanged = Compare::mod_revision(self.name.instance_key()).equal(found.mod_revision);
        let response = self.client.txn(Txn::new().when(is_unchanged).then(change)).await?;
        Ok(response.succeeded.then(|| response.header.unwrap_or_default().revision))
    }

    /// The current lease, or a new one.
    async fn lease(&mut self) -> Result<LeaseId, ClientError> {
        if let Some(lease) = &self.memory.lease {
            return Ok(lease.id());
        }
        let lease = Lease::grant(&self.client, &self.group, &self.name, self.ttl, self.grace).await?;
        Ok(self.memory.lease.insert(lease).id())
    }

    fn failed(&self, error: &ClientError) -> Next {
        tracing::debug!(instance = %self.name, %error, "the registration is retried");
        // An outage alone does not change the status.
        let is_registering = matches!(*self.status.borrow(), Status::Registering { .. });
        if is_registering || !error.is_passing() || self.memory.lease.as_ref().is_some_and(Lease::is_lost) {
            self.tell_problem(&error.to_string());
        }
        Next::AfterPause
    }

    fn is_registered(&self) -> bool {
        matches!(*self.status.borrow(), Status::Registered { .. })
    }

    fn tell_problem(&self, why: &str) {
        self.tell(Status::Registering { error: Some(why.to_owned()) });
    }

    fn tell(&self, status: Status) {
        if *self.status.borrow() != status {
            self.status.send_replace(status);
        }
    }
}
