//! The files of `java.util.Properties`. We do not use the crate java-properties, because it refuses surrogate pairs such as `\uD83D\uDE00`.

use tenure_text::TextError;

use crate::config::document::Document;

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

pub fn read(text: &str) -> Result<Document, TextError> {
    let mut items = Vec::new();
    // Files that were joined have byte order marks in the middle.
    let lines = text.lines().map(|line| line.trim_start_matches('\u{feff}').trim_start_matches(BLANKS));
    let mut lines = (1..).zip(lines);
    while let Some((number, mut line)) = lines.next() {
        if matches!(line, "" | "\\") || line.starts_with(['#', '!']) {
            continue;
        }
        let mut joined = line.to_owned();
        while line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            joined.pop();
            line = lines.next().map_or("", |(_, next)| next);
            joined += line;
        }
        let [name, value] =
            split(&joined).map(|part| unescape(part).map_err(|why| TextError::at(number, why)));
        items.push((name?, value?.into()));
    }
    Ok(Document::of_pairs(items))
}

/// The name ends at the first `=`, `:` or blank without a backslash.
fn split(line: &str) -> [&str; 2] {
    let mut is_escaped = false;
    let end = line.find(|one| {
        let is_end = !is_escaped && (matches!(one, '=' | ':') || BLANKS.contains(&one));
        is_escaped = !is_escaped && one == '\\';
        is_end
    });
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANKS);
    [name, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(BLANKS)]
}

fn unescape(text: &str) -> Result<String, &'static str> {
    let mut units = Vec::new();
    let mut chars = text.chars();
    while let Some(one) = chars.next() {
        let one = match (one == '\\').then(|| chars.next()).flatten() {
            Some('u') => {
                let unit = (0..4).try_fold(0, |unit, _| Some(unit * 16 + chars.next()?.to_digit(16)? as u16));
                units.push(unit.ok_or("\\u needs four hexadecimal digits; write a backslash as \\\\")?);
                continue;
            }
            Some('t') => '\t',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('f') => '\x0c',
            escaped => escaped.unwrap_or(one),
        };
        units.extend_from_slice(one.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| "a \\u escape is only half of a surrogate pair")
}

/// Writes the line for an item. It is ASCII, because Java programs read these files as ISO 8859-1 or as UTF-8.
pub fn line(name: &str, value: &str) -> Result<String, &'static str> {
    let before_space = if value.starts_with(' ') { "\\" } else { "" };
    Ok(format!("{}={before_space}{}\n", escape(name, " =:#!"), escape(value, "")))
}

fn escape(text: &str, special: &str) -> String {
    let mut escaped = String::new();
    for one in text.chars() {
        match one {
            '\\' | '\t' | '\n' | '\r' => escaped.extend(one.escape_default()),
            _ if special.contains(one) => escaped.extend(['\\', one]),
            ' '..='~' => escaped.push(one),
            _ => escaped.extend(one.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04X}"))),
        }
    }
    escaped
}
