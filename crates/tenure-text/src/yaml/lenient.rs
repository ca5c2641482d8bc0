//! etcd, libyaml and PyYAML accept missing spaces that the standard and our parser require, as before a `]` at the start of a line.
//! This adds them where the parser asks for them. They change neither values nor line numbers.

use saphyr_parser::{Parser, ScanError};

/// If it is not enough, the parser asks again.
const INDENT: &str = "                ";

/// The text with the missing spaces. `None` if the error has another cause.
pub fn add_spaces(text: &str, error: &ScanError) -> Option<String> {
    let mark = error.marker();
    let line: usize = text.split_inclusive('\n').take(mark.line().saturating_sub(1)).map(str::len).sum();
    let (column, _) = text[line..].char_indices().nth(mark.col())?;
    let (before, rest) = text.split_at(line + column);
    match error.info() {
        // The first two occur only between brackets or braces.
        "invalid indentation"
        | "invalid indentation in flow construct"
        | "comments must be separated from other tokens by whitespace" => {
            Some([before, INDENT, rest].concat())
        }
        "invalid indentation in quoted scalar" => {
            let (quoted, after) = rest.split_at(closing_quote(rest)?);
            Some([before, &quoted.replace('\n', &format!("\n{INDENT}")), after].concat())
        }
        // Tabs are harmless in brackets and quotes. These are open if the lines before are incomplete.
        "tabs disallowed within this context (block indentation)" | "tab cannot be used as indentation" => {
            let (before, rest) = text.split_at(line);
            Parser::new_from_str(before).any(|event| event.is_err()).then(|| [before, INDENT, rest].concat())
        }
        _ => None,
    }
}

fn closing_quote(text: &str) -> Option<usize> {
    let mut chars = text.char_indices().peekable();
    let (_, quote) = chars.next_if(|(_, first)| matches!(first, '"' | '\''))?;
    loop {
        match (quote, chars.next()?) {
            ('"', (_, '\\')) => _ = chars.next(),
            ('\'', (_, '\'')) if chars.next_if(|(_, next)| *next == '\'').is_some() => {}
            (_, (offset, one)) if one == quote => return Some(offset),
            _ => {}
        }
    }
}
