//! `tenure lease revoke`: ends leases before they expire, which deletes their keys.

use std::collections::BTreeSet;

use anyhow::Result;
use tenure_client::{
    Client, LeaseId,
    leases::{LEASES_PER_REQUEST_MAX, ListRequest},
};

use super::{distinct, not_found};
use crate::{
    cli,
    exit::Failure,
    lease_secret,
    print::{Format, Out, shown},
    view,
};

pub async fn revoke(client: &Client, args: cli::Revoke, out: &mut Out) -> Result<()> {
    let cli::Revoke { ids, holder, reason, release, secret } = args;
    let client = &lease_secret::holder(client, secret.secret);
    let ids = match &holder {
        Some(holder) => held_by(client, holder).await?,
        None => distinct(&ids),
    };
    let mut missing = Vec::new();
    let mut revoked = Vec::new();
    for batch in ids.chunks(LEASES_PER_REQUEST_MAX) {
        let mut answers = Vec::new();
        let mut answered = |ids, answer| answers.push((ids, answer));
        let result = match &reason {
            _ if release => client
                .release_all(batch, reason.as_deref().unwrap_or_default())
                .await
                .map(|answer| answered(batch, answer)),
            // etcd would drop it.
            Some(reason) => client.revoke_all(batch, reason).await.map(|answer| answered(batch, answer)),
            None => client.revoke_any(batch, "", answered).await,
        };
        for (ids, answer) in answers {
            let gone: BTreeSet<i64> = answer.not_found.into_iter().collect();
            let (gone, done): (Vec<LeaseId>, Vec<_>) = ids.iter().partition(|id| gone.contains(&id.0));
            for id in done {
                report(id, if release { "released" } else { "revoked" }, answer.header, &mut revoked, out)?;
            }
            missing.extend(gone);
        }
        result?;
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
    client.lease_pages(request).for_each(|lease| ids.push(LeaseId(lease.id))).await?;
    if ids.is_empty() {
        let text =
            format!("{} holds no lease; `tenure lease ls` shows the holders", shown(holder.as_bytes()));
        return Err(Failure::NotFound(text).into());
    }
    Ok(ids)
}

fn report(
    id: LeaseId,
    verb: &str,
    header: Option<tenure_client::etcdserverpb::ResponseHeader>,
    revoked: &mut Vec<view::Revoked>,
    out: &mut Out,
) -> Result<()> {
    match out.format() {
        Format::Table => out.line(&format!("lease {id} {verb}"))?,
        Format::Name => out.line(&id.to_string())?,
        Format::Json | Format::Yaml => {
            revoked.push(view::Revoked::new(header, id));
        }
    }
    Ok(())
}
