//! `tenure lease explain`: decides whether its argument is a lease, a lock or a key, in this order. `tenure explain` has the output.

use anyhow::Result;
use bytes::Bytes;
use tenure_client::{Client, LeaseId, leases::ListRequest};
use tenure_reports::{
    ReportError,
    explain::{Fate, explain_key, find},
    locks,
};

use crate::{
    cli,
    commands::{bytes, explain},
    exit::{self, Failure},
    hint,
    print::{self, Out, quoted, shown},
};

pub async fn explain(client: &Client, args: cli::LeaseExplain, out: &mut Out) -> Result<()> {
    let name = Bytes::from(bytes(args.lease));
    if args.as_key {
        return explain::key(client, &name, out).await;
    }
    // A name such as `db` can be an ID or a lock. A known lease comes first.
    let id = String::from_utf8_lossy(&name).parse().ok();
    if let Some(id) = id
        && may_exist(client, id).await?
    {
        return explain::lease(client, id, &name, out).await;
    }
    match (newest_holder(client, &name).await, id) {
        (Ok(Some(holder)), _) => {
            print::note(&format!(
                "{} stands for lease {holder}; `tenure lock history {}` lists its holders",
                shown(&name),
                quoted(&name)
            ));
            explain::lease(client, holder, &name, out).await
        }
        (_, Some(unknown)) => explain::lease(client, unknown, &name, out).await,
        (Ok(None), None) => {
            let text = format!("{} is neither a lease ID nor a lock with a recent holder", shown(&name));
            key_or(Failure::Usage(text).into(), client, &name, out).await
        }
        (Err(ReportError::Client(error)), None) if error.needs_upgrade() || error.is_permission_denied() => {
            key_or(error.into(), client, &name, out).await
        }
        (Err(error), None) => Err(exit::of_report(error)),
    }
}

async fn may_exist(client: &Client, id: LeaseId) -> Result<bool> {
    match find(client, id).await {
        Err(error) if error.needs_upgrade() => Ok(true),
        found => Ok(found?.is_some()),
    }
}

/// Explains a key. If there is no record of it, the error is `no_lock`, which says why the name is not a lock either.
async fn key_or(no_lock: anyhow::Error, client: &Client, key: &Bytes, out: &mut Out) -> Result<()> {
    match explain_key(client, key).await {
        Ok(explanation) if explanation.fate != Fate::Unknown => explain::print_key(&explanation, out),
        Ok(_) if hint::of(&no_lock).is_some() => Err(no_lock),
        Ok(_) => {
            let command = hint::explain_command(key);
            let advice =
                format!("there is no record of such a key either; `{command}` shows what is unknown");
            Err(hint::print_with(&no_lock, &advice))
        }
        Err(ReportError::Client(error)) if error.is_permission_denied() => Err(no_lock),
        Err(error) => Err(exit::of_report(error)),
    }
}

async fn newest_holder(client: &Client, lock: &Bytes) -> Result<Option<LeaseId>, ReportError> {
    let turns = locks::history(client, lock).await?;
    if let Some(turn) = turns.iter().find(|turn| turn.until_revision.is_none()).or(turns.first()) {
        return Ok(turn.lease.parse().ok());
    }
    // Ended leases outlast a compaction, but do not tell holders from waiters.
    let mut pages =
        client.lease_pages(ListRequest { resource: lock.clone(), ended: true, ..ListRequest::default() });
    while let Some(page) = pages.next().await? {
        if let Some(last) = page.first() {
            return Ok(Some(LeaseId(last.id)));
        }
    }
    Ok(None)
}
