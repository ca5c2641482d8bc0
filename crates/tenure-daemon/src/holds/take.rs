//! Takes a lock, lists an instance or joins a pool for a program. The agent renews the lease while the program waits, and then hands it
//! over. If the future is dropped, the lease is released.

use std::time::Duration;

use tenure_agent::services::{endpoint, instance::InstanceName, remote, value::Value};
use tenure_client::{
    Client, Deadline, LockError, Loss, Reason, Session,
    leases::{NewLease, random_secret},
    pool::JoinPoolRequest,
    witness::{Proof, ReleaseToken},
};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tonic::Code;

use super::{Hold, Subject, id::lease_of, loss::end_of};
use crate::{
    context::Context,
    problem::{Problem, Result},
};

pub(crate) struct LockRequest {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) holder: String,
    pub(crate) releases_on_exit: bool,
}

pub(crate) enum Kind {
    Exclusive { value: String },
    Shared,
    Semaphore { permits: usize, is_ephemeral: bool },
}

pub(crate) struct InstanceRequest {
    pub(crate) name: InstanceName,
    pub(crate) value: Value,
    pub(crate) grace: Duration,
}

pub(crate) struct WorkerRequest {
    /// It has no lease yet.
    pub(crate) join: JoinPoolRequest,
    pub(crate) holder: String,
    pub(crate) releases_on_exit: bool,
}

/// What all kinds of holds have in common.
pub(crate) struct Taker<'a> {
    agent: &'a Context,
    client: &'a Client,
    ttl: Duration,
    wait: Option<Duration>,
    /// The release token of the newest lease.
    tokens: watch::Sender<Option<ReleaseToken>>,
}

pub(crate) struct Taken {
    pub(crate) hold: Hold,
    pub(crate) deadline: Deadline,
    /// What the program sends to the socket of a witness, without the end of the line.
    pub(crate) witness_line: Option<String>,
}

impl<'a> Taker<'a> {
    pub(crate) fn new(agent: &'a Context, client: &'a Client, ttl: Duration, wait: Option<Duration>) -> Self {
        Taker { agent, client, ttl, wait, tokens: watch::Sender::new(None) }
    }

    pub(crate) async fn lock(&self, request: LockRequest) -> Result<Taken> {
        if let Some(taken) = self.lock_if_free(&request).await? {
            return Ok(taken);
        }
        let _waiting = self.start_waiting()?;
        let LockRequest { name, kind, holder, releases_on_exit } = request;
        let session =
            self.granter(releases_on_exit).session(holder).ttl(self.ttl).holder_only().open().await?;
        let lock = session.lock(name.clone());
        let lock = match kind {
            Kind::Exclusive { value } => lock.value(value),
            Kind::Shared => lock.shared(),
            Kind::Semaphore { permits, is_ephemeral: false } => lock.permits(permits),
            Kind::Semaphore { permits, is_ephemeral: true } => lock.permits(permits).ephemeral(),
        };
        let acquired = match self.wait {
            Some(wait) => lock.wait(wait).acquire().await,
            None => lock.acquire().await,
        };
        match acquired {
            Ok(lock) => Ok(self.hand_over(&session, Subject::Lock { name, token: lock.token() }, "")),
            Err(LockError::Lost(loss)) => Err(self.lost_while_waiting(&session, loss).await),
            Err(LockError::Held | LockError::TimedOut(_)) => {
                Err(held(session.lock_wait().unwrap_or_else(|| LockError::Held.to_string())))
            }
            Err(LockError::Client(error)) => Err(error.into()),
            Err(error) => Err(Problem::invalid(error)),
        }
    }

