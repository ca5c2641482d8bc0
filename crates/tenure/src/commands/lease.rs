//! `tenure lease`, with a file for each subcommand. They use `tenure.v1`, Tenure's own API. If a server lacks it, they fall back to
//! etcd's API where that is possible.

mod explain;
mod get;
mod grant;
mod keep_alive;
mod live;
mod ls;
mod revoke;
mod rows;
mod tree;
mod watch;

use std::{collections::BTreeSet, time::Duration};

use anyhow::Result;
use tenure_client::{Client, LeaseId, leases::Lease as LeaseRow};

use super::while_read;
use crate::{
    cli::Lease,
    exit::Failure,
    print::{Format, Out},
    view,
};

pub async fn lease(client: &Client, command: Lease, out: &mut Out) -> Result<()> {
    match command {
        Lease::Grant(args) => grant::grant(client, args, out).await,
        Lease::Ls(args) if args.watch => while_read(live::watch(client, args, out)).await,
        Lease::Ls(args) => ls::ls(client, args, out).await,
        Lease::Get(args) => get::get(client, &args, out).await,
        Lease::Tree(args) => tree::tree(client, &args, out).await,
        Lease::Explain(args) => explain::explain(client, args, out).await,
        Lease::Watch(args) => while_read(watch::watch(client, args, out)).await,
        Lease::KeepAlive(args) => keep_alive::keep_alive(client, &args, out).await,
        Lease::Revoke(args) => revoke::revoke(client, args, out).await,
    }
}

pub fn print(leases: &[LeaseRow], out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => Ok(out.table(&rows::HEADING, &leases.iter().map(rows::row).collect::<Vec<_>>())?),
        Format::Name => Ok(leases.iter().try_for_each(|lease| out.line(&LeaseId(lease.id).to_string()))?),
        Format::Json | Format::Yaml => {
            let leases = leases.iter().map(|lease| view::Lease::of(lease.clone(), false));
            out.document(&leases.collect::<Vec<_>>())
        }
    }
}

fn not_found(ids: &[LeaseId]) -> Result<()> {
    let text = match ids {
        [] => return Ok(()),
        [id] => format!("lease {id} not found; if it has ended, `tenure lease explain {id}` shows why"),
        ids => {
            let ids: Vec<_> = ids.iter().map(LeaseId::to_string).collect();
            format!("leases not found: {}", ids.join(", "))
        }
    };
    Err(Failure::NotFound(text).into())
}

/// Removes repeated IDs, so that none is reported as missing after it was dealt with.
fn distinct(ids: &[LeaseId]) -> Vec<LeaseId> {
    let mut seen = BTreeSet::new();
    ids.iter().copied().filter(|id| seen.insert(*id)).collect()
}

/// For `tenure.v1`. Fractions of a millisecond are rounded up.
fn in_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
