//! Consul's sessions. Each is a lease with one key, which describes it.

use std::{collections::HashSet, fmt, str::FromStr, time::Duration};

use serde::{Deserialize, Serialize, Serializer};
use tenure_client::{
    ClientError, Compare, Get, KeyRange, LeaseId, Put, Txn, kv::records, leases::NewLease,
    limits::TEXT_BYTES_MAX, mvccpb::KeyValue,
};
use tonic::Code;

use super::{
    Store,
    batches::revision,
    keys::{self, NODES, SESSIONS},
};
use crate::{problem::Result, uuid};

/// The TTL of a session that nothing ends: 100 years.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Consul shortens longer delays too.
const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);

/// A UUID. Its first half is the ID of the lease, and the rest is random.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SessionId(u128);

/// The value of a session's key.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Terms {
    pub(crate) name: String,
    pub(crate) node: String,
    /// In nanoseconds.
    pub(crate) lock_delay: i64,
    pub(crate) behavior: Behavior,
    /// As it was given.
    #[serde(rename = "TTL")]
    pub(crate) ttl: String,
    pub(crate) node_checks: Vec<String>,
    pub(crate) service_checks: Option<Vec<ServiceCheck>>,
    /// The lease of the node, if the session ends with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) node_lease: Option<i64>,
}

/// What happens to the keys that a session holds when it ends.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Behavior {
    #[default]
    Release,
    Delete,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ServiceCheck {
    #[serde(rename = "ID")]
    pub(crate) id: String,
}

#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Session {
    #[serde(rename = "ID")]
    pub(crate) id: SessionId,
    #[serde(flatten)]
    pub(crate) terms: Terms,
    create_index: i64,
    modify_index: i64,
}

pub(crate) struct Listed {
    pub(crate) sessions: Vec<Session>,
    pub(crate) revision: i64,
}

impl Store {
    /// The session ends if it is not renewed within `lifespan`. `watched` has its checks, and the prefix at which an agent looks for them.
    /// Returns `None` if the session needs its node, and that has left.
    pub(crate) async fn create_session(
        &self,
        terms: &Terms,
        lifespan: Option<Duration>,
        watched: Option<(String, Vec<String>)>,
    ) -> Result<Option<SessionId>> {
        // A child with a TTL would expire at the deadline that its parent had at its last renewal.
        let parent = terms.node_lease.filter(|_| lifespan.is_none());
        let mut holder = format!("consul session on {}: {}", terms.node, terms.name);
        while holder.len() > TEXT_BYTES_MAX {
            holder.pop();
        }
        let grant = |parent: Option<i64>| {
            let ttl = if parent.is_some() { Duration::ZERO } else { lifespan.unwrap_or(FOREVER) };
            self.client.grant_lease(NewLease {
                ttl_ms: ttl.as_millis() as u64,
                parent: parent.unwrap_or(0),
                holder: holder.trim_end_matches([':', ' ']).to_owned(),
                ..NewLease::default()
            })
        };
        let granted = match grant(parent).await {
            // Another user owns the lease of the node. The first node then ends the session.
            Err(error) if parent.is_some() && error.is_permission_denied() => grant(None).await,
            granted => granted,
        };
        let lease = match granted {
            Err(error) if error.code() == Some(Code::NotFound) => return Ok(None),
            granted => granted?.id,
        };
        let id = SessionId(u128::from(lease.0.cast_unsigned()) << 64 | u128::from(rand::random::<u64>()));
        let record = serde_json::to_vec(terms).expect("all keys are texts");
        let record =
            KeyValue { key: id.key().into(), value: record.into(), lease: lease.0, ..KeyValue::default() };
        let mut txn = Txn::new().then(Put::new(id.key(), record.value.clone()).lease(lease));
        if let Some(node_lease) = terms.node_lease {
            txn = txn.when(Compare::lease(keys::node(&terms.node)).equal(node_lease));
        }
        if let Some((prefix, checks)) = watched {
            let checks = serde_json::to_vec(&checks).expect("they are texts");
            txn = txn.then(Put::new(format!("{prefix}{id}"), checks).lease(lease));
        }
        let written = self.client.txn(txn).await.map(|response| response.succeeded);
        if matches!(written, Ok(true)) {
            self.recent.note_session(&record);
        } else {
            let client = self.client.clone();
            tokio::spawn(async move { client.release_all(&[lease], "the session was not created").await });
        }
        Ok(written?.then_some(id))
    }

