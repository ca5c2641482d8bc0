//! A store for `tower-sessions`, the session middleware of axum and other tower services.
//!
//! The middleware reads a session when a request needs it, and writes all of it after the request. Concurrent requests would overwrite each
//! other's changes. So this store hides the revision in the data that it returns, and later finds out what the request has changed since.

use std::{collections::HashMap, time::Duration};

use async_trait::async_trait;
use serde_json::{Map, Value};
use tenure_client::Get;
use time::OffsetDateTime;
use tower_sessions_core::{
    SessionStore,
    session::{Id, Record},
    session_store::{Error, Result},
};

use super::{Content, IDLE_MIN, SessionId, Token, WebSessionError, WebSessions, key, parse};

/// The entry with the revision that was read.
const REVISION: &str = "tenure.revision";

/// Stores sessions of `tower-sessions` as [`WebSessions`]. The value of the cookie is the [`Token`].
///
/// Use `with_always_save(true)` in the middleware, so that each request extends its session. This does not write unchanged sessions.
#[derive(Debug, Clone)]
#[must_use = "it stores nothing until it is passed to the middleware"]
pub struct TowerStore {
    sessions: WebSessions,
    lifetime: Option<Duration>,
    user: Option<String>,
}

impl TowerStore {
    pub fn new(sessions: WebSessions) -> TowerStore {
        TowerStore { sessions, lifetime: None, user: None }
    }

    /// Sessions end after this time even if they are in use. It starts again when the application calls `cycle_id`.
    pub fn lifetime(mut self, lifetime: Duration) -> TowerStore {
        self.lifetime = Some(lifetime);
        self
    }

    /// The entry of the data that identifies the user, a string or a number. With it, sessions can be listed and ended by user.
    pub fn user_in(mut self, entry: impl Into<String>) -> TowerStore {
        self.user = Some(entry.into());
        self
    }

    fn content(&self, data: Map<String, Value>, idle: Duration) -> Content {
        let user = match self.user.as_ref().and_then(|entry| data.get(entry)) {
            Some(Value::String(user)) => user.clone(),
            Some(Value::Number(user)) => user.to_string(),
            _ => String::new(),
        };
        Content { user, idle, data }
    }

    /// The data that a request has read; `None` if that version has been compacted.
    async fn read_at(&self, id: SessionId, revision: i64) -> Result<Map<String, Value>> {
        let found = self.sessions.client.get(Get::key(key(id)).revision(revision)).await;
        let found = found.map_err(|error| backend(error.into()))?.kvs.into_iter().next();
        let read = found.map(|kv| parse(id, &kv)).transpose().map_err(backend)?;
        Ok(read.map(|session| session.content.data).unwrap_or_default())
    }
}

#[async_trait]
impl SessionStore for TowerStore {
    async fn create(&self, record: &mut Record) -> Result<()> {
        let idle = idle(record);
        let (data, _) = split(&record.data);
        let id = token(&record.id).id();
        let created = self.sessions.create_as(id, self.content(data, idle), self.lifetime).await;
        record.data.insert(REVISION.to_owned(), created.map_err(backend)?.revision.into());
        Ok(())
    }

    async fn save(&self, record: &Record) -> Result<()> {
        let idle = idle(record);
        let (data, revision) = split(&record.data);
        let id = token(&record.id).id();
        let session = self.sessions.get(id).await.map_err(backend)?;
        let read = match (&session, revision) {
            (Some(session), Some(revision)) if session.revision == revision => session.content.data.clone(),
            (_, Some(revision)) => self.read_at(id, revision).await?,
            // The request has cleared the session.
            (Some(session), None) => session.content.data.clone(),
            (None, None) => Map::new(),
        };
        let Some(session) = session else {
            // It must not come back. Without changes, nothing is lost.
            let lost = || Error::Backend("the session has ended, so its changes are lost".to_owned());
            return if read == data { Ok(()) } else { Err(lost()) };
        };
        let changed = self.sessions.change(session, |content| {
            let mut merged = content.data.clone();
            merged.retain(|name, _| data.contains_key(name) || !read.contains_key(name));
            let own = data.iter().filter(|(name, value)| read.get(*name) != Some(value));
            merged.extend(own.map(|(name, value)| (name.clone(), value.clone())));
            *content = self.content(merged, idle);
        });
        if let Some(session) = changed.await.map_err(backend)? {
            self.sessions.touch(&session).await.map_err(backend)?;
        }
        Ok(())
    }

    async fn load(&self, id: &Id) -> Result<Option<Record>> {
        let session = self.sessions.get(token(id).id()).await.map_err(backend)?;
        Ok(session.map(|session| {
            let mut data: HashMap<String, Value> = session.content.data.into_iter().collect();
            data.insert(REVISION.to_owned(), session.revision.into());
            Record { id: *id, data, expiry_date: OffsetDateTime::now_utc() + session.content.idle }
        }))
    }

    async fn delete(&self, id: &Id) -> Result<()> {
        self.sessions.end(token(id).id()).await.map(drop).map_err(backend)
    }
}

/// Both are written in the same way.
fn token(id: &Id) -> Token {
    Token::from(id.0.to_le_bytes())
}

/// The data without the hidden revision, and this revision.
fn split(data: &HashMap<String, Value>) -> (Map<String, Value>, Option<i64>) {
    let revision = data.get(REVISION).and_then(Value::as_i64);
    let data = data.iter().filter(|(name, _)| *name != REVISION);
    (data.map(|(name, value)| (name.clone(), value.clone())).collect(), revision)
}

/// The middleware says when a session ends, not after which time. Rounded up to seconds, so that it stays the same from request to request.
fn idle(record: &Record) -> Duration {
    let left = record.expiry_date - OffsetDateTime::now_utc();
    let left = Duration::try_from(left).unwrap_or_default();
    Duration::from_secs(left.as_secs() + u64::from(left.subsec_nanos() > 0)).max(IDLE_MIN)
}

fn backend(error: WebSessionError) -> Error {
    Error::Backend(error.to_string())
}
