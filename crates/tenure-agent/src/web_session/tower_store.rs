//! A store for `tower-sessions`, the session middleware of axum and other tower services.
//!
//! The middleware gives each session a date, and does not say whether that date is fixed or moves with each request. In both cases, the
//! lease of the session ends at this date. A date that moves only needs a renewal. Other dates are also stored, because leases have a
//! minimum TTL, and last longer if the cluster is down.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tenure_client::{Compare, Get, LeaseId, Put, Txn, kv::records};
use time::OffsetDateTime;
use tower_sessions_core::{
    SessionStore,
    session::{Id, Record},
    session_store::{self, Error},
};

use super::{
    Content, IDLE_MIN, SessionId, Token, WebSessionError, WebSessions,
    changes::{Changes, Writers, tracked},
    stored::{Document, Stored},
    update::Base,
};

/// How much time may pass between the middleware's reading of the clock and ours.
const TOLERANCE: Duration = Duration::from_millis(50);

/// A hundred years. The middleware allows later dates than a lease can reach.
const IDLE_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// Stores sessions of `tower-sessions` as [`WebSessions`]. The value of the cookie is the [`Token`].
///
/// Use `with_always_save(true)` in the middleware, so that each request extends its session. This does not write unchanged sessions.
///
/// - Concurrent requests keep each other's changes. If both change the same entry, the last change wins. To detect changes, the store adds
///   the entry `tenure.revision` to each record that it loads. This entry is not saved.
/// - Each save sets the expiry, even if it is earlier than before. It does not restart the lifetime. A date in the past ends the session.
/// - An expiry counts as an idle timeout if the time left is a whole number of seconds, or the same as at the last save. The session then
///   ends with its lease. That can be late by up to 50 ms plus the duration of the save, or by more if the whole cluster was down.
/// - Any other expiry is stored as a date, and compared with the clock of the application.
/// - If the session ends during a request that changes it, the response has the status 500, and the session stays ended.
#[derive(Debug, Clone)]
#[must_use = "it stores nothing until it is passed to the middleware"]
pub struct TowerStore {
    sessions: WebSessions,
    lifetime: Option<Duration>,
    user: Option<String>,
}

/// A [`TowerStore`] that does not know yet where the application stores its user.
#[derive(Debug, Clone)]
#[must_use = "call `user_in` or `without_users`"]
pub struct TowerStoreBuilder(TowerStore);

impl TowerStoreBuilder {
    /// The entry of the data that identifies the user, a string or a number. With it, sessions can be listed and ended by user.
    pub fn user_in(self, entry: impl Into<String>) -> TowerStore {
        TowerStore { user: Some(entry.into()), ..self.0 }
    }

    /// For an application without logins. [`WebSessions::end_all`] finds none of its sessions.
    pub fn without_users(self) -> TowerStore {
        self.0
    }

    /// The same as [`TowerStore::lifetime`].
    pub fn lifetime(self, lifetime: Duration) -> TowerStoreBuilder {
        TowerStoreBuilder(self.0.lifetime(lifetime))
    }
}

impl TowerStore {
    /// Prepares a store whose sessions have no maximum lifetime.
    #[expect(clippy::new_ret_no_self, reason = "a store that misses its users could not sign them out")]
    pub fn new(sessions: WebSessions) -> TowerStoreBuilder {
        TowerStoreBuilder(TowerStore { sessions, lifetime: None, user: None })
    }

    /// Sessions end after this time even if they are in use. It starts again when the application calls `cycle_id`.
    pub fn lifetime(mut self, lifetime: Duration) -> TowerStore {
        self.lifetime = Some(lifetime);
        self
    }

    fn content(&self, data: Map<String, Value>, idle: Duration) -> Result<Content, WebSessionError> {
        self.sessions.keys.require_namespace()?;
        let user = match self.user.as_ref().and_then(|entry| data.get_key_value(entry)) {
            Some((_, Value::String(user))) => user.clone(),
            Some((_, Value::Number(user))) => user.to_string(),
            Some((_, Value::Null)) | None => String::new(),
            Some((entry, _)) => {
                return Err(WebSessionError::Invalid(format!(
                    "the entry {entry:?} identifies the user, so it must be a string or a number"
                )));
            }
        };
        let content = Content { user, idle, data };
        content.check().map(|()| content)
    }

