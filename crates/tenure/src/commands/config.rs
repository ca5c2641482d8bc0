//! `tenure config`: reads and changes configuration sets. A set is a named group of settings that is published in versions.
//! [`tenure_agent::config`] implements them.

mod history;
mod import;
mod watch;

use std::{collections::HashMap, path::Path};

use anyhow::{Context, Error, Result};
use tenure_agent::config::{
    Author, Complete, ConfigError, ConfigSet, Origins,
    files::FileFormat,
    items::{self, Change, Items, leaves, plain, typed},
};
use tenure_agent::reports::config::leases_of_overrides;
use tenure_client::{Client, leases::Lease};
use tenure_text::show::rough;

use super::{user_and_host, while_read};
use crate::{
    cli::{self, By, Config, Which},
    duration::show,
    exit::Failure,
    input,
    print::{self, Colour, Format, Out, shown},
    view,
};

pub async fn config(client: &Client, command: Config, out: &mut Out) -> Result<()> {
    run(client, command, out).await.map_err(|error| match error.downcast() {
        Ok(error) => failure(error),
        Err(other) => other,
    })
}

async fn run(client: &Client, command: Config, out: &mut Out) -> Result<()> {
    match command {
        Config::Ls(_) => ls(client, out).await,
        Config::Get(args) => get(client, args, out).await,
        Config::Set(args) => set(client, args, out).await,
        Config::Rm(args) => rm(client, args, out).await,
        Config::History(args) if args.expired => {
            history::expired(&ConfigSet::new(client, args.set)?, out).await
        }
        Config::History(args) => history::history(client, args, out).await,
        Config::Diff(args) => history::show_diff(client, args, out).await,
        Config::Rollback(cli::ConfigRollback { set, version, by }) => {
            let by = author(by).of_rollback(version);
            let set = ConfigSet::new(client, set)?;
            published(&set, set.roll_back(version, &by).await?, out)
        }
        Config::Import(args) => import::import(client, args, out).await,
        Config::Export(cli::ConfigExport { set, format, which }) => {
            let items = read(&ConfigSet::new(client, set)?, &which).await?.0;
            Ok(out.raw(format.write(&items)?.as_bytes())?)
        }
        Config::Watch(args) => while_read(watch::watch(client, args, out)).await,
    }
}

/// With the exit code that belongs to it.
fn failure(error: ConfigError) -> Error {
    let text = error.to_string();
    match error {
        ConfigError::Client(error) => error.into(),
        ConfigError::Name { .. } => Failure::Usage(text).into(),
        ConfigError::NoSet(_)
        | ConfigError::NoItem { .. }
        | ConfigError::NoOverride { .. }
        | ConfigError::NoVersion { .. } => Failure::NotFound(text).into(),
        ConfigError::Cycle(_)
        | ConfigError::NoParent { .. }
        | ConfigError::Extended { .. }
        | ConfigError::Deletion { .. } => Failure::Conflict(text).into(),
        other => other.into(),
    }
}

fn author(by: By) -> Author {
    Author { author: by.author.unwrap_or_else(user_and_host), note: by.note }
}

/// Prints the number of a new version.
fn published(set: &ConfigSet, version: Option<u64>, out: &mut Out) -> Result<()> {
    match (out.format(), version) {
        (Format::Table, Some(version)) => {
            out.line(&format!("published version {version} of {}", set.name()))?
        }
        (Format::Table, None) => out.line(&format!("{} has not changed", set.name()))?,
        (Format::Name, version) => version.iter().try_for_each(|version| out.line(&version.to_string()))?,
        (Format::Json | Format::Yaml, version) => out.document(&view::Published::new(set.name(), version))?,
    }
    Ok(())
}

async fn ls(client: &Client, out: &mut Out) -> Result<()> {
    let sets = ConfigSet::list(client).await?;
    match out.format() {
        Format::Table => {
            let row = |set: &tenure_agent::config::Listed| {
                vec![shown(set.set.as_bytes()), set.version.to_string(), set.overrides.to_string()]
            };
            out.table(&["SET", "VERSION", "OVERRIDES"], &sets.iter().map(row).collect::<Vec<_>>())?;
        }
        Format::Name => sets.iter().try_for_each(|set| out.line(&shown(set.set.as_bytes())))?,
        Format::Json | Format::Yaml => out.document(&sets)?,
    }
    Ok(())
}

