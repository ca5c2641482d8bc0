//! Quotes the names in suggested commands, so that a user can paste these into a shell.

use tenure_text::escape;

/// One argument of a command. Control characters and invalid UTF-8 need the `$'…'` of Bash and Zsh.
pub fn quoted(argument: &[u8]) -> String {
    match printable(argument) {
        Some(text) if !text.is_empty() && text.chars().all(is_literal) => text.to_owned(),
        Some(text) => format!("'{}'", text.replace('\'', r"'\''")),
        None => format!("$'{}'", argument.escape_ascii()),
    }
}

/// The bytes as text, if a terminal can show them unchanged.
pub fn printable(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| escape::line(text) == *text)
}

/// Whether a character has no special meaning in shells.
pub fn is_literal(one: char) -> bool {
    one.is_alphanumeric() || "/._-:@+,".contains(one)
}
