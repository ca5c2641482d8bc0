//! Converts a parsed document to the JSON that is stored. It refuses what would lose a value, such as two items with the same name.

use std::collections::HashMap;

use serde_json::{Map, Number, Value};
use sha2::{Digest, Sha256};
use tenure_text::TextError;
use tenure_text::node::{Content, Entry, Node, Precedence};

/// Readers parse at most 128 levels of nesting, and the history adds some.
const DEPTH_MAX: usize = 100;

/// The name of an object is repeated in the names of all its items, so long names multiply the size of a set.
const NAME_BYTES_MAX: usize = 4096;

/// What a value without quotes means in a format. It gets the node and its text.
pub type Plain = fn(&Node, &str) -> Result<Value, TextError>;

pub fn from_json(text: &str) -> Result<Value, String> {
    Ok(value(&tenure_text::json::read(text)?, json_plain)?)
}

pub fn value(root: &Node, plain: Plain) -> Result<Value, TextError> {
    Converter { plain, lines: HashMap::new() }.value(root, Some(&Name::default()), 0)
}

pub fn check_depth(line: usize, depth: usize) -> Result<(), TextError> {
    if depth > DEPTH_MAX {
        return Err(TextError::at(line, format!("values are nested more than {DEPTH_MAX} levels deep")));
    }
    Ok(())
}

struct Converter {
    plain: Plain,
    /// Where each item is set, by the hash of its name. The names can be hundreds of times larger than the document.
    lines: HashMap<[u8; 32], usize>,
}

/// A dotted name. The hash of a prefix is computed only once for all its items.
#[derive(Default)]
struct Name {
    text: String,
    hash: Sha256,
}

impl Name {
    fn and(&self, more: &str) -> Name {
        Name { text: [&self.text, more].concat(), hash: self.hash.clone().chain_update(more) }
    }
}

impl Converter {
    /// The names of the items in this node begin with `prefix`. It is `None` in a list, because a list is one item.
    fn value(&mut self, node: &Node, prefix: Option<&Name>, depth: usize) -> Result<Value, TextError> {
        check_depth(node.line, depth)?;
        check_tag(node)?;
        match &node.content {
            Content::Text(text) => Ok(Value::from(&**text)),
            Content::Plain(text) => (self.plain)(node, text),
            Content::List(nodes) => nodes.iter().map(|node| self.value(node, None, depth + 1)).collect(),
            Content::Map(_) => {
                let entries = node.entries(Precedence::Own)?.into_iter();
                entries.map(|entry| Ok((entry.name, self.entry(entry, prefix, depth + 1)?))).collect()
            }
        }
    }

    fn entry(&mut self, entry: Entry, prefix: Option<&Name>, depth: usize) -> Result<Value, TextError> {
        let Entry { name, key, value } = entry;
        check_tag(key)?;
        if key.plain().is_some() && name.starts_with(tenure_text::is_blank) {
            return Err(
                key.error(format!("{name:?} begins with an invisible character; indent only with spaces"))
            );
        }
        let Some(prefix) = prefix else { return self.value(value, None, depth) };
        let name = prefix.and(name);
        if name.text.len() > NAME_BYTES_MAX {
            return Err(key.error(format!("the name has more than {NAME_BYTES_MAX} bytes")));
        }
        let value = self.value(value, Some(&name.and(".")), depth)?;
        let Name { text: name, hash } = name;
        if value.as_object().is_none_or(Map::is_empty)
            && let Some(other) = self.lines.insert(hash.finalize().into(), key.line)
        {
            return Err(key
                .error(format!("{name} is also set in line {other}; nested and dotted names are the same")));
        }
        Ok(value)
    }
}

/// Tags such as `!vault` or `!include` ask the reader to compute the value.
fn check_tag(node: &Node) -> Result<(), TextError> {
    match node.tag.as_deref() {
        Some("!!binary") => {
            Err(node.error("this !!binary is not UTF-8 text; remove the tag to store it in base64"))
        }
        // The error omits the tag, which may be a password that starts with `!`.
        Some(_) if node.plain().is_none() => {
            Err(node
                .error("the tag after `!` cannot be stored; remove it, or put it in quotes with its value"))
        }
        _ => Ok(()),
    }
}

/// A number that 64 bits cannot hold keeps its digits as a string.
pub fn json_plain(node: &Node, text: &str) -> Result<Value, TextError> {
    match serde_json::from_str(text) {
        Ok(Value::Number(number)) if !is_exact(&number, text) => Ok(text.into()),
        Ok(value) => Ok(value),
        Err(_) => Err(not_a_number(node, text)),
    }
}

pub fn not_a_number(node: &Node, text: &str) -> TextError {
    node.error(format!("{text} is not a number in JSON; write it in quotes"))
}

/// The numbers in a JSON document that a [`Value`] would round, as it would have them.
pub fn rounded_numbers(node: &Node) -> Vec<Number> {
    match &node.content {
        Content::Text(_) => Vec::new(),
        Content::Plain(text) => text.parse().into_iter().filter(|number| !is_exact(number, text)).collect(),
        Content::List(items) => items.iter().flat_map(rounded_numbers).collect(),
        Content::Map(pairs) => pairs.iter().flat_map(|(_, value)| rounded_numbers(value)).collect(),
    }
}

fn is_exact(number: &Number, text: &str) -> bool {
    /// Programs write doubles with as few digits as possible, or with a fixed count up to this one.
    const DIGIT_COUNT_MAX: usize = 17;
    let Some(double) = number.as_f64().filter(|_| number.is_f64()) else { return true };
    if !text.contains(['.', 'e', 'E']) {
        return text == "-0";
    }
    let digits = significant_digits(text);
    let precision = digits.len().clamp(1, DIGIT_COUNT_MAX) - 1;
    let spellings = [number.to_string(), format!("{double:e}"), format!("{double:.precision$e}")];
    spellings.iter().any(|spelling| significant_digits(spelling) == digits)
}

fn significant_digits(number: &str) -> String {
    let digits = number.chars().take_while(|one| !matches!(one, 'e' | 'E')).filter(char::is_ascii_digit);
    digits.collect::<String>().trim_matches('0').to_owned()
}