/// Returns the items, and where they come from, unless only those of one set were asked for.
async fn read(set: &ConfigSet, which: &Which) -> Result<(Items, Option<Complete>), ConfigError> {
    match which.at {
        Some(version) => match set.at(version).await?.items {
            Some(items) => Ok((items, None)),
            None => Err(ConfigError::Deletion { set: set.name().to_owned(), version }),
        },
        None if which.own => Ok((set.own().await?, None)),
        None => {
            let complete = set.read().await?;
            Ok((complete.items(), Some(complete)))
        }
    }
}

async fn get(client: &Client, args: cli::ConfigGet, out: &mut Out) -> Result<()> {
    let cli::ConfigGet { set, item, which } = args;
    let set = ConfigSet::new(client, set)?;
    let (items, complete) = read(&set, &which).await?;
    if let Some(item) = item {
        let no_item = || ConfigError::NoItem { set: set.name().to_owned(), item: item.clone() };
        let value = items::get(&items, &item).ok_or_else(no_item)?;
        match out.format() {
            // For scripts, the text itself.
            Format::Table => out.raw_line(plain(value).as_bytes())?,
            Format::Name => out.line(&item)?,
            Format::Json | Format::Yaml => out.document(value)?,
        }
        return Ok(());
    }
    let names = leaves(&items).into_iter().map(|(path, value)| (path.join("."), value));
    match out.format() {
        Format::Table => {
            let origins = match &complete {
                Some(complete) => Some((complete.origins(), leases_of_overrides(client, complete).await)),
                None => None,
            };
            let mut rows = Vec::new();
            for (name, value) in names {
                let mut row = vec![shown(name.as_bytes()), shown(plain(value).as_bytes())];
                row.extend(origins.iter().map(|(origins, leases)| origin(origins, leases, &name)));
                rows.push(row);
            }
            let heading = ["ITEM", "VALUE", "FROM"];
            out.table(&heading[..if complete.is_some() { 3 } else { 2 }], &rows)?;
        }
        Format::Name => names.into_iter().try_for_each(|(name, _)| out.line(&shown(name.as_bytes())))?,
        Format::Json | Format::Yaml => out.document(&items)?,
    }
    Ok(())
}

/// The set that an item comes from, and who has overridden it.
fn origin(origins: &Origins, leases: &HashMap<i64, Lease>, item: &str) -> String {
    let Some((layer, found)) = origins.of(item) else { return "-".to_owned() };
    let mut text = shown(layer.set.as_bytes());
    if let Some(found) = found {
        text += &match leases.get(&found.lease.0) {
            Some(lease) if !lease.holder.is_empty() => {
                format!(
                    ", overridden for {} by {}",
                    rough(lease.remaining_ms),
                    shown(lease.holder.as_bytes())
                )
            }
            // With etcd's API, leases have no holder.
            _ => format!(", overridden by lease {}", found.lease),
        };
    }
    text
}

async fn set(client: &Client, args: cli::ConfigSet, out: &mut Out) -> Result<()> {
    let cli::ConfigSet { set, item, value, time, by } = args;
    let set = ConfigSet::new(client, set)?;
    let value = match value {
        Some(value) => value,
        None => {
            if let Some((item, value)) = item.split_once('=') {
                let text = format!("write the value as another argument: {} {item} {value}", set.name());
                return Err(Failure::Usage(text).into());
            }
            // Unlike a file, a value in UTF-8 may contain zero bytes.
            let text = match String::from_utf8(input::read_all("VALUE is missing")?) {
                Ok(text) => text.trim_start_matches('\u{feff}').to_owned(),
                Err(error) => tenure_text::decode_verbatim(error.as_bytes())
                    .map_err(Error::msg)
                    .context("the value is not UTF-8")?,
            };
            if text.is_empty() {
                // A script without standard input would clear the item by mistake.
                let text = "VALUE is missing, and standard input is empty; for an empty text, use ''";
                return Err(Failure::Usage(text.to_owned()).into());
            }
            // `echo` and editors add a line break.
            text.strip_suffix('\n')
                .map_or(text.clone(), |line| line.strip_suffix('\r').unwrap_or(line).to_owned())
        }
    };
    let before = match set.read().await {
        Ok(complete) => Some(complete),
        Err(ConfigError::Client(error)) => return Err(error.into()),
        // It is created, or this change may repair it.
        Err(_) if time.is_none() => None,
        Err(error) => return Err(error.into()),
    };
    let old = before.as_ref().map(Complete::items).unwrap_or_default();
    let value = typed(&value, items::get(&old, &item));
    let Some(time) = time else {
        published(&set, set.put(&author(by), &item, value).await?, out)?;
        if before.is_some_and(|complete| complete.origin(&item).is_some_and(|(_, found)| found.is_some())) {
            print::note(&format!(
                "{item} is overridden; `tenure config get {}` shows for how long",
                set.name()
            ));
        }
        return Ok(());
    };
    let lease = set.put_for(&author(by), &item, &value, time).await?;
    if items::get(&old, &item).is_none() {
        let item = shown(item.as_bytes());
        let set = set.name();
        print::warn(&format!(
            "{item} is a new item of {set}, so it overrides nothing; `tenure config get {set}` lists the items"
        ));
    }
    match out.format() {
        Format::Table => {
            let item = shown(item.as_bytes());
            let value = shown(plain(&value).as_bytes());
            out.line(&format!("{item} of {} is {value} for {} (lease {lease})", set.name(), show(time)))?;
        }
        Format::Name => out.line(&lease.to_string())?,
        Format::Json | Format::Yaml => {
            out.document(&view::Overridden::new(set.name(), &item, value, lease))?
        }
    }
    Ok(())
}

