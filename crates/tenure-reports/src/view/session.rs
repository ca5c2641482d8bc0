//! The JSON output for web sessions.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer, ser::Error};
use serde_json::value::RawValue;

/// A web session with the times of its lease.
#[derive(Debug, Clone, Serialize)]
pub struct WebSession {
    /// The token of the session. It is known only when the session was just created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The ID, which is derived from a hash of the token. It is not secret.
    pub id: String,
    /// Empty for a visitor who has not signed in.
    pub user: String,
    /// A JSON object. The output has sorted fields, and all digits of each number.
    #[serde(serialize_with = "sorted")]
    pub data: Box<RawValue>,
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

impl WebSession {
    /// The data as in the output, on one line.
    pub fn compact_data(&self) -> String {
        serde_json::to_string(&Sorted(&self.data)).unwrap_or_default()
    }
}

fn sorted<S: Serializer>(json: &RawValue, serializer: S) -> Result<S::Ok, S::Error> {
    Sorted(json).serialize(serializer)
}

/// Serializes like a `serde_json::Value`, which would round large numbers.
struct Sorted<'a>(&'a RawValue);

impl Serialize for Sorted<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let json = self.0.get();
        match json.as_bytes().first() {
            Some(b'{') => {
                let fields: BTreeMap<String, &RawValue> =
                    serde_json::from_str(json).map_err(S::Error::custom)?;
                serializer.collect_map(fields.into_iter().map(|(name, value)| (name, Sorted(value))))
            }
            Some(b'[') => {
                let items: Vec<&RawValue> = serde_json::from_str(json).map_err(S::Error::custom)?;
                serializer.collect_seq(items.into_iter().map(Sorted))
            }
            Some(b'"') => {
                serde_json::from_str::<String>(json).map_err(S::Error::custom)?.serialize(serializer)
            }
            _ => self.0.serialize(serializer),
        }
    }
}

/// A namespace that has web sessions.
#[derive(Debug, Clone, Serialize)]
pub struct SessionNamespace {
    pub name: String,
    /// Includes the sessions without a user.
    pub session_count: i64,
}

/// How many sessions a request has ended.
#[derive(Debug, Clone, Serialize)]
pub struct EndedSessions {
    pub ended: usize,
}

impl EndedSessions {
    /// Creates the result from the number of ended sessions.
    pub fn new(ended: usize) -> EndedSessions {
        EndedSessions { ended }
    }
}
