//! `tenure config history` and `diff`: list the versions of a configuration set, and show what changed between them.

use anyhow::{Error, Result};
use tenure_agent::config::{
    ConfigError, ConfigSet, DirectEdit, Expired, HistoryEntry,
    items::{Items, diff},
};
use tenure_client::Client;

use super::{names, print_diff};
use crate::{
    cli,
    exit::Failure,
    print::{self, Format, Out, date, shown},
    view,
};

pub async fn expired(set: &ConfigSet, out: &mut Out) -> Result<()> {
    let expired = set.expired().await?;
    match out.format() {
        Format::Table => {
            let row = |one: &Expired| {
                let item = shown(one.item.as_bytes());
                let by = shown(one.by.as_bytes());
                vec![item, date(one.set_at_unix_ms), date(one.expired_at_unix_ms), one.lease.to_string(), by]
            };
            out.table(
                &["ITEM", "SET", "EXPIRED", "LEASE", "BY"],
                &expired.iter().map(row).collect::<Vec<_>>(),
            )?;
        }
        Format::Name => expired.iter().try_for_each(|one| out.line(&shown(one.item.as_bytes())))?,
        Format::Json | Format::Yaml => {
            out.document(&expired.into_iter().map(view::Expired::from).collect::<Vec<_>>())?;
        }
    }
    Ok(())
}

pub async fn history(client: &Client, args: cli::ConfigHistory, out: &mut Out) -> Result<()> {
    let set = ConfigSet::new(client, args.set)?;
    if let Some(item) = args.forget {
        let (count, revision) = set.forget(&item).await?;
        if count == 0 {
            return Err(ConfigError::NoItem { set: format!("the history of {}", set.name()), item }.into());
        }
        match out.format() {
            Format::Table => out.line(&format!("removed {item} from {count} versions"))?,
            Format::Name => out.line(&item)?,
            Format::Json | Format::Yaml => out.document(&view::Forgotten::new(&item, count, revision))?,
        }
        print::note(&format!(
            "requests for old revisions still return it until you run `tenure compact {revision}`, and backups keep it"
        ));
        return Ok(());
    }
    let versions = set.history_entries().await?;
    if versions.is_empty() {
        return Err(without_history(&set).await);
    }
    match out.format() {
        Format::Table => {
            let mut rows = Vec::new();
            let mut before = None;
            for HistoryEntry { version, user, .. } in &versions {
                let changed =
                    match (&version.items, before.replace(version.items.clone().unwrap_or_default())) {
                        (None, _) => "removed".to_owned(),
                        // Older versions are not kept.
                        (_, None) if version.version > 1 => "…".to_owned(),
                        (Some(new), old) => names(&diff(&old.unwrap_or_default(), new)),
                    };
                let by = &version.by;
                rows.push(vec![
                    version.version.to_string(),
                    date(version.published_at_unix_ms),
                    shown(by.author.as_bytes()),
                    if by.note.is_empty() { "-".to_owned() } else { shown(by.note.as_bytes()) },
                    changed,
                    user.as_ref().map_or("-".to_owned(), |user| shown(user.as_bytes())),
                ]);
            }
            out.table(&["VERSION", "PUBLISHED", "BY", "NOTE", "CHANGED", "USER"], &rows)?;
        }
        Format::Name => versions.iter().try_for_each(|entry| out.line(&entry.version.version.to_string()))?,
        Format::Json | Format::Yaml => out.document(&versions)?,
    }
    if let Some(edit) = set.direct_edit().await? {
        out.flush()?;
        warn_of(&set, &edit);
    }
    Ok(())
}

pub async fn show_diff(client: &Client, args: cli::ConfigDiff, out: &mut Out) -> Result<()> {
    let cli::ConfigDiff { set, from, to } = args;
    let set = ConfigSet::new(client, set)?;
    let edit = if to.is_none() { set.direct_edit().await? } else { None };
    let (previous, new) = match edit {
        Some(edit) => {
            warn_of(&set, &edit);
            (edit.after_version, edit.items.unwrap_or_default())
        }
        None => {
            let to = if to.is_none() { set.last_version().await? } else { to };
            let Some(to) = to else { return Err(without_history(&set).await) };
            (to.saturating_sub(1), set.at(to).await?.items)
        }
    };
    let old = match from.unwrap_or(previous) {
        0 => Items::new(),
        from => set.at(from).await?.items.unwrap_or_default(),
    };
    print_diff(&diff(&old, &new.unwrap_or_default()), out)
}

/// The warning is on standard error, because scripts take each row of the history for a version.
fn warn_of(set: &ConfigSet, edit: &DirectEdit) {
    let name = set.name();
    let version = edit.after_version;
    let what = match edit.items {
        Ok(Some(_)) => format!("edited directly after version {version}, and this edit is in effect"),
        Ok(None) => format!("deleted directly after version {version}"),
        Err(_) => format!("edited directly after version {version}, and is not a JSON object now"),
    };
    print::warn(&format!("the key of {name} was {what}"));
    print::note(&format!(
        "hint: `tenure config diff {name}` shows the change, and `tenure config rollback {name} VERSION` discards it"
    ));
}

async fn without_history(set: &ConfigSet) -> Error {
    match set.own().await {
        Ok(_) | Err(ConfigError::Damaged { .. }) => {
            Failure::NotFound(format!("{} has no history, because its key was written directly", set.name()))
                .into()
        }
        Err(error) => error.into(),
    }
}
