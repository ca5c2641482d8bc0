//! Converts a parsed JSON, YAML or TOML file to items with their order.

use serde_json::Value;
use tenure_text::TextError;
use tenure_text::node::Node;

use crate::config::{document::Document, order::Order, tree};

pub fn document(root: &Node, plain: tree::Plain) -> Result<Document, TextError> {
    match tree::value(root, plain)? {
        Value::Object(items) => Ok(Document::new(items, Order::of_node(root))),
        _ => Err("the file must contain an object with names and values".to_owned().into()),
    }
}
