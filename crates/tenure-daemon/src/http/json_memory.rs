//! Estimates the memory that JSON needs once it is parsed, without parsing it. Five bytes, `{"":}`, can take over a hundred times as much.

/// A value in its list or object, with the reserve of a growing list and the parser's copy.
const VALUE_BYTES: usize = 256;

/// An object with any content allocates room for 11 names and values.
const OBJECT_BYTES: usize = 640;

/// Without the content of strings, which does not grow. For invalid JSON, it covers the part before the error.
pub(crate) fn parsed_bytes(json: &str) -> usize {
    let mut total = 0;
    let mut previous = b' ';
    let mut rest = json.bytes();
    while let Some(byte) = rest.find(|byte| !byte.is_ascii_whitespace()) {
        total += match (previous, byte) {
            (b'[', b']') | (b'{', b'}') => 0,
            (b'{', _) => OBJECT_BYTES + VALUE_BYTES,
            (b'[' | b',', _) => VALUE_BYTES,
            _ => 0,
        };
        if byte == b'"' {
            while rest.find(|byte| matches!(byte, b'"' | b'\\')) == Some(b'\\') {
                rest.next();
            }
        }
        previous = byte;
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_and_objects_with_content_count() {
        for (json, values, objects) in [
            ("{ }", 0, 0),
            ("[[], {}, 1]", 3, 0),
            (r#"{"a": {"b": [1, 2]}, "c": 3}"#, 5, 2),
            (r#"["[{,\",", "\\", "{"]"#, 3, 0),
        ] {
            assert_eq!(parsed_bytes(json), values * VALUE_BYTES + objects * OBJECT_BYTES, "{json}");
        }
    }
}
