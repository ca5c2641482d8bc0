//! One difference between two clusters, as a line and as JSON. It never contains the value of a key.

use std::fmt;

use bytes::Bytes;
use serde::Serialize;
use serde_json::Value;

use crate::{print::shown, view::Text};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The current revision, and whether authentication is enabled.
    Cluster,
    Key,
    Lease,
    User,
    Role,
}

impl Kind {
    pub fn word(self) -> &'static str {
        match self {
            Kind::Cluster => "cluster",
            Kind::Key => "key",
            Kind::Lease => "lease",
            Kind::User => "user",
            Kind::Role => "role",
        }
    }
}

#[derive(Debug, Serialize)]
pub struct Difference {
    pub kind: Kind,
    /// Empty for the cluster.
    pub name: Text,
    #[serde(flatten)]
    how: Mismatch,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Mismatch {
    OnlyIn(&'static str),
    Fields(Vec<Field>),
}

impl Difference {
    /// Compares what A and B have under a name. If both have something, `fields` compares its parts.
    pub fn between<T, F: IntoIterator<Item = Option<Field>>>(
        kind: Kind,
        name: &[u8],
        found: [Option<T>; 2],
        fields: impl FnOnce(T, T) -> F,
    ) -> Option<Difference> {
        match found {
            [None, None] => None,
            [Some(_), None] => Some(Difference::new(kind, name, Mismatch::OnlyIn("a"))),
            [None, Some(_)] => Some(Difference::new(kind, name, Mismatch::OnlyIn("b"))),
            [Some(a), Some(b)] => Difference::in_fields(kind, name, fields(a, b)),
        }
    }

    /// `None` if no field differs.
    pub fn in_fields(
        kind: Kind,
        name: &[u8],
        fields: impl IntoIterator<Item = Option<Field>>,
    ) -> Option<Difference> {
        let fields: Vec<_> = fields.into_iter().flatten().collect();
        (!fields.is_empty()).then(|| Difference::new(kind, name, Mismatch::Fields(fields)))
    }

    fn new(kind: Kind, name: &[u8], how: Mismatch) -> Difference {
        // A copy, because a key shares its memory with its whole page.
        Difference { kind, name: Text(Bytes::copy_from_slice(name)), how }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Kind::Cluster => write!(f, "cluster: ")?,
            kind => write!(f, "{} {}: ", kind.word(), shown(&self.name.0))?,
        }
        match &self.how {
            Mismatch::OnlyIn(side) => write!(f, "only in {}", side.to_uppercase()),
            Mismatch::Fields(fields) => {
                f.write_str(&Vec::from_iter(fields.iter().map(Field::to_string)).join("; "))
            }
        }
    }
}

/// A field that differs.
#[derive(Debug, Serialize)]
pub struct Field {
    field: &'static str,
    #[serde(flatten)]
    contents: Option<Contents>,
}

#[derive(Debug, Serialize)]
struct Contents {
    a: Value,
    b: Value,
}

impl Field {
    /// `None` if both are equal.
    pub fn shown<T: PartialEq + Into<Value>>(field: &'static str, a: T, b: T) -> Option<Field> {
        (a != b).then(|| Field { field, contents: Some(Contents { a: a.into(), b: b.into() }) })
    }

    /// The same for contents that may be secret.
    pub fn hidden(field: &'static str, a: &[u8], b: &[u8]) -> Option<Field> {
        (a != b).then_some(Field { field, contents: None })
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let field = self.field.replace('_', " ");
        match &self.contents {
            Some(Contents { a, b }) => write!(f, "{field} {} in A, {} in B", plain(a), plain(b)),
            None => write!(f, "{field} differs"),
        }
    }
}

fn plain(value: &Value) -> String {
    match value {
        Value::Null => "none".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(plain)).join(", ")),
        other => other.to_string(),
    }
}
