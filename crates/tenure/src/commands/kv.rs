//! `tenure put`, `get`, `del` and `compact`: write, read and delete keys, and discard their old revisions.

use std::{
    io::{self, IsTerminal},
    time::Duration,
};

use anyhow::Result;
use tenure_client::{
    Client, ClientError, Delete, Get, LeaseId, Put, Reason, Watch,
    etcdserverpb::{RangeResponse, range_request},
    mvccpb::KeyValue,
};
use tokio::time;
use tonic::Code;

use super::{bytes, explicit_key_range, key_range, maintenance::Task, prefix_hint};
use crate::{
    cli,
    duration::{rounded_up, show},
    exit::Failure,
    hint, input,
    print::{self, Format, Out, shown},
    view,
};

pub async fn put(client: &Client, mut args: cli::Put, out: &mut Out) -> Result<()> {
    let value = match args.value.take() {
        Some(value) => bytes(value),
        None if io::stdin().is_terminal() => {
            return Err(Failure::Usage("no value given; add it, or pipe it to standard input".into()).into());
        }
        None => read_value()?,
    };
    let ttl = args.ttl.take().map(rounded_up);
    let name = args.key.clone();
    let wants_previous = args.prev_kv;
    // A put without a lease detaches the key from its lease. Only the previous version of the key tells from which one.
    let may_detach = args.lease.is_none() && ttl.is_none() && !args.ignore_lease;
    let mut put = put_request(args, value)?;
    let mut granted = None;
    if let Some(ttl) = ttl {
        let grant = client.grant(ttl).await?;
        put = put.lease(grant.id);
        granted = Some(grant);
    }
    let answered = if may_detach && !wants_previous {
        match client.put(put.clone().prev_kv()).await {
            // Nothing was written. The user may only write the key.
            Err(error) if error.code() == Some(Code::PermissionDenied) => client.put(put).await,
            answered => answered,
        }
    } else {
        client.put(put).await
    };
    let mut response = match answered {
        Ok(response) => response,
        Err(error) => {
            // The lease is useless without the key. If this fails, too, it expires.
            if let Some(grant) = &granted {
                let _ = client.revoke(grant.id).await;
            }
            return Err(error.into());
        }
    };
    let previous = response.prev_kv.as_ref().filter(|_| may_detach);
    let detached = previous.map(|kv| LeaseId(kv.lease)).filter(|lease| *lease != LeaseId(0));
    if !wants_previous {
        response.prev_kv = None;
    }
    match out.format() {
        Format::Table => {
            match &granted {
                Some(grant) => {
                    out.line(&format!("OK  lease {}, expires in {}", grant.id, show(grant.ttl)))?
                }
                None => out.line("OK")?,
            }
            if let Some(previous) = response.prev_kv {
                key_value_table(out, &[previous], false)?;
            }
        }
        Format::Name => out.line(&shown(&bytes(name)))?,
        Format::Json | Format::Yaml => {
            let mut put = view::Put::from(response);
            if let Some(grant) = granted {
                put.lease = Some(grant.id.to_string());
                put.ttl = Some(grant.ttl.as_secs());
            }
            put.detached_from = detached.map(|lease| lease.to_string());
            out.document(&put)?;
            return Ok(());
        }
    }
    if let Some(lease) = detached {
        out.flush()?;
        print::note(&format!(
            "note: the key is no longer attached to lease {lease}; to keep it attached, use --ignore-lease or --lease {lease}"
        ));
    }
    Ok(())
}

/// Refuses empty input, also from `echo`. A variable that is not set, or a failed program before the pipe, would erase the value.
fn read_value() -> Result<Vec<u8>> {
    const MISSING: &str = "no value given (for an empty value, write '')";
    let value = input::read_all(MISSING)?;
    if matches!(&value[..], b"" | b"\n") {
        return Err(Failure::Usage(format!("{MISSING}, and standard input is empty")).into());
    }
    Ok(value)
}

/// Builds the request only. Transactions need it, too.
pub fn put_request(args: cli::Put, value: Vec<u8>) -> Result<Put> {
    let key = bytes(args.key);
    if key.is_empty() {
        return Err(Failure::Usage("the key must not be empty".into()).into());
    }
    let mut put = Put::new(key, value);
    if let Some(lease) = args.lease {
        put = put.lease(lease);
    }
    if args.ignore_lease {
        put = put.ignore_lease();
    }
    Ok(if args.prev_kv { put.prev_kv() } else { put })
}

pub async fn get(client: &Client, args: cli::Get, out: &mut Out) -> Result<()> {
    let cli::Get { keys_only, count_only, value_only, .. } = args;
    let single = args.keys.range_end.is_none() && !args.keys.prefix && !args.keys.from_key;
    let name = args.keys.key.clone();
    let hint = prefix_hint(&args.keys).unwrap_or_default();
    let response = match client.get(get_request(args)?).await {
        Ok(response) => response,
        Err(error) => return Err(with_oldest(client, error).await.into()),
    };
    let missing = single && response.count == 0;
    if value_only && !missing {
        for kv in &response.kvs {
            out.raw_line(&kv.value)?;
        }
        return Ok(());
    }
    match out.format() {
        _ if missing && !count_only && matches!(out.format(), Format::Table | Format::Name) => (),
        Format::Table | Format::Name if count_only => out.line(&response.count.to_string())?,
        Format::Table => range_table(out, &response, keys_only)?,
        Format::Name => {
            for kv in &response.kvs {
                out.line(&shown(&kv.key))?;
            }
        }
        Format::Json | Format::Yaml => out.document(&view::Get::of(response, keys_only))?,
    }
    let key = bytes(name);
    let text = format!("key {} not found{hint}", shown(&key));
    if missing && !count_only {
        let error = Failure::NotFound(text).into();
        if !hint.is_empty() {
            return Err(error);
        }
        let advice = format!("if it existed, `{}` shows what happened", hint::explain_command(&key));
        // The document comes before the error. A closed pipe does not change the exit code.
        let _ = out.flush();
        return Err(hint::print_with(&error, &advice));
    }
    if missing && !hint.is_empty() {
        print::note(&text);
    }
    Ok(())
}

