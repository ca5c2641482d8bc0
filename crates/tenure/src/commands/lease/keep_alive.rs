//! `tenure lease keepalive`: renews leases, and reports those that are lost. A separate thread prints, so that a blocked pipe or terminal
//! cannot delay the renewals.

use std::{collections::BTreeSet, thread, time::Duration};

use anyhow::{Result, anyhow};
use tenure_client::{
    Client, ClientError, Grant, Hold, KeepAlive, LeaseId, Loss,
    leases::{LEASES_PER_REQUEST_MAX, Lease, ListRequest},
};
use tenure_reports::explain::Cause;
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
    lease_secret,
    print::{self, Format, Out},
    view,
};

/// How many renewals may wait to be printed, in addition to one per lease. Later ones are not printed.
const BACKLOG_MAX: usize = 1000;

/// How long to wait for the output after the last lease is lost.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);

enum Report {
    Renewed { id: LeaseId, ttl: Duration },
    Lost { id: LeaseId, why: String },
    Recovered { id: LeaseId, ttl: Duration },
}

/// How long to ask why a lease was lost.
const LOSS_REASON_TIMEOUT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(50);

pub async fn keep_alive(client: &Client, args: &cli::KeepAlive, out: &mut Out) -> Result<()> {
    let client = &lease_secret::holder(client, args.secret.secret.clone());
    let ids = distinct(&args.ids);
    if let Some(ttl) = args.ttl
        && let Err(error) = change_ttl(client, &ids, ttl).await
    {
        return Err(with_cause(client, &ids, error).await);
    }
    if args.once {
        let (renewed, missing) = renew(client, &ids).await?;
        return show_all(&renewed, &missing, out);
    }
    print::notes::detach()?;
    tokio::select! {
        done = while_read(keep(client, &ids, args, out)) => done,
        () = abandoned::starter_ended() => {
            print::note("stopped renewing, because the script or shell that started this command has ended (see --help)");
            Ok(())
        }
    }
}

/// Leases that are missing or refused show in the next renewal.
async fn change_ttl(client: &Client, ids: &[LeaseId], ttl: Duration) -> Result<(), ClientError> {
    // Unlike the stream, this read moves on to a member that answers.
    client.list_leases(ListRequest { ids: vec![0], ..ListRequest::default() }).await?;
    let mut renewals = client.renewals();
    for ids in ids.chunks(LEASES_PER_REQUEST_MAX) {
        renewals.renew(ids, Some(ttl)).await?;
    }
    Ok(())
}

/// Prints the first renewal. A lease that is missing then is reported as not found, not as lost.
fn show_all(renewed: &[Grant], missing: &[LeaseId], out: &mut Out) -> Result<()> {
    for lease in renewed {
        match out.format() {
            Format::Table if lease.lease.ttl_ms == 0 => {
                let parent = LeaseId(lease.lease.parent);
                out.line(&format!("lease {} needs no renewals; it ends with lease {parent}", lease.id))?;
            }
            _ => show_renewal(out, lease.id, lease.ttl)?,
        }
    }
    for &id in missing {
        show_missing(out, id)?;
    }
    not_found(missing)
}

/// Renews leases once. Also returns those that do not exist.
async fn renew(client: &Client, ids: &[LeaseId]) -> Result<(Vec<Grant>, Vec<LeaseId>)> {
    let renewed = match client.renew_any(ids).await {
        Ok(renewed) => renewed,
        Err(error) => return Err(with_cause(client, ids, error).await),
    };
    let found: BTreeSet<_> = renewed.iter().map(|grant| grant.id).collect();
    let missing = ids.iter().copied().filter(|id| !found.contains(id)).collect();
    Ok((renewed, missing))
}

async fn with_cause(client: &Client, ids: &[LeaseId], error: ClientError) -> anyhow::Error {
    match lease_secret::advice(client, ids, &error).await {
        Some(advice) => anyhow!("permission denied: {advice}"),
        None => error.into(),
    }
}

/// JSON and YAML have an event for each lease, including missing ones. For tables, the error at the end lists them.
fn show_missing(out: &mut Out, id: LeaseId) -> Result<()> {
    if matches!(out.format(), Format::Table | Format::Name) {
        return Ok(());
    }
    out.event(&view::Renewal::of_loss(id, ClientError::LeaseNotFound { id }.to_string()))
}

fn show_renewal(out: &mut Out, id: LeaseId, ttl: Duration) -> Result<()> {
    let ttl_ms = super::in_ms(ttl);
    match out.format() {
        Format::Table => out.line(&format!("lease {id} kept alive, {} left", show(ttl)))?,
        Format::Name => out.line(&id.to_string())?,
        Format::Json | Format::Yaml => return out.event(&view::Renewal::new(id, ttl_ms)),
    }
    Ok(out.flush()?)
}

