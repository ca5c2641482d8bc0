//! Web sessions: what a website knows about a visitor between requests. Each session is a lease with two keys: its data, and an entry in the
//! index by user. So both end together. The lease has the idle timeout as its TTL, and an absolute lifetime.
//!
//! | key | content |
//! |---|---|
//! | `/web-sessions/NS/sessions/ID` | `{"user":"alice","idle_ms":1800000,"data":{"cart":["tea"]}}`; the store for `tower-sessions` may add `tower` |
//! | `/web-sessions/NS/sessions-by-user/USER/ID` | empty; in `USER`, `/` is encoded as `%2F`, and `%` as `%25` |
//!
//! `NS` is the *namespace*, which separates the sessions of applications.
//!
//! ```no_run
//! # async fn demo(client: tenure_client::Client) -> Result<(), tenure_agent::web_session::WebSessionError> {
//! use tenure_agent::web_session::{Content, Token, WebSessions};
//!
//! let sessions = WebSessions::with_namespace(client, "shop")?;
//! let alice = Content { user: "alice".into(), ..Content::default() };
//! let (token, _) = sessions.create(alice, None).await?;
//! let cookie = token.to_string();
//! // With each request:
//! if let Ok(token) = cookie.parse::<Token>()
//!     && let Some(session) = sessions.get(token.id()).await?
//! {
//!     sessions.touch(&session).await?;
//!     sessions.change(session, |content| drop(content.data.insert("theme".into(), "dark".into()))).await?;
//! }
//! // Before the program exits:
//! sessions.flush().await?;
//! # Ok(()) }
//! ```

mod cached;
#[doc(hidden)]
pub mod keys;
mod stored;
mod token;
mod touches;
mod update;
mod verbatim;

#[cfg(feature = "tower-sessions")]
mod changes;
#[cfg(feature = "tower-sessions")]
mod tower_store;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, value::RawValue};
use tenure_client::{
    Client, ClientError, Delete, Get, LeaseId, Txn, kv::records, leases::LEASES_PER_REQUEST_MAX,
};

use self::{
    keys::Keys,
    stored::{Document, Stored, parse},
    touches::Touches,
    update::{Base, ChangeQueues},
};

pub use cached::CachedSessions;
pub use keys::namespace_key_range;
pub use token::{BadSessionId, BadToken, SessionId, Token};
#[cfg(feature = "tower-sessions")]
pub use tower_store::{TowerStore, TowerStoreBuilder};
pub use verbatim::check_numbers;

const IDLE: Duration = Duration::from_secs(30 * 60);
/// The shortest idle timeout that a session can have.
pub const IDLE_MIN: Duration = Duration::from_secs(1);
/// The maximum size of a session's data as JSON. It is limited because sessions take memory on the servers.
pub const DATA_BYTES_MAX: usize = 64 * 1024;
/// The maximum length of a user's name, which becomes part of a key.
pub const USER_BYTES_MAX: usize = 256;

/// How many sessions are read in one request. etcd's default limit is 128.
const READS_PER_TXN: usize = 100;

/// The error of an operation on web sessions.
#[derive(Debug, thiserror::Error)]
pub enum WebSessionError {
    /// An argument is outside the limits, for example because the data is too large.
    #[error("{0}")]
    Invalid(String),
    /// Someone else has written the key of a session.
    #[error("the key {key} is not a web session: {why}")]
    Damaged { key: String, why: String },
    /// A request to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// What is stored in a session.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Content {
    /// Empty for visitors who have not signed in. The index leaves them out.
    pub user: String,
    /// The session ends if it is not touched for this long. The default is 30 minutes.
    #[serde(rename = "idle_ms", with = "milliseconds")]
    pub idle: Duration,
    /// The application's data: at most [`DATA_BYTES_MAX`] bytes as JSON. An integer above 64 bits from another language appears as a float.
    /// It keeps its digits in the store, and a change that would move or copy it fails.
    pub data: Map<String, Value>,
}

impl Default for Content {
    fn default() -> Content {
        Content { user: String::new(), idle: IDLE, data: Map::new() }
    }
}

/// A session as it was read.
#[derive(Debug, Clone, PartialEq)]
pub struct WebSession {
    pub id: SessionId,
    pub content: Content,
    /// The session ends with this lease. To end it, use [`WebSessions::end`].
    pub lease: LeaseId,
    /// The revision that changed it last.
    pub revision: i64,
    /// The value of its key.
    text: Bytes,
}

impl WebSession {
    /// The JSON of the data as it is stored. Unlike [`Content::data`], it has all digits of large numbers.
    #[doc(hidden)]
    pub fn stored_data(&self) -> Box<RawValue> {
        #[derive(Deserialize)]
        struct Fields {
            data: Box<RawValue>,
        }
        serde_json::from_slice::<Fields>(&self.text).expect("it was read as a document").data
    }
}

/// The web sessions of an application. They need Tenure: with etcd, [`create`](WebSessions::create) fails.
///
/// Sessions are always read from the cluster, so an ended session is never returned. Create one handle and clone it: clones
/// batch their renewals, and queue their changes of the same session.
#[derive(Debug, Clone)]
pub struct WebSessions {
    client: Client,
    keys: Keys,
    touches: Arc<Touches>,
    queues: Arc<ChangeQueues>,
}

