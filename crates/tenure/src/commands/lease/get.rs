//! `tenure lease get`: shows the details of one lease.

use anyhow::Result;
use tenure_client::{Client, ClientError, LeaseId, leases::Lease};
use tenure_reports::{
    explain::Unknown,
    leases::{self, Live},
    view::first_key,
};
use tenure_text::show::{left, rough};

use super::{not_found, rows};
use crate::{
    cli,
    duration::show_seconds,
    print::{Format, Out, date, shown},
    view,
};

pub async fn get(client: &Client, args: &cli::LeaseGet, out: &mut Out) -> Result<()> {
    let live = leases::live(client, args.id, args.keys).await;
    if live.as_ref().map_or_else(ClientError::is_lease_not_found, Option::is_none) {
        missing(args, out)?;
    }
    let Some(live) = live? else { return not_found(&[args.id]) };
    let keys = live.view.keys.iter().flatten().map(|key| shown(&key.0));
    match out.format() {
        Format::Table => {
            out.line(&format!("lease {}, {}", args.id, time_left(&live)))?;
            for (name, value) in live.row.iter().flat_map(fields) {
                out.line(&format!("  {name:<9} {value}"))?;
            }
            if args.keys {
                out.table(&["KEY"], &keys.map(|key| vec![key]).collect::<Vec<_>>())?;
            }
        }
        Format::Name => {
            for key in keys {
                out.line(&key)?;
            }
        }
        Format::Json | Format::Yaml => out.document(&live.view.with_header(live.header))?,
    }
    Ok(())
}

fn time_left(live: &Live) -> String {
    match &live.row {
        None => format!("{} left of {}", show_seconds(live.view.left), show_seconds(live.view.ttl)),
        Some(lease) if lease.ttl_ms == 0 => format!("ends with lease {}", LeaseId(lease.parent)),
        Some(lease) => format!("{} left of {}", left(lease.remaining_ms), rows::ttl(lease)),
    }
}

/// What is not in the first line.
fn fields(lease: &Lease) -> Vec<(&'static str, String)> {
    let mut fields = vec![("state", view::lease_state(lease).to_owned())];
    fields.extend(lease.claims.iter().map(|claim| ("resource", rows::place(claim))));
    let mut add = |name, is_set: bool, value: String| fields.extend(is_set.then_some((name, value)));
    add("holder", !lease.holder.is_empty(), shown(lease.holder.as_bytes()));
    add("reserved", !lease.reserved_for.is_empty(), format!("for {}", shown(lease.reserved_for.as_bytes())));
    add("renewals", lease.holder_only, "only with its secret".to_owned());
    add("cache", !lease.cache_prefix.is_empty(), format!("of {}", shown(&lease.cache_prefix)));
    add("hidden", lease.hidden, Unknown::Hidden.to_string());
    add("parent", lease.parent != 0, LeaseId(lease.parent).to_string());
    add("grace", lease.grace_ms > 0, rough(lease.grace_ms));
    add("late", lease.late_ms > 0, rough(lease.late_ms));
    add("lifetime", lease.lifetime_ms > 0, rough(lease.lifetime_ms));
    add("granted", true, date(lease.granted_at_unix_ms));
    add("renewed", !lease.renewed_from.is_empty(), format!("from {}", lease.renewed_from));
    add("keys", true, lease.key_count.to_string());
    fields.extend(first_key(lease).map(|key| ("first key", key.to_string())));
    fields
}

/// Programs get a document for a lease that does not exist, too.
fn missing(args: &cli::LeaseGet, out: &mut Out) -> Result<()> {
    if matches!(out.format(), Format::Table | Format::Name) {
        return Ok(());
    }
    out.document(&view::Lease::missing(args.id, args.keys))
}
