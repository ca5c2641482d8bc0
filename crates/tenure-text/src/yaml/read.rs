//! Builds trees from the events of the YAML parser, and limits their depth and what aliases add to them.

use std::{borrow::Cow, collections::HashMap};

use base64::{Engine, prelude::BASE64_STANDARD};
use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span, StrInput, Tag};

use super::lenient::add_spaces;
use crate::TextError;
use crate::node::{Content, DEPTH_MAX, Node};

/// Ten lines with aliases can stand for gigabytes. This is eight times the size of the largest configuration set.
const ALIAS_BYTES_MAX: usize = 4 << 20;

/// What a value counts in addition to its text.
const NODE_BYTES: usize = 8;

/// The text is parsed again each time that spaces are added. Without a limit, this would take quadratic time.
const REPARSED_BYTES_MAX: usize = 16 << 20;

/// The documents of a text, up to the first one that is invalid.
pub fn read(text: &str) -> Vec<Result<Node, TextError>> {
    let mut text = Cow::Borrowed(text);
    let mut reparsed_bytes = 0;
    loop {
        let mut documents = Vec::new();
        let mut reader = Reader::new(&text);
        let error = loop {
            match reader.document() {
                Ok(Some(document)) => documents.push(Ok(document)),
                Ok(None) => return documents,
                Err(error) => break error,
            }
        };
        reparsed_bytes += text.len();
        match add_spaces(&text, &error).filter(|_| reparsed_bytes <= REPARSED_BYTES_MAX) {
            Some(repaired) => text = Cow::Owned(repaired),
            None => {
                documents.push(Err(explain(&text, &error)));
                return documents;
            }
        }
    }
}

fn explain(text: &str, error: &ScanError) -> TextError {
    let line = error.marker().line();
    let why = error.info();
    // The parser may report the start of the value before the tab.
    let mut from_there = (1..).zip(text.lines()).skip(line.saturating_sub(1));
    match from_there.find(|(_, line)| line.trim_start_matches(' ').starts_with('\t')) {
        Some((tabbed, _)) if tabbed == line || why.contains("a tab") => {
            let message = format!("line {tabbed} is indented with a tab; YAML allows only spaces ({why})");
            TextError { line: Some(tabbed), message }
        }
        _ if why.ends_with("indentation in quoted scalar") => {
            TextError::at(line, "the closing quote is missing, or the lines before it are not indented")
        }
        _ => TextError::at(line, why),
    }
}

/// A whole number as YAML 1.1 writes it: `1_000`, `0x1f`, `0b11`, and `0644` in octal.
pub fn integer(text: &str) -> Option<i128> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text).replace('_', "").to_ascii_lowercase();
    let (radix, digits) = match digits.split_at_checked(2) {
        Some(("0x", digits)) => (16, digits),
        Some(("0o", digits)) => (8, digits),
        Some(("0b", digits)) => (2, digits),
        _ if digits.starts_with('0') => (8, digits.as_str()),
        _ => (10, digits.as_str()),
    };
    let number = i128::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with(['+', '-']))?;
    Some(if text.starts_with('-') { -number } else { number })
}

/// A node, and how large it is with all aliases expanded.
#[derive(Clone)]
struct Measured {
    node: Node,
    bytes: usize,
    height: usize,
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    anchors: HashMap<usize, Measured>,
    alias_bytes: usize,
    /// The line and column of the end, if the last line has content but no line break.
    open_end: Option<(usize, usize)>,
}

