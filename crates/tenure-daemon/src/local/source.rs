//! The input from which the agent builds an instance: the original JSON of its registration, and later changes to its checks. The
//! checks of the node are kept in the same way.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, value::RawValue};

use crate::{
    fields::is_same_name,
    problem::{Problem, Result},
};

/// Where a registration or a check comes from. Only files are trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Origin {
    Http,
    File,
}

#[derive(Clone)]
pub(super) struct Source {
    pub(super) origin: Origin,
    /// `null` for the node.
    pub(super) registration: Box<RawValue>,
    pub(super) edits: Edits,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Edits {
    /// Checks that were registered separately, or with an earlier registration.
    pub(super) added: Box<[Added]>,
    /// The IDs of the registration's checks that were deregistered or replaced.
    pub(super) removed: Box<[String]>,
    /// The reason for the maintenance of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) maintenance: Option<Box<str>>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Added {
    pub(super) id: String,
    /// A request can add a check to an instance from a file, but the check is not trusted.
    pub(super) origin: Origin,
    pub(super) check: Box<RawValue>,
}

impl Source {
    pub(super) fn new(origin: Origin, registration: &Map<String, Value>) -> Source {
        Source { origin, registration: without_tokens(registration), edits: Edits::default() }
    }

    pub(super) fn of_node() -> Source {
        Source { origin: Origin::Http, registration: raw(&()), edits: Edits::default() }
    }

    /// `None` for the node.
    pub(super) fn object(&self) -> Result<Option<Map<String, Value>>> {
        serde_json::from_str(self.registration.get()).map_err(Problem::invalid)
    }

    pub(super) fn add(&mut self, checks: impl IntoIterator<Item = Added>) {
        self.edits.added = std::mem::take(&mut self.edits.added).into_iter().chain(checks).collect();
    }

    /// Removes a check that it has.
    pub(super) fn remove(&mut self, id: &str) {
        let Edits { added, removed, .. } = &mut self.edits;
        match added.iter().any(|check| check.id == id) {
            true => *added = added.iter().filter(|check| check.id != id).cloned().collect(),
            false => *removed = removed.iter().cloned().chain([id.to_owned()]).collect(),
        }
    }

    /// Whether the two differ at most in what requests have added.
    pub(super) fn declares_the_same(&self, other: &Source) -> bool {
        fn declared(Source { origin, registration, edits }: &Source) -> impl PartialEq {
            let added = edits.added.iter().filter(|check| check.origin == Origin::File);
            let added: Vec<_> = added.map(|added| added.check.get()).collect();
            (origin, registration.get(), &edits.removed, added)
        }
        declared(self) == declared(other)
    }
}

/// A registration or a check as the agent keeps it. Consul's ACL tokens are secrets that it has no use for.
pub(super) fn without_tokens(object: &Map<String, Value>) -> Box<RawValue> {
    let mut value = Value::Object(object.clone());
    remove_tokens(&mut value);
    raw(&value)
}

/// Metadata and headers can have an entry `token`, which stays.
fn remove_tokens(value: &mut Value) {
    match value {
        Value::Array(checks) => checks.iter_mut().for_each(remove_tokens),
        Value::Object(fields) => {
            fields.retain(|name, _| !is_same_name(name, "Token"));
            for (name, value) in fields {
                if is_same_name(name, "Check") || is_same_name(name, "Checks") {
                    remove_tokens(value);
                }
            }
        }
        _ => {}
    }
}

pub(super) fn raw(value: &impl Serialize) -> Box<RawValue> {
    serde_json::value::to_raw_value(value).expect("all keys are texts")
}