/// Renews until every lease is lost.
async fn keep(client: &Client, ids: &[LeaseId], args: &cli::KeepAlive, out: &mut Out) -> Result<()> {
    let (leases, missing) = renew(client, ids).await?;
    if !missing.is_empty() {
        return show_all(&leases, &missing, out);
    }
    for lease in &leases {
        if lease.lease.ttl_ms == 0 {
            show_all(&leases, &[], out)?;
            let id = lease.id;
            let parent = LeaseId(lease.lease.parent);
            let text =
                format!("lease {id} has no TTL and ends with its parent; renew lease {parent} instead");
            return Err(Failure::Usage(text).into());
        }
    }
    let count = leases.len();
    let (reports, queue) = mpsc::channel(BACKLOG_MAX + 4 * count);
    let reporter = Reporter { client: client.clone(), reports, reserved: 3 * count, format: out.format() };
    let mut renewing = JoinSet::new();
    for lease in &leases {
        if lease.uses_etcd_api && args.adapt.is_some() {
            return Err(
                Failure::Usage("--adapt needs Tenure, because etcd cannot change a TTL".into()).into()
            );
        }
        let alive = client.hold(lease, args.adapt.clone());
        let has_grace = lease.lease.grace_ms > 0;
        renewing.spawn(reporter.clone().follow(alive, has_grace));
    }
    drop(reporter);
    let (done, printed) = oneshot::channel();
    let mut out = out.for_thread()?;
    thread::spawn(move || {
        done.send(show_all(&leases, &[], &mut out).and_then(|()| show_reports(queue, &mut out)))
    });
    let all_lost = async {
        renewing.join_all().await;
        sleep(OUTPUT_TIMEOUT).await;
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

#[derive(Clone)]
struct Reporter {
    client: Client,
    reports: mpsc::Sender<Report>,
    /// Renewals leave so many places in the queue for losses and recoveries.
    reserved: usize,
    format: Format,
}

impl Reporter {
    /// Reports what happens to a lease, until it is lost for good.
    async fn follow(self, mut alive: KeepAlive, has_grace: bool) {
        let id = alive.id();
        loop {
            let loss = self.renewals(&alive).await;
            if !(has_grace && matches!(loss, Loss::Unanswered { .. })) {
                return self.lost(id, explained(&self.client, loss).await);
            }
            self.lost(id, loss.to_string());
            alive = match alive.recover().await {
                Ok(alive) => alive,
                Err(ClientError::LeaseNotFound { .. }) => {
                    return self.lost(id, explained(&self.client, Loss::Gone { id }).await);
                }
                Err(error) => return self.lost(id, format!("lease {id} stays lost: {error}")),
            };
            if let Hold::Held { ttl, .. } = alive.hold() {
                let _ = self.reports.try_send(Report::Recovered { id, ttl });
            }
        }
    }

    async fn renewals(&self, alive: &KeepAlive) -> Loss {
        let mut hold = alive.subscribe();
        while hold.changed().await.is_ok() {
            let Hold::Held { ttl, .. } = *hold.borrow_and_update() else { break };
            if self.reports.capacity() > self.reserved {
                let _ = self.reports.try_send(Report::Renewed { id: alive.id(), ttl });
            }
        }
        alive.lost().await
    }

    fn lost(&self, id: LeaseId, why: String) {
        match self.format {
            Format::Table | Format::Name => print::warn(&why),
            Format::Json | Format::Yaml => drop(self.reports.try_send(Report::Lost { id, why })),
        }
    }
}

fn show_reports(mut queue: mpsc::Receiver<Report>, out: &mut Out) -> Result<()> {
    while let Some(report) = queue.blocking_recv() {
        match (report, out.format()) {
            (Report::Lost { id, why }, _) => out.event(&view::Renewal::of_loss(id, why))?,
            (Report::Recovered { id, ttl }, Format::Json | Format::Yaml) => {
                out.event(&view::Renewal { recovered: true, ..view::Renewal::new(id, super::in_ms(ttl)) })?;
            }
            (Report::Recovered { id, ttl }, _) => {
                print::note(&format!("lease {id} is back with its keys, but without its locks"));
                show_renewal(out, id, ttl)?;
            }
            (Report::Renewed { id, ttl }, _) => show_renewal(out, id, ttl)?,
        }
    }
    Ok(())
}

/// If the lease has ended, the server may know why.
async fn explained(client: &Client, loss: Loss) -> String {
    let (Loss::Gone { id } | Loss::Unanswered { id, .. }) = loss else { return loss.to_string() };
    match timeout(LOSS_REASON_TIMEOUT, ended(client, id)).await {
        Ok(Some(lease)) => format!("lease {id} lost: it {}", Cause::of(&lease, None).words(&lease)),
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
