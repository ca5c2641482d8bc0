//! `lock`: runs commands under a lock, and shows who holds locks. The locks are those of [`Session::lock`], and of all other clients.
//!
//! [`Session::lock`]: tenure_client::Session::lock

mod hold;
mod run;

use std::collections::BTreeMap;

use anyhow::Result;
use bytes::Bytes;
use tenure_client::{
    Client, ClientError, Compare, Delete, LeaseId, Txn, claim_key,
    leases::{Claim, Lease, ListRequest},
    mvccpb::KeyValue,
    oldest_claim,
};

use super::{bytes, lease, while_read};
use crate::{
    cli::{self, Lock},
    exit::Failure,
    print::{Format, Out, shown},
    view,
};

use self::run::Kind;

pub async fn lock(client: &Client, command: Lock, out: &mut Out) -> Result<()> {
    match command {
        Lock::Run(args) => {
            let cli::LockRun { name, shared, permits, hold, command } = args;
            let kind = match permits {
                Some(permits) => Kind::Permits(permits as usize),
                None if shared => Kind::Shared,
                None => Kind::Exclusive { value: Bytes::new() },
            };
            run::run(client, bytes(name).into(), kind, hold, command).await
        }
        Lock::Ls(_) => ls(client, out).await,
        Lock::Who(args) => who(client, bytes(args.name).into(), out).await,
        Lock::Break(args) => take_away(client, bytes(args.name).into(), out).await,
    }
}

pub async fn elect(client: &Client, args: cli::Elect, out: &mut Out) -> Result<()> {
    let cli::Elect { name, value, observe, hold, command } = args;
    let name = Bytes::from(bytes(name));
    if !observe {
        let value = value.map(bytes).unwrap_or_default().into();
        return run::run(client, name, Kind::Exclusive { value }, hold, command).await;
    }
    while_read(async {
        let mut observer = client.observe(name);
        loop {
            let leader = observer.next().await?;
            match out.format() {
                Format::Json | Format::Yaml => out.event(&leader.map(view::KeyValue::from))?,
                _ => {
                    let text = leader.map_or("no leader".to_owned(), |leader| shown(&leader.value));
                    out.line(&text)?;
                }
            }
            out.flush()?;
        }
    })
    .await
}

/// The leases that queue for a lock, the holder first.
async fn queue(client: &Client, name: &Bytes) -> Result<Vec<Lease>> {
    let mut queue = Vec::new();
    let request = ListRequest { resource: name.clone(), ..ListRequest::default() };
    lease::each(client, request, |lease| queue.push(lease)).await?;
    Ok(queue)
}

/// The oldest key below a lock, which holds it. It may be the key of a program that does not use it as a lock.
async fn oldest(client: &Client, name: &Bytes) -> Result<Option<KeyValue>, ClientError> {
    Ok(client.get(oldest_claim(name)).await?.kvs.into_iter().next())
}

/// No lease holds the lock.
async fn free(client: &Client, name: &Bytes) -> anyhow::Error {
    match oldest(client, name).await {
        Ok(None) => Failure::NotFound(format!("{} is free", shown(name))).into(),
        Ok(Some(key)) => {
            let (name, key) = (shown(name), shown(&key.key));
            let text = format!(
                "no lease holds {name}, but nobody can acquire it, because the key {key} is below it"
            );
            Failure::Conflict(text).into()
        }
        Err(error) => error.into(),
    }
}

async fn who(client: &Client, name: Bytes, out: &mut Out) -> Result<()> {
    let queue = queue(client, &name).await?;
    if queue.is_empty() {
        return Err(free(client, &name).await);
    }
    lease::print(&queue, out)
}

/// Deletes only the claim, because the holder may use its lease for other things.
async fn take_away(client: &Client, name: Bytes, out: &mut Out) -> Result<()> {
    loop {
        let queue = queue(client, &name).await?;
        let claimed = queue.first().and_then(|holder| Some((holder, claim(holder, &name)?)));
        let Some((holder, claim)) = claimed else { return Err(free(client, &name).await) };
        let key = claim_key(&name, LeaseId(holder.id));
        let is_held = Compare::create_revision(key.clone()).equal(claim.token);
        // If it has just changed hands, the next holder is not the one that was seen.
        if client.txn(Txn::new().when(is_held).then(Delete::key(key))).await?.succeeded {
            match out.format() {
                Format::Table => {
                    out.line(&format!("took {} from {}", shown(&name), lease::name(holder)))?;
                }
                Format::Name => out.line(&LeaseId(holder.id).to_string())?,
                Format::Json | Format::Yaml => out.document(&view::Lease::of(holder.clone(), false))?,
            }
            return Ok(());
        }
    }
}

fn claim<'a>(lease: &'a Lease, name: &Bytes) -> Option<&'a Claim> {
    lease.claims.iter().find(|claim| claim.resource == name)
}

async fn ls(client: &Client, out: &mut Out) -> Result<()> {
    let mut locks = BTreeMap::<Bytes, (Option<(Lease, i64)>, usize)>::new();
    lease::each(client, ListRequest::default(), |lease| {
        for claim in lease.claims.clone() {
            let (holder, others) = locks.entry(claim.resource).or_default();
            match claim.ahead {
                0 => *holder = Some((lease.clone(), claim.token)),
                _ => *others += 1,
            }
        }
    })
    .await?;
    // A page can show a queue just before its holder leaves.
    let held = locks.into_iter().filter_map(|(name, (holder, others))| Some((name, holder?, others)));
    let mut locks = Vec::new();
    for (name, (lease, token), others) in held {
        let holders =
            if others == 0 { 1 } else { client.holder_count(name.clone()).await?.clamp(1, others + 1) };
        locks.push(view::Lock {
            name: view::Text(name),
            lease: LeaseId(lease.id).to_string(),
            holder: lease.holder,
            token,
            holders,
            waiting: others + 1 - holders,
        });
    }
    match out.format() {
        Format::Table => {
            let row = |lock: &view::Lock| {
                let mut holder =
                    if lock.holder.is_empty() { "-".to_owned() } else { shown(lock.holder.as_bytes()) };
                if lock.holders > 1 {
                    holder += &format!(" and {} more", lock.holders - 1);
                }
                let (token, waiting) = (lock.token.to_string(), lock.waiting.to_string());
                vec![shown(&lock.name.0), holder, lock.lease.clone(), token, waiting]
            };
            let rows: Vec<_> = locks.iter().map(row).collect();
            Ok(out.table(&["LOCK", "HOLDER", "LEASE", "TOKEN", "WAITING"], &rows)?)
        }
        Format::Name => {
            for lock in &locks {
                out.line(&shown(&lock.name.0))?;
            }
            Ok(())
        }
        Format::Json | Format::Yaml => out.document(&locks),
    }
}
