//! The error of an import or export.

use tenure_text::TextError;

/// Why a file cannot be read or written.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{error}")]
pub struct FileError {
    pub(super) kind: FileErrorKind,
    pub(super) error: TextError,
}

/// What a [`FileError`] is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileErrorKind {
    /// The bytes are no text in a supported encoding.
    Encoding,
    /// A YAML file has several documents, and none was chosen.
    SeveralDocuments,
    /// The text is invalid, or the format cannot express an item.
    Content,
}

impl FileError {
    pub(super) fn of_encoding(why: String) -> FileError {
        FileError { kind: FileErrorKind::Encoding, error: why.into() }
    }

    /// What the error is about.
    pub fn kind(&self) -> FileErrorKind {
        self.kind
    }

    /// The line whose content is wrong, counted from 1.
    pub fn line(&self) -> Option<usize> {
        self.error.line
    }
}

impl From<TextError> for FileError {
    fn from(error: TextError) -> FileError {
        FileError { kind: FileErrorKind::Content, error }
    }
}
