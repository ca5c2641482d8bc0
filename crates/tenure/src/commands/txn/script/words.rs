//! Splits the lines of a transaction into words, by etcdctl's rules. They are not a shell's: a quote is special only at the start of a
//! word, so `{"port":80}` and `it's` stay as they are.

const NOT_CLOSED: &str = "a quote is not closed";

/// Splits a line into words. Only ASCII white space separates them.
pub fn split(line: &str) -> Result<Vec<Vec<u8>>, String> {
    let mut words = Vec::new();
    let mut takes_options = true;
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let (plain, after_plain) =
            rest.split_at(rest.find(|one: char| one.is_ascii_whitespace()).unwrap_or(rest.len()));
        // The value of an option may have quotes too: `--lease="7"`.
        let equals = if takes_options && plain.starts_with("--") { plain.find('=') } else { None };
        let (option, value) = rest.split_at(equals.map_or(0, |at| at + 1));
        let (word, after) = if value.starts_with(['"', '\'']) {
            let (value, after) = unquote(value)?;
            ([option.as_bytes(), &value].concat(), after)
        } else {
            (plain.into(), after_plain)
        };
        takes_options &= word != b"--";
        words.push(word);
        rest = after.trim_ascii_start();
    }
    Ok(words)
}

/// Reads the operand of a comparison: a quoted text, or everything up to `end`. Also returns the rest.
pub fn operand(text: &str, end: Option<char>) -> Result<(Vec<u8>, &str), String> {
    if text.starts_with(['"', '\'', '`']) {
        return unquote(text);
    }
    let (plain, rest) = text.split_at(end.and_then(|end| text.find(end)).unwrap_or(text.len()));
    match plain.trim() {
        "" => Err("a key or value is missing".into()),
        plain => Ok((plain.into(), rest)),
    }
}

/// Reads a text that starts with a quote, and also returns the rest. Only double quotes have escapes.
fn unquote(text: &str) -> Result<(Vec<u8>, &str), String> {
    let (quote, mut rest) = text.split_at(1);
    if quote != "\"" {
        let (inside, rest) = rest.split_once(quote).ok_or(NOT_CLOSED)?;
        return Ok((inside.into(), rest));
    }
    let mut bytes = Vec::new();
    loop {
        let (plain, special) = rest.split_at(rest.find(['"', '\\']).ok_or(NOT_CLOSED)?);
        bytes.extend(plain.as_bytes());
        if let Some(after) = special.strip_prefix('"') {
            return Ok((bytes, after));
        }
        rest = unescape(&special[1..], &mut bytes)?;
    }
}

/// Reads what follows a backslash, and returns the rest. The escapes are those of Go, plus `\0` and `\'`.
fn unescape<'a>(text: &'a str, bytes: &mut Vec<u8>) -> Result<&'a str, String> {
    let letter = text.chars().next().ok_or(NOT_CLOSED)?;
    let rest = &text[letter.len_utf8()..];
    let byte = |(number, rest): (u32, &'a str)| Some((u8::try_from(number).ok()?, rest));
    let (byte, rest) = match letter {
        'a' => (0x07, rest),
        'b' => (0x08, rest),
        'f' => (0x0c, rest),
        'n' => (b'\n', rest),
        'r' => (b'\r', rest),
        't' => (b'\t', rest),
        'v' => (0x0b, rest),
        '\\' | '"' | '\'' => (letter as u8, rest),
        'x' => number(rest, 2, 16).and_then(byte).ok_or("\\x needs two hex digits")?,
        '0' => number(text, 3, 8).and_then(byte).unwrap_or((0, rest)),
        '1'..='7' => number(text, 3, 8).and_then(byte).ok_or("octal escapes go from \\000 to \\377")?,
        'u' | 'U' => {
            let len = if letter == 'u' { 4 } else { 8 };
            let (one, rest) = number(rest, len, 16)
                .and_then(|(code, rest)| Some((char::from_u32(code)?, rest)))
                .ok_or_else(|| format!("\\{letter} needs the {len} hex digits of a character"))?;
            bytes.extend(one.encode_utf8(&mut [0; 4]).as_bytes());
            return Ok(rest);
        }
        other => return Err(format!("unknown escape \\{other}; write \\\\ for a backslash")),
    };
    bytes.push(byte);
    Ok(rest)
}

/// Reads exactly `len` digits, and also returns the rest.
fn number(text: &str, len: usize, radix: u32) -> Option<(u32, &str)> {
    let (digits, rest) = text.split_at_checked(len)?;
    let number = digits.chars().try_fold(0, |number, digit| Some(number * radix + digit.to_digit(radix)?));
    Some((number?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_have_the_bytes_that_etcdctl_sends() {
        let cases: [(&str, &[u8]); 9] = [
            (r#"{"port":80}"#, br#"{"port":80}"#),
            ("it's", b"it's"),
            (r"C:\new", br"C:\new"),
            ("`a`", b"`a`"),
            ("東\u{3000}京\u{a0}!", "東\u{3000}京\u{a0}!".as_bytes()),
            (r#"'a "b" \n'"#, br#"a "b" \n"#),
            (r#""""#, b""),
            (r#""\a\b\f\n\r\t\v\\\" \011\377\xff""#, b"\x07\x08\x0c\n\r\t\x0b\\\" \t\xff\xff"),
            (r#""caf\u00e9 \U0001F980""#, "café 🦀".as_bytes()),
        ];
        for (word, bytes) in cases {
            assert_eq!(split(&format!(" k\t{word} ")), Ok(vec![b"k".to_vec(), bytes.to_vec()]), "{word}");
        }
        assert_eq!(split(r#""k"v"#), split("k v"));
    }

    #[test]
    fn some_spellings_that_etcdctl_refuses_are_accepted() {
        assert_eq!(split(r#""\0\'""#), Ok(vec![b"\0'".to_vec()]));
        assert_eq!(split(r#"--lease="7" -- --a="b""#), split(r#"--lease=7 -- '--a="b"'"#));
    }

    #[test]
    fn wrong_escapes_are_refused() {
        for escape in ["q", "x+1", "xé", "400", "18", "ud83e", "Uffffffff", "u12", ""] {
            assert!(split(&format!("\"\\{escape}\"")).is_err(), "{escape}");
        }
    }
}
