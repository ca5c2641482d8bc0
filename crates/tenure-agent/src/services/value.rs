//! Reads and writes the value of an instance's key. Other programs write it as a [`Record`], as JSON with `Addr`, or as plain text.

use std::{collections::BTreeMap, error::Error};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use super::{
    check_state::CheckState,
    instance::{Health, Record, cut},
};

#[derive(Debug, Serialize)]
pub struct Value {
    #[serde(flatten)]
    pub record: Record,
    /// Set if the process that wrote the value gives way to a newer one.
    #[serde(rename = "stand_in", skip_serializing_if = "std::ops::Not::not")]
    pub is_stand_in: bool,
    /// Agents write this, and so do registrations with several checks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checks: Option<Vec<CheckState>>,
}

impl Value {
    pub fn of(record: Record) -> Value {
        Value { record, is_stand_in: false, checks: None }
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("text and numbers are valid JSON")
    }

    /// An invalid value is critical, so that its author sees the mistake.
    pub fn decode(bytes: &[u8], id: &str) -> Value {
        parse(bytes, id).unwrap_or_else(|error| {
            let output = cut(&format!("invalid value: {error}"));
            Value::of(Record { health: Health::Critical, output, ..at("") })
        })
    }
}

fn parse(bytes: &[u8], id: &str) -> Result<Value, Box<dyn Error>> {
    let text = str::from_utf8(bytes)?.trim_start_matches('\u{feff}').trim();
    if !text.starts_with('{') {
        return Ok(Value::of(from_text(text.trim_matches('"'), id)));
    }
    let fields: Map<String, Json> = serde_json::from_str(text)?;
    let record = match fields.get("Addr").or(fields.get("addr")) {
        Some(Json::String(endpoint)) if !fields.contains_key("address") => {
            Record { meta: meta(fields.get("Metadata")), ..at(endpoint) }
        }
        _ => serde_json::from_str(text)?,
    };
    let checks = fields.get("checks").and_then(|checks| Vec::deserialize(checks).ok());
    Ok(Value { record, is_stand_in: fields.get("stand_in") == Some(&Json::Bool(true)), checks })
}

/// Some programs put the endpoint into the key, and a word such as `up` into the value.
fn from_text(text: &str, id: &str) -> Record {
    let is_word = !text.contains(char::is_whitespace);
    match (is_word, split(text), split(id)) {
        (true, Some(_), _) | (true, None, None) => at(text),
        (_, _, Some(_)) => Record { output: cut(text), ..at(id) },
        (false, _, None) => Record { output: cut(text), ..at("") },
    }
}

/// The Go client allows any JSON as metadata. Only the fields of an object have names.
fn meta(metadata: Option<&Json>) -> BTreeMap<String, String> {
    let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let fields = metadata.and_then(Json::as_object).into_iter().flatten();
    fields.map(|(name, value)| (name.clone(), text(value))).collect()
}

/// A healthy instance at this endpoint.
fn at(endpoint: &str) -> Record {
    let (address, port) = split(endpoint).map_or((endpoint, None), |(host, port)| (host, Some(port)));
    Record {
        address: address.to_owned(),
        port,
        tags: Vec::new(),
        meta: BTreeMap::new(),
        health: Health::Healthy,
        output: String::new(),
    }
}

/// The parts of `host:port` or `[IPv6]:port`.
fn split(endpoint: &str) -> Option<(&str, u16)> {
    let (host, port) = endpoint.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        None if host.contains([':', '/']) => return None,
        None => host,
    };
    Some((host, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_and_addr_are_healthy() {
        for (id, value, address, port) in [
            ("a", "10.0.0.7:80\n", "10.0.0.7", Some(80)),
            ("a", r#""db:80""#, "db", Some(80)),
            ("a", "[::1]:80", "::1", Some(80)),
            ("a", "::1", "::1", None),
            ("a", "http://db:80", "http://db:80", None),
            ("a", "up since 12:30", "", None),
            ("a", "", "", None),
            ("db:80", "up", "db", Some(80)),
            ("a", r#"{"Op":0,"Addr":"db:80","Metadata":null}"#, "db", Some(80)),
            ("a", r#"{"Addr":"db:80","address":"web"}"#, "web", None),
        ] {
            let found = Value::decode(value.as_bytes(), id).record;
            assert_eq!(
                (found.health, &*found.address, found.port),
                (Health::Healthy, address, port),
                "{value}"
            );
        }
        let meta = Value::decode(br#"{"Addr":"db","Metadata":{"zone":"b","weight":2}}"#, "a").record.meta;
        assert_eq!((&*meta["zone"], &*meta["weight"]), ("b", "2"));
    }

    #[test]
    fn the_checks_of_a_critical_value_never_all_pass() {
        let statuses = |value: &str| {
            let Value { record, checks, .. } = Value::decode(value.as_bytes(), "a");
            let checks = crate::services::check_state::unpack_checks(checks, &record);
            checks.iter().map(|check| check.status.name()).collect::<Vec<_>>()
        };
        for checks in ["null", "7", "[]", r#"[{"type":"ttl"}]"#, r#"[{"id":"a"},{"id":"b"}]"#] {
            let value = format!(r#"{{"address":"a","health":"critical","checks":{checks}}}"#);
            assert_eq!(statuses(&value), ["critical"], "{checks}");
        }
        assert!(statuses(r#"{"address":"a","checks":[]}"#).is_empty());
    }

    #[test]
    fn broken_values_are_critical() {
        for value in [&b"{"[..], b"{}", br#"{"address":"db","port":"x"}"#, br#"{"Addr":1}"#, b"\xff"] {
            let Record { health, output, .. } = Value::decode(value, "a").record;
            assert!(health == Health::Critical && output.starts_with("invalid value: "), "{output}");
        }
    }
}
