//! Parses single values, lists and booleans from flags and environment variables. It tolerates the quotes and spaces of pasted text.

/// White space, and characters without a width, which come with text that was copied from a web page or a document.
pub fn is_blank(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

/// A value without the blanks and the pair of quotes around it. `docker --env-file` passes on quotes and carriage returns.
pub fn value(text: &str) -> &str {
    const QUOTES: [(char, &str); 6] =
        [('"', "\""), ('\'', "'"), ('“', "”"), ('„', "“”"), ('‘', "’"), ('«', "»")];
    let text = text.trim_matches(is_blank);
    let inside = QUOTES.iter().find_map(|(open, close)| {
        let inside = text.strip_prefix(*open)?;
        let inside = inside.strip_suffix(|last: char| close.contains(last))?;
        // `"a","b"` is a list.
        (!inside.contains(|one: char| one == *open || close.contains(one))).then_some(inside)
    });
    inside.map_or(text, |inside| inside.trim_matches(is_blank))
}

/// The items of a list. They are separated by commas, semicolons or blanks; separators without an item between them count as one.
/// The path of a socket (`unix:`) may have blanks in it.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    let parts = value(text).split([',', ';']).map(value);
    let items = parts.flat_map(|part| {
        let is_path = part.starts_with("unix:");
        part.split(move |character| !is_path && is_blank(character))
    });
    items.map(value).filter(|item| !item.is_empty())
}

/// The same for paths, which may have blanks and semicolons in them.
pub fn paths(text: &str) -> impl Iterator<Item = &str> {
    value(text).split(',').map(value).filter(|item| !item.is_empty())
}

/// A switch, as Go or YAML write it.
pub fn switch(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" | "yes" | "on" => Some(true),
        "0" | "f" | "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_lose_blanks_and_quotes_around_them() {
        for text in ["n1", " n1\r", "\"n1\"", "'n1'", "“n1”", "\u{a0}n1\u{200b}", "\" n1 \"", "„n1“"]
        {
            assert_eq!(value(text), "n1", "{text:?}");
        }
        for text in ["", "\"", "a\"b", "{\"a\": \"b\"}", "\"a"] {
            assert_eq!(value(text), text);
        }
    }

    #[test]
    fn lists_take_any_separator() {
        for text in
            ["a,b", "a, b,", "a;b", "a b", " a ,\u{a0}b ", "\"a\",\"b\"", "\"a,b\"", ",a,,b", "a\nb\n"]
        {
            assert_eq!(list(text).collect::<Vec<_>>(), ["a", "b"], "{text:?}");
        }
        assert_eq!(list(" ,; ").count(), 0);
        let urls = ["unix:///run/my app/tenure.sock", "http://a:1", "http://b:1"];
        assert_eq!(list("unix:///run/my app/tenure.sock, http://a:1 http://b:1").collect::<Vec<_>>(), urls);
        assert_eq!(paths("/a b/x.log, stderr,").collect::<Vec<_>>(), ["/a b/x.log", "stderr"]);
    }
}