impl<'a> Reader<'a> {
    fn new(text: &'a str) -> Reader<'a> {
        let last = (1..).zip(text.split('\n')).last().filter(|(_, line)| !line.trim().is_empty());
        let open_end = last.map(|(number, line)| (number, line.chars().count()));
        Reader { parser: Parser::new_from_str(text), anchors: HashMap::new(), alias_bytes: 0, open_end }
    }

    fn document(&mut self) -> Result<Option<Node>, ScanError> {
        let mut root = None;
        while let Some((event, _)) = self.parser.next().transpose()? {
            match event {
                Event::DocumentStart(_) => root = self.node(0)?,
                Event::DocumentEnd => break,
                _ => {}
            }
        }
        Ok(root.map(|root| root.node))
    }

    /// `None` at the end of a list or map.
    fn node(&mut self, depth: usize) -> Result<Option<Measured>, ScanError> {
        let Some((event, span)) = self.parser.next().transpose()? else { return Ok(None) };
        check_depth(depth, span.start)?;
        let is_map = matches!(event, Event::MappingStart(..));
        let mut bytes = NODE_BYTES;
        let mut height = 0;
        let (content, anchor, tag) = match event {
            Event::Alias(anchor) => return self.alias(anchor, depth, span.start).map(Some),
            Event::Scalar(text, style, anchor, tag) => {
                bytes += text.len();
                (self.scalar(&text, style, span), anchor, tag)
            }
            Event::SequenceStart(anchor, tag) | Event::MappingStart(anchor, tag) => {
                let mut nodes = Vec::new();
                while let Some(child) = self.node(depth + 1)? {
                    bytes += child.bytes;
                    height = height.max(child.height + 1);
                    nodes.push(child.node);
                }
                let pairs = nodes.as_chunks().0.iter().map(|[key, value]| (key.clone(), value.clone()));
                (
                    if is_map { Content::Map(pairs.collect()) } else { Content::List(nodes.into()) },
                    anchor,
                    tag,
                )
            }
            _ => return Ok(None),
        };
        let mut node = Node { has_anchor: anchor != 0, ..Node::new(span.start.line(), content) };
        if let Some(tag) = tag {
            apply(&tag, &mut node);
        }
        let measured = Measured { node, bytes, height };
        if anchor != 0 {
            self.anchors.insert(anchor, measured.clone());
        }
        Ok(Some(measured))
    }

    fn scalar(&self, text: &str, style: ScalarStyle, span: Span) -> Content {
        match style {
            ScalarStyle::Plain => Content::Plain(text.into()),
            // Unlike other parsers, ours adds a line break that the file does not have.
            ScalarStyle::Literal | ScalarStyle::Folded
                if self.open_end == Some((span.end.line(), span.end.col())) =>
            {
                Content::Text(text.strip_suffix('\n').unwrap_or(text).into())
            }
            _ => Content::Text(text.into()),
        }
    }

    fn alias(&mut self, anchor: usize, depth: usize, at: Marker) -> Result<Measured, ScanError> {
        let Some(mut target) = self.anchors.get(&anchor).cloned() else {
            return Err(ScanError::new_str(at, "an alias must not be inside of its own anchor"));
        };
        check_depth(depth + target.height, at)?;
        self.alias_bytes += target.bytes;
        if self.alias_bytes > ALIAS_BYTES_MAX {
            return Err(ScanError::new(
                at,
                format!("the aliases expand to more than {} MiB", ALIAS_BYTES_MAX >> 20),
            ));
        }
        target.node.line = at.line();
        target.node.has_anchor = false;
        Ok(target)
    }
}

fn check_depth(depth: usize, at: Marker) -> Result<(), ScanError> {
    if depth > DEPTH_MAX {
        return Err(ScanError::new(at, format!("values are nested more than {DEPTH_MAX} levels deep")));
    }
    Ok(())
}

/// Resolves the tags that mean the same to all callers, and leaves the others on the node.
fn apply(tag: &Tag, node: &mut Node) {
    use Content::{List, Map, Plain, Text};
    let tag = format!("{}{}", tag.handle, tag.suffix).replace("tag:yaml.org,2002:", "!!");
    (node.content, node.tag) = match (tag.as_str(), node.content.clone()) {
        ("!" | "!!str" | "!!timestamp", Plain(text) | Text(text)) => (Text(text), None),
        ("!" | "!!seq", content @ List(_)) | ("!" | "!!map", content @ Map(_)) => (content, None),
        ("!!int" | "!!float" | "!!bool" | "!!null" | "!!merge", Plain(text) | Text(text)) => {
            (Plain(text), Some(tag.into()))
        }
        ("!!binary", Plain(text) | Text(text)) => {
            let bytes = BASE64_STANDARD.decode(text.split_whitespace().collect::<String>());
            match bytes.ok().and_then(|bytes| String::from_utf8(bytes).ok()) {
                Some(decoded) => (Text(decoded.into()), None),
                None => (Text(text), Some(tag.into())),
            }
        }
        (_, Plain(text)) => (Text(text), Some(tag.into())),
        (_, content) => (content, Some(tag.into())),
    };
}
