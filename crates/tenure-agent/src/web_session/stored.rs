//! Reads and writes the keys of a session, and keeps the TTL of their lease equal to its idle timeout.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tenure_client::{
    ClientError, Compare, Delete, Get, Grant, LeaseId, Put, Txn,
    leases::{KeyValue as NewKey, Lease, ListRequest, NewLease},
    limits::TTL_MS_MIN,
    mvccpb::KeyValue,
};

use super::{
    Content, DATA_BYTES_MAX, IDLE_MIN, SessionId, WebSession, WebSessionError, WebSessions, in_ms,
    verbatim::rewrite,
};

/// A session with what only the store for `tower-sessions` reads. Others keep these notes as they are.
#[derive(Debug, Clone)]
pub(super) struct Stored {
    pub(super) session: WebSession,
    pub(super) notes: Value,
}

/// The value of a session's key.
#[derive(Serialize, Deserialize)]
pub(super) struct Document {
    #[serde(flatten)]
    pub(super) content: Content,
    #[serde(default, rename = "tower", skip_serializing_if = "Value::is_null")]
    pub(super) notes: Value,
}

impl WebSessions {
    pub(super) async fn read(&self, id: SessionId) -> Result<Option<Stored>, WebSessionError> {
        let found = self.client.get(Get::key(self.keys.session(id))).await?.kvs.into_iter().next();
        found.map(|kv| parse(id, &kv)).transpose()
    }

    /// Grants the lease of a new session.
    pub(super) async fn grant(
        &self,
        idle: Duration,
        lifetime: Option<Duration>,
        keys: BTreeMap<Bytes, Bytes>,
    ) -> Result<Grant, WebSessionError> {
        if let Some(lifetime) = lifetime.filter(|lifetime| *lifetime < IDLE_MIN) {
            let text = format!("the lifetime of a session must be at least {IDLE_MIN:?}, not {lifetime:?}");
            return Err(WebSessionError::Invalid(text));
        }
        let keys = keys.into_iter().map(|(key, value)| NewKey { key, value }).collect();
        let granted =
            self.client.grant_lease(NewLease { keys, ..new_lease(idle, lifetime.map_or(0, in_ms)) }).await?;
        self.touches.record_deadline(granted.id, granted.deadline);
        Ok(granted)
    }

    /// Returns `None` if the session is not as it was read.
    pub(super) async fn write(
        &self,
        stored: Stored,
        id: SessionId,
        Document { content, notes }: Document,
    ) -> Result<Option<Stored>, WebSessionError> {
        let old = &stored.session;
        let before = self.entries(old.id, &old.content, &stored.notes)?;
        let mut after = self.entries(id, &content, &notes)?;
        if before == after {
            return Ok(Some(stored));
        }
        let value = after.get_mut(self.keys.session(id).as_bytes()).expect("`entries` has added it");
        let new = serde_json::from_slice(value).expect("`entries` has read it");
        let text = rewrite(&String::from_utf8_lossy(&old.text), &new).map_err(WebSessionError::Invalid)?;
        let text = Bytes::from(text);
        value.clone_from(&text);
        let lease = self.lease_for(old, content.idle).await?;
        let moves = lease != old.lease;
        let mut txn = Txn::new().when(Compare::mod_revision(self.keys.session(old.id)).equal(old.revision));
        for gone in before.keys().filter(|key| !after.contains_key(*key)) {
            txn = txn.then(Delete::key(gone.clone()));
        }
        for (key, value) in after.into_iter().filter(|(key, value)| moves || before.get(key) != Some(value)) {
            txn = txn.then(Put::new(key, value).lease(lease));
        }
        let response = self.client.txn(txn).await?;
        if moves {
            // It has no keys, so it may as well expire if this fails.
            let _ = self.client.revoke(if response.succeeded { old.lease } else { lease }).await;
        }
        let revision = response.header.unwrap_or_default().revision;
        Ok(response
            .succeeded
            .then_some(Stored { session: WebSession { id, content, lease, revision, text }, notes }))
    }

    /// The server never shortens the remaining time of a lease, so a shorter idle timeout needs a new one.
    async fn lease_for(&self, session: &WebSession, idle: Duration) -> Result<LeaseId, ClientError> {
        if idle > session.content.idle {
            self.touches.renew(&[session.lease], idle, Some(idle)).await?;
        }
        if idle < session.content.idle
            && let Some(old) = self.lease(session.lease).await?
        {
            let lifetime_ms = self.lifetime_left_ms(&old).await?;
            return Ok(self.client.grant_lease(new_lease(idle, lifetime_ms)).await?.id);
        }
        Ok(session.lease)
    }

    /// 0 if there is no limit.
    async fn lifetime_left_ms(&self, lease: &Lease) -> Result<u64, ClientError> {
        if lease.lifetime_ms == 0 {
            return Ok(0);
        }
        // The date of a grant shows the server's clock, which may differ from that of this machine.
        let now = self.client.grant_lease(new_lease(IDLE_MIN, 0)).await?.lease.granted_at_unix_ms;
        let age_ms = u64::try_from(now - lease.granted_at_unix_ms).unwrap_or(0);
        Ok(lease.lifetime_ms.saturating_sub(age_ms).max(TTL_MS_MIN))
    }

    pub(super) async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, ClientError> {
        let request = ListRequest { ids: vec![id.0], ..ListRequest::default() };
        Ok(self.client.list_leases(request).await?.leases.pop())
    }

    /// The keys of a session with their values.
    pub(super) fn entries(
        &self,
        id: SessionId,
        content: &Content,
        notes: &Value,
    ) -> Result<BTreeMap<Bytes, Bytes>, WebSessionError> {
        let invalid = |error: serde_json::Error| WebSessionError::Invalid(error.to_string());
        let bytes = serde_json::to_vec(content).map_err(invalid)?.len();
        if bytes > DATA_BYTES_MAX {
            let text = format!("the session has {bytes} bytes, and the limit is {DATA_BYTES_MAX}");
            return Err(WebSessionError::Invalid(text));
        }
        let value = serde_json::to_vec(&Document { content: content.clone(), notes: notes.clone() })
            .map_err(invalid)?;
        // Data that is nested too deeply can be written, but not read.
        serde_json::from_slice::<Document>(&value).map_err(invalid)?;
        let mut entries = BTreeMap::from([(self.keys.session(id).into(), value.into())]);
        if !content.user.is_empty() {
            entries.insert(format!("{}{id}", self.keys.index(&content.user)).into(), Bytes::new());
        }
        Ok(entries)
    }
}

fn new_lease(idle: Duration, lifetime_ms: u64) -> NewLease {
    NewLease { ttl_ms: in_ms(idle), lifetime_ms, forget: true, ..NewLease::default() }
}

pub(super) fn parse(id: SessionId, kv: &KeyValue) -> Result<Stored, WebSessionError> {
    let damaged =
        |why: String| WebSessionError::Damaged { key: String::from_utf8_lossy(&kv.key).into_owned(), why };
    if kv.lease == 0 {
        return Err(damaged("it has no lease".to_owned()));
    }
    let Document { content, notes } =
        serde_json::from_slice(&kv.value).map_err(|error| damaged(error.to_string()))?;
    Ok(Stored {
        session: WebSession {
            id,
            content,
            lease: LeaseId(kv.lease),
            revision: kv.mod_revision,
            text: kv.value.clone(),
        },
        notes,
    })
}
