//! The one place that escapes control characters for the terminal. Names, values and messages come from other users and programs. They
//! must not move the cursor, or pose as further lines.

use std::{
    borrow::Cow,
    fmt::Write as _,
    io::{self, Write},
};

/// For text that must stay on one line.
pub fn line(text: &str) -> Cow<'_, str> {
    escape(text, char::is_control)
}

/// For text whose line breaks and tabs are intended.
pub fn lines(text: &str) -> Cow<'_, str> {
    escape(text, |one| one.is_control() && !matches!(one, '\n' | '\t'))
}

/// For keys and values. It also escapes backslashes and invalid UTF-8, so that different bytes look different.
pub fn shown(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(&escape(chunk.valid(), |one| one.is_control() || one == '\\'));
        for byte in chunk.invalid() {
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}

fn escape(text: &str, must_escape: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&must_escape) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for one in text.chars() {
        if must_escape(one) {
            escaped.extend(one.escape_default());
        } else {
            escaped.push(one);
        }
    }
    escaped.into()
}

/// Escapes the control characters that JSON allows in strings, U+007F to U+009F. Each write must consist of whole characters.
pub struct Json<W>(pub W);

impl<W: Write> Write for Json<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = str::from_utf8(bytes).map_err(io::Error::other)?;
        let mut done = 0;
        for (at, control) in text.char_indices().filter(|(_, one)| matches!(one, '\u{7f}'..='\u{9f}')) {
            write!(self.0, "{}\\u{:04x}", &text[done..at], u32::from(control))?;
            done = at + control.len_utf8();
        }
        self.0.write_all(&bytes[done..])?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_values_are_unambiguous() {
        assert_eq!(shown("schlüssel/1".as_bytes()), "schlüssel/1");
        assert_eq!(shown(b"a\nb\x1b[2J"), "a\\nb\\u{1b}[2J");
        assert_eq!(shown(b"\\ \xff\x00"), "\\\\ \\xff\\u{0}");
    }

    #[test]
    fn nothing_is_escaped_twice() {
        assert_eq!(line(&shown(b"a\n\\")), "a\\n\\\\");
        assert_eq!(lines(&line("a\n\u{9b}")), "a\\n\\u{9b}");
    }

    #[test]
    fn messages_keep_their_lines() {
        assert_eq!(lines("a\n\tb\r\x07"), "a\n\tb\\r\\u{7}");
    }

    #[test]
    fn json_has_no_control_characters() {
        let mut json = Json(Vec::new());
        serde_json::to_writer(&mut json, "é\u{9b}2J\u{7f}\x1b").expect("plain data");
        assert_eq!(json.0, r#""é\u009b2J\u007f\u001b""#.as_bytes());
    }
}
