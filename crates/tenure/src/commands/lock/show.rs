//! `tenure lock who` and `ls`: show the holders and waiters of one lock, or list all locks.

use anyhow::Result;
use bytes::Bytes;
use tenure_client::Client;
use tenure_reports::locks::{self, Queue};

use crate::{
    commands::lease,
    exit,
    print::{self, Format, Out, shown},
    view,
};

pub async fn who(client: &Client, name: Bytes, out: &mut Out) -> Result<()> {
    let Queue { mut leases, unlisted_count, .. } =
        locks::queue(client, &name).await.map_err(exit::of_report)?;
    if unlisted_count > 0 {
        print::note(&format!("keys in the queue without a lease that you may see: {unlisted_count}"));
    }
    if out.format() == Format::Table {
        // A row shows only the first claims.
        leases.iter_mut().for_each(|lease| lease.claims.sort_by_key(|claim| claim.resource != name));
    }
    lease::print(&leases, out)
}

pub async fn ls(client: &Client, out: &mut Out) -> Result<()> {
    let locks = locks::list(client).await?;
    match out.format() {
        Format::Table => {
            let row = |lock: &view::Lock| {
                let mut holder =
                    if lock.holder.is_empty() { "-".to_owned() } else { shown(lock.holder.as_bytes()) };
                if lock.holders > 1 {
                    holder += &format!(" and {} more", lock.holders - 1);
                }
                let token = lock.token.to_string();
                let waiting = lock.waiting.to_string();
                vec![shown(&lock.name.0), holder, lock.lease.clone(), token, waiting]
            };
            let rows: Vec<_> = locks.iter().map(row).collect();
            Ok(out.table(&["LOCK", "HOLDER", "LEASE", "TOKEN", "WAITING"], &rows)?)
        }
        Format::Name => {
            for lock in locks {
                out.line(&shown(&lock.name.0))?;
            }
            Ok(())
        }
        Format::Json | Format::Yaml => out.document(&locks),
    }
}
