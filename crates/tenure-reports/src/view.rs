//! The JSON that commands print and the agent's routes return. It differs from etcd's JSON, which is made for gateways and has keys in base64
//! and numbers as strings. Here, text is text, and lease IDs are the 16 hex digits that all commands accept. Only bytes that are not UTF-8
//! are in base64.

mod clients;
mod cluster;
mod config;
mod kv;
mod lease;
mod service;
mod session;

use std::fmt;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde::{Serialize, Serializer, ser::SerializeMap};
use tenure_client::{LeaseId, etcdserverpb as pb};
use tenure_text::escape::shown;

pub use clients::{ClientLoad, Clients, MissingMember};
pub use cluster::{
    Alarm, Cluster, Disk, Endpoint, FinishedUpgrade, Member, MemberStatus, MovedLeader, QuotaWarning, Status,
    Stranger,
};
pub use config::{Expired, Forgotten, Overridden, Override, Published};
pub use kv::{Delete, Event, Get, KeyValue, Put};
pub use lease::{
    Broken, Claim, End, LEASE_STATES, Lease, LeaseChange, LeaseDetails, LeaseTree, Lock, LostChanges,
    Revoked, first_key, lease_state, lease_state_of, seconds_left,
};
pub use service::{Instance, Service, ServiceChange, service_state};
pub use session::{EndedSessions, SessionNamespace, WebSession};

/// A key or a value: a string, or `{"base64": "…"}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text(pub Bytes);

/// Escapes control characters, backslashes and invalid UTF-8.
impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shown(&self.0))
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match std::str::from_utf8(&self.0) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => {
                let mut map = serializer.serialize_map(Some(1))?;
                map.serialize_entry("base64", &STANDARD.encode(&self.0))?;
                map.end()
            }
        }
    }
}

/// Lease and member ids: 16 hex digits, because JSON's numbers end at 2^53.
fn hex<S: Serializer>(id: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&format!("{id:016x}"))
}

fn lease_text(lease: i64) -> Option<String> {
    (lease != 0).then(|| LeaseId(lease).to_string())
}

/// The header of a response: which member answered, and at which revision.
#[derive(Debug, Clone, Serialize)]
pub struct Header {
    #[serde(serialize_with = "hex")]
    pub cluster_id: u64,
    #[serde(serialize_with = "hex")]
    pub member_id: u64,
    /// The revision of the store when the member answered.
    pub revision: i64,
    pub raft_term: u64,
}

impl Header {
    /// Whether this is the empty header of a response inside a transaction. Only the transaction's own header is filled.
    pub fn is_inner(&self) -> bool {
        self.cluster_id == 0
    }
}

impl From<Option<pb::ResponseHeader>> for Header {
    fn from(header: Option<pb::ResponseHeader>) -> Header {
        let pb::ResponseHeader { cluster_id, member_id, revision, raft_term } = header.unwrap_or_default();
        Header { cluster_id, member_id, revision, raft_term }
    }
}
