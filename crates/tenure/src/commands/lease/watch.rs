//! `tenure lease watch`: prints changes of leases as they happen.

use std::{
    collections::BTreeSet,
    mem,
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::Result;
use tenure_client::{
    Client, LeaseChanges, LeaseId,
    leases::{Lease, State, WatchRequest},
};
use tenure_reports::{
    explain::{Cause, find},
    view::first_key,
};

use super::{not_found, rows};
use crate::{
    cli,
    commands::{bytes, watch::Outages},
    print::{self, Colour, Format, Out, date, shown},
    view,
};

const RECONNECTED: &str =
    "reconnected; leases that ended in the meantime are printed next, but other changes may be missing";

pub async fn watch(client: &Client, args: cli::LeaseWatch, out: &mut Out) -> Result<()> {
    let cli::LeaseWatch { ids, prefix, after, count, times } = args;
    let has_times = times || out.is_terminal();
    let mut left = count.unwrap_or(u64::MAX);
    // Those of the given leases that have not ended, as far as is known.
    let mut living: BTreeSet<i64> = ids.iter().map(|id| id.0).collect();
    let mut unseen = if after == 0 { ids.clone() } else { Vec::new() };
    let request = WatchRequest {
        ids: living.iter().copied().collect(),
        key_prefix: prefix.map(bytes).unwrap_or_default().into(),
        after,
        // A script would take the second message about a lease for a change of its state.
        first_keys: out.is_terminal() && out.format() == Format::Table && count.is_none(),
        late_key_prefixes: Vec::new(),
    };
    let mut watcher = client.watch_leases(request).await?;
    let mut outages = Outages::new(watcher.outage(), RECONNECTED);
    loop {
        let changes = tokio::select! {
            biased;
            () = outages.changed() => continue,
            changes = watcher.next() => changes?,
        };
        // The note about the new connection must come before its changes.
        outages.tell();
        let LeaseChanges { leases, position, history_lost, reconnected } = changes;
        if history_lost || reconnected {
            match out.format() {
                Format::Json | Format::Yaml => out.event(&view::LostChanges::new(position, history_lost))?,
                _ if history_lost => print::warn(
                    "some changes are missing, because the server no longer has them; `tenure lease ls` shows the current leases",
                ),
                _ => (),
            }
        }
        if history_lost {
            // Their ends may be among the missing changes.
            unseen = living.iter().copied().map(LeaseId).collect();
        }
        // The watch has begun, so no change is missed after these states.
        for id in mem::take(&mut unseen) {
            let Some(lease) = find(client, id).await? else { return not_found(&[id]) };
            note_end(&lease, &mut living);
            print(lease, position, has_times, out)?;
        }
        for lease in leases {
            note_end(&lease, &mut living);
            print(lease, position, has_times, out)?;
            left -= 1;
            if left == 0 {
                return Ok(());
            }
        }
        out.flush()?;
        if living.is_empty() && !ids.is_empty() {
            return Ok(());
        }
    }
}

fn note_end(lease: &Lease, living: &mut BTreeSet<i64>) {
    if lease.end.is_some() {
        living.remove(&lease.id);
    }
}

fn print(lease: Lease, position: u64, has_times: bool, out: &mut Out) -> Result<()> {
    // An end can be reported long afterwards. Other changes are reported at once, and have no date.
    let at = date(lease.end.as_ref().map_or_else(now_unix_ms, |end| end.at_unix_ms));
    match out.format() {
        Format::Table => {
            if has_times {
                out.part(None, &format!("{at}  "))?;
            }
            print_line(&lease, out)
        }
        Format::Name => Ok(out.line(&LeaseId(lease.id).to_string())?),
        Format::Json | Format::Yaml => {
            let mut change = view::LeaseChange::new(position, lease);
            change.at = Some(at);
            out.event(&change)
        }
    }
}

fn now_unix_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64)
}

fn print_line(lease: &Lease, out: &mut Out) -> Result<()> {
    let colour = match lease.state() {
        State::Active => Some(Colour::Good),
        State::Expired | State::Revoked => Some(Colour::Bad),
        _ => None,
    };
    out.part(None, &format!("{}  ", LeaseId(lease.id)))?;
    out.part(colour, &format!("{:<7}", view::lease_state(lease)))?;
    let mut text = vec![String::new()];
    if !lease.holder.is_empty() {
        text.push(shown(lease.holder.as_bytes()));
    }
    match &lease.end {
        Some(end) => text.push(Cause::of(lease, end.connection.as_ref()).to_string()),
        None => text.extend(lease.claims.iter().map(rows::place)),
    }
    text.extend(first_key(lease).map(|key| format!("key {key}")));
    Ok(out.line(&text.join("  "))?)
}
