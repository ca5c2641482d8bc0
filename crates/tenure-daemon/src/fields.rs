//! Reads the fields of a JSON object, with errors that name the field.
//!
//! As in Consul, names are the same in any case and with or without underscores, and `null` counts as missing.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use tenure_agent::services::Level;

use super::problem::{Place, Problem, Result};

pub(super) struct Fields {
    /// What precedes the names in errors, such as `Checks[1].`.
    prefix: String,
    /// The names that were asked for.
    known: Vec<String>,
    /// The fields that were not taken yet.
    rest: Map<String, Value>,
}

impl Fields {
    pub(super) fn new(object: Map<String, Value>) -> Fields {
        Fields { prefix: String::new(), known: Vec::new(), rest: object }
    }

    /// The fields of the value that this object has under `name`.
    pub(super) fn inner(&self, name: &str, value: Value) -> Result<Fields> {
        match value {
            Value::Object(rest) => {
                Ok(Fields { prefix: format!("{}{name}.", self.prefix), known: Vec::new(), rest })
            }
            // Tools that convert HCL to JSON write a block as a list.
            Value::Array(mut blocks) if matches!(blocks[..], [Value::Object(_)]) => {
                self.inner(name, blocks.remove(0))
            }
            _ => Err(self.invalid(name, "must be an object")),
        }
    }

    pub(super) fn optional<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>> {
        let value = self.take(name).filter(|value| !value.is_null());
        value.map(serde_json::from_value).transpose().map_err(|error| self.invalid(name, error))
    }

    pub(super) fn or_default<T: DeserializeOwned + Default>(&mut self, name: &str) -> Result<T> {
        Ok(self.optional(name)?.unwrap_or_default())
    }

    pub(super) fn required<T: DeserializeOwned>(&mut self, name: &str) -> Result<T> {
        self.optional(name)?.ok_or_else(|| self.invalid(name, "is missing"))
    }

    /// An empty text counts as missing.
    pub(super) fn text(&mut self, name: &str) -> Result<Option<String>> {
        Ok(self.optional::<String>(name)?.filter(|text| !text.is_empty()))
    }

    /// A text such as `10s`, or the field with the suffix `_ms` and a number.
    pub(super) fn duration(&mut self, name: &str) -> Result<Option<Duration>> {
        let in_ms = self.optional(&format!("{name}_ms"))?.map(Duration::from_millis);
        let text = match self.optional(name)? {
            None => return Ok(in_ms),
            Some(_) if in_ms.is_some() => return Err(self.invalid(name, format!("conflicts with {name}_ms"))),
            Some(Value::String(text)) if text.is_empty() => return Ok(None),
            Some(Value::String(text)) => text,
            Some(other) => other.to_string(),
        };
        tenure_text::duration(&text, None).map(Some).map_err(|why| self.invalid(name, why))
    }

    /// The status of a check.
    pub(super) fn level(&mut self, name: &str) -> Result<Option<Level>> {
        match self.text(name)?.as_deref() {
            None => Ok(None),
            Some("passing") => Ok(Some(Level::Passing)),
            Some("warning") => Ok(Some(Level::Warning)),
            Some("critical") => Ok(Some(Level::Critical)),
            Some(_) => Err(self.invalid(name, "use passing, warning or critical")),
        }
    }

    /// The items of a list, or the value by itself, each with its name for errors. HCL makes no difference between the two.
    pub(super) fn items(&mut self, name: &str) -> Vec<(String, Value)> {
        match self.take(name) {
            Some(Value::Array(values)) => values
                .into_iter()
                .enumerate()
                .map(|(index, value)| (format!("{name}[{index}]"), value))
                .collect(),
            value => value
                .into_iter()
                .filter(|value| !value.is_null())
                .map(|value| (name.to_owned(), value))
                .collect(),
        }
    }

    /// Services and checks have these fields in common. `Token` is for Consul's ACLs, and has no effect.
    pub(super) fn refuse_namespaces(&mut self) -> Result<()> {
        self.take("Token");
        for name in ["Namespace", "Partition"] {
            if self.text(name)?.is_some_and(|value| value != "default") {
                return Err(self.invalid(name, "only `default` is supported"));
            }
        }
        Ok(())
    }

    pub(super) fn peek(&self, name: &str) -> Option<&Value> {
        self.rest.iter().find(|(key, _)| is_same_name(key, name)).map(|(_, value)| value)
    }

    /// The value as it is, even if it is `null`. If there are several spellings, it takes one that has a value.
    pub(super) fn take(&mut self, name: &str) -> Option<Value> {
        self.known.push(name.to_owned());
        let spellings = self.rest.iter().filter(|(key, _)| is_same_name(key, name));
        let key = spellings.min_by_key(|(_, value)| is_empty(value))?.0.clone();
        self.rest.remove(&key)
    }

    /// Whether the field has a value other than `null`, `false`, 0 or something empty. It counts as taken.
    pub(super) fn is_set(&mut self, name: &str) -> bool {
        self.take(name).is_some_and(|value| !is_empty(&value))
    }

    /// Refuses the remaining fields, so that a typo is not ignored. Clients send empty ones for features that they do not use.
    pub(super) fn finish(self) -> Result<()> {
        let Some((name, _)) = self.rest.iter().find(|(_, value)| !is_empty(value)) else { return Ok(()) };
        // Its memory grows with the second text.
        let distance =
            |known: &&String| strsim::osa_distance(&name.to_ascii_lowercase(), &known.to_ascii_lowercase());
        let why = match self.known.iter().min_by_key(distance) {
            Some(known) if is_same_name(known, name) => "is set twice".to_owned(),
            Some(known) if distance(&known) <= 2 => format!("is unknown; did you mean {known}?"),
            _ => "is unknown; /api/v1/openapi.yaml lists the fields".to_owned(),
        };
        Err(self.invalid(&name.escape_debug().to_string(), why))
    }

    pub(super) fn invalid(&self, name: &str, why: impl std::fmt::Display) -> Problem {
        Problem::invalid(format!("field {}{name}: {why}", self.prefix))
            .at(Place::Field(format!("{}{name}", self.prefix)))
    }
}

pub(super) fn is_same_name(one: &str, other: &str) -> bool {
    letters(one).eq(letters(other))
}

fn letters(name: &str) -> impl Iterator<Item = u8> {
    name.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase())
}

pub(super) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(value) => !value,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(values) => values.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
    }
}
