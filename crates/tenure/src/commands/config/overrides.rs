//! `tenure config history --overrides` and `--expired`: list the values that items had for a limited time.

use anyhow::Result;
use tenure_agent::config::{ConfigSet, Expired, items::plain};
use tenure_client::Client;
use tenure_reports::override_history::{self, RecordedOverride};
use tenure_text::show::rough;

use super::cells;
use crate::{
    cli,
    print::{self, Format, Out, date, shown},
    view,
};

pub async fn history(client: &Client, args: cli::ConfigHistory, out: &mut Out) -> Result<()> {
    let mut history = override_history::read(client, &ConfigSet::new(client, args.set)?, usize::MAX).await?;
    if !args.secrets.show_secrets {
        history.mask_secrets();
    }
    match out.format() {
        Format::Table => {
            let rows: Vec<_> = history.overrides.iter().map(row).collect();
            out.table(&["ITEM", "VALUE", "STARTED", "FOR", "ENDED", "HOW", "BY"], &rows)?;
        }
        Format::Name => history.overrides.iter().try_for_each(|one| out.line(&shown(one.item.as_bytes())))?,
        Format::Json | Format::Yaml => out.document(&history)?,
    }
    out.flush()?;
    history.gaps.iter().for_each(|gap| print::warn(&gap.text));
    Ok(())
}

fn row(one: &RecordedOverride) -> Vec<String> {
    cells([
        Some(one.item.clone()),
        Some(one.value.as_ref().map_or("(not recorded)".to_owned(), plain)),
        one.set_at_unix_ms.map(date),
        one.ttl_ms.map(rough),
        one.ended_at_unix_ms.map(date),
        one.end.as_ref().map(|end| end.replace('_', " ")),
        one.by.clone(),
    ])
}

pub async fn expired(set: &ConfigSet, out: &mut Out) -> Result<()> {
    let expired = set.expired().await?;
    match out.format() {
        Format::Table => {
            let row = |one: &Expired| {
                let item = shown(one.item.as_bytes());
                let by = shown(one.by.as_bytes());
                vec![item, date(one.set_at_unix_ms), date(one.expired_at_unix_ms), one.lease.to_string(), by]
            };
            // Scripts know this column as SET, which people take for the name of the set.
            let started = if out.is_terminal() { "STARTED" } else { "SET" };
            out.table(
                &["ITEM", started, "EXPIRED", "LEASE", "BY"],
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
