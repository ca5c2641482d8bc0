//! Reads and writes environment files (`NAME=value`) for shells, systemd and dotenv libraries. These programs differ in details, so an
//! ambiguous line is refused. References to other variables are not expanded.
//!
//! The functions that read take the rest of the file, and remove from it what they have read.

use tenure_text::TextError;
use tenure_text::{is_blank, unix_lines};

use super::flat::is_variable;
use crate::config::document::Document;

const UNCLOSED: &str = "the closing quote is missing";
const BACKSLASH: &str = "programs read this backslash differently; put the value in single quotes";

pub fn read(text: &str) -> Result<Document, TextError> {
    let mut items = Vec::new();
    let mut rest = text;
    let mut lines_end_with_cr = false;
    while !rest.is_empty() {
        let start = text.len() - rest.len();
        let with_line = |why| TextError::at(1 + unix_lines(&text[..start]).matches('\n').count(), why);
        let mut found = assignment(&mut rest).map_err(with_line)?;
        // A carriage return in quotes is part of the value, unless the editor ends all lines with one.
        let lines = &text[start..text.len() - rest.len()];
        if lines.ends_with(['\r', '\n']) {
            lines_end_with_cr = lines.trim_end_matches('\n').ends_with('\r');
        }
        if lines_end_with_cr {
            found = assignment(&mut unix_lines(lines).as_str()).map_err(with_line)?;
        }
        items.extend(found.map(|(name, value)| (name, value.into())));
    }
    Ok(Document::of_pairs(items))
}

/// `None` for a comment or an empty line.
fn assignment(rest: &mut &str) -> Result<Option<(String, String)>, String> {
    let start = *rest;
    let line = take_line(rest);
    if is_comment(line) {
        return Ok(None);
    }
    // The errors do not repeat the line, which may be a part of a secret.
    let (left, right) = line.split_once('=').ok_or("there is no `=`")?;
    let words: Vec<_> = left.split(is_blank).filter(|word| !word.is_empty()).collect();
    let name = match words[..] {
        // Bash prints the last form. `+=`, `?=` and `:=` are operators of shells and make.
        [name] | ["export", name] | ["declare", "-x" | "-rx" | "--", name]
            if !name.contains(['"', '\'']) && !name.ends_with(['+', '?', ':']) =>
        {
            name
        }
        _ => return Err("the text before `=` is not a name".to_owned()),
    };
    *rest = &start[left.len() + 1..];
    let is_for_shell = words.len() > 1;
    let value = if ["\"", "'", "$'"].iter().any(|quote| right.trim_start_matches(is_blank).starts_with(quote))
    {
        *rest = rest.trim_start_matches(is_blank);
        quoted(rest)
    } else {
        unquoted(rest).and_then(|value| check_unquoted(&value, is_for_shell).map(|()| value))
    };
    Ok(Some((name.to_owned(), value.map_err(|why| format!("{name}: {why}"))?)))
}

/// Refuses a value that a shell reads differently, if the line was written for one.
fn check_unquoted(value: &str, is_for_shell: bool) -> Result<(), &'static str> {
    let has_second_command =
        value.split(';').skip(1).any(|command| command.trim_start().starts_with("export "));
    if has_second_command || is_for_shell && value.split_whitespace().skip(1).any(is_assignment) {
        return Err("write one variable per line, or put the value in quotes");
    }
    if is_for_shell && value.contains([';', '\\', '"', '\'']) {
        return Err("shells and other programs read this value differently; put all of it in quotes");
    }
    Ok(())
}

/// Whether a line is a comment or empty. systemd has comments with `;`.
fn is_comment(line: &str) -> bool {
    matches!(line.trim_start_matches(is_blank).chars().next(), None | Some('#' | ';'))
}

fn is_assignment(text: &str) -> bool {
    text.trim_start_matches("export ").split_once('=').is_some_and(|(name, _)| is_variable(name.trim_end()))
}

/// Quotes and backslashes are part of the value, as in JSON or a Windows path.
fn unquoted(rest: &mut &str) -> Result<String, &'static str> {
    let mut value = String::new();
    loop {
        let line = take_line(rest);
        // `#` begins a comment only after a space, because values such as #ff0000 contain it.
        let comment = line.match_indices('#').find(|(at, _)| line[..*at].ends_with([' ', '\t']));
        value += comment.map_or(line, |(at, _)| &line[..at]);
        if comment.is_some_and(|(at, _)| line[at..].contains('"')) && value.matches('"').count() % 2 == 1 {
            return Err("`#` may begin a comment or be part of the value; put the value in single quotes");
        }
        let next = take_line(&mut { *rest });
        let backslash_count = line.bytes().rev().take_while(|byte| *byte == b'\\').count();
        if comment.is_some() || backslash_count.is_multiple_of(2) {
            break;
        }
        if is_comment(next) || is_assignment(next) {
            return Err(
                "the backslash may continue the line or be part of the value; put the value in quotes",
            );
        }
        value.pop();
    }
    if value.split('\\').skip(1).any(|after| after.starts_with([' ', '"', '\'', '$', '`', '#', '&'])) {
        return Err(BACKSLASH);
    }
    Ok(value.trim().to_owned())
}

