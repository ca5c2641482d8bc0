//! Converts the bytes of a text file to a string. It handles the encodings, byte order marks and line endings that editors and shells
//! write.

/// The text of a file or of standard input, with `\n` at the end of lines.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    decode_verbatim(bytes).map(|text| unix_lines(&text))
}

/// Like [`decode`], but keeps carriage returns. UTF-16 and UTF-32 are recognized by their byte order mark, or by the zero bytes of the
/// first character.
pub fn decode_verbatim(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [1..=0xff, 0, 0, 0, ..] => utf32(bytes, u32::from_le_bytes),
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, 1..=0xff, ..] => utf32(bytes, u32::from_be_bytes),
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => utf16(bytes, u16::from_be_bytes),
        _ => std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
            error_after(&String::from_utf8_lossy(&bytes[..error.valid_up_to()]), "is not valid UTF-8")
        }),
    }?;
    match text.split_once('\0') {
        // PowerShell's `>>` appends UTF-16 to any file.
        Some((before, _)) => Err(error_after(before, "contains a zero byte")),
        None => Ok(text.trim_start_matches('\u{feff}').to_owned()),
    }
}

/// Ends all lines with `\n`.
pub fn unix_lines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (units, rest) = bytes.as_chunks();
    collect(char::decode_utf16(units.iter().copied().map(unit)).map(Result::ok), rest, "is not valid UTF-16")
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Result<String, String> {
    let (units, rest) = bytes.as_chunks();
    collect(units.iter().copied().map(unit).map(char::from_u32), rest, "is not valid UTF-32")
}

/// Fails if a character is invalid, or if bytes are left over.
fn collect(chars: impl Iterator<Item = Option<char>>, rest: &[u8], why: &str) -> Result<String, String> {
    let mut text = String::new();
    for one in chars {
        text.push(one.ok_or_else(|| error_after(&text, why))?);
    }
    if rest.is_empty() { Ok(text) } else { Err(error_after(&text, why)) }
}

fn error_after(valid: &str, why: &str) -> String {
    format!("line {} {why}; save the file as UTF-8", 1 + unix_lines(valid).matches('\n').count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_in_the_encodings_that_editors_save() {
        let plain = "name: é\nx: 1\n";
        let windows = plain.replace('\n', "\r\n");
        let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(bytes).collect()
        };
        for bytes in [
            plain.as_bytes().to_vec(),
            windows.clone().into_bytes(),
            format!("\u{feff}{windows}").into_bytes(),
            utf16(&format!("\u{feff}{windows}"), u16::to_le_bytes),
            utf16(&format!("\u{feff}{plain}"), u16::to_be_bytes),
            utf16(plain, u16::to_le_bytes),
            utf16(plain, u16::to_be_bytes),
            format!("\u{feff}{windows}").chars().flat_map(|one| u32::from(one).to_le_bytes()).collect(),
            plain.chars().flat_map(|one| u32::from(one).to_be_bytes()).collect(),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(plain), "{bytes:?}");
        }
        assert_eq!(decode(b""), Ok(String::new()));
        let error = decode(b"a: 1\nname: \xe9\n").expect_err("Latin-1");
        assert!(error.contains("line 2") && error.contains("UTF-8"), "{error}");
        assert!(decode(b"\xff\xfe\x00\xd8").expect_err("half a character").contains("UTF-16"));
        assert!(decode(b"a\0\n\0b").expect_err("an odd length").starts_with("line 2 is not valid UTF-16"));
        assert!(
            decode(b"a=1\nb\0=\0").expect_err("two encodings").starts_with("line 2 contains a zero byte")
        );
    }
}
