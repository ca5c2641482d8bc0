//! Locks, leaderships, registrations and workers of pools for programs without a library. A *hold* is one of these, on a holder-only lease of its own. The
//! program renews it through the agent, with its own login. `api/holds.rs` has the routes.
//!
//! The agent renews the lease only while the program waits for the hold. Afterwards, it keeps nothing: the hold's ID has all that is
//! needed, so any agent can serve it, also after a restart.

mod id;
mod loss;
pub(crate) mod take;

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::OptionFuture;
use tenure_agent::services::{
    Outcome,
    instance::InstanceName,
    lease::DEREGISTERED,
    remote::{self, Reported},
};
use tenure_client::{
    Client, ClientError, Deadline, Get, LeaseId, claim_key, leases::State, mvccpb::KeyValue,
};
use tenure_pool::Keys;
use tokio::sync::Notify;

use crate::{context::logins::Login, problem::Result};

/// The fraction of the TTL after which the program needs the answer to a renewal.
const RENEWALS_PER_TTL: u32 = 3;

pub(crate) struct Hold {
    pub(crate) lease: LeaseId,
    secret: String,
    pub(crate) ttl: Duration,
    pub(crate) subject: Subject,
}

pub(crate) enum Subject {
    Lock { name: String, token: i64 },
    Instance(InstanceName),
    Worker { pool: String },
}

impl Hold {
    /// The hold lasts as long as this key is attached to its lease.
    pub(crate) fn key(&self) -> Bytes {
        match &self.subject {
            Subject::Lock { name, .. } => claim_key(name.as_bytes(), self.lease),
            Subject::Instance(name) => name.instance_key().into(),
            Subject::Worker { pool } => Keys::new(pool).address(self.lease.0).into(),
        }
    }

    /// Stores the health of an instance. Returns the error if the cluster refuses that, and the instance should still be renewed.
    pub(crate) async fn report(&self, client: &Client, outcome: Outcome) -> Result<Option<ClientError>> {
        let Subject::Instance(name) = &self.subject else { return Ok(None) };
        loop {
            match remote::report(client, name, &self.read_key(client).await?, outcome.clone()).await? {
                Reported::Stored => return Ok(None),
                Reported::Refused(error) => return Ok(Some(error)),
                Reported::KeyChanged => {}
            }
        }
    }

    /// Returns after the cluster has committed the renewal.
    pub(crate) async fn renew(&self, client: &Client) -> Result<Deadline> {
        let mut renewals =
            client.with_lease_secret(&self.secret).renewals().needed_within(self.ttl / RENEWALS_PER_TTL);
        let ids = [self.lease];
        // A worker follows its keys anyway.
        let key = (!matches!(self.subject, Subject::Worker { .. })).then(|| self.read_key(client));
        let (renewed, key) = tokio::join!(renewals.renew(&ids, None), OptionFuture::from(key));
        key.transpose()?;
        let renewed = renewed?;
        match renewed.exceptions.first() {
            None => Ok(renewed.deadline(self.ttl)),
            Some(lease) if lease.state() == State::Active => {
                Ok(renewed.deadline(Duration::from_millis(lease.remaining_ms)))
            }
            Some(_) => Err(self.loss(client).await),
        }
    }

    /// Returns only when the hold is lost, or when the cluster cannot say.
    pub(crate) async fn watch(&self, login: &Login) -> Result<Infallible> {
        let changes = Arc::new(Notify::new());
        let _watch = login.stream.notify_of(self.key(), Arc::clone(&changes));
        loop {
            changes.notified().await;
            self.read_key(&login.client).await?;
        }
    }

    /// Fails if the hold was lost before. It is safe to repeat.
    pub(crate) async fn release(&self, client: &Client) -> Result<()> {
        let reason = if matches!(self.subject, Subject::Instance(_)) { DEREGISTERED } else { "" };
        let response = client.with_lease_secret(&self.secret).release_all(&[self.lease], reason).await?;
        self.confirm_release(client, response.not_found.is_empty()).await
    }

    /// Fails if the hold is lost.
    pub(crate) async fn read_key(&self, client: &Client) -> Result<KeyValue> {
        let is_own = |key: &KeyValue| match self.subject {
            Subject::Lock { token, .. } => key.lease == self.lease.0 && key.create_revision == token,
            Subject::Instance(_) | Subject::Worker { .. } => key.lease == self.lease.0,
        };
        match client.get(Get::key(self.key())).await?.kvs.pop().filter(is_own) {
            Some(key) => Ok(key),
            None => Err(self.loss(client).await),
        }
    }
}
