//! `tenure config import`: publishes the settings from a file or standard input as a new version of a configuration set.

use std::{cell::Cell, fs, path::Path};

use anyhow::{Context, Result};
use tenure_agent::config::{
    ConfigError, ConfigSet, EXTENDS,
    files::{FileFormat, read_yaml_document, yaml_numbers_as_strings},
    items::{self, Change, Items, diff},
};
use tenure_client::Client;

use super::{author, file_format, names, print_diff, published};
use crate::{
    cli,
    exit::Failure,
    input,
    print::{self, Out, shown},
};

/// More names would hide the other lines. `config diff` shows all.
const NAME_COUNT_MAX: usize = 20;

pub async fn import(client: &Client, args: cli::ConfigImport, out: &mut Out) -> Result<()> {
    let cli::ConfigImport { set, file, format, document, merge, dry_run, by } = args;
    let set = ConfigSet::new(client, set)?;
    let file = file.filter(|file| file != Path::new("-"));
    let imported = read(&set, file.as_deref(), format, document).await?;
    if dry_run {
        return preview(&set, &imported, merge, out).await;
    }
    // After a conflict, the changes of the last attempt count.
    let published_changes = Cell::default();
    let new = |old| {
        let (items, changes) = apply(old, &imported, merge)?;
        published_changes.set(changes);
        Ok(items)
    };
    let version = set.replace(&author(by), new).await?;
    summarize(published_changes.take());
    published(&set, version, out)
}

async fn preview(set: &ConfigSet, imported: &Items, merge: bool, out: &mut Out) -> Result<()> {
    let old = match set.own().await {
        Err(ConfigError::NoSet(_)) => Ok(Items::new()),
        Err(ConfigError::Client(error)) => return Err(error.into()),
        old => old,
    };
    let (items, changes) = apply(old, imported, merge)?;
    set.check(items).await?;
    print_diff(&changes, out)?;
    out.flush()?;
    print::note(if changes.is_empty() {
        "dry run: no item would change"
    } else {
        "dry run: nothing was published"
    });
    Ok(())
}

/// The items after the import, and how they differ. A damaged set can be replaced, but not merged.
fn apply(
    old: Result<Items, ConfigError>,
    imported: &Items,
    merge: bool,
) -> Result<(Items, Vec<Change>), ConfigError> {
    let old = if merge { old? } else { old.unwrap_or_default() };
    let mut new = if merge { old.clone() } else { imported.clone() };
    if merge {
        items::merge(&mut new, imported);
    } else if let Some(extends) = old.get(EXTENDS) {
        new.entry(EXTENDS).or_insert_with(|| extends.clone());
    }
    let changes = diff(&old, &new);
    Ok((new, changes))
}

/// Prints no values, because they may be secrets, and imports often run in pipelines with logs.
fn summarize(changes: Vec<Change>) {
    let (removed, kept): (Vec<_>, Vec<_>) = changes.into_iter().partition(|change| change.new.is_none());
    let (added, changed): (Vec<_>, Vec<_>) = kept.into_iter().partition(|change| change.old.is_none());
    for (verb, changes) in [("added", added), ("changed", changed), ("removed", removed)] {
        match changes.split_at(changes.len().min(NAME_COUNT_MAX)) {
            ([], _) => {}
            (all, []) => print::note(&format!("{verb}: {}", names(all))),
            (first, rest) => print::note(&format!("{verb}: {} and {} more", names(first), rest.len())),
        }
    }
}

/// The items of a file, or of standard input.
async fn read(
    set: &ConfigSet,
    file: Option<&Path>,
    format: Option<FileFormat>,
    document: Option<usize>,
) -> Result<Items> {
    let format = file_format(format, file)?;
    if document.is_some() && format != FileFormat::Yaml {
        return Err(Failure::Usage("--document is only for YAML files".into()).into());
    }
    let (bytes, name) = match file {
        Some(file) => (fs::read(file).with_context(|| format!("cannot read {}", file.display()))?, file),
        None => (input::read_all("FILE is missing")?, Path::new("standard input")),
    };
    let new = document.map_or_else(|| format.read(&bytes), |number| read_yaml_document(&bytes, number));
    let mut new = new.with_context(|| format!("cannot import {}", name.display()))?;
    if new.is_empty() {
        // Most likely, the program that should write it has failed.
        return Err(Failure::Usage(format!("{} contains no items", name.display())).into());
    }
    if format == FileFormat::Yaml {
        // Without the value, which may be a secret.
        for item in yaml_numbers_as_strings(&bytes, document)? {
            print::warn(&format!(
                "{} has a number that is stored as a string, to keep its spelling. For a number, write 9.9 instead of 9.90. \
                 For a string, add quotes",
                shown(item.as_bytes())
            ));
        }
    }
    if format.is_flat() {
        new = match set.read().await {
            Ok(complete) => format.restore(&new, &complete.items()),
            Err(ConfigError::Client(error)) => return Err(error.into()),
            // There is no set yet, or the file repairs it.
            Err(_) => new,
        };
    }
    Ok(new)
}
