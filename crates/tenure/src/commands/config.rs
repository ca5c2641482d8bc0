//! `tenure config`: reads and changes configuration sets. A set is a named group of settings that is published in versions.
//! [`tenure_agent::config`] implements them.

mod edit;
mod file;
mod history;
mod import;
mod mask;
mod overrides;
mod rm;
mod set;
mod type_change;
mod watch;

use std::{collections::HashMap, path::Path};

use anyhow::{Error, Result};
use tenure_agent::config::{
    Author, Complete, ConfigError, ConfigSet, Deleted, Document, Origins,
    files::FileFormat,
    items::{self, Change, plain},
};
use tenure_client::{Client, leases::Lease};
use tenure_reports::config::leases_of_overrides;
use tenure_text::show::rough;

use super::{user_and_host, while_read};
use crate::{
    cli::{self, By, Config, Which},
    exit::Failure,
    print::{self, Colour, Format, Out, date, shown},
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
        Config::Ls(args) if args.deleted => ls_deleted(client, out).await,
        Config::Ls(_) => ls(client, out).await,
        Config::Get(args) => get(client, args, out).await,
        Config::Set(args) => set::set(client, args, out).await,
        Config::Edit(args) => edit::edit(client, args, out).await,
        Config::Rm(args) => rm::rm(client, args, out).await,
        Config::History(args) if args.expired => {
            overrides::expired(&ConfigSet::new(client, args.set)?, out).await
        }
        Config::History(args) if args.overrides => overrides::history(client, args, out).await,
        Config::History(args) => history::history(client, args, out).await,
        Config::Diff(args) => history::show_diff(client, args, out).await,
        Config::Rollback(args) => history::roll_back(client, args, out).await,
        Config::Import(args) => import::import(client, args, out).await,
        Config::Export(cli::ConfigExport { set, format, which }) => {
            let Document { items, order, .. } = read(&ConfigSet::new(client, set)?, &which).await?.0;
            Ok(out.raw(format.write_ordered(&items, &order)?.as_bytes())?)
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
        | ConfigError::Changed(_)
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

async fn ls_deleted(client: &Client, out: &mut Out) -> Result<()> {
    let sets = ConfigSet::list_deleted(client).await?;
    match out.format() {
        Format::Table => {
            let row = |one: &Deleted| {
                let Author { author, note } = one.by.clone().unwrap_or_default();
                let version = one.version.map(|version| version.to_string());
                cells([
                    Some(one.set.clone()),
                    version,
                    one.deleted_at_unix_ms.map(date),
                    Some(author),
                    Some(note),
                ])
            };
            out.table(
                &["SET", "VERSION", "DELETED", "BY", "NOTE"],
                &sets.iter().map(row).collect::<Vec<_>>(),
            )?;
            if !sets.is_empty() {
                out.flush()?;
                print::note("hint: `tenure config rollback SET VERSION` restores a set");
            }
        }
        Format::Name => sets.iter().try_for_each(|set| out.line(&shown(set.set.as_bytes())))?,
        Format::Json | Format::Yaml => out.document(&sets)?,
    }
    Ok(())
}

/// A row of a table, with `-` for what is unknown or empty.
fn cells(texts: impl IntoIterator<Item = Option<String>>) -> Vec<String> {
    let texts = texts.into_iter().map(|text| text.filter(|text| !text.is_empty()));
    texts.map(|text| text.map_or("-".to_owned(), |text| shown(text.as_bytes()))).collect()
}

/// Returns the items, and where they come from, unless only those of one set were asked for.
async fn read(set: &ConfigSet, which: &Which) -> Result<(Document, Option<Complete>), ConfigError> {
    match which.at {
        Some(version) => Ok((set.document_at(version).await?, None)),
        None if which.own => Ok((set.own_document().await?.0, None)),
        None => {
            let (complete, order) = set.read_ordered().await?;
            Ok((Document::new(complete.items(), order), Some(complete)))
        }
    }
}

async fn get(client: &Client, args: cli::ConfigGet, out: &mut Out) -> Result<()> {
    let cli::ConfigGet { set, item, which } = args;
    let set = ConfigSet::new(client, set)?;
    let (Document { items, order, .. }, complete) = read(&set, &which).await?;
    if let Some(item) = item {
        let no_item = || ConfigError::NoItem { set: set.name().to_owned(), item: item.clone() };
        let value = items::get(&items, &item).ok_or_else(no_item)?;
        let order = order.of_item(&items, &item);
        match out.format() {
            // For scripts, the text itself.
            Format::Table => out.raw_line(order.plain(value).as_bytes())?,
            Format::Name => out.line(&item)?,
            Format::Json | Format::Yaml => out.document(&order.apply(value))?,
        }
        return Ok(());
    }
    let names = order.leaves(&items);
    match out.format() {
        Format::Table => {
            let origins = match &complete {
                Some(complete) => Some((complete.origins(), leases_of_overrides(client, complete).await)),
                None => None,
            };
            let mut rows = Vec::new();
            for (name, value, order) in names {
                let mut row = vec![shown(name.as_bytes()), shown(order.plain(value).as_bytes())];
                row.extend(origins.iter().map(|(origins, leases)| origin(origins, leases, &name)));
                rows.push(row);
            }
            let heading = ["ITEM", "VALUE", "FROM"];
            out.table(&heading[..if complete.is_some() { 3 } else { 2 }], &rows)?;
        }
        Format::Name => names.into_iter().try_for_each(|(name, ..)| out.line(&shown(name.as_bytes())))?,
        Format::Json | Format::Yaml => out.document(&order.apply(&items))?,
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