/// The value can have several lines, and several parts, as in `'it'\''s'` or `"$HOME"/bin`.
fn quoted(rest: &mut &str) -> Result<String, &'static str> {
    let mut value = String::new();
    let mut has_bare_text = false;
    let mut previous = None;
    while let Some(one) = take_if(rest, |one| !is_blank(one)) {
        match one {
            // A shell would drop the inner quotes of `"{"a":""}"`.
            '"' | '\'' if has_bare_text || previous == Some(one) => {
                return Err(
                    "there are quotes inside of quotes; enclose the value in the other kind of quotes",
                );
            }
            '"' => value += &double_quoted(rest)?,
            '\'' => {
                let (part, after) = rest.split_once('\'').ok_or(UNCLOSED)?;
                value += part;
                *rest = after;
            }
            '$' if take_if(rest, |next| next == '\'').is_some() => value += &dollar_quoted(rest)?,
            '\\' if take_line_break(rest) => {}
            '\\' => value.push(take(rest).ok_or(BACKSLASH)?),
            ';' | '#' => return Err("there is text after the closing quote"),
            _ => {
                has_bare_text = true;
                value.push(one);
            }
        }
        previous = Some(one);
    }
    match take_line(rest).trim_start_matches(is_blank).chars().next() {
        None | Some('#') => Ok(value),
        Some(_) => Err("there is text after the closing quote"),
    }
}

/// Reads a value in double quotes as a shell does, and also the `\n`, `\r` and `\t` of dotenv libraries.
fn double_quoted(rest: &mut &str) -> Result<String, &'static str> {
    let mut value = String::new();
    // In `"C:\temp"` and `"logs\app\new"`, nobody means a control character.
    let mut is_path =
        matches!(rest.as_bytes(), [b'A'..=b'Z' | b'a'..=b'z', b':', b'\\', b'n' | b'r' | b't', ..])
            || matches!(
                rest.as_bytes(),
                [b'.', b'\\', b'n' | b'r' | b't', ..] | [b'.', b'.', b'\\', b'n' | b'r' | b't', ..]
            );
    let mut has_control = false;
    loop {
        match take(rest).ok_or(UNCLOSED)? {
            '"' => return if is_path && has_control { Err(BACKSLASH) } else { Ok(value) },
            '\\' if take_line_break(rest) => {}
            '\\' => match take(rest).ok_or(UNCLOSED)? {
                escaped @ ('"' | '\\' | '$' | '`') => value.push(escaped),
                '\'' => return Err("programs read \\' differently; remove the backslash, or double it"),
                letter @ ('n' | 'r' | 't') => {
                    has_control = true;
                    value.extend(control(letter));
                }
                other => {
                    is_path = true;
                    value.extend(['\\', other]);
                }
            },
            one => value.push(one),
        }
    }
}

/// `$'a\nb'`, as Bash prints values with control characters.
fn dollar_quoted(rest: &mut &str) -> Result<String, &'static str> {
    const INVALID: &str = "an escape in $'…' is not supported, or is not UTF-8";
    let number = |rest: &mut &str, radix, digit_count_max| {
        let digits = std::iter::from_fn(|| take_if(rest, |one| one.is_digit(radix))).take(digit_count_max);
        u32::from_str_radix(&digits.collect::<String>(), radix)
            .ok()
            .filter(|number| *number != 0)
            .ok_or(INVALID)
    };
    let mut bytes = Vec::new();
    loop {
        let one = match take(rest).ok_or(UNCLOSED)? {
            '\'' => return String::from_utf8(bytes).map_err(|_| INVALID),
            '\\' => match take_if(rest, |next| !next.is_digit(8)) {
                letter @ (None | Some('x')) => {
                    let byte = if letter.is_some() { number(rest, 16, 2) } else { number(rest, 8, 3) };
                    bytes.push(u8::try_from(byte?).map_err(|_| INVALID)?);
                    continue;
                }
                Some('u') => char::from_u32(number(rest, 16, 4)?).ok_or(INVALID)?,
                Some('U') => char::from_u32(number(rest, 16, 8)?).ok_or(INVALID)?,
                Some(escaped @ ('\\' | '\'' | '"' | '?')) => escaped,
                Some(letter) => control(letter).ok_or(INVALID)?,
            },
            one => one,
        };
        bytes.extend(one.encode_utf8(&mut [0; 4]).bytes());
    }
}

fn control(letter: char) -> Option<char> {
    "\x07\x08\x1b\x1b\x0c\n\r\t\x0b".chars().nth("abeEfnrtv".find(letter)?)
}

fn take(rest: &mut &str) -> Option<char> {
    take_if(rest, |_| true)
}

fn take_if(rest: &mut &str, is_wanted: impl Fn(char) -> bool) -> Option<char> {
    let first = rest.chars().next().filter(|first| is_wanted(*first))?;
    *rest = &rest[first.len_utf8()..];
    Some(first)
}

fn take_line_break(rest: &mut &str) -> bool {
    ['\r', '\n'].map(|wanted| take_if(rest, |one| one == wanted)) != [None, None]
}

fn take_line<'a>(rest: &mut &'a str) -> &'a str {
    let line;
    (line, *rest) = rest.split_at(rest.find(['\r', '\n']).unwrap_or(rest.len()));
    take_line_break(rest);
    line
}

/// Uses only the quoting on which shells and systemd agree.
pub fn line(name: &str, value: &str) -> Result<String, &'static str> {
    if value.contains('\0') {
        return Err("a variable cannot contain a zero byte");
    }
    if value.contains(|one| matches!(one, '\u{fdd0}'..='\u{fdef}') || u32::from(one) & 0xfffe == 0xfffe) {
        return Err("systemd refuses files with Unicode noncharacters such as U+FFFF");
    }
    Ok(if value.chars().all(|one| one.is_ascii_alphanumeric() || "_./:@%+,=-".contains(one)) {
        format!("{name}={value}\n")
    } else if !value.contains('\'') {
        format!("{name}='{value}'\n")
    } else {
        let escape = |one| "\\\"$`".contains(one).then_some('\\').into_iter().chain([one]);
        format!("{name}=\"{}\"\n", value.chars().flat_map(escape).collect::<String>())
    })
}
