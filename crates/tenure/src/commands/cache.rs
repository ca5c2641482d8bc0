//! `tenure cache`: manages the key prefixes that allow strict caches. A strict cache is a client's copy of these keys that is never
//! stale, because writes wait for it.

use anyhow::Result;
use bytes::Bytes;
use serde::Serialize;
use tenure_client::{CachePrefix, Client, Reason};

use super::bytes;
use crate::{
    cli::Cache,
    exit::Failure,
    print::{Format, Out, shown},
    view::Text,
};

#[derive(Serialize)]
struct Changed {
    prefix: Text,
    allowed: bool,
}

#[derive(Serialize)]
struct Listed {
    prefix: Text,
    caches: u32,
    /// No key with the prefix has changed after it.
    revision: i64,
}

pub async fn cache(client: &Client, command: Cache, out: &mut Out) -> Result<()> {
    match command {
        Cache::Allow(args) => change(client, bytes(args.prefix).into(), true, out).await,
        Cache::Disallow(args) => change(client, bytes(args.prefix).into(), false, out).await,
        Cache::Ls => ls(client, out).await,
    }
}

async fn change(client: &Client, prefix: Bytes, allowed: bool, out: &mut Out) -> Result<()> {
    let name = shown(&prefix);
    let changed = if allowed {
        client.allow_caches(prefix.clone()).await
    } else {
        client.disallow_caches(prefix.clone()).await
    };
    if changed.as_ref().is_err_and(|error| error.reason() == Some(Reason::CachesNotAllowed)) {
        return Err(Failure::NotFound(format!(
            "{name} does not allow strict caches; `tenure cache ls` lists the prefixes"
        ))
        .into());
    }
    changed?;
    match out.format() {
        Format::Table if allowed => out.line(&format!("{name} allows strict caches"))?,
        Format::Table => out.line(&format!("{name} no longer allows strict caches"))?,
        Format::Name => out.line(&name)?,
        Format::Json | Format::Yaml => out.document(&Changed { prefix: Text(prefix), allowed })?,
    }
    Ok(())
}

async fn ls(client: &Client, out: &mut Out) -> Result<()> {
    let prefixes = client.cache_prefixes().await?;
    match out.format() {
        Format::Table => {
            let row = |one: &CachePrefix| {
                vec![shown(&one.prefix), one.cache_count.to_string(), one.revision.to_string()]
            };
            out.table(&["PREFIX", "CACHES", "REVISION"], &prefixes.iter().map(row).collect::<Vec<_>>())?;
        }
        Format::Name => prefixes.iter().try_for_each(|one| out.line(&shown(&one.prefix)))?,
        Format::Json | Format::Yaml => {
            let listed = |one: CachePrefix| Listed {
                prefix: Text(one.prefix),
                caches: one.cache_count,
                revision: one.revision,
            };
            out.document(&prefixes.into_iter().map(listed).collect::<Vec<_>>())?;
        }
    }
    Ok(())
}
