//! Finds out why a hold was lost, and makes the error with the status 410 that tells the program.

use std::time::Duration;

use hyper::StatusCode;
use tenure_agent::services::{
    lease::{DEREGISTERED, REPLACED},
    value::Value,
};
use tenure_client::{
    Client, ClientError, Get, LeaseId,
    leases::{Cause, Lease, ListRequest},
};
use tokio::time::timeout;

use super::{Hold, Subject};
use crate::problem::{Problem, Result};

/// The holder of a lock must stop its work, so the report of a loss waits only this long for the cause.
const LOOKUP_TIME_MAX: Duration = Duration::from_millis(250);

impl Hold {
    /// For a hold whose key or lease is gone. An instance must learn the cause, which decides whether it registers again.
    pub(crate) async fn loss(&self, client: &Client) -> Problem {
        let cause = Box::pin(self.find_cause(client));
        match self.subject {
            Subject::Instance(_) => cause.await.unwrap_or_else(Problem::from),
            Subject::Lock { .. } | Subject::Worker { .. } => match timeout(LOOKUP_TIME_MAX, cause).await {
                Ok(Ok(loss)) => loss,
                _ if matches!(self.subject, Subject::Worker { .. }) => {
                    lost("unknown", "the worker has left the pool", "")
                }
                _ => lost("unknown", "the lock is lost", ""),
            },
        }
    }

    async fn find_cause(&self, client: &Client) -> Result<Problem, ClientError> {
        let Some(live) = row(client, self.lease, false).await? else {
            return end_of(client, self.lease).await;
        };
        let Subject::Instance(name) = &self.subject else { return Ok(broken(&live)) };
        let key = client.get(Get::key(self.key())).await?.kvs.pop();
        Ok(match key.filter(|key| key.lease != 0 && !Value::decode(&key.value, &name.id).is_stand_in) {
            Some(_) => replaced(),
            None => broken(&live),
        })
    }

    /// Fails unless the lease still had its key when its holder released it. `has_ended_it` tells whether the last request found the lease.
    pub(super) async fn confirm_release(&self, client: &Client, has_ended_it: bool) -> Result<()> {
        match row(client, self.lease, true).await {
            Ok(Some(ended)) if ended.end.as_ref().is_some_and(|end| end.released) => {
                if ended.key_count > 0 {
                    Ok(())
                } else {
                    Err(broken(&ended))
                }
            }
            Ok(None) | Err(_) if has_ended_it => Ok(()),
            ended => Err(of_end(ended?)),
        }
    }
}

/// For a lease that has ended.
pub(super) async fn end_of(client: &Client, lease: LeaseId) -> Result<Problem, ClientError> {
    row(client, lease, true).await.map(of_end)
}

fn of_end(lease: Option<Lease>) -> Problem {
    let Some(end) = lease.and_then(|lease| lease.end) else {
        return lost("unknown", "the lease has ended", "");
    };
    match (end.cause(), end.reason.as_str()) {
        (Cause::RevokedByClient, DEREGISTERED) => lost("deregistered", "the instance was deregistered", ""),
        (Cause::RevokedByClient, REPLACED) => replaced(),
        (Cause::RevokedByClient, _) if end.released => lost("released", "the hold was released", ""),
        (Cause::RevokedByClient, why) => lost("revoked", "the lease was revoked", why),
        _ => lost("expired", "the lease has expired, because it was not renewed in time", ""),
    }
}

fn replaced() -> Problem {
    lost("replaced", "another process has registered this instance", "")
}

fn broken(lease: &Lease) -> Problem {
    match &lease.broken {
        Some(broken) => lost("broken", "the lock was broken", &broken.reason),
        None => lost("broken", "the key of the hold was deleted or overwritten", ""),
    }
}

fn lost(code: &'static str, what: &str, why: &str) -> Problem {
    let message = if why.is_empty() { what.to_owned() } else { format!("{what}: {why}") };
    Problem::new(StatusCode::GONE, message).with_code(code)
}

async fn row(client: &Client, id: LeaseId, ended: bool) -> Result<Option<Lease>, ClientError> {
    Ok(client
        .first_leases(ListRequest { ids: vec![id.0], ended, ..ListRequest::default() })
        .await?
        .leases
        .pop())
}
