//! Reads JSON and keeps what `serde_json::Value` loses: the digits of numbers, lines, and the order and duplicates of names.

use std::fmt;

use serde::{
    Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::{Value, value::RawValue};

use crate::TextError;
use crate::node::{Content, Lines, Node};

pub fn read(text: &str) -> Result<Node, TextError> {
    // The first pass limits the depth, and its errors have lines that count from the start of the text.
    serde_json::from_str::<Value>(text)
        .map(drop)
        .and_then(|()| read_valid(text))
        .map_err(|error| TextError { line: Some(error.line()), message: error.to_string() })
}

pub(crate) fn read_valid(text: &str) -> serde_json::Result<Node> {
    node(serde_json::from_str(text)?, text, &Lines::new(text))
}

fn node(raw: &RawValue, text: &str, lines: &Lines) -> serde_json::Result<Node> {
    let part = raw.get();
    let child = |raw| node(raw, text, lines);
    let content = match part.as_bytes().first() {
        Some(b'{') => {
            let pairs = serde_json::Deserializer::from_str(part).deserialize_map(Pairs)?;
            let pairs = pairs.into_iter().map(|(key, value)| Ok((child(key)?, child(value)?)));
            Content::Map(pairs.collect::<serde_json::Result<_>>()?)
        }
        Some(b'[') => {
            let values: Vec<&RawValue> = serde_json::from_str(part)?;
            Content::List(values.into_iter().map(child).collect::<Result<_, _>>()?)
        }
        Some(b'"') => Content::Text(serde_json::from_str::<String>(part)?.into()),
        _ => Content::Plain(part.into()),
    };
    Ok(Node::new(lines.at(part.as_ptr().addr() - text.as_ptr().addr()), content))
}

struct Pairs;

impl<'a> Visitor<'a> for Pairs {
    type Value = Vec<(&'a RawValue, &'a RawValue)>;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
