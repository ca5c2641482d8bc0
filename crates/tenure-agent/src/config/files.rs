//! Imports and exports configuration sets as JSON, YAML, TOML, Java properties and environment files. An import never guesses: it
//! refuses an ambiguous file, with the line and the cause. Other programs read the same values from an exported file.

mod docker;
mod env;
mod error;
mod flat;
mod nested;
mod properties;
mod toml;
mod yaml;

use std::{path::Path, str::FromStr};

use tenure_text::{TextError, decode, decode_verbatim};

pub use self::error::{FileError, FileErrorKind};
use super::{
    document::Document,
    items::{Items, leaves},
    order::Order,
    tree,
};

/// A file format in which the items of a set can be imported and exported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileFormat {
    /// `NAME=value` for shells, systemd and dotenv libraries.
    Env,
    /// `NAME=value` for `docker run --env-file`, which has no quoting.
    Docker,
    Json,
    Yaml,
    Toml,
    /// For `java.util.Properties`.
    Properties,
}

impl FileFormat {
    /// All supported formats.
    pub const ALL: &[FileFormat] =
        &[Self::Env, Self::Docker, Self::Json, Self::Yaml, Self::Toml, Self::Properties];

    /// Detects the format from a file name, such as `shop.yml`, `.env` or `.env.local`. It never returns [`FileFormat::Docker`].
    pub fn of(path: &Path) -> Option<FileFormat> {
        let name = path.file_name()?.to_str()?.to_lowercase();
        let (stem, ending) = name.rsplit_once('.')?;
        let by_ending = ending.parse().ok().filter(|format| *format != Self::Docker);
        by_ending.or(stem.starts_with(".env").then_some(Self::Env))
    }

    /// Parses a file into items. For a YAML file with several documents, use [`read_yaml_document`].
    pub fn read(self, bytes: &[u8]) -> Result<Items, FileError> {
        Ok(self.read_ordered(bytes, None)?.items)
    }

    /// Like [`FileFormat::read`], with the order of the file. `yaml_document` is as for [`read_yaml_document`].
    pub fn read_ordered(self, bytes: &[u8], yaml_document: Option<usize>) -> Result<Document, FileError> {
        let text =
            if matches!(self, Self::Env | Self::Docker) { decode_verbatim(bytes) } else { decode(bytes) };
        let text = text.map_err(FileError::of_encoding)?;
        self.parse(&text, yaml_document).map_err(|mut why| {
            // Parsers report a syntax error in a line that looks right.
            if let Some(index) = text.lines().position(|line| line.contains('\u{a0}')) {
                why.error.message += &format!(" (line {} contains a no-break space)", index + 1);
            }
            why
        })
    }

    fn parse(self, text: &str, yaml_document: Option<usize>) -> Result<Document, FileError> {
        Ok(match self {
            _ if text.trim().is_empty() && yaml_document.is_none() => Document::default(),
            Self::Env => env::read(text)?,
            Self::Docker => docker::read(text)?,
            Self::Json => nested::document(&tenure_text::json::read(text)?, tree::json_plain)?,
            Self::Yaml => yaml::read(text, yaml_document)?,
            Self::Toml => toml::read(text)?,
            Self::Properties => properties::read(text)?,
        })
    }

    /// Returns the items as the text of a file. Fails if the format cannot express a name or a value.
    pub fn write(self, items: &Items) -> Result<String, FileError> {
        self.write_ordered(items, &Order::default())
    }

    /// Like [`FileFormat::write`], in this order.
    pub fn write_ordered(self, items: &Items, order: &Order) -> Result<String, FileError> {
        let text = match self {
            Self::Env => flat::write(items, order, flat::variable, env::line),
            Self::Docker => flat::write(items, order, flat::variable, docker::line),
            Self::Json => serde_json::to_string_pretty(&order.apply(items))
                .map(|text| text + "\n")
                .map_err(|error| error.to_string()),
            Self::Yaml => tenure_text::yaml::write(&order.apply(items)).map_err(|error| error.to_string()),
            Self::Toml => toml::write(items, order),
            Self::Properties => flat::write(items, order, flat::same_name, properties::line),
        };
        Ok(text.map_err(TextError::from)?)
    }

