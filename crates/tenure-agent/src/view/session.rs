//! The JSON output for web sessions.

use serde::Serialize;
use serde_json::{Map, Value};

/// A web session with the times of its lease.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct WebSession {
    /// The token of the session. It is known only when the session was just created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The ID, which is derived from a hash of the token. It is not secret.
    pub id: String,
    /// Empty for a visitor who has not signed in.
    pub user: String,
    pub data: Map<String, Value>,
    /// The session ends if it is not used for this long.
    pub idle_ms: u64,
    /// The time until the session ends, unless it is used.
    pub left_ms: u64,
    /// The session ends this long after its creation, even if it is in use. 0 means no limit.
    pub lifetime_ms: u64,
    pub created_at: String,
    pub lease: String,
    /// The revision that last changed the session.
    pub revision: i64,
}

/// A namespace that has web sessions.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct SessionNamespace {
    pub name: String,
    /// Includes the sessions without a user.
    pub session_count: i64,
}

/// How many sessions a request has ended.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct EndedSessions {
    pub ended: usize,
}

impl EndedSessions {
    /// Creates the result from the number of ended sessions.
    pub fn new(ended: usize) -> EndedSessions {
        EndedSessions { ended }
    }
}
