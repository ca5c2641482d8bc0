//! Web sessions: what a website knows about a visitor between requests. Each session is a lease with two keys: its data, and an entry in the
//! index by user. So both end together. The lease has the idle timeout as its TTL, and an absolute lifetime.
//!
//! | key | content |
//! |---|---|
//! | `/sessions/ID` | `{"user":"alice","idle_ms":1800000,"data":{"cart":["tea"]}}`; the store for `tower-sessions` may add `tower` |
//! | `/sessions-by-user/USER/ID` | empty; in `USER`, `/` is encoded as `%2F`, and `%` as `%25` |
//!
//! ```no_run
//! # async fn demo(client: tenure_client::Client) -> Result<(), tenure_agent::web_session::WebSessionError> {
//! use tenure_agent::web_session::{Content, Token, WebSessions};
//!
//! let sessions = WebSessions::new(client);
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
//! # Ok(()) }
//! ```

mod cached;
mod stored;
mod token;
mod touches;
mod verbatim;

#[cfg(feature = "tower-sessions")]
mod changes;
#[cfg(feature = "tower-sessions")]
mod tower_store;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tenure_client::{
    Client, ClientError, Delete, Get, KeyRange, LeaseId, Txn, kv::records, leases::LEASES_PER_REQUEST_MAX,
};

use self::{
    stored::{entries, parse},
    touches::Touches,
};

pub use cached::CachedSessions;
pub use token::{BadSessionId, BadToken, SessionId, Token};
#[cfg(feature = "tower-sessions")]
pub use tower_store::TowerStore;

/// The key of a session is this and its ID.
const SESSIONS: &str = "/sessions/";
/// The key in the index is this, the user, a slash and the ID.
const BY_USER: &str = "/sessions-by-user/";
pub(crate) const PREFIXES: [&str; 2] = [SESSIONS, BY_USER];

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
#[non_exhaustive]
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
    /// The application's data: at most [`DATA_BYTES_MAX`] bytes as JSON.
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
}

/// The web sessions of a cluster. They need Tenure: with etcd, [`create`](WebSessions::create) fails.
///
/// Sessions are always read from the cluster, so an ended session is never returned. Clones share the renewals.
#[derive(Debug, Clone)]
pub struct WebSessions {
    client: Client,
    touches: Arc<Touches>,
}

impl WebSessions {
    /// Creates a handle for the web sessions of the client's cluster.
    pub fn new(client: Client) -> WebSessions {
        let touches = Arc::new(Touches::new(client.clone()));
        WebSessions { client: client.with_write_ids(), touches }
    }

    /// Creates a session. It ends after `lifetime` even if it is in use.
    pub async fn create(
        &self,
        content: Content,
        lifetime: Option<Duration>,
    ) -> Result<(Token, WebSession), WebSessionError> {
        let token = Token::random();
        let id = token.id();
        content.check()?;
        let granted = self.grant(content.idle, lifetime, entries(id, &content, &Value::Null)?).await?;
        Ok((token, WebSession { id, content, lease: granted.id(), revision: granted.header.revision }))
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
        let mut read = Some(session);
        while let Some(session) = read {
            let mut content = session.content.clone();
            change(&mut content);
            content.check()?;
            if let Some(changed) = self.replace(&session, session.id, content).await? {
                return Ok(Some(changed));
            }
            read = self.get(session.id).await?;
        }
        Ok(None)
    }

    /// Gives a session a new token. The old one is invalid at once. Do this when a user signs in, so that a token that someone else has planted is
    /// useless. Returns `None` if the session has ended.
    pub async fn rotate(&self, session: WebSession) -> Result<Option<(Token, WebSession)>, WebSessionError> {
        let token = Token::random();
        let mut read = Some(session);
        while let Some(session) = read {
            if let Some(rotated) = self.replace(&session, token.id(), session.content.clone()).await? {
                return Ok(Some((token, rotated)));
            }
            read = self.get(session.id).await?;
        }
        Ok(None)
    }

    /// Returns `None` if the session is not as it was read.
    async fn replace(
        &self,
        old: &WebSession,
        id: SessionId,
        content: Content,
    ) -> Result<Option<WebSession>, WebSessionError> {
        if id == old.id && content == old.content {
            return Ok(Some(old.clone()));
        }
        match self.read(old.id).await? {
            Some(stored) if stored.session.revision == old.revision => {
                self.write(&stored, id, content, &stored.notes).await
            }
            _ => Ok(None),
        }
    }

    /// Extends a session, because it is in use. This does not show whether it still exists.
    ///
    /// Renewals are collected for a tenth of the idle timeout. If less than a fifth may be left, this renews the session at once.
    pub async fn touch(&self, session: &WebSession) -> Result<(), WebSessionError> {
        Ok(self.touches.touch(session.lease, session.content.idle).await?)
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
        let index = self.client.get(Get::prefix(index(user)).keys_only()).await?.kvs;
        let ids =
            index.iter().filter_map(|kv| std::str::from_utf8(&kv.key).ok()?.rsplit('/').next()?.parse().ok());
        let ids: Vec<SessionId> = ids.collect();
        let mut sessions = Vec::new();
        for ids in ids.chunks(READS_PER_TXN) {
            let reads = ids.iter().fold(Txn::new(), |txn, id| txn.then(Get::key(key(*id))));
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
        let all = Get::prefix(index(user));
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
        match self.client.delete(Delete::key(SESSIONS)).await {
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

/// The keys for which users of web sessions need permissions.
pub fn key_ranges() -> Vec<KeyRange> {
    PREFIXES.map(KeyRange::prefix).into()
}

fn key(id: SessionId) -> String {
    format!("{SESSIONS}{id}")
}

/// The prefix of a user's sessions in the index. Slashes are escaped, because otherwise, `a` would have the sessions of `a/b` too.
fn index(user: &str) -> String {
    format!("{BY_USER}{}/", user.replace('%', "%25").replace('/', "%2F"))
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

    #[test]
    fn no_user_has_the_prefix_of_another() {
        assert_eq!(index("a/b%2F日本 語"), "/sessions-by-user/a%2Fb%252F日本 語/");
        assert!(!index("a/b").starts_with(&index("a")));
    }
}
