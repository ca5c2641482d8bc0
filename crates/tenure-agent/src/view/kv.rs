//! Keys, and the responses to reads and writes.

use serde::Serialize;
use tenure_client::{etcdserverpb as pb, mvccpb};

use super::{Header, Text, lease_text};

#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct KeyValue {
    pub key: Text,
    /// `None` if only keys were requested. The same applies to the lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Text>,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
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

#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Get {
    #[serde(skip_serializing_if = "Header::is_inner")]
    pub header: Header,
    pub kvs: Vec<KeyValue>,
    pub more: bool,
    pub count: i64,
}

impl Get {
    pub fn of(response: pb::RangeResponse, keys_only: bool) -> Get {
        let mut kvs = key_values(response.kvs);
        if keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = None);
        }
        Get { header: response.header.into(), kvs, more: response.more, count: response.count }
    }
}

#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Put {
    #[serde(skip_serializing_if = "Header::is_inner")]
    pub header: Header,
    /// The lease that was granted for the key. The TTL is in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<u64>,
    /// The lease that the key was attached to before this put.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detached_from: Option<String>,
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

#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Delete {
    #[serde(skip_serializing_if = "Header::is_inner")]
    pub header: Header,
    pub deleted: i64,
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
#[non_exhaustive]
pub struct Event {
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub revision: i64,
    pub kv: KeyValue,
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
