//! `lease revoke`.

use std::collections::BTreeSet;

use anyhow::Result;
use tenure_client::{
    Client, ClientError, LeaseId,
    leases::{LEASES_PER_REQUEST_MAX, ListRequest},
};

use super::{distinct, each, not_found};
use crate::{
    cli,
    exit::Failure,
    print::{Format, Out, shown},
    view,
};

pub async fn revoke(client: &Client, args: cli::Revoke, out: &mut Out) -> Result<()> {
    let cli::Revoke { ids, holder, reason } = args;
    let ids = match &holder {
        Some(holder) => held_by(client, holder).await?,
        None => distinct(&ids),
    };
    let needs_tenure = reason.is_some();
    let reason = reason.unwrap_or_default();
    let mut missing = Vec::new();
    let mut revoked = Vec::new();
    for batch in ids.chunks(LEASES_PER_REQUEST_MAX) {
        let answer = match client.revoke_all(batch, &reason).await {
            Err(error) if error.needs_upgrade() && !needs_tenure => {
                missing.extend(revoke_each(client, batch, &mut revoked, out).await?);
                continue;
            }
            answer => answer?,
        };
        let gone: BTreeSet<i64> = answer.not_found.into_iter().collect();
        let (gone, done): (Vec<LeaseId>, Vec<_>) = batch.iter().partition(|id| gone.contains(&id.0));
        for id in done {
            report(id, answer.header, &mut revoked, out)?;
        }
        missing.extend(gone);
    }
    if matches!(out.format(), Format::Json | Format::Yaml) {
        out.document(&revoked)?;
    }
    // Leases that ended since they were listed are no failure.
    if holder.is_some() { Ok(()) } else { not_found(&missing) }
}

async fn held_by(client: &Client, holder: &str) -> Result<Vec<LeaseId>> {
    let request = ListRequest { holder: holder.to_owned(), ..ListRequest::default() };
    let mut ids = Vec::new();
    each(client, request, |lease| ids.push(LeaseId(lease.id))).await?;
    if ids.is_empty() {
        let text =
            format!("{} holds no lease; `tenure lease ls` shows the holders", shown(holder.as_bytes()));
        return Err(Failure::NotFound(text).into());
    }
    Ok(ids)
}

fn report(
    id: LeaseId,
    header: Option<tenure_client::etcdserverpb::ResponseHeader>,
    revoked: &mut Vec<view::Revoked>,
    out: &mut Out,
) -> Result<()> {
    match out.format() {
        Format::Table => out.line(&format!("lease {id} revoked"))?,
        Format::Name => out.line(&id.to_string())?,
        Format::Json | Format::Yaml => {
            revoked.push(view::Revoked { header: header.into(), id: id.to_string() });
        }
    }
    Ok(())
}

/// In etcd's API, each lease needs a request. Returns the leases that do not exist.
async fn revoke_each(
    client: &Client,
    ids: &[LeaseId],
    revoked: &mut Vec<view::Revoked>,
    out: &mut Out,
) -> Result<Vec<LeaseId>> {
    let mut missing = Vec::new();
    for &id in ids {
        match client.revoke(id).await {
            Ok(response) => report(id, response.header, revoked, out)?,
            Err(ClientError::LeaseNotFound { id }) => missing.push(id),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(missing)
}
