//! The error of a parser.

use std::{fmt, ops::Deref};

/// Why a text cannot be read. It dereferences to a sentence for the user, which names the line if that is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TextError {
    /// The first line has the number 1.
    pub line: Option<usize>,
    pub message: String,
}

impl TextError {
    pub fn at(line: usize, why: impl fmt::Display) -> TextError {
        TextError { line: Some(line), message: format!("line {line}: {why}") }
    }
}

impl fmt::Display for TextError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message.fmt(formatter)
    }
}

impl Deref for TextError {
    type Target = str;

    fn deref(&self) -> &str {
        &self.message
    }
}

impl From<String> for TextError {
    fn from(message: String) -> TextError {
        TextError { line: None, message }
    }
}

impl From<TextError> for String {
    fn from(error: TextError) -> String {
        error.message
    }
}