async fn rm(client: &Client, args: cli::ConfigRm, out: &mut Out) -> Result<()> {
    let cli::ConfigRm { set, item, only_override, by } = args;
    let set = ConfigSet::new(client, set)?;
    match item {
        Some(item) if only_override => end_override(&set, &item, out).await,
        Some(item) => match set.remove_item(&author(by), &item).await {
            Err(ConfigError::NoItem { .. }) if is_temporary(&set, &item).await => {
                end_override(&set, &item, out).await
            }
            version => published(&set, version?, out),
        },
        None => {
            let is_checked = ConfigSet::may_read_all(client).await?;
            let version = set.delete(&author(by)).await?;
            if !is_checked {
                print::note(
                    "did not check whether another set extends it, because you may not read all sets",
                );
            }
            match out.format() {
                Format::Table if version > 1 => {
                    let name = set.name();
                    let last = version - 1;
                    out.line(&format!(
                        "removed {name}; to restore it, use `tenure config rollback {name} {last}`"
                    ))?;
                    Ok(())
                }
                _ => published(&set, Some(version), out),
            }
        }
    }
}

/// Whether the set has this item itself, although it has not published it.
async fn is_temporary(set: &ConfigSet, unpublished: &str) -> bool {
    set.read().await.is_ok_and(|complete| complete.layers[0].items.contains_key(unpublished))
}

async fn end_override(set: &ConfigSet, item: &str, out: &mut Out) -> Result<()> {
    set.end_override(item).await?;
    if out.format() == Format::Table {
        let is_gone = set.read().await.is_ok_and(|complete| items::get(&complete.items(), item).is_none());
        let result = if is_gone { "no longer exists" } else { "has its published value again" };
        out.line(&format!("{item} of {} {result}", set.name()))?;
    }
    Ok(())
}

fn names(changes: &[Change]) -> String {
    let names: Vec<_> = changes.iter().map(|change| shown(change.item.as_bytes())).collect();
    names.join(", ")
}

fn print_diff(changes: &[Change], out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => print_changes(changes, out)?,
        Format::Name => changes.iter().try_for_each(|change| out.line(&shown(change.item.as_bytes())))?,
        Format::Json | Format::Yaml => out.document(&changes)?,
    }
    Ok(())
}

fn print_changes(changes: &[Change], out: &mut Out) -> Result<()> {
    for Change { item, old, new } in changes {
        for (value, sign, colour) in [(old, '-', Colour::Bad), (new, '+', Colour::Good)] {
            if let Some(value) = value {
                let line = format!("{sign} {} = {}", shown(item.as_bytes()), shown(plain(value).as_bytes()));
                out.coloured_line(colour, &line)?;
            }
        }
    }
    Ok(())
}

fn file_format(format: Option<FileFormat>, file: Option<&Path>) -> Result<FileFormat> {
    let format = format.or_else(|| FileFormat::of(file?));
    format.ok_or_else(|| {
        Failure::Usage(
            "the format is not known; add --format env, docker, json, yaml, toml or properties".into(),
        )
        .into()
    })
}
