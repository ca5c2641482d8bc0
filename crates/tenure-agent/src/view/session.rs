//! Web sessions.

use serde::Serialize;
use serde_json::{Map, Value};

#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct WebSession {
    /// The token of the session. It is known only when the session was just created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    pub id: String,
    pub user: String,
    pub data: Map<String, Value>,
    pub idle_ms: u64,
    pub left_ms: u64,
    /// 0 if it is not limited.
    pub lifetime_ms: u64,
    pub created_at: String,
    pub lease: String,
    pub revision: i64,
}

/// How many sessions a request has ended.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct EndedSessions {
    pub ended: usize,
}

impl EndedSessions {
    pub fn new(ended: usize) -> EndedSessions {
        EndedSessions { ended }
    }
}