impl WebSessions {
    /// Creates a handle for the web sessions of a namespace. Their tokens are invalid everywhere else.
    ///
    /// The name must have 1 to 64 characters of `A-Za-z0-9._-`, and start with a letter or digit.
    pub fn with_namespace(client: Client, namespace: &str) -> Result<WebSessions, WebSessionError> {
        WebSessions::without_namespace(client).in_namespace(namespace)
    }

    /// Creates a handle that lists and ends the sessions that older programs have stored without a namespace. It cannot create or
    /// change sessions, because all such programs would accept each other's logins.
    pub fn without_namespace(client: Client) -> WebSessions {
        let touches = Arc::new(Touches::new(client.clone()));
        WebSessions { client, keys: Keys::default(), touches, queues: Arc::default() }
    }

    /// A handle for another namespace that shares the renewals and queues of this one.
    #[doc(hidden)]
    pub fn in_namespace(&self, namespace: &str) -> Result<WebSessions, WebSessionError> {
        Ok(WebSessions { keys: Keys::of(namespace)?, ..self.clone() })
    }

    /// The namespace of these sessions, if they have one.
    pub fn namespace(&self) -> Option<&str> {
        self.keys.namespace()
    }

    /// Creates a session. It ends after `lifetime` even if it is in use.
    pub async fn create(
        &self,
        content: Content,
        lifetime: Option<Duration>,
    ) -> Result<(Token, WebSession), WebSessionError> {
        self.keys.require_namespace()?;
        let token = Token::random();
        let id = token.id();
        content.check()?;
        let entries = self.entries(id, &content, &Value::Null)?;
        let text = entries[self.keys.session(id).as_bytes()].clone();
        let granted = self.grant(content.idle, lifetime, entries).await?;
        Ok((token, WebSession { id, content, lease: granted.id, revision: granted.header.revision, text }))
    }

    /// Reads a session without extending it. Returns `None` if it has ended, or never existed.
    pub async fn get(&self, id: SessionId) -> Result<Option<WebSession>, WebSessionError> {
        Ok(self.read(id).await?.map(|stored| stored.session))
    }

    /// Changes a session. If it has changed since it was read, `change` is called again with the new content, so concurrent requests lose
    /// nothing. Returns `None` if it has ended. With a shorter idle timeout, the session gets a new lease, and so a new time of
    /// creation.
    pub async fn change(
        &self,
        session: WebSession,
        mut change: impl FnMut(&mut Content),
    ) -> Result<Option<WebSession>, WebSessionError> {
        let mut apply = |content: &Content| {
            let mut content = content.clone();
            change(&mut content);
            content.check().map(|()| content)
        };
        let content = apply(&session.content)?;
        if content == session.content {
            return Ok(Some(session));
        }
        self.replace(&session, session.id, &content, apply).await
    }

    /// Gives a session a new token. The old one is invalid at once. Do this when a user signs in, so that a token that someone else has planted is
    /// useless. Returns `None` if the session has ended.
    pub async fn rotate(&self, session: WebSession) -> Result<Option<(Token, WebSession)>, WebSessionError> {
        let token = Token::random();
        let rotated = self.replace(&session, token.id(), &session.content, |newer| Ok(newer.clone())).await?;
        Ok(rotated.map(|rotated| (token, rotated)))
    }

    /// Stores `content` under `new_id`. If the session is not as it was read, `rebase` computes the content from the newer one.
    async fn replace(
        &self,
        old: &WebSession,
        new_id: SessionId,
        content: &Content,
        mut rebase: impl FnMut(&Content) -> Result<Content, WebSessionError>,
    ) -> Result<Option<WebSession>, WebSessionError> {
        self.keys.require_namespace()?;
        let edit = |Stored { session, notes, .. }: &Stored| {
            let content =
                if session.revision == old.revision { content.clone() } else { rebase(&session.content)? };
            Ok(Some(Document { content, notes: notes.clone() }))
        };
        self.update(Base { id: old.id, revision: old.revision, stored: None }, new_id, edit).await
    }

    /// Extends a session, because it is in use. This does not show whether it still exists.
    ///
    /// Renewals are collected for a tenth of the idle timeout. If less than a fifth may be left, this renews the session at once.
    pub async fn touch(&self, session: &WebSession) -> Result<(), WebSessionError> {
        Ok(self.touches.touch(session.lease, session.content.idle).await?)
    }

    /// Sends the pending [touches](WebSessions::touch) of this handle, its clones and its caches. Call this before the process exits.
    /// Otherwise, sessions that were just used can end early. It takes at most the client's request timeout.
    pub async fn flush(&self) -> Result<(), WebSessionError> {
        Ok(self.touches.flush().await?)
    }

    /// Like [`WebSessions::touch`], but an urgent renewal runs in the background.
    #[doc(hidden)]
    pub fn touch_without_waiting(&self, session: &WebSession) {
        self.touches.touch_without_waiting(session.lease, session.content.idle);
    }

