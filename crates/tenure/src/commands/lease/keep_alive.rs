//! `lease keepalive`. A separate thread prints, so that a blocked pipe or terminal cannot delay the renewals.

use std::{collections::BTreeSet, thread, time::Duration};

use anyhow::Result;
use tenure_agent::reports::explain::Cause;
use tenure_client::{
    AnyGrant, Client, ClientError, Hold, KeepAlive, LeaseId, Loss,
    leases::{Lease, ListRequest},
};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{distinct, not_found};
use crate::{
    abandoned, cli,
    commands::while_read,
    duration::show,
    exit::{self, Failure},
    print::{self, Format, Out},
    view,
};

/// How many renewals may wait to be printed, in addition to one per lease. Later ones are not printed.
const BACKLOG_MAX: usize = 1000;

/// How long to wait for the output after the last lease is lost.
const OUTPUT_PATIENCE: Duration = Duration::from_secs(2);

enum Report {
    Renewed { id: LeaseId, ttl: Duration },
    Lost { id: LeaseId, why: String },
}

/// How long to ask why a lease was lost.
const PATIENCE: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(50);

pub async fn keep_alive(client: &Client, args: &cli::KeepAlive, out: &mut Out) -> Result<()> {
    let ids = distinct(&args.ids);
    if args.once {
        let (renewed, missing) = renew(client, &ids).await?;
        return show_all(&renewed, &missing, out);
    }
    print::notes::detach()?;
    tokio::select! {
        done = while_read(keep(client, &ids, out)) => done,
        () = abandoned::starter_ended() => {
            print::note("stopped renewing, because the script or shell that started this command has ended (see --help)");
            Ok(())
        }
    }
}

/// Prints the first renewal. A lease that is missing then is reported as not found, not as lost.
fn show_all(renewed: &[AnyGrant], missing: &[LeaseId], out: &mut Out) -> Result<()> {
    for lease in renewed {
        match (lease.details(), out.format()) {
            (Some(granted), Format::Table) if granted.lease.ttl_ms == 0 => {
                let parent = LeaseId(granted.lease.parent);
                out.line(&format!("lease {} needs no renewals; it ends with lease {parent}", lease.id()))?;
            }
            _ => show_renewal(out, lease.id(), lease.ttl())?,
        }
    }
    for &id in missing {
        show_missing(out, id)?;
    }
    not_found(missing)
}

/// Renews leases once. Also returns those that do not exist.
async fn renew(client: &Client, ids: &[LeaseId]) -> Result<(Vec<AnyGrant>, Vec<LeaseId>)> {
    let renewed = client.renew_any(ids).await?;
    let found: BTreeSet<_> = renewed.iter().map(AnyGrant::id).collect();
    let missing = ids.iter().copied().filter(|id| !found.contains(id)).collect();
    Ok((renewed, missing))
}

/// JSON and YAML have an event for each lease, including missing ones. For tables, the error at the end lists them.
fn show_missing(out: &mut Out, id: LeaseId) -> Result<()> {
    if matches!(out.format(), Format::Table | Format::Name) {
        return Ok(());
    }
    let lost = Some(ClientError::LeaseNotFound { id }.to_string());
    out.event(&view::Renewal { id: id.to_string(), ttl: 0, ttl_ms: 0, lost })
}

fn show_renewal(out: &mut Out, id: LeaseId, ttl: Duration) -> Result<()> {
    let ttl_ms = super::in_ms(ttl);
    match out.format() {
        Format::Table => out.line(&format!("lease {id} kept alive, {} left", show(ttl)))?,
        Format::Name => out.line(&id.to_string())?,
        Format::Json | Format::Yaml => {
            let ttl = view::seconds_left(ttl_ms);
            return out.event(&view::Renewal { id: id.to_string(), ttl, ttl_ms, lost: None });
        }
    }
    Ok(out.flush()?)
}

/// Renews until every lease is lost.
async fn keep(client: &Client, ids: &[LeaseId], out: &mut Out) -> Result<()> {
    let (leases, missing) = renew(client, ids).await?;
    if !missing.is_empty() {
        return show_all(&leases, &missing, out);
    }
    for lease in &leases {
        if let Some(granted) = lease.details()
            && granted.lease.ttl_ms == 0
        {
            show_all(&leases, &[], out)?;
            let (id, parent) = (granted.id(), LeaseId(granted.lease.parent));
            let text =
                format!("lease {id} has no TTL and ends with its parent; renew lease {parent} instead");
            return Err(Failure::Usage(text).into());
        }
    }
    let count = leases.len();
    let (reports, queue) = mpsc::channel(BACKLOG_MAX + 2 * count);
    let mut renewing = JoinSet::new();
    for lease in &leases {
        renewing.spawn(report(client.clone(), client.hold_any(lease), reports.clone(), count, out.format()));
    }
    drop(reports);
    let (done, printed) = oneshot::channel();
    let mut out = out.for_thread()?;
    thread::spawn(move || {
        done.send(show_all(&leases, &[], &mut out).and_then(|()| show_reports(queue, &mut out)))
    });
    let all_lost = async {
        renewing.join_all().await;
        sleep(OUTPUT_PATIENCE).await;
    };
    tokio::select! {
        printed = printed => printed??,
        () = all_lost => (),
    }
    Err(if count == 1 {
        Failure::Silent(exit::LEASE_LOST).into()
    } else {
        Failure::LeaseLost("all leases are lost".into()).into()
    })
}

/// Reports renewals until the lease is lost. It leaves `reserved` places in the queue, so that each loss has one.
async fn report(
    client: Client,
    alive: KeepAlive,
    reports: mpsc::Sender<Report>,
    reserved: usize,
    format: Format,
) {
    let (id, mut hold) = (alive.id(), alive.subscribe());
    while hold.changed().await.is_ok() {
        let Hold::Held { ttl, .. } = *hold.borrow_and_update() else { break };
        if reports.capacity() > reserved {
            let _ = reports.try_send(Report::Renewed { id, ttl });
        }
    }
    let why = explained(&client, alive.lost().await).await;
    match format {
        Format::Table | Format::Name => print::warn(&why),
        Format::Json | Format::Yaml => drop(reports.try_send(Report::Lost { id, why })),
    }
}

fn show_reports(mut queue: mpsc::Receiver<Report>, out: &mut Out) -> Result<()> {
    while let Some(report) = queue.blocking_recv() {
        match report {
            Report::Renewed { id, ttl } => show_renewal(out, id, ttl)?,
            Report::Lost { id, why } => {
                out.event(&view::Renewal { id: id.to_string(), ttl: 0, ttl_ms: 0, lost: Some(why) })?;
            }
        }
    }
    Ok(())
}

/// If the lease has ended, the server may know why.
async fn explained(client: &Client, loss: Loss) -> String {
    let (Loss::Gone { id } | Loss::Unanswered { id, .. }) = loss else { return loss.to_string() };
    match timeout(PATIENCE, ended(client, id)).await {
        Ok(Some(lease)) => format!("lease {id} lost: it {}", Cause::of(&lease, None)),
        _ => loss.to_string(),
    }
}

/// Asks until the lease has ended, because its holder gives it up a moment before.
async fn ended(client: &Client, id: LeaseId) -> Option<Lease> {
    let request = ListRequest { ids: vec![id.0], ended: true, limit: 1, ..ListRequest::default() };
    loop {
        let page = client.list_leases(request.clone()).await.ok()?;
        if let Some(lease) = page.leases.into_iter().next() {
            return Some(lease);
        }
        sleep(PAUSE).await;
    }
}
