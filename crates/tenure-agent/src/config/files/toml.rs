//! TOML files. Dates and times become strings, as they are written.

use serde::Serialize;
use serde_json::Value;
use tenure_text::TextError;
use tenure_text::node::{Content, Lines, Node};
use toml::Spanned;
use toml::de::{DeTable, DeValue};
use toml::ser::{Error, ValueSerializer};

use super::nested;
use crate::config::{
    document::Document,
    items::{Items, leaves},
    order::Order,
    tree,
};

pub fn read(text: &str) -> Result<Document, TextError> {
    let lines = Lines::new(text);
    let table = DeTable::parse(text).map_err(|error| match error.span() {
        Some(span) => TextError::at(lines.at(span.start), error.message()),
        None => error.message().to_owned().into(),
    })?;
    let root = Spanned::new(table.span(), DeValue::Table(table.into_inner()));
    nested::document(&node(&root, text, &lines, 0)?, tree::json_plain)
}

fn node(value: &Spanned<DeValue>, text: &str, lines: &Lines, depth: usize) -> Result<Node, TextError> {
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
            Content::Map(pairs.collect::<Result<_, TextError>>()?)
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
    if !order.is_kept() {
        return toml::to_string(items).map_err(|error| error.to_string());
    }
    let mut text = String::new();
    write_table(&mut text, "", items, order).map_err(|error| error.to_string())?;
    Ok(text.trim_start().to_owned())
}

/// The library would move tables behind all other values, because no value of their parent can follow a header. Here, only the tables at
/// the end get headers.
fn write_table(text: &mut String, prefix: &str, items: &Items, order: &Order) -> Result<(), Error> {
    let fields = order.fields(items);
    let header_count = fields.iter().rev().take_while(|(_, value, _)| can_have_header(value)).count();
    let (pairs, tables) = fields.split_at(fields.len() - header_count);
    for (name, value, order) in pairs {
        write_pair(text, &key(name), value, order)?;
    }
    for (name, value, order) in tables {
        let path = format!("{prefix}{}", key(name));
        let prefix = format!("{path}.");
        if let Value::Object(table) = value {
            if table.is_empty() || !table.values().all(can_have_header) {
                *text += &format!("\n[{path}]\n");
            }
            write_table(text, &prefix, table, order)?;
        } else if let Value::Array(list) = value {
            for (index, table) in list.iter().filter_map(Value::as_object).enumerate() {
                *text += &format!("\n[[{path}]]\n");
                write_table(text, &prefix, table, order.of_element(index))?;
            }
        }
    }
    Ok(())
}

fn can_have_header(value: &Value) -> bool {
    value.is_object()
        || value.as_array().is_some_and(|list| !list.is_empty() && list.iter().all(Value::is_object))
}

/// An object becomes lines with dotted keys.
fn write_pair(text: &mut String, path: &str, value: &Value, order: &Order) -> Result<(), Error> {
    if let Some(table) = value.as_object().filter(|table| !table.is_empty()) {
        for (name, value, order) in order.fields(table) {
            write_pair(text, &format!("{path}.{}", key(name)), value, order)?;
        }
    } else {
        *text += &format!("{path} = ");
        order.apply(value).serialize(ValueSerializer::new(text))?;
        text.push('\n');
    }
    Ok(())
}

/// TOML has the escapes of JSON, and also needs one for DEL.
fn key(name: &str) -> String {
    if !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte)) {
        return name.to_owned();
    }
    Value::from(name).to_string().replace('\u{7f}', "\\u007F")
}

fn unsupported(value: &Value) -> Option<&Value> {
    match value {
        Value::Array(values) => values.iter().find_map(unsupported),
        Value::Object(values) => values.values().find_map(unsupported),
        _ => (value.is_null() || (value.is_u64() && !value.is_i64())).then_some(value),
    }
}
