//! Completes names for Bash. Unlike Zsh and fish, it neither unquotes the typed words nor quotes the completions. It also splits words at
//! characters such as `:`, and replaces only the last part.

use std::mem;

use super::names;
use crate::print::shell::is_literal;

/// A command line up to the cursor, without its quotes. Nothing is expanded.
#[derive(Default)]
struct Line {
    words: Vec<String>,
    unfinished: String,
    open_quote: Option<char>,
}

/// The texts that can take the place of `replaced`, which is the end of `line`.
pub fn replacements(line: &str, replaced: &str) -> Vec<String> {
    let Some(kept) = line.strip_suffix(replaced).map(Line::parse) else { return Vec::new() };
    let typed = Line::parse(line);
    let names = names::matching(&typed.words, &typed.unfinished);
    let ends = names.iter().filter_map(|name| name.strip_prefix(&kept.unfinished));
    ends.map(|end| escaped(end, kept.open_quote)).collect()
}

impl Line {
    fn parse(text: &str) -> Line {
        let mut line = Line::default();
        let mut is_in_word = false;
        let mut rest = text.chars().peekable();
        while let Some(one) = rest.next() {
            let is_separator = line.open_quote.is_none() && one.is_ascii_whitespace();
            match (line.open_quote, one) {
                _ if is_separator => line.words.extend(is_in_word.then(|| mem::take(&mut line.unfinished))),
                (None, '\'' | '"') => line.open_quote = Some(one),
                (Some(quote), _) if quote == one => line.open_quote = None,
                (None, '\\') => line.unfinished.extend(rest.next()),
                (Some('"'), '\\') => {
                    line.unfinished.push(rest.next_if(|next| "$`\"\\".contains(*next)).unwrap_or(one));
                }
                _ => line.unfinished.push(one),
            }
            is_in_word = !is_separator;
        }
        line
    }
}

/// Escapes each character by itself, because Bash may insert only the beginning that several names share.
fn escaped(text: &str, open_quote: Option<char>) -> String {
    let escape = |one: char| match (open_quote, one) {
        (None, _) if !is_literal(one) => format!("\\{one}"),
        (Some('"'), '$' | '`' | '"' | '\\') => format!("\\{one}"),
        (Some(quote @ '"'), '!') | (Some(quote @ '\''), '\'') => format!("{quote}\\{one}{quote}"),
        _ => one.to_string(),
    };
    let inner: String = text.chars().map(escape).collect();
    // Bash merges a leading quote with the open one, and takes a trailing one for the closing quote. So the text brings both.
    match open_quote {
        Some(quote) => format!("{quote}{inner}{quote}"),
        None => inner,
    }
}
