//! `tenure lock history`: lists the earlier holders of a lock, and how each of them released or lost it.

use anyhow::Result;
use bytes::Bytes;
use tenure_client::Client;
use tenure_reports::locks::{self, Turn};

use crate::{
    exit,
    print::{self, Format, Out, shown},
};

pub async fn history(client: &Client, name: &Bytes, out: &mut Out) -> Result<()> {
    let turns = locks::history(client, name).await.map_err(exit::of_report)?;
    match out.format() {
        Format::Table if turns.is_empty() => {
            print::note(&format!("the recent history has no holder of {}", shown(name)))
        }
        Format::Table => {
            let rows: Vec<_> = turns.iter().map(row).collect();
            out.table(&["TOKEN", "HOLDER", "LEASE", "FROM", "UNTIL", "OUTCOME"], &rows)?;
        }
        Format::Name => turns.iter().try_for_each(|turn| out.line(&turn.lease))?,
        Format::Json | Format::Yaml => out.document(&turns)?,
    }
    Ok(())
}

fn row(turn: &Turn) -> Vec<String> {
    let [from, until] = [&turn.from, &turn.until].map(|time| time.clone().unwrap_or_default());
    let cells = [turn.token.to_string(), turn.holder.clone(), turn.lease.clone(), from, until, outcome(turn)];
    cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { shown(cell.as_bytes()) }).into()
}

fn outcome(turn: &Turn) -> String {
    match (&turn.broken, &turn.end) {
        _ if turn.until_revision.is_none() => "still held".to_owned(),
        (Some(broken), _) => with_details("broken", &broken.by, &broken.reason),
        (None, Some(end)) if !end.exited_on.is_empty() => end.reason.clone(),
        (None, Some(end)) if !end.released => {
            with_details(&end.cause.replace('_', " "), &end.revoked_by, &end.reason)
        }
        // Without its lease, a break leaves no trace.
        (None, None) if turn.granted_at.is_none() => "ended".to_owned(),
        (None, _) => "released".to_owned(),
    }
}

fn with_details(what: &str, user: &str, reason: &str) -> String {
    let what = if user.is_empty() { what.to_owned() } else { format!("{what} by {user}") };
    if reason.is_empty() { what } else { format!("{what}: {reason}") }
}