    /// One session, or all.
    pub(crate) async fn sessions(&self, id: Option<SessionId>, is_stale: bool) -> Result<Listed> {
        let read = Get::new(Session::range(id));
        let response = match id {
            _ if is_stale => self.client.txn(Txn::new().then(read.serializable())).await?,
            Some(_) => self.usual.reads.read(vec![read.into()]).await?,
            None => self.client.txn(Txn::new().then(read)).await?,
        };
        let sessions = records(&response, 0).iter().filter_map(Session::decode).collect();
        Ok(Listed { sessions, revision: self.watches.note(revision(&response)) })
    }

    /// The leases of the sessions that depend on a node which has left.
    pub(crate) async fn sessions_without_node(&self) -> Result<Vec<LeaseId>> {
        let response =
            self.client.txn(Txn::new().then(Get::prefix(SESSIONS)).then(Get::prefix(NODES))).await?;
        let nodes: HashSet<_> = records(&response, 1).iter().map(|node| node.lease).collect();
        let sessions = records(&response, 0).iter().filter_map(Session::decode);
        let has_left =
            |session: &Session| session.terms.node_lease.is_some_and(|node| !nodes.contains(&node));
        Ok(sessions.filter(has_left).map(|session| session.id.lease()).collect())
    }

    pub(crate) async fn renew_session(&self, id: SessionId) -> Result<Option<Session>> {
        let Some(session) = self.sessions(Some(id), false).await?.sessions.pop() else { return Ok(None) };
        match self.client.keep_alive_once(id.lease()).await {
            Err(ClientError::LeaseNotFound { .. }) => Ok(None),
            renewed => Ok(renewed.map(|_| Some(session))?),
        }
    }

    pub(crate) async fn destroy_session(&self, id: SessionId) -> Result<()> {
        // Otherwise, a caller could end any lease.
        let found = self.releases.reads.read(vec![Get::new(Session::range(Some(id))).into()]).await?;
        if records(&found, 0).iter().find_map(Session::decode).is_some() {
            self.client.release_all(&[id.lease()], "the session was destroyed").await?;
        }
        Ok(())
    }
}

impl Session {
    pub(crate) fn range(id: Option<SessionId>) -> KeyRange {
        id.map_or_else(|| KeyRange::prefix(SESSIONS), |id| KeyRange::one(id.key()))
    }

    pub(crate) fn decode(record: &KeyValue) -> Option<Session> {
        let id = SessionId::decode(record.key.strip_prefix(SESSIONS.as_bytes())?)?;
        let terms = serde_json::from_slice(&record.value).ok().filter(|_| id.lease().0 == record.lease)?;
        Some(Session { id, terms, create_index: record.create_revision, modify_index: record.mod_revision })
    }

    pub(crate) fn lock_delay(&self) -> Duration {
        Duration::from_nanos(self.terms.lock_delay.try_into().unwrap_or(0)).min(LOCK_DELAY_MAX)
    }
}

impl SessionId {
    pub(crate) fn lease(self) -> LeaseId {
        LeaseId((self.0 >> 64) as i64)
    }

    pub(super) fn key(self) -> String {
        format!("{SESSIONS}{self}")
    }

    pub(super) fn decode(text: &[u8]) -> Option<SessionId> {
        str::from_utf8(text).ok()?.parse().ok()
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&uuid::format(self.0))
    }
}

impl Serialize for SessionId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The errors have Consul's words.
impl FromStr for SessionId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<SessionId, &'static str> {
        let hex = text.replace('-', "");
        let is_hex = hex.len() == 32 && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
        match (text.len(), u128::from_str_radix(&hex, 16)) {
            (0, _) => Err("missing session"),
            (36, Ok(id)) if is_hex => Ok(SessionId(id)),
            (36, _) => Err("failed session lookup: index error: Invalid UUID"),
            _ => Err("failed session lookup: index error: UUID must be 36 characters"),
        }
    }
}