    async fn insert(&self, record: &mut Record) -> Result<(), WebSessionError> {
        let mut notes = Notes::default();
        let idle = notes.expire(record.expiry_date, time_left(record), None);
        let content = self.content(Changes::of(&record.data).data, idle)?;
        let notes = notes.to_value();
        // Invalid data must not leave a lease behind.
        self.sessions.entries(session_id(&record.id), &content, &notes)?;
        let lease = self.sessions.grant(idle, self.lifetime, BTreeMap::new()).await?.id;
        while !self.insert_as(session_id(&record.id), &content, &notes, lease).await? {
            record.id = Id::default();
        }
        record.data = tracked(content.data);
        Ok(())
    }

    /// Returns false if another session has this ID.
    async fn insert_as(
        &self,
        id: SessionId,
        content: &Content,
        notes: &Value,
        lease: LeaseId,
    ) -> Result<bool, WebSessionError> {
        let key = self.sessions.keys.session(id);
        let mut txn =
            Txn::new().when(Compare::create_revision(key.clone()).equal(0)).otherwise(Get::key(key));
        for (key, value) in self.sessions.entries(id, content, notes)? {
            txn = txn.then(Put::new(key, value).lease(lease));
        }
        let client = &self.sessions.client;
        let response = match client.txn(txn.clone()).await {
            // The lease shows whether the first attempt was applied.
            Err(error) if error.is_unknown() => client.txn(txn).await?,
            response => response?,
        };
        Ok(response.succeeded || records(&response, 0).iter().any(|kv| kv.lease == lease.0))
    }

    /// Returns false if the session has ended.
    async fn update(
        &self,
        record: &Record,
        left: Duration,
        changes: &Changes,
    ) -> Result<bool, WebSessionError> {
        let id = session_id(&record.id);
        let mut needs_renewal = false;
        let mut edit = |stored: &Stored| {
            let Some(mut notes) = Notes::of_live(stored) else { return Ok(None) };
            let Content { mut data, idle: old_idle, .. } = stored.session.content.clone();
            changes.apply(&mut data, &mut notes.writers);
            let is_new_date = notes.date() != Some(record.expiry_date);
            let idle =
                if is_new_date { notes.expire(record.expiry_date, left, Some(old_idle)) } else { old_idle };
            // Another idle timeout restarts the lease anyway.
            needs_renewal = is_new_date && idle == old_idle;
            self.content(data, idle).map(|content| Some(Document { content, notes: notes.to_value() }))
        };
        let Some(stored) = self.sessions.read(id).await? else { return Ok(false) };
        // Most requests change nothing, so they need not wait for those that do.
        let is_unchanged = |new: Document| new.content == stored.session.content && new.notes == stored.notes;
        let saved = if edit(&stored)?.is_some_and(is_unchanged) {
            Some(stored.session)
        } else {
            let base = Base { id, revision: stored.session.revision, stored: Some(stored) };
            self.sessions.update(base, id, edit).await?
        };
        let Some(session) = saved else { return Ok(false) };
        if needs_renewal {
            // A touch would be sent later, and end the session late.
            self.sessions.touches.renew(&[session.lease], session.content.idle, None).await?;
        }
        Ok(true)
    }

    async fn record(&self, id: Id) -> Result<Option<Record>, WebSessionError> {
        let Some(stored) = self.sessions.read(session_id(&id)).await? else { return Ok(None) };
        let Some(notes) = Notes::of_live(&stored) else { return Ok(None) };
        let session = stored.session;
        let expiry_date = match notes.date() {
            Some(date) if self.lifetime.is_none() => date,
            date => {
                let lease = self.sessions.lease(session.lease).await?;
                let left = Duration::from_millis(lease.map_or(0, |lease| lease.remaining_ms));
                let end = OffsetDateTime::now_utc() + left;
                // The lifetime may end first.
                date.filter(|date| *date <= end + TOLERANCE).unwrap_or(end)
            }
        };
        Ok(Some(Record { id, data: tracked(session.content.data), expiry_date }))
    }
}

