//! Escapes the control characters that `serde_json` leaves in strings, because terminals interpret them.

use std::io::{self, Write};

/// Escapes the control characters that JSON allows in strings, U+007F to U+009F. Each write must consist of whole characters.
pub struct Escaped<W>(pub W);

impl<W: Write> Write for Escaped<W> {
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
    fn json_has_no_control_characters() {
        let mut json = Escaped(Vec::new());
        serde_json::to_writer(&mut json, "é\u{9b}2J\u{7f}\x1b").expect("plain data");
        assert_eq!(json.0, r#""é\u009b2J\u007f\u001b""#.as_bytes());
    }
}
