//! Writes YAML that means the same in versions 1.1 and 1.2. Libraries for 1.2 write the strings `no` and `12:30` without quotes, and
//! PyYAML then reads `false` and 750.

use serde::Serialize;

use crate::{
    is_blank, json,
    node::{Content, Node},
};

/// Readers look only 1024 characters ahead for the colon after a name. Longer names need a `?`.
const SIMPLE_KEY_BYTES_MAX: usize = 1000;

/// One document with what JSON would show, in the same order.
pub fn write(value: &impl Serialize) -> serde_json::Result<String> {
    let mut out = String::new();
    write_node(&mut out, &json::read_valid(&serde_json::to_string(value)?)?, 0);
    Ok(out)
}

/// Continues the current line, indents further lines, and ends the last one.
fn write_node(out: &mut String, node: &Node, indent: usize) {
    let begin_line = |out: &mut String, indent| {
        if out.ends_with('\n') {
            out.extend(std::iter::repeat_n(' ', indent));
        }
    };
    match &node.content {
        Content::List(values) if values.is_empty() => out.push_str("[]\n"),
        Content::Map(pairs) if pairs.is_empty() => out.push_str("{}\n"),
        Content::List(values) => {
            for value in values.iter() {
                begin_line(out, indent);
                out.push_str("- ");
                write_node(out, value, indent + 2);
            }
        }
        Content::Map(pairs) => {
            for (key, value) in pairs.iter() {
                begin_line(out, indent);
                let name = string(key.text().expect("names in JSON are strings"));
                if name.len() > SIMPLE_KEY_BYTES_MAX {
                    out.extend(["? ", &name, "\n"]);
                    begin_line(out, indent);
                } else {
                    out.push_str(&name);
                }
                let (colon, indent) = match &value.content {
                    Content::List(values) if !values.is_empty() => (":\n", indent),
                    Content::Map(pairs) if !pairs.is_empty() => (":\n", indent + 2),
                    _ => (": ", indent + 2),
                };
                out.push_str(colon);
                write_node(out, value, indent);
            }
        }
        Content::Text(text) if fits_block(text) => {
            out.push_str(if text.ends_with('\n') { "|\n" } else { "|-\n" });
            for line in text.lines() {
                begin_line(out, if line.is_empty() { 0 } else { indent.max(2) });
                out.extend([line, "\n"]);
            }
        }
        Content::Text(text) => out.extend([&string(text), "\n"]),
        Content::Plain(text) if node.is_number() => out.extend([&format_number(text), "\n"]),
        Content::Plain(text) => out.extend([text, "\n"]),
    }
}

/// Converts a number from JSON. In YAML 1.1, one with an exponent needs a point and a sign: `1.0e+20`.
pub fn format_number(json: &str) -> String {
    let Some((digits, exponent)) = json.split_once('e') else { return json.to_owned() };
    let point = if digits.contains('.') { "" } else { ".0" };
    let sign = if exponent.starts_with(['+', '-']) { "" } else { "+" };
    format!("{digits}{point}e{sign}{exponent}")
}

fn fits_block(text: &str) -> bool {
    text.contains('\n')
        && !text.starts_with([' ', '\n'])
        && !text.ends_with("\n\n")
        && text.split('\n').all(|line| !line.ends_with(' ') && !line.contains(needs_escape))
}

/// A string on one line.
fn string(text: &str) -> String {
    if text.contains(needs_escape) {
        let escape = |one: char| match one {
            '"' | '\\' | '\n' | '\r' | '\t' => one.escape_default().to_string(),
            _ if needs_escape(one) => format!("\\u{:04X}", u32::from(one)),
            _ => one.to_string(),
        };
        format!("\"{}\"", text.chars().map(escape).collect::<String>())
    } else if has_syntax(text) || has_other_type(text) {
        format!("'{}'", text.replace('\'', "''"))
    } else {
        text.to_owned()
    }
}

fn needs_escape(one: char) -> bool {
    one.is_control() || matches!(one, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

fn has_syntax(text: &str) -> bool {
    text.starts_with(|first| is_blank(first) || "?:,[]{}#&*!|>'\"%@`".contains(first))
        || ["- ", "---", "..."].iter().any(|start| text.starts_with(start))
        || text.ends_with([' ', ':'])
        || text.contains(": ")
        || text.contains(" #")
        || text == "-"
}

/// Whether some reader may take it for something else than a string.
fn has_other_type(text: &str) -> bool {
    const WORDS: [&str; 13] =
        ["", "~", "null", "true", "false", "y", "n", "yes", "no", "on", "off", "=", "<<"];
    let text = text.to_ascii_lowercase();
    let number = text.strip_prefix(['+', '-']).unwrap_or(&text).replace(['_', ','], "");
    let has_digits = |text: &str, radix| text.chars().all(|one| one.is_digit(radix));
    let has_radix = |prefix, radix| {
        number.strip_prefix(prefix).is_some_and(|rest| has_digits(rest.trim_start_matches(['+', '-']), radix))
    };
    // Also `12:30`, which is a number in base 60.
    let is_decimal = number.split(':').rev().skip(1).all(|part| has_digits(part, 10))
        && number.rsplit(':').next().is_some_and(|last| last.parse::<f64>().is_ok());
    let is_date = matches!(text.splitn(3, '-').collect::<Vec<_>>()[..], [year, month, _] if year.len() == 4 && has_digits(year, 10) && has_digits(month, 10));
    WORDS.contains(&text.as_str())
        || [".", ".inf", ".nan"].contains(&number.as_str())
        || has_radix("0x", 16)
        || has_radix("0o", 8)
        || has_radix("0b", 2)
        || is_decimal
        || is_date
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_strings_that_could_be_misread_have_quotes() {
        for text in [
            "no",
            "On",
            "y",
            "~",
            "1_000",
            "12:30",
            "0644",
            "0x1f",
            "4821e17",
            "2026-12-25",
            "=",
            "<<",
            "a: b",
        ] {
            assert_eq!(write(&text).unwrap(), format!("'{text}'\n"));
        }
        for text in ["10s", "3.7.3", "127.0.0.1:2379", "694d77aa9e38260f", "/a/b", "-Xmx1g", "it's", "日本"]
        {
            assert_eq!(write(&text).unwrap(), format!("{text}\n"));
        }
    }

    #[test]
    fn the_layout_is_that_of_libyaml() {
        let value = json!({"a": [{"b": "x\n\ny", "c": []}, [1e20, null]], "d": {"e": "\t", "f": {}}});
        let expected =
            "a:\n- b: |-\n    x\n\n    y\n  c: []\n- - 1.0e+20\n  - null\nd:\n  e: \"\\t\"\n  f: {}\n";
        assert_eq!(write(&value).unwrap(), expected);
    }
}