    /// Ends a session. Returns whether it existed. Either way, no [strict cache](WebSessions::cached_strictly) has it afterwards.
    pub async fn end(&self, id: SessionId) -> Result<bool, WebSessionError> {
        let mut existed = false;
        // A concurrent change may move it to another lease.
        while let Some(session) = self.get(id).await? {
            existed |= self.revoke(&[session.lease]).await? == 1;
        }
        self.await_caches().await?;
        Ok(existed)
    }

    /// The sessions of a user, in the order of their IDs.
    pub async fn of_user(&self, user: &str) -> Result<Vec<WebSession>, WebSessionError> {
        let index = self.client.get(Get::prefix(self.keys.index(user)).keys_only()).await?.kvs;
        let ids =
            index.iter().filter_map(|kv| std::str::from_utf8(&kv.key).ok()?.rsplit('/').next()?.parse().ok());
        let ids: Vec<SessionId> = ids.collect();
        let mut sessions = Vec::new();
        for ids in ids.chunks(READS_PER_TXN) {
            let reads = ids.iter().fold(Txn::new(), |txn, id| txn.then(Get::key(self.keys.session(*id))));
            let response = self.client.txn(reads).await?;
            for (place, id) in ids.iter().enumerate() {
                // It may have ended since the index was read.
                if let Some(kv) = records(&response, place).first() {
                    sessions.push(parse(*id, kv)?.session);
                }
            }
        }
        Ok(sessions)
    }

    /// Ends all sessions that a user has now, for example after a change of the password. Returns how many there were.
    pub async fn end_all(&self, user: &str) -> Result<usize, WebSessionError> {
        let all = Get::prefix(self.keys.index(user));
        let mut left = self.client.get(all.clone()).await?.kvs;
        left.retain(|kv| kv.lease != 0);
        let keys: BTreeSet<_> = left.iter().map(|kv| kv.key.clone()).collect();
        // Concurrent changes may move some to other leases.
        while !left.is_empty() {
            self.revoke(&left.iter().map(|kv| LeaseId(kv.lease)).collect::<Vec<_>>()).await?;
            left = self.client.get(all.clone()).await?.kvs;
            left.retain(|kv| kv.lease != 0 && keys.contains(&kv.key));
        }
        self.await_caches().await?;
        Ok(keys.len())
    }

    /// Another request may have ended a session that a strict cache still has. Only the response to a write waits for the caches. This
    /// one changes nothing.
    async fn await_caches(&self) -> Result<(), ClientError> {
        match self.client.delete(Delete::key(self.keys.sessions())).await {
            // This user cannot end any session.
            Err(error) if error.is_permission_denied() => Ok(()),
            deleted => deleted.map(drop),
        }
    }

    async fn revoke(&self, ids: &[LeaseId]) -> Result<usize, WebSessionError> {
        let mut count = 0;
        for ids in ids.chunks(LEASES_PER_REQUEST_MAX) {
            count += ids.len() - self.client.revoke_all(ids, "").await?.not_found.len();
        }
        Ok(count)
    }
}

impl Content {
    fn check(&self) -> Result<(), WebSessionError> {
        let refuse = |text| Err(WebSessionError::Invalid(text));
        let Content { user, idle, .. } = self;
        if user.len() > USER_BYTES_MAX {
            return refuse(format!("the user has {} bytes, and the limit is {USER_BYTES_MAX}", user.len()));
        }
        if *idle < IDLE_MIN {
            return refuse(format!("the idle timeout must be at least {IDLE_MIN:?}, not {idle:?}"));
        }
        Ok(())
    }

    /// Changes the data as a JSON merge patch (RFC 7396): `null` removes an entry, objects are merged, and everything else is replaced.
    pub fn merge(&mut self, patch: Map<String, Value>) {
        merge(&mut self.data, patch);
    }
}

fn merge(data: &mut Map<String, Value>, patch: Map<String, Value>) {
    for (name, value) in patch {
        match value {
            Value::Null => drop(data.remove(&name)),
            Value::Object(patch) => {
                let inner = data.entry(name).or_insert(Value::Null);
                if !inner.is_object() {
                    *inner = Map::new().into();
                }
                merge(inner.as_object_mut().expect("it is one now"), patch);
            }
            value => drop(data.insert(name, value)),
        }
    }
}

fn in_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// How durations are stored.
mod milliseconds {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(super::in_ms(*duration))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        u64::deserialize(deserializer).map(Duration::from_millis)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_patch_merges_objects_and_removes_what_is_null() {
        let Value::Object(data) = json!({"a": 1, "b": {"c": 2, "d": 3}, "e": "f"}) else { unreachable!() };
        let Value::Object(patch) = json!({"a": null, "b": {"c": null, "x": [1]}, "e": {"g": null, "h": 1}})
        else {
            unreachable!()
        };
        let mut content = Content { data, ..Content::default() };
        content.merge(patch);
        assert_eq!(Value::Object(content.data), json!({"b": {"d": 3, "x": [1]}, "e": {"h": 1}}));
    }
}
