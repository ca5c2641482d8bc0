//! Reads certificates and keys in PEM format, from a file or from memory. Errors never quote the content, which may be a private key.

use std::{fmt, fs, path::PathBuf, sync::Arc};

use tenure_text::pem;

use super::reason;

/// Certificates or a key in PEM format: a file, or its content.
#[derive(Clone)]
pub struct Pem {
    source: Source,
    setting: Option<Arc<str>>,
}

#[derive(Clone)]
enum Source {
    File(PathBuf),
    Text(Arc<[u8]>),
}

impl Pem {
    /// A file, which is read again for each new connection.
    pub fn file(path: impl Into<PathBuf>) -> Pem {
        Pem { source: Source::File(path.into()), setting: None }
    }

    /// PEM data that is already in memory. Errors in it are reported when it is used.
    pub fn text(text: impl AsRef<[u8]>) -> Pem {
        Pem { source: Source::Text(text.as_ref().into()), setting: None }
    }

    /// The flag or variable of your program that errors about this file start with, such as `--cacert`.
    #[must_use]
    pub fn set_by(self, setting: &str) -> Pem {
        Pem { setting: Some(setting.into()), ..self }
    }

    /// Reads it with one of the functions in [`pem`].
    pub(super) fn parse<T>(&self, reader: fn(&[u8]) -> Result<T, pem::Error>) -> Result<T, String> {
        let unreadable = |error| self.error(format!("cannot read {self}: {}", reason(&error)));
        let parsed = match &self.source {
            Source::File(path) => reader(&fs::read(path).map_err(unreadable)?),
            Source::Text(text) => reader(text),
        };
        parsed.map_err(|error| self.error(error.about(self)))
    }

    pub(super) fn error(&self, why: String) -> String {
        match &self.setting {
            Some(setting) => format!("{setting}: {why}"),
            None => why,
        }
    }
}

impl fmt::Display for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            Source::File(path) => write!(f, "{}", path.display()),
            Source::Text(_) => f.write_str("the given text"),
        }
    }
}

/// Without the content, which may be a key.
impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pem({self})")
    }
}
