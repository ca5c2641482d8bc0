//! `tenure lease ls`: lists the leases that match the user's filters.

use anyhow::Result;
use tenure_client::{
    Client, LeaseId,
    leases::{ListRequest, State},
};
use tenure_reports::{leases, view::first_key};

use super::rows::{self, Table};
use crate::{
    cli,
    commands::bytes,
    duration::show_seconds,
    print::{Format, Out},
    view,
};

/// Prints page by page, because there may be a million leases.
pub async fn ls(client: &Client, args: cli::LeaseLs, out: &mut Out) -> Result<()> {
    let is_document = matches!(out.format(), Format::Json | Format::Yaml);
    let request = ListRequest { keys: is_document, ..request(args) };
    let mut document = Vec::new();
    let mut pages = client.lease_pages(request.clone());
    let mut is_first = true;
    while pages.has_more() {
        let mut leases = match pages.next().await {
            Ok(page) => page.unwrap_or_default(),
            Err(error) => {
                return ls_seconds(client, &leases::ids_instead(client, &request, error).await?, out).await;
            }
        };
        // Leases that end soon come first, unless there are too many to sort them, or they are in the order of a queue.
        if is_first && !pages.has_more() && !request.ended && request.resource.is_empty() {
            leases.sort_by_key(|lease| (lease.remaining_ms, lease.id));
        }
        match out.format() {
            Format::Table => {
                let (heading, row): (&[&str], fn(&_) -> _) = match request.ended {
                    false => (&rows::HEADING, rows::row),
                    true => (&rows::ENDED_HEADING, rows::ended_row),
                };
                let rows = leases.iter().map(|lease| (row(lease), first_key(lease)));
                let table = Table::new(heading, rows, !is_first || pages.has_more());
                if is_first {
                    table.print(out)?;
                } else {
                    table.print_without_heading(out)?;
                }
            }
            Format::Name => {
                for lease in leases {
                    out.line(&LeaseId(lease.id).to_string())?;
                }
            }
            Format::Json | Format::Yaml => {
                document.extend(leases.into_iter().map(|lease| view::Lease::of(lease, true)));
            }
        }
        is_first = false;
    }
    if is_document { out.document(&document) } else { Ok(()) }
}

/// The first page.
pub fn request(args: cli::LeaseLs) -> ListRequest {
    let cli::LeaseLs { on, holder, state, waiting, ended, watch: _ } = args;
    ListRequest {
        resource: on.map(bytes).unwrap_or_default().into(),
        holder: holder.unwrap_or_default(),
        state: state.unwrap_or_default().into(),
        waiting,
        ended: ended || matches!(state, Some(State::Expired | State::Revoked)),
        ..ListRequest::default()
    }
}

/// In etcd's API, times are whole seconds, and each lease needs a request.
async fn ls_seconds(client: &Client, ids: &[LeaseId], out: &mut Out) -> Result<()> {
    if out.format() == Format::Name {
        for id in ids {
            out.line(&id.to_string())?;
        }
        return Ok(());
    }
    let leases = leases::in_seconds(client, ids).await?;
    let leases = leases.into_iter().map(|lease| view::Lease::of_seconds(lease, true));
    if out.format() != Format::Table {
        return out.document(&leases.collect::<Vec<_>>());
    }
    let rows = leases.map(|lease| {
        let key_count = lease.keys.unwrap_or_default().len().to_string();
        (vec![lease.id, show_seconds(lease.left), show_seconds(lease.ttl), key_count], lease.first_key)
    });
    Ok(Table::new(&["LEASE", "LEFT", "TTL", "KEYS"], rows, false).print(out)?)
}