pub fn get_request(args: cli::Get) -> Result<Get> {
    let mut get = Get::new(key_range(args.keys)?).revision(args.rev).limit(args.limit);
    if args.sort_by.is_some() || args.order.is_some() {
        let target = match args.sort_by.unwrap_or(cli::SortBy::Key) {
            cli::SortBy::Key => range_request::SortTarget::Key,
            cli::SortBy::Version => range_request::SortTarget::Version,
            cli::SortBy::Create => range_request::SortTarget::Create,
            cli::SortBy::Mod => range_request::SortTarget::Mod,
            cli::SortBy::Value => range_request::SortTarget::Value,
        };
        let order = match args.order.unwrap_or(cli::Order::Asc) {
            cli::Order::Asc => range_request::SortOrder::Ascend,
            cli::Order::Desc => range_request::SortOrder::Descend,
        };
        get = get.sort(target, order);
    }
    if args.keys_only {
        get = get.keys_only();
    }
    if args.count_only {
        get = get.count_only();
    }
    if args.serializable {
        get = get.serializable();
    }
    Ok(get)
}

/// Prints keys as a table. If there are more, a note on standard error says how many.
pub fn range_table(out: &mut Out, response: &RangeResponse, keys_only: bool) -> io::Result<()> {
    key_value_table(out, &response.kvs, keys_only)?;
    if response.more {
        out.flush()?;
        print::note(&format!("shown: {} of {} keys", response.kvs.len(), response.count));
    }
    Ok(())
}

pub fn key_value_table(out: &mut Out, kvs: &[KeyValue], keys_only: bool) -> io::Result<()> {
    let rows: Vec<_> = kvs
        .iter()
        .map(|kv| {
            let mut row = vec![shown(&kv.key)];
            if !keys_only {
                row.push(shown(&kv.value));
            }
            row.push(kv.mod_revision.to_string());
            row.push(kv.version.to_string());
            // Without the values, the server does not return the leases either. A dash would mean "no lease".
            if !keys_only {
                row.push(if kv.lease == 0 { "-".into() } else { LeaseId(kv.lease).to_string() });
            }
            row
        })
        .collect();
    let heading: &[&str] =
        if keys_only { &["KEY", "MOD", "VERSION"] } else { &["KEY", "VALUE", "MOD", "VERSION", "LEASE"] };
    out.table(heading, &rows)
}

pub async fn del(client: &Client, args: cli::Del, out: &mut Out) -> Result<()> {
    let name = args.selected.keys.key.clone();
    let hint = prefix_hint(&args.selected.keys);
    let response = client.delete(del_request(args)?).await?;
    if let Some(hint) = hint.filter(|_| response.deleted == 0) {
        print::note(&format!("key {} not found{hint}", shown(&bytes(name))));
    }
    match out.format() {
        Format::Table => {
            out.line(&format!("deleted {}", response.deleted))?;
            if !response.prev_kvs.is_empty() {
                key_value_table(out, &response.prev_kvs, false)?;
            }
        }
        Format::Name => {
            for kv in &response.prev_kvs {
                out.line(&shown(&kv.key))?;
            }
        }
        Format::Json | Format::Yaml => out.document(&view::Delete::from(response))?,
    }
    Ok(())
}

pub fn del_request(args: cli::Del) -> Result<Delete> {
    let delete = Delete::new(explicit_key_range(args.selected)?);
    Ok(if args.prev_kv { delete.prev_kv() } else { delete })
}

pub async fn compact(client: &Client, args: &cli::Compact, out: &mut Out) -> Result<()> {
    let compacted = if args.physical {
        Task::Compact.run(client, |patient| async move { patient.compact(args.revision, true).await }).await
    } else {
        client.compact(args.revision, false).await
    };
    let response = match compacted {
        Ok(response) => response,
        Err(error) => return Err(with_oldest(client, error).await.into()),
    };
    match out.format() {
        Format::Table => out.line(&format!("compacted up to revision {}", args.revision))?,
        Format::Name => out.line(&args.revision.to_string())?,
        Format::Json | Format::Yaml => {
            out.document(&view::Compact { header: response.header.into(), compacted: args.revision })?;
        }
    }
    Ok(())
}

/// The oldest revision is only additional information, so the wait for it is short.
const OLDEST_WAIT: Duration = Duration::from_secs(1);

/// Adds the oldest available revision to the error for a compacted one. The server returns it only for watches.
async fn with_oldest(client: &Client, error: ClientError) -> ClientError {
    let ClientError::Server { code: Code::OutOfRange, message } = &error else { return error };
    if error.reason() != Some(Reason::Compacted) {
        return error;
    }
    let refusal = async {
        let mut watcher = client.watch(Watch::key("\0").start_revision(1)).await?;
        loop {
            watcher.next().await?;
        }
    };
    let refused: Result<Result<(), _>, _> = time::timeout(OLDEST_WAIT, refusal).await;
    match refused {
        Ok(Err(ClientError::Compacted { compact_revision })) => ClientError::Server {
            code: Code::OutOfRange,
            message: format!("{message}; the oldest available is {compact_revision}").into(),
        },
        _ => error,
    }
}