    /// Whether its files have no nesting, and only strings as values.
    pub fn is_flat(self) -> bool {
        matches!(self, Self::Env | Self::Docker | Self::Properties)
    }

    /// Finds the known items that the values of a flat file stand for: the variable `LOG_LEVEL` is `log.level` if there is such an item,
    /// and `workers=8` is a number if it was one. So an exported file can be imported again.
    pub fn restore(self, file: &Items, known: &Items) -> Items {
        self.restore_ordered(Document::new(file.clone(), Order::default()), known).0.items
    }

    /// Like [`FileFormat::restore`], with the order. Also returns whether items have moved, because those of one object were apart.
    pub fn restore_ordered(self, file: Document, known: &Items) -> (Document, bool) {
        match self {
            Self::Env | Self::Docker => flat::restore(&file.items, &file.order, known, flat::variable),
            Self::Properties => flat::restore(&file.items, &file.order, known, flat::same_name),
            Self::Json | Self::Yaml | Self::Toml => (file, false),
        }
    }
}

impl FromStr for FileFormat {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<FileFormat, &'static str> {
        match text.to_lowercase().as_str() {
            "env" => Ok(Self::Env),
            "docker" => Ok(Self::Docker),
            "json" => Ok(Self::Json),
            "yaml" | "yml" => Ok(Self::Yaml),
            "toml" => Ok(Self::Toml),
            "properties" => Ok(Self::Properties),
            _ => Err("use env, docker, json, yaml, toml or properties"),
        }
    }
}

/// Reads one document of a YAML file. The first has the number 1.
pub fn read_yaml_document(bytes: &[u8], number: usize) -> Result<Items, FileError> {
    Ok(FileFormat::Yaml.read_ordered(bytes, Some(number))?.items)
}

/// The items of a YAML file with numbers that are stored as strings, such as `9.90`. `document` is as for [`read_yaml_document`].
pub fn yaml_numbers_as_strings(bytes: &[u8], document: Option<usize>) -> Result<Vec<String>, FileError> {
    let text = decode(bytes).map_err(FileError::of_encoding)?;
    let stored = yaml::read(&text, document)?;
    let without = yaml::read_without_kept_numbers(&text, document)?;
    let pairs = leaves(&stored.items).into_iter().zip(leaves(&without.items));
    Ok(pairs.filter(|(stored, without)| stored != without).map(|((path, _), _)| path.join(".")).collect())
}

/// [`FileFormat::restore`] for variables.
pub fn as_items(variables: &Items, known: &Items) -> Items {
    FileFormat::Env.restore(variables, known)
}

/// A subset of [`FileFormat`], which new code should use instead. Programs may match on all variants of this enum, so it cannot grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Env,
    Json,
    Yaml,
}

impl Format {
    /// Detects the format from a file name; see [`FileFormat::of`].
    pub fn of(path: &Path) -> Option<Format> {
        FileFormat::of(path).and_then(Format::same_as)
    }

    /// Parses a file into items; see [`FileFormat::read`].
    pub fn read(self, bytes: &[u8]) -> Result<Items, FileError> {
        FileFormat::from(self).read(bytes)
    }

    /// Returns the items as the text of a file; see [`FileFormat::write`].
    pub fn write(self, items: &Items) -> Result<String, FileError> {
        FileFormat::from(self).write(items)
    }

    fn same_as(other: FileFormat) -> Option<Format> {
        [Format::Env, Format::Json, Format::Yaml]
            .into_iter()
            .find(|format| FileFormat::from(*format) == other)
    }
}

impl From<Format> for FileFormat {
    fn from(format: Format) -> FileFormat {
        match format {
            Format::Env => FileFormat::Env,
            Format::Json => FileFormat::Json,
            Format::Yaml => FileFormat::Yaml,
        }
    }
}

impl FromStr for Format {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Format, &'static str> {
        text.parse().ok().and_then(Format::same_as).ok_or("use env, json or yaml")
    }
}

#[cfg(test)]
mod tests;
