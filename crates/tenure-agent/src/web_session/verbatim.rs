//! Rewrites the JSON of a web session, and keeps the exact text and order of its unchanged fields. Libraries in other languages store
//! numbers that `serde_json::Value` would round.

use std::collections::BTreeMap;

use serde_json::{Value, value::RawValue};

use crate::config::tree::rounded_number;

/// Refuses JSON with a number that [`Content`](super::Content) would round. Check text with it before you parse it as a session's data.
pub fn check_numbers(json: &str) -> Result<(), String> {
    match rounded_number(&tenure_text::json::read(json)?) {
        Some(_) => Err("a number has too many digits to be stored exactly; write it in quotes".to_owned()),
        None => Ok(()),
    }
}

/// The JSON of `new`, with as much of `old` as possible. New fields come last.
pub(super) fn rewrite(old: &str, new: &Value) -> String {
    if serde_json::from_str::<Value>(old).is_ok_and(|old| old == *new) {
        return old.to_owned();
    }
    let part = |old: Option<&&RawValue>, new: &Value| {
        old.map_or_else(|| new.to_string(), |old| rewrite(old.get(), new))
    };
    match new {
        Value::Object(new) => {
            let old: BTreeMap<String, &RawValue> = serde_json::from_str(old).unwrap_or_default();
            let mut fields: Vec<_> = new.iter().collect();
            // The old values are slices of one text, so their addresses have its order.
            fields
                .sort_by_key(|(name, _)| old.get(*name).map_or(usize::MAX, |old| old.get().as_ptr().addr()));
            let field =
                |(name, new): (&String, _)| format!("{}:{}", Value::from(&**name), part(old.get(name), new));
            format!("{{{}}}", fields.into_iter().map(field).collect::<Vec<_>>().join(","))
        }
        Value::Array(new) => {
            let old: Vec<&RawValue> = serde_json::from_str(old).unwrap_or_default();
            let items: Vec<_> = new.iter().enumerate().map(|(at, new)| part(old.get(at), new)).collect();
            format!("[{}]", items.join(","))
        }
        _ => new.to_string(),
    }
}
