//! Reads a YAML file for a configuration set: selects one of its documents, and decides the type of each unquoted value.

use serde_json::{Number, Value};
use tenure_text::TextError;
use tenure_text::{node::Node, yaml};

use super::{
    error::{FileError, FileErrorKind},
    nested,
};
use crate::config::{document::Document, tree};

/// Reads the document with this number, or else the only one that is not empty.
pub fn read(text: &str, number: Option<usize>) -> Result<Document, FileError> {
    read_as(text, number, plain)
}

/// Like [`read`], but numbers that would become strings are `null`.
pub fn read_without_kept_numbers(text: &str, number: Option<usize>) -> Result<Document, FileError> {
    read_as(text, number, |node, text| match plain(node, text)? {
        Value::String(_) if is_number(text) => Ok(Value::Null),
        value => Ok(value),
    })
}

/// In YAML 1.1 or 1.2. Rust also parses words such as `inf`.
fn is_number(text: &str) -> bool {
    let has_digits = text.contains(|one: char| one.is_ascii_digit());
    has_digits && (yaml::integer(text).is_some() || text.parse::<f64>().is_ok())
}

fn read_as(text: &str, number: Option<usize>, plain: tree::Plain) -> Result<Document, FileError> {
    let documents = yaml::read(text).into_iter().collect::<Result<Vec<_>, _>>()?;
    let count = documents.len();
    if let Some(number) = number.filter(|number| !(1..=count).contains(number)) {
        let why = format!("there is no document {number}; the file has {count}, and the first is number 1");
        return Err(TextError::from(why).into());
    }
    let mut chosen = (1..)
        .zip(&documents)
        .filter(|(this, document)| !document.is_null() && number.is_none_or(|number| number == *this));
    match (chosen.next(), chosen.next()) {
        (None, _) => Ok(Document::default()),
        (Some((_, document)), None) => Ok(nested::document(document, plain)?),
        (_, Some((number, document))) => {
            let why = format!("this is document {number} of {count}; choose one with --document NUMBER");
            Err(FileError { kind: FileErrorKind::SeveralDocuments, error: document.error(why) })
        }
    }
}

fn plain(node: &Node, text: &str) -> Result<Value, TextError> {
    if matches!(text.trim_start_matches(['+', '-']), ".inf" | ".Inf" | ".INF" | ".nan" | ".NaN" | ".NAN") {
        return Err(tree::not_a_number(node, text));
    }
    let Some(tag) = node.tag.as_deref() else { return Ok(untagged(node, text)) };
    let value = match tag {
        "!!null" => node.is_null().then_some(Value::Null),
        "!!bool" => tenure_text::switch(text).map(Value::from),
        "!!int" => yaml::integer(text).and_then(Number::from_i128).map(Value::from),
        "!!float" => text.replace('_', "").parse().ok().and_then(Number::from_f64).map(Value::from),
        _ => None,
    };
    value.ok_or_else(|| node.error(format!("the value cannot be stored as {tag}; remove the tag")))
}

/// Decides the type of an unquoted value. A number whose spelling would change, such as `1.10`, stays a string.
fn untagged(node: &Node, text: &str) -> Value {
    let is_unchanged = |number: &Number| {
        let json = number.to_string();
        json == text || yaml::format_number(&json) == text
    };
    match text {
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        _ if node.is_null() => Value::Null,
        _ => text.parse().ok().filter(is_unchanged).map_or_else(|| text.into(), Value::Number),
    }
}
