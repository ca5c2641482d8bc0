//! Reads HCL 1, the syntax of Consul's files. The libraries for Rust read HCL 2, which has templates and no commas between fields.
//!
//! Repeated blocks and lists are joined into one list, and labels become nested objects.

use serde_json::{Map, Value};

type Object = Map<String, Value>;
type Result<T> = std::result::Result<T, String>;

/// Deeper files could overflow the stack.
const DEPTH_MAX: usize = 32;

/// The error is a sentence for the user.
pub(super) fn read(text: &str) -> Result<Object> {
    let text = text.replace("\r\n", "\n");
    let mut reader = Reader { rest: &text };
    reader.object(0).map_err(|why| {
        let line = text[..text.len() - reader.rest.len()].matches('\n').count() + 1;
        format!("line {line}: {why}")
    })
}

struct Reader<'a> {
    rest: &'a str,
}

impl<'a> Reader<'a> {
    /// The fields up to the closing brace. At depth 0, they end with the file.
    fn object(&mut self, depth: usize) -> Result<Object> {
        let mut object = Object::new();
        loop {
            self.skip_comments()?;
            if (depth == 0 && self.rest.is_empty()) || (depth > 0 && self.take("}")?) {
                return Ok(object);
            }
            let mut names = vec![self.name("expected the name of a field, or the end of a block")?];
            while !self.take("=")? && !self.rest.starts_with('{') {
                names.push(self.name("expected = or {")?);
            }
            let value = self.value(depth + names.len())?;
            insert(&mut object, names, value)?;
            self.take(",")?;
        }
    }

    fn name(&mut self, otherwise: &str) -> Result<String> {
        if self.take("\"")? {
            return self.text();
        }
        Some(self.word().to_owned()).filter(|word| !word.is_empty()).ok_or_else(|| otherwise.to_owned())
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        Ok(match () {
            () if depth > DEPTH_MAX => return Err(format!("more than {DEPTH_MAX} levels are nested")),
            () if self.take("{")? => self.object(depth)?.into(),
            () if self.take("[")? => self.list(depth)?.into(),
            () if self.take("\"")? => self.text()?.into(),
            () if self.take("<<")? => self.heredoc()?.into(),
            () => literal(self.word()).ok_or("expected a value; a text needs double quotes")?,
        })
    }

    fn list(&mut self, depth: usize) -> Result<Vec<Value>> {
        let mut items = Vec::new();
        while !self.take("]")? {
            items.push(self.value(depth + 1)?);
            if !self.take(",")? && !self.rest.starts_with(']') {
                return Err("expected a comma or ]".to_owned());
            }
        }
        Ok(items)
    }

    /// What follows an opening quote. `${…}` stays as it is, and can contain quotes and line breaks.
    fn text(&mut self) -> Result<String> {
        let mut bytes = Vec::new();
        let mut braces = 0;
        let mut chars = self.rest.chars();
        loop {
            let one = chars.next().filter(|one| *one != '\n' || braces > 0);
            let one = one.ok_or(if braces > 0 {
                "a text has ${ without }"
            } else {
                "a text has no closing quote"
            })?;
            match one {
                '"' if braces == 0 => break,
                '\\' if braces == 0 => {
                    let (meant, rest) =
                        escape(chars.as_str()).ok_or(r"unknown escape; write \\ for a backslash")?;
                    bytes.extend(meant);
                    chars = rest.chars();
                    continue;
                }
                '$' if braces == 0 && chars.as_str().starts_with('{') => {
                    bytes.extend(b"${");
                    (braces, _) = (1, chars.next());
                    continue;
                }
                '{' if braces > 0 => braces += 1,
                '}' if braces > 0 => braces -= 1,
                _ => {}
            }
            bytes.extend(one.encode_utf8(&mut [0; 4]).bytes());
        }
        self.rest = chars.as_str();
        String::from_utf8(bytes).map_err(|_| "a text is not UTF-8".to_owned())
    }

    /// What follows `<<`. With `<<-`, the lines lose the indentation of the last one, if they all have it.
    fn heredoc(&mut self) -> Result<String> {
        let (first, body) = self.rest.split_once('\n').unwrap_or((self.rest, ""));
        let marker = first.strip_prefix('-').unwrap_or(first);
        let all: Vec<_> = body.split_inclusive('\n').collect();
        let count = all.iter().position(|line| !marker.is_empty() && line.trim() == marker);
        let count = count.ok_or_else(|| format!("no line ends the text with {marker:?}"))?;
        self.rest = &body[all[..=count].iter().map(|line| line.len()).sum()..];
        let lines = &all[..count];
        let last = all[count];
        let indent = if first == marker { "" } else { &last[..last.len() - last.trim_start().len()] };
        let unindented: Option<String> = lines.iter().map(|line| line.strip_prefix(indent)).collect();
        Ok(unindented.unwrap_or_else(|| lines.concat()))
    }

