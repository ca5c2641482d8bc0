//! Reads files with certificates, keys and lists of revoked certificates. Errors name the flag and the file, but never show the content.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, anyhow};
use sha2::{Digest as _, Sha256};
use tenure_text::pem;

/// A file cannot be used, or does not fit the others. The cause says which.
#[derive(Debug, thiserror::Error)]
#[error("the settings for certificates or keys are invalid")]
pub struct InvalidKeys;

/// Shows whether a file has changed. Size and date do not: renewed certificates have the same size, and some tools keep the date.
#[derive(PartialEq, Eq)]
pub(crate) struct FileHash(Option<[u8; 32]>);

impl FileHash {
    pub(crate) fn of(path: &Path) -> FileHash {
        // A pipe can be read only once.
        let content = if path.is_file() { fs::read(path).ok() } else { None };
        FileHash(content.map(|content| Sha256::digest(content).into()))
    }
}

/// Reads a file with one of the functions in [`pem`].
pub(crate) fn parse<T>(
    flag: &str,
    path: &Path,
    reader: fn(&[u8]) -> Result<T, pem::Error>,
) -> anyhow::Result<T> {
    reader(&read(flag, path)?).map_err(|error| anyhow!("--{flag} {}", error.about(path.display())))
}

pub(crate) fn read(flag: &str, path: &Path) -> anyhow::Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("--{flag} {}: cannot read the file", path.display()))
}