#[async_trait]
impl SessionStore for TowerStore {
    async fn create(&self, record: &mut Record) -> session_store::Result<()> {
        self.insert(record).await.map_err(store_error)
    }

    async fn save(&self, record: &Record) -> session_store::Result<()> {
        let left = time_left(record);
        if left.is_zero() {
            return self.delete(&record.id).await;
        }
        let changes = Changes::of(&record.data);
        // A session that has ended must not come back.
        if self.update(record, left, &changes).await.map_err(store_error)? || changes.is_empty() {
            return Ok(());
        }
        Err(Error::Backend("the session has ended, so its changes are lost".to_owned()))
    }

    async fn load(&self, id: &Id) -> session_store::Result<Option<Record>> {
        match self.record(*id).await {
            // Otherwise, the visitor could not even sign in again.
            Err(error @ WebSessionError::Damaged { .. }) => {
                tracing::warn!(%error, "a damaged web session counts as missing");
                Ok(None)
            }
            record => record.map_err(store_error),
        }
    }

    async fn delete(&self, id: &Id) -> session_store::Result<()> {
        match self.sessions.end(session_id(id)).await {
            Ok(_) | Err(WebSessionError::Damaged { .. }) => Ok(()),
            Err(error) => Err(store_error(error)),
        }
    }
}

/// What this store keeps next to the content of a session.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Notes {
    /// A fixed date: seconds since 1970, and nanoseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<(i64, u32)>,
    #[serde(skip_serializing_if = "Writers::is_empty")]
    writers: Writers,
}

impl Notes {
    /// `None` if the session has ended, although its lease has not.
    fn of_live(stored: &Stored) -> Option<Notes> {
        let notes = Notes::deserialize(&stored.notes).unwrap_or_default();
        notes.date().is_none_or(|date| date > OffsetDateTime::now_utc()).then_some(notes)
    }

    fn date(&self) -> Option<OffsetDateTime> {
        let (seconds, nanoseconds) = self.expires?;
        OffsetDateTime::from_unix_timestamp(seconds).ok()?.replace_nanosecond(nanoseconds).ok()
    }

    /// Notes a new date, and returns the idle timeout for it. A date counts as moving if the time left is the old idle timeout, or a whole
    /// number of seconds.
    fn expire(&mut self, date: OffsetDateTime, left: Duration, old_idle: Option<Duration>) -> Duration {
        let seconds = Duration::from_secs((left + TOLERANCE).as_secs()).max(IDLE_MIN);
        let moving =
            old_idle.into_iter().chain([seconds]).find(|idle| (left..=left + TOLERANCE).contains(idle));
        self.expires = moving.is_none().then(|| (date.unix_timestamp(), date.nanosecond()));
        moving.unwrap_or(left.max(IDLE_MIN))
    }

    fn to_value(&self) -> Value {
        if *self == Notes::default() { Value::Null } else { json!(self) }
    }
}

/// The ID of the middleware is the token.
fn session_id(id: &Id) -> SessionId {
    Token::from(id.0.to_le_bytes()).id()
}

/// Rounded up to milliseconds.
fn time_left(record: &Record) -> Duration {
    let left = Duration::try_from(record.expiry_date - OffsetDateTime::now_utc()).unwrap_or_default();
    Duration::from_millis(left.min(IDLE_MAX).as_nanos().div_ceil(1_000_000) as u64)
}

fn store_error(error: WebSessionError) -> Error {
    match error {
        WebSessionError::Invalid(text) => Error::Encode(text),
        WebSessionError::Damaged { .. } => Error::Decode(error.to_string()),
        WebSessionError::Client(error) => Error::Backend(error.to_string()),
    }
}
