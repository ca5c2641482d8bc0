//! `tenure explain`: says what happened to a key or a lease. `lease explain` prints the same, and also takes the name of a lock.

use anyhow::Result;
use bytes::Bytes;
use tenure_client::{Client, LeaseId};
use tenure_reports::{
    ReportError,
    explain::{self, Explanation, Fate, KeyExplanation, Loss},
};

use super::bytes;
use crate::{
    cli,
    exit::{self, Failure},
    hint,
    print::{self, Format, Out},
};

pub async fn explain(client: &Client, args: cli::Explain, out: &mut Out) -> Result<()> {
    let name = Bytes::from(bytes(args.name));
    match hint::bare_lease_id(&name) {
        Some(id) if !args.as_key => lease(client, id, &name, out).await,
        _ => key(client, &name, out).await,
    }
}

/// `name` is the argument that stands for the lease. The user may have meant a key.
pub async fn lease(client: &Client, id: LeaseId, name: &[u8], out: &mut Out) -> Result<()> {
    let explanation = explain::explain(client, id).await.map_err(|error| with_key_hint(error, name))?;
    match out.format() {
        Format::Table => {
            print_timeline(&explanation, out)?;
            let first_key = explanation.lease.first_key.map(|key| format!("First key: {key}"));
            print_details(first_key, &explanation.unknown, out)
        }
        Format::Name => Ok(out.line(&id.to_string())?),
        Format::Json | Format::Yaml => out.document(&explanation),
    }
}

fn with_key_hint(error: ReportError, name: &[u8]) -> anyhow::Error {
    let may_be_key = match &error {
        ReportError::Client(error) => error.needs_upgrade(),
        error => matches!(error, ReportError::UnknownLease(_)),
    };
    let error = exit::of_report(error);
    if !may_be_key {
        return error;
    }
    hint::print_with(&error, &format!("if you mean a key, use `{}`", hint::explain_command(name)))
}

pub async fn key(client: &Client, key: &Bytes, out: &mut Out) -> Result<()> {
    let explanation = explain::explain_key(client, key).await.map_err(exit::of_report)?;
    print_key(&explanation, out)?;
    if explanation.fate != Fate::Unknown {
        return Ok(());
    }
    out.flush()?;
    print::note("hint: give a whole key, not a prefix; for a lock, use `tenure lease explain LOCK`");
    print::note("hint: for a key of Consul's API, put /consul/kv/ before its name");
    Err(Failure::Silent(exit::NOT_FOUND).into())
}

pub fn print_key(explanation: &KeyExplanation, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => {
            out.line(&explanation.text)?;
            let mut unknown = explanation.unknown.clone();
            if let Some(lease) = &explanation.lease {
                print_timeline(lease, out)?;
                unknown.extend_from_slice(&lease.unknown);
            }
            let written = explanation.written_revision.map(|revision| match &explanation.written_at {
                Some(at) => format!("Last written: at {at} in revision {revision}"),
                None => format!("Last written: in revision {revision}"),
            });
            let lost = explanation.last_loss.as_ref().map(|Loss { kind, at, lease_id, .. }| {
                format!("Deleted earlier: at {at} with its {kind} lease; see `tenure explain {lease_id}`")
            });
            print_details(written.or(lost), &unknown, out)
        }
        Format::Name => Ok(explanation.lease_id.iter().try_for_each(|id| out.line(id))?),
        Format::Json | Format::Yaml => out.document(explanation),
    }
}

fn print_timeline(lease: &Explanation, out: &mut Out) -> Result<()> {
    out.line(&lease.explanation)?;
    out.line("")?;
    let rows = lease.timeline.iter().map(|moment| vec![moment.at.clone(), moment.event.clone()]);
    Ok(out.table(&["TIME", "EVENT"], &rows.collect::<Vec<_>>())?)
}

fn print_details(known: Option<String>, unknown: &[String], out: &mut Out) -> Result<()> {
    if known.is_some() || !unknown.is_empty() {
        out.line("")?;
    }
    let mut lines = known.into_iter().chain(unknown.iter().map(|what| format!("Unknown: {what}")));
    Ok(lines.try_for_each(|line| out.line(&line))?)
}
