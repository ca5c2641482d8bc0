//! Keeps an instance registered. If its lease is lost, it is registered again, unless someone has deregistered it.

use std::{future::pending, pin::pin, time::Duration};

use tenure_client::{
    Client, ClientError, Compare, Get, LeaseGroup, LeaseId, Put, Txn, kv::records, mvccpb::KeyValue,
};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
    time,
};

use super::{
    health::{Checks, Outcome, Phase, Verdict},
    instance::{Place, Record},
    lease::{DEREGISTERED, End, Lease, REPLACED, revoke},
};

/// The pause before a retry. It starts with the minimum and doubles up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

/// An instance that is kept registered in the background. Dropping this value deregisters it.
#[must_use = "dropping it ends the registration"]
pub struct Registration {
    place: Place,
    reports: watch::Sender<Option<Outcome>>,
    status: watch::Receiver<Status>,
    /// Dropping it ends the task.
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    /// It is not in the list yet, or no longer. The error is that of the last attempt.
    Registering {
        error: Option<String>,
    },
    Registered {
        lease: LeaseId,
    },
    /// Its checks have failed for too long. It is registered again when they pass.
    Dropped,
    /// Someone has deregistered it. This is final.
    Deregistered,
    /// Another process has registered the same instance. This is final.
    Replaced,
}

impl Status {
    fn is_final(&self) -> bool {
        matches!(self, Status::Deregistered | Status::Replaced)
    }
}

impl Registration {
    pub fn service(&self) -> &str {
        &self.place.service
    }

    pub fn id(&self) -> &str {
        &self.place.id
    }

    /// Reports the health, if the service has a check for it: an error makes the instance critical. The text is shown in lists.
    pub fn report(&self, health: Result<&str, &str>) {
        self.reports.send_replace(Some(health.map(str::to_owned).map_err(str::to_owned)));
    }

    /// The current status, and all changes.
    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// Removes the instance from the list. If the cluster does not answer, the instance leaves the list when its lease expires.
    pub async fn deregister(self) {
        drop(self.stop);
        // An error means that the runtime is shutting down.
        let _ = self.task.await;
    }
}

/// The background task.
pub(super) struct Registrar {
    pub(super) client: Client,
    pub(super) group: LeaseGroup,
    pub(super) place: Place,
    /// Its health is that of `checks`.
    pub(super) record: Record,
    pub(super) ttl: Duration,
    pub(super) grace: Duration,
    pub(super) checks: Checks,
}

/// A registered instance.
struct Registered {
    lease: Lease,
    /// That of the last write.
    revision: i64,
    phase: Phase,
}

impl Registrar {
    pub(super) fn start(self, reports: watch::Sender<Option<Outcome>>) -> Registration {
        let (sender, status) = watch::channel(Status::Registering { error: None });
        let (stop, stopped) = oneshot::channel();
        let place = self.place.clone();
        let task = tokio::spawn(self.run(sender, stopped));
        Registration { place, reports, status, stop, task }
    }

    async fn run(mut self, status: watch::Sender<Status>, stopped: oneshot::Receiver<()>) {
        let mut lease = None;
        tokio::select! {
            _ = stopped => {}
            end = self.keep(&status, &mut lease) => {
                status.send_replace(end);
                return;
            }
        }
        // A service that has ended is not checked any more.
        drop(self.checks);
        if let Some(id) = lease
            && let Err(error) = revoke(&self.client, id, DEREGISTERED).await
        {
            tracing::warn!(instance = %self.place, %error, "not deregistered; it leaves the list when its lease expires");
        }
    }

    /// Returns when the instance must not be registered again. `current` is always its last lease.
    async fn keep(&mut self, status: &watch::Sender<Status>, current: &mut Option<LeaseId>) -> Status {
        loop {
            while self.checks.verdict().phase == Phase::Dropped {
                status.send_replace(Status::Dropped);
                self.checks.changed().await;
            }
            let registered = self.register(status, current).await;
            status.send_replace(Status::Registered { lease: registered.lease.id() });
            let end = self.hold(registered).await;
            if end.is_final() {
                return end;
            }
            status.send_replace(end);
        }
    }

