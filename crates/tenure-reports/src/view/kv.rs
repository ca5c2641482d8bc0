//! The JSON output for keys: the responses to reads and writes, and the events of watches.

use serde::Serialize;
use tenure_client::{etcdserverpb as pb, mvccpb};

use super::{Header, Text, lease_text};

/// A key with its value and metadata.
#[derive(Debug, Clone, Serialize)]
pub struct KeyValue {
    pub key: Text,
    /// `None` if only keys were requested. The same applies to the lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Text>,
    /// The revision that created the key.
    pub create_revision: i64,
    /// The revision that last changed the key.
    pub mod_revision: i64,
    /// The number of writes to the key, starting with 1 at its creation.
    pub version: i64,
    /// The ID of the lease that the key is attached to, in hex.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
}

impl From<mvccpb::KeyValue> for KeyValue {
    fn from(kv: mvccpb::KeyValue) -> KeyValue {
        KeyValue {
            key: Text(kv.key),
            value: Some(Text(kv.value)),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            lease: lease_text(kv.lease),
        }
    }
}

fn key_values(kvs: Vec<mvccpb::KeyValue>) -> Vec<KeyValue> {
    kvs.into_iter().map(KeyValue::from).collect()
}

/// The response to a read of a key or a range.
#[derive(Debug, Clone, Serialize)]
pub struct Get {
    #[serde(skip_serializing_if = "Header::is_inner")]
    pub header: Header,
    pub kvs: Vec<KeyValue>,
    /// Whether the limit has left out keys.
    pub more: bool,
    /// The number of keys in the range, regardless of the limit.
    pub count: i64,
}

impl Get {
    /// Converts the server's response. With `keys_only`, values are left out instead of being shown as empty.
    pub fn of(response: pb::RangeResponse, keys_only: bool) -> Get {
        let mut kvs = key_values(response.kvs);
        if keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = None);
        }
        Get { header: response.header.into(), kvs, more: response.more, count: response.count }
    }
}

/// The response to a write of a key.
#[derive(Debug, Clone, Serialize)]
pub struct Put {
    #[serde(skip_serializing_if = "Header::is_inner")]
    pub header: Header,
    /// The ID of the lease that was granted for the key, in hex.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    /// The TTL of that lease, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<u64>,
    /// The lease that the key was attached to before this put.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detached_from: Option<String>,
    /// The previous version of the key, if it existed and was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prev_kv: Option<KeyValue>,
}

impl From<pb::PutResponse> for Put {
    fn from(response: pb::PutResponse) -> Put {
        Put {
            header: response.header.into(),
            lease: None,
            ttl: None,
            detached_from: None,
            prev_kv: response.prev_kv.map(KeyValue::from),
        }
    }
}

/// The response to a deletion of a key or a range.
#[derive(Debug, Clone, Serialize)]
pub struct Delete {
    #[serde(skip_serializing_if = "Header::is_inner")]
    pub header: Header,
    /// The number of deleted keys.
    pub deleted: i64,
    /// The deleted keys, if they were requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub prev_kvs: Vec<KeyValue>,
}

impl From<pb::DeleteRangeResponse> for Delete {
    fn from(response: pb::DeleteRangeResponse) -> Delete {
        Delete {
            header: response.header.into(),
            deleted: response.deleted,
            prev_kvs: key_values(response.prev_kvs),
        }
    }
}

/// One event of a watch.
#[derive(Debug, Clone, Serialize)]
pub struct Event {
    /// `PUT` or `DELETE`.
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub revision: i64,
    pub kv: KeyValue,
    /// The previous version of the key, if it existed and was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prev_kv: Option<KeyValue>,
}

impl From<mvccpb::Event> for Event {
    fn from(event: mvccpb::Event) -> Event {
        let kind = event.r#type().as_str_name();
        let kv = event.kv.unwrap_or_default();
        Event { kind, revision: kv.mod_revision, kv: kv.into(), prev_kv: event.prev_kv.map(KeyValue::from) }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn text_is_text_and_bytes_are_base64() {
        let kv = mvccpb::KeyValue {
            key: "k".into(),
            value: Bytes::from_static(b"\xff\x00"),
            mod_revision: 3,
            lease: -9,
            ..Default::default()
        };
        let json = serde_json::to_string(&KeyValue::from(kv)).expect("plain data");
        assert_eq!(
            json,
            r#"{"key":"k","value":{"base64":"/wA="},"create_revision":0,"mod_revision":3,"version":0,"lease":"fffffffffffffff7"}"#
        );
    }
}
