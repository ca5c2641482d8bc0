//! `lease get`.

use anyhow::Result;
use tenure_agent::reports::explain::Unknown;
use tenure_client::{
    Client, LeaseId,
    leases::{Lease, ListRequest},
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
    let request = ListRequest { ids: vec![args.id.0], keys: args.keys, ..ListRequest::default() };
    let page = match client.list_leases(request).await {
        Err(error) if error.needs_upgrade() => return get_seconds(client, args, out).await,
        page => page?,
    };
    let Some(lease) = page.leases.into_iter().next() else {
        missing(args, out)?;
        return not_found(&[args.id]);
    };
    match out.format() {
        Format::Table => {
            let left = match lease.ttl_ms {
                0 => format!("ends with lease {}", LeaseId(lease.parent)),
                _ => format!("{} left of {}", left(lease.remaining_ms), rows::ttl(&lease)),
            };
            out.line(&format!("lease {}, {left}", args.id))?;
            for (name, value) in fields(&lease) {
                out.line(&format!("  {name:<9} {value}"))?;
            }
            if args.keys {
                keys(&lease.keys, out)?;
            }
        }
        Format::Name => names(&lease.keys, out)?,
        Format::Json | Format::Yaml => {
            let header = page.header;
            out.document(&view::Lease::of(lease, args.keys).with_header(header))?;
        }
    }
    Ok(())
}

/// What is not in the first line.
fn fields(lease: &Lease) -> Vec<(&'static str, String)> {
    let mut fields = vec![("state", view::lease_state(lease).to_owned())];
    fields.extend(lease.claims.iter().map(|claim| ("resource", rows::place(claim))));
    let mut add = |name, is_set: bool, value: String| fields.extend(is_set.then_some((name, value)));
    add("holder", !lease.holder.is_empty(), shown(lease.holder.as_bytes()));
    add("reserved", !lease.reserved_for.is_empty(), format!("for {}", shown(lease.reserved_for.as_bytes())));
    add("hidden", lease.hidden, Unknown::Hidden.to_string());
    add("parent", lease.parent != 0, LeaseId(lease.parent).to_string());
    add("grace", lease.grace_ms > 0, rough(lease.grace_ms));
    add("late", lease.late_ms > 0, rough(lease.late_ms));
    add("lifetime", lease.lifetime_ms > 0, rough(lease.lifetime_ms));
    add("granted", true, date(lease.granted_at_unix_ms));
    add("renewed", !lease.renewed_from.is_empty(), format!("from {}", lease.renewed_from));
    add("keys", true, lease.key_count.to_string());
    fields
}

fn keys(keys: &[impl AsRef<[u8]>], out: &mut Out) -> Result<()> {
    let rows: Vec<_> = keys.iter().map(|key| vec![shown(key.as_ref())]).collect();
    Ok(out.table(&["KEY"], &rows)?)
}

fn names(keys: &[impl AsRef<[u8]>], out: &mut Out) -> Result<()> {
    for key in keys {
        out.line(&shown(key.as_ref()))?;
    }
    Ok(())
}

/// Programs get a document for a lease that does not exist, too.
fn missing(args: &cli::LeaseGet, out: &mut Out) -> Result<()> {
    if matches!(out.format(), Format::Table | Format::Name) {
        return Ok(());
    }
    out.document(&view::Lease::missing(args.id, args.keys))
}

/// In etcd's API, times are whole seconds.
async fn get_seconds(client: &Client, args: &cli::LeaseGet, out: &mut Out) -> Result<()> {
    let lease = match client.time_to_live(args.id, args.keys).await {
        Ok(lease) => lease,
        Err(error) => {
            if error.is_lease_not_found() {
                missing(args, out)?;
            }
            return Err(error.into());
        }
    };
    match out.format() {
        Format::Table => {
            let (left, ttl) = (show_seconds(lease.ttl), show_seconds(lease.granted_ttl));
            out.line(&format!("lease {}, {left} left of {ttl}", args.id))?;
            if args.keys {
                keys(&lease.keys, out)?;
            }
        }
        Format::Name => names(&lease.keys, out)?,
        Format::Json | Format::Yaml => {
            let header = lease.header;
            out.document(&view::Lease::of_seconds(lease, args.keys).with_header(header))?;
        }
    }
    Ok(())
}
