//! `tenure lease explain`: describes the state of a lease, or why it has ended.

use anyhow::Result;
use bytes::Bytes;
use tenure_agent::reports::{self, ReportError, locks};
use tenure_client::{Client, LeaseId, leases::ListRequest};

use crate::{
    exit::{self, Failure},
    print::{self, Format, Out, shown},
};

pub async fn explain(client: &Client, name: &Bytes, out: &mut Out) -> Result<()> {
    let id = lease_named(client, name).await?;
    let explanation = reports::explain::explain(client, id).await.map_err(exit::of_report)?;
    match out.format() {
        Format::Table => {
            out.line(&explanation.explanation)?;
            out.line("")?;
            let rows = explanation.timeline.into_iter().map(|moment| vec![moment.at, moment.event]);
            out.table(&["TIME", "EVENT"], &rows.collect::<Vec<_>>())?;
            if !explanation.unknown.is_empty() {
                out.line("")?;
            }
            for what in explanation.unknown {
                out.line(&format!("Unknown: {what}"))?;
            }
        }
        Format::Name => out.line(&id.to_string())?,
        Format::Json | Format::Yaml => out.document(&explanation)?,
    }
    Ok(())
}

/// A name such as `db` can be an ID or a lock. A known lease comes first.
async fn lease_named(client: &Client, name: &Bytes) -> Result<LeaseId> {
    let id = String::from_utf8_lossy(name).parse().ok();
    if let Some(id) = id
        && reports::explain::find(client, id).await?.is_some()
    {
        return Ok(id);
    }
    let lock = shown(name);
    match (newest_holder(client, name).await, id) {
        (Ok(Some(holder)), _) => {
            print::note(&format!(
                "{lock} stands for lease {holder}; `tenure lock history {lock}` lists its holders"
            ));
            Ok(holder)
        }
        (_, Some(unknown)) => Ok(unknown),
        (Ok(None), None) => {
            Err(Failure::Usage(format!("{lock} is neither a lease ID nor a lock with a recent holder"))
                .into())
        }
        (Err(error), None) => Err(exit::of_report(error)),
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
