//! Rewrites the JSON of a web session, and keeps the exact text and order of its unchanged fields. Libraries in other languages store
//! numbers that `serde_json::Value` would round.

use std::collections::{BTreeMap, HashSet};

use serde_json::{Number, Value, value::RawValue};

use crate::config::tree::rounded_numbers;

/// Refuses JSON with a number that [`Content`](super::Content) would round. Check text with it before you parse it as a session's data.
pub fn check_numbers(json: &str) -> Result<(), String> {
    if rounded_numbers(&tenure_text::json::read(json)?).is_empty() {
        return Ok(());
    }
    Err("a number has too many digits to be stored exactly; write it in quotes".to_owned())
}

/// The JSON of `new`, with as much of `old` as possible. New fields come last. Fails if the program has moved or copied a rounded number.
pub(super) fn rewrite(old: &str, new: &Value) -> Result<String, String> {
    let rounded = tenure_text::json::read(old).map(|old| rounded_numbers(&old)).unwrap_or_default();
    rewrite_part(Some(old), new, &rounded.into_iter().collect())
}

fn rewrite_part(old: Option<&str>, new: &Value, rounded: &HashSet<Number>) -> Result<String, String> {
    let old = old.unwrap_or_default();
    if serde_json::from_str::<Value>(old).is_ok_and(|old| old == *new) {
        return Ok(old.to_owned());
    }
    let part = |old: Option<&&RawValue>, new| rewrite_part(old.map(|old| old.get()), new, rounded);
    match new {
        Value::Object(new) => {
            let old: BTreeMap<String, &RawValue> = serde_json::from_str(old).unwrap_or_default();
            let mut fields: Vec<_> = new.iter().collect();
            // The old values are slices of one text, so their addresses have its order.
            fields
                .sort_by_key(|(name, _)| old.get(*name).map_or(usize::MAX, |old| old.get().as_ptr().addr()));
            let fields = fields.into_iter().map(|(name, new)| {
                part(old.get(name), new).map(|text| format!("{}:{text}", Value::from(&**name)))
            });
            Ok(format!("{{{}}}", fields.collect::<Result<Vec<_>, _>>()?.join(",")))
        }
        Value::Array(new) => {
            let mut old: Vec<&RawValue> = serde_json::from_str(old).unwrap_or_default();
            // Numbers that are rounded to the same value do not show which of them was removed.
            if new.len() < old.len() && !rounded.is_empty() {
                old.clear();
            }
            let items = new.iter().enumerate().map(|(at, new)| part(old.get(at), new));
            Ok(format!("[{}]", items.collect::<Result<Vec<_>, _>>()?.join(",")))
        }
        Value::Number(number) if rounded.contains(number) => {
            Err("the change moves a number that has too many digits to be read exactly; store it in quotes"
                .to_owned())
        }
        _ => Ok(new.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_rounded_number_keeps_its_digits_or_the_change_fails() {
        let old = r#"{"ids":[1180591620717411303425,1180591620717411303426]}"#;
        let id = &serde_json::from_str::<Value>(old).unwrap()["ids"][0];
        let appended = rewrite(old, &json!({"ids": [id, id, 1]}));
        assert_eq!(appended.unwrap(), r#"{"ids":[1180591620717411303425,1180591620717411303426,1]}"#);
        assert_eq!(rewrite(old, &json!({"ids": []})).unwrap(), r#"{"ids":[]}"#);
        for moved in [json!({"ids": [id]}), json!({"ids": [1, id, id]}), json!({"ids": [id, id], "last": id})]
        {
            assert!(rewrite(old, &moved).unwrap_err().contains("too many digits"), "{moved}");
        }
    }
}