    /// Tries until it succeeds.
    async fn register(
        &mut self,
        status: &watch::Sender<Status>,
        current: &mut Option<LeaseId>,
    ) -> Registered {
        let mut pause = RETRY_PAUSE_MIN;
        loop {
            match self.try_register(current).await {
                Ok(registered) => return registered,
                Err(error) => {
                    status.send_replace(Status::Registering { error: Some(error.to_string()) });
                }
            }
            time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    async fn try_register(&mut self, current: &mut Option<LeaseId>) -> Result<Registered, ClientError> {
        let lease =
            Lease::grant(&self.client, &self.group, self.place.to_string(), self.ttl, self.grace).await?;
        *current = Some(lease.id());
        let verdict = self.checks.verdict();
        let phase = verdict.phase;
        let put = self.put(&verdict, lease.id()).prev_kv();
        let response = match self.client.put(put).await {
            // Each attempt grants a lease. Without the key, nobody needs it.
            Err(error) if !error.is_passing() => {
                let _ = revoke(&self.client, lease.id(), "the instance could not be registered").await;
                return Err(error);
            }
            answered => answered?,
        };
        if let Some(KeyValue { lease: earlier @ 1.., .. }) = response.prev_kv {
            self.replace(LeaseId(earlier)).await;
        }
        Ok(Registered { lease, revision: response.header.unwrap_or_default().revision, phase })
    }

    /// Ends an earlier registration, whose owner may still run. If this fails, its lease expires.
    async fn replace(&self, earlier: LeaseId) {
        // Other keys of the lease do not belong to this instance.
        if self.client.time_to_live(earlier, true).await.is_ok_and(|lease| lease.keys.is_empty()) {
            let _ = revoke(&self.client, earlier, REPLACED).await;
        }
    }

    /// Returns when the instance is not registered any more, with its next status.
    async fn hold(&mut self, registered: Registered) -> Status {
        let Registered { lease, mut revision, mut phase } = registered;
        let client = self.client.clone();
        let mut end = pin!(lease.end(&client));
        loop {
            let verdict = self.checks.verdict();
            if verdict.phase == phase {
                tokio::select! {
                    end = &mut end => return after(end),
                    () = self.checks.changed() => continue,
                }
            }
            let updated = tokio::select! {
                end = &mut end => return after(end),
                updated = self.update(lease.id(), &verdict, &mut revision) => updated,
            };
            match updated {
                Ok(None) => phase = verdict.phase,
                Ok(Some(status)) => return status,
                Err(error) => {
                    tracing::debug!(instance = %self.place, %error, "the health is not written yet");
                    time::sleep(RETRY_PAUSE_MIN).await;
                }
            }
        }
    }

    /// Writes the health. Returns the next status if the instance is not registered any more.
    async fn update(
        &self,
        lease: LeaseId,
        verdict: &Verdict,
        revision: &mut i64,
    ) -> Result<Option<Status>, ClientError> {
        if verdict.phase == Phase::Dropped {
            revoke(&self.client, lease, "its checks have failed for too long").await?;
            return Ok(Some(Status::Dropped));
        }
        loop {
            let key = self.place.instance_key();
            let is_last = Compare::mod_revision(key.clone()).equal(*revision);
            let txn = Txn::new().when(is_last).then(self.put(verdict, lease)).otherwise(Get::key(key));
            let response = self.client.txn(txn).await?;
            if response.succeeded {
                *revision = response.header.unwrap_or_default().revision;
                return Ok(None);
            }
            match records(&response, 0).first() {
                // An earlier write has succeeded without an answer.
                Some(kv) if kv.lease == lease.0 => *revision = kv.mod_revision,
                Some(_) => return Ok(Some(Status::Replaced)),
                None => match self.client.time_to_live(lease, false).await {
                    Ok(_) => return Ok(Some(Status::Deregistered)),
                    // The lease has just ended, and its end says why.
                    Err(ClientError::LeaseNotFound { .. }) => pending().await,
                    Err(error) => return Err(error),
                },
            }
        }
    }

    fn put(&self, verdict: &Verdict, lease: LeaseId) -> Put {
        let (health, output) = (verdict.phase.health(), verdict.output.clone());
        let record = Record { health, output, ..self.record.clone() };
        let value = serde_json::to_vec(&record).expect("text and numbers are valid JSON");
        Put::new(self.place.instance_key(), value).lease(lease)
    }
}

/// The status after the end of a lease.
fn after(end: End) -> Status {
    match end {
        End::Revoked { reason: Some(reason) } if reason == REPLACED => Status::Replaced,
        End::Revoked { reason: Some(reason) } if reason != DEREGISTERED => {
            let why = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
            Status::Registering { error: Some(format!("its lease was revoked{why}")) }
        }
        End::Revoked { .. } => Status::Deregistered,
        End::Expired => Status::Registering { error: Some("its lease has expired".to_owned()) },
    }
}
