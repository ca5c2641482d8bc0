//! `tenure config history`, `diff` and `rollback`: list the versions of a configuration set, compare them, and publish one again.

use std::collections::BTreeSet;

use anyhow::{Error, Result, bail};
use tenure_agent::config::{
    ConfigError, ConfigSet, DirectEdit, Document, HistoryEntry, Order,
    items::{diff, leaves},
};
use tenure_client::Client;
use tenure_reports::override_history;

use super::{author, mask::Mask, names, print_diff, published};
use crate::{
    cli,
    exit::Failure,
    print::{self, Format, Out, date, quoted, shown},
    view,
};

pub async fn history(client: &Client, args: cli::ConfigHistory, out: &mut Out) -> Result<()> {
    let set = ConfigSet::new(client, args.set)?;
    if let Some(item) = args.forget {
        return forget(client, &set, item, out).await;
    }
    let mut versions = set.history_entries().await?;
    if versions.is_empty() {
        return Err(without_history(&set).await);
    }
    match out.format() {
        Format::Table => {
            let mut rows = Vec::new();
            let mut before = None;
            for entry in &versions {
                let HistoryEntry { version, user, .. } = entry;
                let new = entry.clone().into_document();
                let changed = match (&new, before.take()) {
                    (None, _) => "removed".to_owned(),
                    // Older versions are not kept.
                    (_, None) if version.version > 1 => "…".to_owned(),
                    (Some(new), old) => changed(&old.unwrap_or_default(), new),
                };
                before = Some(new.unwrap_or_default());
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
        Format::Json | Format::Yaml => {
            let mut mask = Mask::new(args.secrets);
            for HistoryEntry { version, .. } in &mut versions {
                version.items = version.items.take().map(|items| mask.items(items));
            }
            out.document(&versions)?;
        }
    }
    if let Some(edit) = set.direct_edit().await? {
        out.flush()?;
        warn_of(&set, &edit);
    }
    Ok(())
}

async fn forget(client: &Client, set: &ConfigSet, item: String, out: &mut Out) -> Result<()> {
    let value_count = override_value_count(client, set).await?;
    let erased_at = set.forget_overrides(&item).await?;
    let erased_count = value_count.saturating_sub(override_value_count(client, set).await?);
    let (count, revision) = set.forget_in_versions(&item).await?;
    let revision = revision.max(erased_at.unwrap_or(0));
    match out.format() {
        _ if count == 0 => {}
        Format::Table => out.line(&format!("removed {item} from {count} versions"))?,
        Format::Name => out.line(&item)?,
        Format::Json | Format::Yaml => out.document(&view::Forgotten::new(&item, count, revision))?,
    }
    if erased_count > 0 {
        print::note(&format!("erased the values of {erased_count} past overrides"));
    }
    if count > 0 || erased_count > 0 {
        print::note(&format!(
            "requests for old revisions still return it until you run `tenure compact {revision}`, and backups keep it"
        ));
    }
    if erased_at.is_none() {
        bail!("past overrides keep their values, because this user may not write the set's overrides");
    }
    if count == 0 {
        return Err(ConfigError::NoItem { set: format!("the history of {}", set.name()), item }.into());
    }
    Ok(())
}

/// How many overrides have their value in the timeline.
async fn override_value_count(client: &Client, set: &ConfigSet) -> Result<usize> {
    match override_history::read(client, set, usize::MAX).await {
        Ok(history) => Ok(history.overrides.iter().filter(|one| one.value.is_some()).count()),
        Err(ConfigError::Client(error)) if !error.needs_upgrade() => Err(error.into()),
        // The cluster has no timeline, or the set has no history.
        Err(_) => Ok(0),
    }
}

fn changed(old: &Document, new: &Document) -> String {
    let names = names(&diff(&old.items, &new.items));
    match (names.is_empty(), new.reorders(old)) {
        (true, is_reordered) if is_reordered || old.order.is_kept() != new.order.is_kept() => {
            "(order)".to_owned()
        }
        (false, true) => names + ", (order)",
        _ => names,
    }
}

pub async fn roll_back(client: &Client, args: cli::ConfigRollback, out: &mut Out) -> Result<()> {
    let cli::ConfigRollback { set, version, by } = args;
    let set = ConfigSet::new(client, set)?;
    let kept_order = current_order(&set).await?.is_kept();
    published(&set, set.roll_back(version, &author(by).of_rollback(version)).await?, out)?;
    out.flush()?;
    // The rollback has succeeded, so a failed read must not change the exit code.
    let Ok((complete, order)) = set.read_ordered().await else {
        print::warn("could not check whether overrides still apply");
        return Ok(());
    };
    if kept_order && !order.is_kept() {
        print::warn(&format!("version {version} has no order, so the items are sorted by name again"));
    }
    let origins = complete.origins();
    let overridden: BTreeSet<_> = leaves(&complete.items())
        .iter()
        .filter_map(|(path, _)| origins.of(&path.join(".")))
        .filter_map(|(layer, found)| Some([&layer.set, &found?.item].map(|name| quoted(name.as_bytes()))))
        .collect();
    for [set, item] in overridden {
        print::warn(&format!(
            "an override of {item} still applies; `tenure config rm {set} {item} --override` ends it"
        ));
    }
    Ok(())
}

pub async fn show_diff(client: &Client, args: cli::ConfigDiff, out: &mut Out) -> Result<()> {
    let cli::ConfigDiff { set, from, to, secrets } = args;
    let set = ConfigSet::new(client, set)?;
    let edit = if to.is_none() { set.direct_edit().await? } else { None };
    let (previous, new) = match edit {
        Some(edit) => {
            warn_of(&set, &edit);
            let order = current_order(&set).await?;
            (edit.after_version, edit.items.unwrap_or_default().map(|items| Document::new(items, order)))
        }
        None => {
            let to = if to.is_none() { set.last_version().await? } else { to };
            let Some(to) = to else { return Err(without_history(&set).await) };
            (to.saturating_sub(1), set.entry_at(to).await?.into_document())
        }
    };
    let old = match from.unwrap_or(previous) {
        0 => Document::default(),
        from => set.entry_at(from).await?.into_document().unwrap_or_default(),
    };
    let new = new.unwrap_or_default();
    if new.reorders(&old) {
        print::note("the order of the items has changed; `tenure config get SET --at VERSION` shows it");
    }
    print_diff(&Mask::new(secrets).changes(diff(&old.items, &new.items)), out)
}

async fn current_order(set: &ConfigSet) -> Result<Order> {
    match set.own_document().await {
        Ok((own, _)) => Ok(own.order),
        Err(ConfigError::NoSet(_) | ConfigError::Damaged { .. }) => Ok(Order::default()),
        Err(error) => Err(error.into()),
    }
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
