//! The tree that the JSON and YAML parsers return. It keeps the original text and the line number of each value, so the caller decides
//! whether `1.10` is a number, or `no` a boolean.

use std::{collections::HashMap, fmt::Display, rc::Rc};

use crate::TextError;

/// Code that walks the tree is recursive. serde_json has the same limit.
pub const DEPTH_MAX: usize = 128;

/// Clones share their content, so an alias in YAML takes no memory.
#[derive(Debug, Clone)]
pub struct Node {
    pub line: usize,
    /// The YAML tag, such as `!!int` or `!vault`.
    pub tag: Option<Rc<str>>,
    pub has_anchor: bool,
    pub content: Content,
}

#[derive(Debug, Clone)]
pub enum Content {
    /// A string for certain, for example because it has quotes.
    Text(Rc<str>),
    /// Written without quotes: a number, `true`, `null`, and in YAML also a string.
    Plain(Rc<str>),
    List(Rc<[Node]>),
    /// As written, with duplicates and `<<`. [`Node::entries`] resolves them.
    Map(Rc<[(Node, Node)]>),
}

#[derive(Debug, Clone, Copy)]
pub struct Entry<'a> {
    pub name: &'a str,
    pub key: &'a Node,
    pub value: &'a Node,
}

/// Which value counts if a map has a name itself and also gets it from `<<`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Precedence {
    /// As YAML defines it.
    Own,
    /// The last value counts, as in etcd's YAML library.
    Last,
}

impl Node {
    pub fn new(line: usize, content: Content) -> Node {
        Node { line, tag: None, has_anchor: false, content }
    }

    pub fn error(&self, why: impl Display) -> TextError {
        TextError::at(self.line, why)
    }

    /// `None` for lists and maps.
    pub fn text(&self) -> Option<&str> {
        match &self.content {
            Content::Text(text) | Content::Plain(text) => Some(text),
            Content::List(_) | Content::Map(_) => None,
        }
    }

    pub fn plain(&self) -> Option<&str> {
        self.text().filter(|_| matches!(self.content, Content::Plain(_)))
    }

    pub fn is_null(&self) -> bool {
        matches!(self.plain(), Some("" | "~" | "null" | "Null" | "NULL"))
    }

    /// Whether it is a number in the notation of JSON.
    pub fn is_number(&self) -> bool {
        self.plain().is_some_and(|text| text.parse::<serde_json::Number>().is_ok())
    }

    /// The entries of a map, including those from `<<`. Each name occurs once.
    pub fn entries(&self, precedence: Precedence) -> Result<Vec<Entry<'_>>, TextError> {
        let Content::Map(pairs) = &self.content else {
            return Err(self.error("expected `name: value` pairs"));
        };
        let mut own = HashMap::new();
        let mut entries = HashMap::new();
        for (key, value) in pairs.iter() {
            if key.plain() == Some("<<") {
                let merged = value.merged(precedence)?.into_iter().map(|entry| (entry.name, entry));
                entries.extend(
                    merged.filter(|(name, _)| precedence == Precedence::Last || !own.contains_key(name)),
                );
                continue;
            }
            let name = key.text().ok_or_else(|| key.error("a name must not be a list or an object"))?;
            if let Some(first) = own.insert(name, key.line) {
                return Err(
                    key.error(format!("{name} is already set in line {first}; remove the duplicate entry"))
                );
            }
            entries.insert(name, Entry { name, key, value });
        }
        let mut entries: Vec<_> = entries.into_values().collect();
        entries.sort_by_key(|entry| (entry.key.line, entry.name));
        Ok(entries)
    }

    /// The entries that this value of `<<` adds. Those that take precedence come last.
    fn merged(&self, precedence: Precedence) -> Result<Vec<Entry<'_>>, TextError> {
        let maps = match &self.content {
            Content::List(maps) if self.tag.is_none() => maps,
            _ => std::slice::from_ref(self),
        };
        let mut entries = Vec::new();
        for map in maps.iter().rev() {
            if map.tag.is_some() || !matches!(map.content, Content::Map(_)) {
                return Err(map.error("`<<` takes only objects without a tag, as in `<<: *defaults`"));
            }
            entries.extend(map.entries(precedence)?);
        }
        Ok(entries)
    }
}

/// Finds the lines of many positions in a text without reading it again.
pub struct Lines(Vec<usize>);

impl Lines {
    pub fn new(text: &str) -> Lines {
        Lines(text.match_indices('\n').map(|(offset, _)| offset).collect())
    }

    pub fn at(&self, offset: usize) -> usize {
        1 + self.0.partition_point(|end| *end < offset)
    }
}
