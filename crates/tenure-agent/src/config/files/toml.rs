//! TOML files. Dates and times become strings, as they are written.

use serde_json::Value;
use tenure_text::node::{Content, Lines, Node};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::nested;
use crate::config::{
    document::Document,
    items::{Items, leaves},
    order::Order,
    tree,
};

pub fn read(text: &str) -> Result<Document, String> {
    let lines = Lines::new(text);
    let table = DeTable::parse(text).map_err(|error| match error.span() {
        Some(span) => format!("line {}: {}", lines.at(span.start), error.message()),
        None => error.message().to_owned(),
    })?;
    let root = Spanned::new(table.span(), DeValue::Table(table.into_inner()));
    nested::document(&node(&root, text, &lines, 0)?, tree::json_plain)
}

fn node(value: &Spanned<DeValue>, text: &str, lines: &Lines, depth: usize) -> Result<Node, String> {
    let line = lines.at(value.span().start);
    tree::check_depth(line, depth)?;
    let child = |value| node(value, text, lines, depth + 1);
    let as_written = || Content::Text(text[value.span()].into());
    let plain = |json: String| Content::Plain(json.into());
    let content = match value.get_ref() {
        DeValue::String(text) => Content::Text((**text).into()),
        DeValue::Datetime(_) => as_written(),
        DeValue::Boolean(value) => plain(value.to_string()),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .map_or_else(|_| as_written(), |number| plain(number.to_string())),
        DeValue::Float(number) => plain(number.as_str().trim_start_matches('+').to_owned()),
        DeValue::Array(values) => Content::List(values.iter().map(child).collect::<Result<_, _>>()?),
        DeValue::Table(table) => {
            let mut pairs: Vec<_> = table.iter().collect();
            pairs.sort_by_key(|(key, _)| key.span().start);
            let pairs = pairs.into_iter().map(|(key, value)| {
                let name = Content::Text((**key.get_ref()).into());
                Ok((Node::new(lines.at(key.span().start), name), child(value)?))
            });
            Content::Map(pairs.collect::<Result<_, String>>()?)
        }
    };
    Ok(Node::new(line, content))
}

pub fn write(items: &Items, order: &Order) -> Result<String, String> {
    for (path, value) in leaves(items) {
        if let Some(value) = unsupported(value) {
            return Err(format!("{}: TOML has no way to write {value}; use json or yaml", path.join(".")));
        }
    }
    toml::to_string(&order.apply(items)).map_err(|error| error.to_string())
}

fn unsupported(value: &Value) -> Option<&Value> {
    match value {
        Value::Array(values) => values.iter().find_map(unsupported),
        Value::Object(values) => values.values().find_map(unsupported),
        _ => (value.is_null() || (value.is_u64() && !value.is_i64())).then_some(value),
    }
}