    /// A free exclusive lock needs only one commit. After most refusals, the usual way either succeeds or explains the error better.
    async fn lock_if_free(&self, request: &LockRequest) -> Result<Option<Taken>> {
        let Kind::Exclusive { value } = &request.kind else { return Ok(None) };
        let lease = NewLease {
            ttl_ms: u64::try_from(self.ttl.as_millis()).unwrap_or(u64::MAX),
            holder: request.holder.clone(),
            holder_only: true,
            resource: request.name.clone().into(),
            value: value.clone().into(),
            only_if_free: true,
            ..NewLease::default()
        };
        let proof = request.releases_on_exit.then_some(Proof::Exit);
        let grant = match self.granter(request.releases_on_exit).grant_witnessed(lease, proof).await {
            Ok((grant, _)) => grant,
            Err(error) if error.is_transient() && error.reason() != Some(Reason::LocksWait) => {
                return Err(error.into());
            }
            Err(error)
                if error.code() == Some(Code::FailedPrecondition) && self.wait == Some(Duration::ZERO) =>
            {
                return Err(held(LockError::Held));
            }
            Err(_) => return Ok(None),
        };
        // The lock can have been broken before the response.
        let Some(claim) = grant.lease.claims.first() else { return Ok(None) };
        let subject = Subject::Lock { name: request.name.clone(), token: claim.token };
        let hold = Hold::new(&grant.lease.secret, self.ttl, subject);
        Ok(Some(Taken { hold, deadline: grant.deadline, witness_line: self.witness_line("") }))
    }

    pub(crate) async fn instance(&self, request: InstanceRequest) -> Result<Taken> {
        let _waiting = self.start_waiting()?;
        let InstanceRequest { name, value, grace } = request;
        let address = value.record.port.map(|port| endpoint(&value.record.address, port));
        let options = self.granter(address.is_some()).session(name.to_string());
        let session = options.ttl(self.ttl).grace(grace).holder_only().open().await?;
        let listed = remote::list(self.client, &name, &value, session.id(), self.wait);
        let loss = tokio::select! {
            biased;
            listed = listed => match listed {
                Ok(true) => return Ok(self.hand_over(&session, Subject::Instance(name), &address.unwrap_or_default())),
                Ok(false) => return Err(held("another process is listed with this ID")),
                Err(error) if error.is_lease_not_found() => Loss::Gone { id: session.id() },
                Err(error) => return Err(error.into()),
            },
            loss = session.lost() => loss,
        };
        Err(self.lost_while_waiting(&session, loss).await)
    }

    pub(crate) async fn worker(&self, request: WorkerRequest) -> Result<Taken> {
        let WorkerRequest { mut join, holder, releases_on_exit } = request;
        let session =
            self.granter(releases_on_exit).session(holder).ttl(self.ttl).holder_only().open().await?;
        join.lease = session.id().0;
        match self.client.join_pool(&join).await {
            Ok(()) => Ok(self.hand_over(&session, Subject::Worker { pool: join.pool }, "")),
            Err(error) if error.is_lease_not_found() => Err(Problem::unavailable(error)),
            Err(error) => Err(error.into()),
        }
    }

    fn start_waiting(&self) -> Result<Option<OwnedSemaphorePermit>> {
        (self.wait != Some(Duration::ZERO)).then(|| self.agent.start_waiting()).transpose()
    }

    /// A client that grants one new lease.
    fn granter(&self, has_witness: bool) -> Client {
        let secret = random_secret();
        let client = self.client.with_lease_secret(&secret).with_lease_id(lease_of(&secret));
        if has_witness { client.with_supervisor(self.tokens.clone()) } else { client }
    }

    fn hand_over(&self, session: &Session, subject: Subject, address: &str) -> Taken {
        let hold = Hold::new(session.secret().expect("it is holder-only"), self.ttl, subject);
        Taken { hold, deadline: session.hand_over(), witness_line: self.witness_line(address) }
    }

    fn witness_line(&self, address: &str) -> Option<String> {
        self.tokens.borrow().map(|token| format!("{} {} {address}", token.lease, token.text()))
    }

    /// The program should ask again, unless someone has ended the lease on purpose.
    async fn lost_while_waiting(&self, session: &Session, loss: Loss) -> Problem {
        let end = match loss {
            Loss::Gone { .. } => end_of(self.client, session.id()).await.ok(),
            _ => None,
        };
        end.filter(|end| matches!(end.code, Some("revoked" | "deregistered")))
            .unwrap_or_else(|| Problem::unavailable(loss))
    }
}

fn held(message: impl ToString) -> Problem {
    Problem::conflict(message).with_code("held")
}