    fn word(&mut self) -> &'a str {
        let end = self.rest.find(|one: char| !one.is_alphanumeric() && !"_-+.".contains(one));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        word
    }

    /// Consumes the token if it is the next one.
    fn take(&mut self, token: &str) -> Result<bool> {
        self.skip_comments()?;
        Ok(self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some())
    }

    fn skip_comments(&mut self) -> Result<()> {
        loop {
            self.rest = self.rest.trim_start();
            self.rest = match self.rest.strip_prefix("/*") {
                Some(comment) => comment.split_once("*/").ok_or("a comment has no end")?.1,
                None if self.rest.starts_with('#') || self.rest.starts_with("//") => {
                    self.rest.split_once('\n').map_or("", |(_, rest)| rest)
                }
                None => return Ok(()),
            };
        }
    }
}

/// Numbers are written as in Go.
fn literal(word: &str) -> Option<Value> {
    match word.as_bytes() {
        b"true" | b"false" => Some((word == "true").into()),
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&word[2..], 16).ok().map(Value::from),
        [b'0', b'0'..=b'9', ..] => u64::from_str_radix(word, 8).ok().map(Value::from),
        _ => word.parse().ok().map(Value::Number),
    }
}

/// The bytes that the text after a backslash stands for, and the rest of this text.
fn escape(text: &str) -> Option<(Vec<u8>, &str)> {
    let (start, end, radix) = match text.bytes().next()? {
        b'0'..=b'7' => (0, 3, 8),
        b'x' => (1, 3, 16),
        b'u' => (1, 5, 16),
        b'U' => (1, 9, 16),
        letter => {
            let at = br#"abfnrtv\""#.iter().position(|known| *known == letter)?;
            return Some((vec![b"\x07\x08\x0c\n\r\t\x0b\\\""[at]], &text[1..]));
        }
    };
    let number = u32::from_str_radix(text.get(start..end)?, radix).ok()?;
    let bytes =
        if end == 3 { vec![number.try_into().ok()?] } else { char::from_u32(number)?.to_string().into() };
    Some((bytes, &text[end..]))
}

/// As in Consul, a text or a number replaces an earlier one.
fn insert(mut object: &mut Object, mut names: Vec<String>, value: Value) -> Result<()> {
    let name = names.pop().expect("it has a name");
    for outer in names {
        let twice = format!("field {outer}: is set twice");
        object = object.entry(outer).or_insert(Object::new().into()).as_object_mut().ok_or(twice)?;
    }
    let items = |value| if let Value::Array(items) = value { items } else { vec![value] };
    let has_parts = |value: &Value| value.is_array() || value.is_object();
    let merged = match object.remove(&name) {
        Some(earlier) if has_parts(&earlier) || has_parts(&value) => {
            items(earlier).into_iter().chain(items(value)).collect()
        }
        _ => value,
    };
    object.insert(name, merged);
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn no_block_is_lost() {
        let text = r#"
            checks = [{id = "a"},] # one
            checks { id = "b", "ttl" = "1s" port = 1 port = 0x10 } // two
            service { /* three */
              tagged_addresses "lan" { port = 010 }
              tagged_addresses wan { on = true }
            }
        "#;
        let service = json!({"tagged_addresses": {"lan": {"port": 8}, "wan": {"on": true}}});
        let checks = json!([{"id": "a"}, {"id": "b", "ttl": "1s", "port": 16}]);
        assert_eq!(Value::Object(read(text).unwrap()), json!({"checks": checks, "service": service}));
    }

    /// The results are those of Consul 1.7.3.
    #[test]
    fn texts_have_no_templates() {
        for (given, expected) in [
            (r#""${X:-1} %{x} $${1}""#, "${X:-1} %{x} $${1}"),
            (r#""${f("a\n")} \t\u00e9\x41\101""#, "${f(\"a\\n\")} \téAA"),
            (r#""a${ {x} }b""#, "a${ {x} }b"),
            ("<<EOT\r\none ${x}\r\n two\r\nEOT", "one ${x}\n two\n"),
            ("<<-EOT\n    one\n      two\n    EOT\n", "one\n  two\n"),
        ] {
            assert_eq!(read(&format!("a = {given}")).expect(given)["a"], expected);
        }
    }

    #[test]
    fn errors_name_the_line() {
        for (text, why) in [
            ("name = a", "a text needs double quotes"),
            ("name: 1", "expected = or {"),
            ("a { b = 1", "the end of a block"),
            ("}", "the name of a field"),
            ("a = [1 2]", "expected a comma"),
            ("a = \"b\nc = \"d\"", "no closing quote"),
            ("a = \"${b\"", "${ without }"),
            (r#"a = "\d""#, "unknown escape"),
            (r#"a = "\xé""#, "unknown escape"),
            ("a = <<EOT\nb", "no line ends the text"),
            ("/* a", "a comment has no end"),
            (&format!("a = {}", "[".repeat(100_000)), "levels are nested"),
            (&format!("{}{{}}", "a ".repeat(100_000)), "levels are nested"),
        ] {
            let error = read(&format!("# one\n{text}")).expect_err(why);
            assert!(error.starts_with("line 2: ") && error.contains(why), "{error}");
        }
    }
}
