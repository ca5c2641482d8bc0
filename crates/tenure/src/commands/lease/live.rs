//! `lease ls --watch`: the list, updated every second. On a terminal, each list replaces the last one. Elsewhere, they follow each other.

use std::time::Duration;

use anyhow::Result;
use tenure_client::{
    Client, ClientError, LeaseId,
    leases::{ListRequest, ListResponse},
};
use tokio::time::{self, MissedTickBehavior};

use super::{ls, rows::Table};
use crate::{
    cli,
    exit::Failure,
    print::{self, Format, Out},
    view,
};

const INTERVAL: Duration = Duration::from_secs(1);

/// The lines of a terminal that are not for leases: the heading, the note that there are more, and that of the cursor.
const OTHER_LINES: usize = 3;

pub async fn watch(client: &Client, args: cli::LeaseLs, out: &mut Out) -> Result<()> {
    let request = ListRequest { keys: out.format() != Format::Table, ..ls::request(args) };
    if request.ended {
        let text = "--watch shows only live leases; `tenure lease watch` reports those that end";
        return Err(Failure::Usage(text.to_owned()).into());
    }
    let mut ticks = time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // `None` before the first list. Until then, an unreachable cluster is an error.
    let mut last: Option<ListResponse> = None;
    // On the terminal, which the next list replaces.
    let mut line_count = 0;
    let mut is_lost = false;
    loop {
        ticks.tick().await;
        let limit = out.height().map_or(0, |height| height.saturating_sub(OTHER_LINES).max(1));
        let mut request = ListRequest { limit: u32::try_from(limit).unwrap_or(0), ..request.clone() };
        // As long as the screen is full, only the leases on it are read: the table may be very large.
        let full = last.as_ref().filter(|last| last.leases.len() == limit && !last.next_page.is_empty());
        if let Some(full) = full {
            request.ids = full.leases.iter().map(|lease| lease.id).collect();
        }
        let mut page = match client.first_leases(request).await {
            Ok(page) => page,
            Err(error)
                if last.is_some()
                    && (error.is_transient() || matches!(error, ClientError::NotGrpc { .. })) =>
            {
                if !is_lost {
                    print::warn(&format!("the list is out of date: {error}; retrying"));
                }
                is_lost = true;
                line_count = 0;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        is_lost = false;
        if let Some(full) = full.filter(|full| full.leases.len() == page.leases.len()) {
            page.next_page = full.next_page.clone();
        }
        line_count = show(&page, line_count, out)?;
        last = Some(page);
    }
}

/// Returns how many lines the next list replaces.
fn show(page: &ListResponse, line_count: usize, out: &mut Out) -> Result<usize> {
    let ListResponse { leases, next_page, .. } = page;
    match out.format() {
        Format::Table if out.height().is_some() => {
            let more = (!next_page.is_empty())
                .then_some("There are more leases. Use --on or --holder to filter them.");
            out.replace(line_count, |out| {
                Table::of_live(leases).print(out)?;
                more.map_or(Ok(()), |more| out.line(more))
            })?;
            return Ok(leases.len() + 1 + usize::from(more.is_some()));
        }
        Format::Table => {
            Table::of_live(leases).print(out)?;
            out.line("")?;
        }
        Format::Name => {
            for lease in leases {
                out.line(&LeaseId(lease.id).to_string())?;
            }
            out.line("")?;
        }
        Format::Json | Format::Yaml => {
            let leases = leases.iter().map(|lease| view::Lease::of(lease.clone(), true));
            out.event(&leases.collect::<Vec<_>>())?;
        }
    }
    out.flush()?;
    Ok(0)
}
