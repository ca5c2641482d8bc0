//! Converts the bytes of a text file to a string. It handles the encodings, byte order marks and line endings that editors and shells
//! write.

/// The text of a file or of standard input, with `\n` at the end of lines.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    decode_verbatim(bytes).map(|text| unix_lines(&text))
}

/// Like [`decode`], but keeps carriage returns. The bytes are UTF-8, or UTF-16 with a byte order mark.
pub fn decode_verbatim(bytes: &[u8]) -> Result<String, String> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed {
        let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        return Err(error_after(valid, &format!("is not valid {}", encoding.name())));
    }
    match text.split_once('\0') {
        // Zero bytes are valid UTF-8, but in a text they come from another encoding. PowerShell's `>>` appends UTF-16 to any file.
        Some((before, _)) => Err(error_after(before, "contains a zero byte")),
        None => Ok(text.trim_start_matches('\u{feff}').to_owned()),
    }
}

/// Ends all lines with `\n`.
pub fn unix_lines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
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
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(plain), "{bytes:?}");
        }
        assert_eq!(decode(b""), Ok(String::new()));
        let error = decode(b"a: 1\nname: \xe9\n").expect_err("Latin-1");
        assert!(error.contains("line 2") && error.contains("UTF-8"), "{error}");
        assert!(decode(b"\xff\xfe\x00\xd8").expect_err("half a character").contains("UTF-16"));
        let utf32 = format!("\u{feff}{plain}").chars().flat_map(|one| u32::from(one).to_le_bytes()).collect();
        for bytes in [utf16("a: 1", u16::to_le_bytes), utf16(plain, u16::to_be_bytes), utf32] {
            assert!(decode(&bytes).expect_err("another encoding").ends_with("save the file as UTF-8"));
        }
        assert!(
            decode(b"a=1\nb\0=\0").expect_err("two encodings").starts_with("line 2 contains a zero byte")
        );
    }
}
