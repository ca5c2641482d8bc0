//! Splits the text of a filter into tokens, and decodes its quoted strings, which follow the rules of Go.

use std::fmt;

#[derive(PartialEq)]
pub(super) enum Token {
    /// One of [`SYMBOLS`].
    Symbol(&'static str),
    /// The parts of a selector, such as `Meta["a-b"]`. A keyword and a value without quotes have this form too.
    Path(Vec<String>),
    /// A number or a quoted string. The selector decides about its type.
    Literal(String),
}

const SYMBOLS: [&str; 4] = ["(", ")", "==", "!="];
const QUOTES: [char; 2] = ['"', '`'];

impl Token {
    /// Whether it is this symbol or keyword.
    pub(super) fn is(&self, word: &str) -> bool {
        match self {
            Token::Symbol(symbol) => *symbol == word,
            Token::Path(parts) => *parts == [word],
            Token::Literal(_) => false,
        }
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Token::Symbol(symbol) => f.write_str(symbol),
            Token::Path(parts) => f.write_str(&parts.join(".")),
            Token::Literal(text) => f.write_str(text),
        }
    }
}

pub(super) fn split(text: &str) -> Result<Vec<Token>, String> {
    let mut rest = text.trim_ascii_start();
    let mut tokens = Vec::new();
    while !rest.is_empty() {
        let token = match SYMBOLS.into_iter().find(|symbol| skip(&mut rest, symbol)) {
            Some(symbol) => Token::Symbol(symbol),
            None if rest.starts_with(QUOTES) => Token::Literal(string(&mut rest)?),
            None if starts_with_letter(rest) => Token::Path(path(&mut rest)?),
            None => Token::Literal(number(&mut rest)?),
        };
        tokens.push(token);
        rest = rest.trim_ascii_start();
    }
    Ok(tokens)
}

fn path(rest: &mut &str) -> Result<Vec<String>, String> {
    let mut parts = vec![identifier(rest)?];
    loop {
        if skip(rest, ".") {
            parts.push(identifier(rest)?);
        } else if skip(rest, "[") {
            *rest = rest.trim_ascii_start();
            parts.push(string(rest)?);
            *rest = rest.trim_ascii_start();
            if !skip(rest, "]") {
                return Err("a [ is not closed".to_owned());
            }
        } else if rest.starts_with('-') {
            return Err(unexpected(rest));
        } else {
            return Ok(parts);
        }
    }
}

fn identifier(rest: &mut &str) -> Result<String, String> {
    if !starts_with_letter(rest) {
        return Err(unexpected(rest));
    }
    Ok(take_while(rest, |one| one.is_ascii_alphanumeric() || one == '_').to_owned())
}

fn number(rest: &mut &str) -> Result<String, String> {
    let text = take_while(rest, |one| !one.is_ascii_whitespace() && one != ')');
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|one| one.is_ascii_digit());
    let is_valid = is_digits(whole) && is_digits(fraction) && (whole == "0" || !whole.starts_with('0'));
    if is_valid { Ok(text.to_owned()) } else { Err(unexpected(text)) }
}

/// As in Consul, a string ends at the next quote, even after a backslash.
fn string(rest: &mut &str) -> Result<String, String> {
    let quote = QUOTES.into_iter().find(|quote| rest.starts_with(*quote)).ok_or_else(|| unexpected(rest))?;
    let (content, after) = rest[1..].split_once(quote).ok_or("a string is not closed")?;
    *rest = after;
    if quote == '`' {
        return Ok(content.replace('\r', ""));
    }
    unescape(content).ok_or_else(|| {
        format!("the string {content:?} has an invalid escape; put text with \\ or \" between backticks")
    })
}

fn unescape(mut rest: &str) -> Option<String> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = rest.split_once('\\') {
        bytes.extend(plain.bytes());
        let (kind, after) = escape.split_at_checked(1)?;
        rest = after;
        match kind {
            "x" => bytes.push(code(&mut rest, 2, 16)?.try_into().ok()?),
            "u" => bytes.extend(char::from_u32(code(&mut rest, 4, 16)?)?.to_string().bytes()),
            "U" => bytes.extend(char::from_u32(code(&mut rest, 8, 16)?)?.to_string().bytes()),
            "0" | "1" | "2" | "3" => {
                rest = escape;
                bytes.push(code(&mut rest, 3, 8)?.try_into().ok()?);
            }
            _ => bytes.push(b"\x07\x08\x0c\n\r\t\x0b\\"["abfnrtv\\".find(kind)?]),
        }
    }
    bytes.extend(rest.bytes());
    String::from_utf8(bytes).ok()
}

fn code(rest: &mut &str, digit_count: usize, radix: u32) -> Option<u32> {
    let (digits, after) = rest.split_at_checked(digit_count)?;
    *rest = after;
    digits.chars().try_fold(0, |code, digit| Some(code * radix + digit.to_digit(radix)?))
}

fn skip(rest: &mut &str, prefix: &str) -> bool {
    let Some(after) = rest.strip_prefix(prefix) else { return false };
    *rest = after;
    true
}

fn take_while<'a>(rest: &mut &'a str, belongs: impl Fn(char) -> bool) -> &'a str {
    let (taken, after) = rest.split_at(rest.find(|one| !belongs(one)).unwrap_or(rest.len()));
    *rest = after;
    taken
}

fn starts_with_letter(text: &str) -> bool {
    text.starts_with(|one: char| one.is_ascii_alphabetic())
}

fn unexpected(rest: &str) -> String {
    let start = format!("{rest:.20}");
    format!(r#"unexpected {start:?}; a condition looks like Meta["a-b"] == "c-d""#)
}
