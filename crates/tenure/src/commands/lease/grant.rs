//! `tenure lease grant`: creates a lease, and prints its ID.

use std::time::Duration;

use anyhow::Result;
use tenure_client::{Client, Grant, LeaseId, leases::NewLease};
use tenure_proto::limits::TTL_MS_MIN;

use super::{in_ms, rows};
use crate::{
    cli,
    commands::{bytes, user_and_host},
    duration::{rounded_up, show},
    exit::Failure,
    lease_secret,
    print::{self, Format, Out, shown},
    view,
};

pub async fn grant(client: &Client, args: cli::Grant, out: &mut Out) -> Result<()> {
    let cli::Grant { ttl, id, on, if_free, holder, parent, grace, lifetime, protection, secret } = args;
    let cli::Protection { reserved, holder_only } = protection;
    if secret.secret.is_some() && !holder_only {
        return Err(Failure::Usage("--secret needs --holder-only".to_owned()).into());
    }
    let secret = holder_only.then(|| lease_secret::or_variable(secret.secret)).flatten();
    let prints_secret = holder_only && secret.is_none();
    if prints_secret && out.format() == Format::Name {
        let text = format!(
            "-o name would not print the secret; set {} to random text, or use -o json",
            lease_secret::VARIABLE
        );
        return Err(Failure::Usage(text).into());
    }
    let client = &client.with_lease_secret(&secret.unwrap_or_default());
    let needs_tenure = on.is_some()
        || holder.is_some()
        || parent.is_some()
        || grace.is_some()
        || lifetime.is_some()
        || reserved
        || holder_only;
    // With an ID, the command fails if the lease exists, even if it is the same. Only etcd's API does that.
    if let (Some(id), Some(ttl), false) = (id, ttl, needs_tenure) {
        return print_seconds(&client.grant_as(id, rounded_up(ttl)).await?, out);
    }
    let id = id.unwrap_or(LeaseId(0));
    let lease = NewLease {
        id: id.0,
        ttl_ms: ttl.map_or(0, at_least_the_minimum),
        holder: holder.unwrap_or_else(user_and_host),
        parent: parent.map_or(0, |parent| parent.0),
        grace_ms: grace.map_or(0, in_ms),
        resource: on.map(bytes).unwrap_or_default().into(),
        only_if_free: if_free,
        lifetime_ms: lifetime.map_or(0, in_ms),
        reserved,
        holder_only,
        ..NewLease::default()
    };
    let grant = if needs_tenure { client.grant_lease(lease).await? } else { client.grant_any(lease).await? };
    if grant.uses_etcd_api {
        // For its note.
        rounded_up(ttl.unwrap_or_default());
        return print_seconds(&grant, out);
    }
    let id = grant.id;
    let lease = grant.lease.clone();
    let secret = prints_secret.then(|| lease.secret.clone());
    match out.format() {
        Format::Table => {
            let end = match lease.ttl_ms {
                0 => format!("ends with lease {}", LeaseId(lease.parent)),
                ttl_ms => format!("ttl {}", show(Duration::from_millis(ttl_ms))),
            };
            let reservation = if reserved {
                format!(", reserved for {}", shown(lease.reserved_for.as_bytes()))
            } else {
                String::new()
            };
            let restriction = if holder_only { ", holder only" } else { "" };
            out.line(&format!("lease {id} granted, {end}{reservation}{restriction}"))?;
            secret.iter().try_for_each(|secret| out.line(&format!("{}={secret}", lease_secret::VARIABLE)))?;
            for claim in &lease.claims {
                out.line(&rows::place(claim))?;
            }
        }
        Format::Name => out.line(&id.to_string())?,
        Format::Json | Format::Yaml => out.document(&view::Grant {
            header: Some(grant.header).into(),
            id: id.to_string(),
            ttl: lease.ttl_ms.div_ceil(1000),
            details: Some(lease.into()),
            secret,
        })?,
    }
    Ok(())
}

fn at_least_the_minimum(ttl: Duration) -> u64 {
    if in_ms(ttl) < TTL_MS_MIN {
        print::note(&format!("note: raised from {} to {TTL_MS_MIN}ms, the minimum TTL", show(ttl)));
    }
    in_ms(ttl).max(TTL_MS_MIN)
}

/// etcd's API has only whole seconds.
fn print_seconds(grant: &Grant, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => out.line(&format!("lease {} granted, ttl {}", grant.id, show(grant.ttl)))?,
        Format::Name => out.line(&grant.id.to_string())?,
        Format::Json | Format::Yaml => out.document(&view::Grant {
            header: Some(grant.header).into(),
            id: grant.id.to_string(),
            ttl: grant.ttl.as_secs(),
            details: None,
            secret: None,
        })?,
    }
    Ok(())
}
