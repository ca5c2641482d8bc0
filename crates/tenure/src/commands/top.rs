//! `tenure top`: shows which clients cause the load on the cluster. On a terminal, each table replaces the last one.

use anyhow::Result;
use tenure_client::Client;
use tenure_reports::{
    clients::Sampler,
    view::{ClientLoad, Clients},
};
use tenure_text::escape;
use tokio::time::sleep;

use crate::{
    cli::Top,
    print::{self, Format, Out, size},
};

/// A narrow terminal cuts the last columns.
const HEADING: [&str; 11] = [
    "ADDRESS",
    "USER",
    "PROGRAM",
    "REQ/S",
    "IN/S",
    "OUT/S",
    "WATCHES",
    "LEASES",
    "LIMITED/S",
    "CONNS",
    "MEMBER",
];

const PROGRAM_LEN_MAX: usize = 28;

const LIMIT_DEFAULT: u32 = 1000;

/// The lines of a terminal that are not for clients or missing members: the heading, the note that there are more, and that of the cursor.
const OTHER_LINES: usize = 3;

pub async fn top(client: &Client, args: &Top, out: &mut Out) -> Result<()> {
    let sampler = Sampler::new(client, args.interval);
    let is_screen =
        !args.once && out.format() == Format::Table && out.height().is_some_and(|height| height > 0);
    let mut clients = sampler.sample(args.sort, args.limit.unwrap_or(LIMIT_DEFAULT)).await?;
    // On the terminal, which the next table replaces.
    let mut line_count = 0;
    loop {
        if is_screen {
            line_count = show_on_screen(clients, line_count, out)?;
        } else {
            show(&clients, args.watch, out)?;
        }
        if !is_screen && !args.watch {
            return Ok(());
        }
        let mut is_lost = false;
        clients = loop {
            match sampler.sample(args.sort, args.limit.unwrap_or(LIMIT_DEFAULT)).await {
                Err(error) if error.is_transient() => {
                    if !is_lost {
                        print::warn(&format!("the list is out of date: {error}; retrying"));
                    }
                    is_lost = true;
                    line_count = 0;
                    sleep(args.interval).await;
                }
                sample => break sample?,
            }
        };
    }
}

/// Returns how many lines the next table replaces.
fn show_on_screen(mut clients: Clients, line_count: usize, out: &mut Out) -> Result<usize> {
    let room = out.height().unwrap_or(0).saturating_sub(OTHER_LINES + clients.missing.len()).max(1);
    clients.more += clients.clients.len().saturating_sub(room) as u64;
    clients.clients.truncate(room);
    let notes: Vec<_> = missing(&clients).chain(more(&clients)).collect();
    out.replace(line_count, |out| {
        out.table(&HEADING, &clients.clients.iter().map(row).collect::<Vec<_>>())?;
        notes.iter().try_for_each(|note| out.line(&escape::line(note)))
    })?;
    Ok(1 + clients.clients.len() + notes.len())
}

fn show(clients: &Clients, is_one_of_many: bool, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => out.table(&HEADING, &clients.clients.iter().map(row).collect::<Vec<_>>())?,
        Format::Name => clients.clients.iter().try_for_each(|client| out.line(address(client)))?,
        Format::Json | Format::Yaml if is_one_of_many => return out.event(clients),
        Format::Json | Format::Yaml => return out.document(clients),
    }
    if is_one_of_many {
        out.line("")?;
    }
    out.flush()?;
    missing(clients).for_each(|text| print::warn(&text));
    more(clients).inspect(|text| print::note(text));
    Ok(())
}

fn missing(clients: &Clients) -> impl Iterator<Item = String> {
    clients.missing.iter().map(|one| format!("the clients of {} are missing: {}", one.member, one.error))
}

fn more(clients: &Clients) -> Option<String> {
    (clients.more > 0).then(|| format!("{} more rows are not shown", clients.more))
}

fn address(client: &ClientLoad) -> &str {
    client.address.as_deref().unwrap_or("unix")
}

fn row(client: &ClientLoad) -> Vec<String> {
    let text = |text: &str| if text.is_empty() { "-".to_owned() } else { print::shown(text.as_bytes()) };
    let rate = |rate: f64| {
        if rate > 0.0 && rate < 0.95 { format!("{:.1}", rate.max(0.1)) } else { format!("{rate:.0}") }
    };
    vec![
        text(address(client)),
        text(client.user.as_deref().unwrap_or_default()),
        text(&program(&client.program)),
        rate(client.requests_per_second),
        size(client.received_bytes_per_second as i64),
        size(client.sent_bytes_per_second as i64),
        client.watches.to_string(),
        client.leases.to_string(),
        rate(client.limited_per_second),
        client.connections.to_string(),
        text(&client.member),
    ]
}

/// The name that Tenure's libraries put in parentheses, or else the start of the header.
fn program(user_agent: &str) -> String {
    let own = user_agent.strip_prefix("tenure-").and_then(|rest| rest.split_once('(')?.1.rsplit_once(')'));
    let name = own.map_or(user_agent, |(name, _)| name);
    match name.char_indices().nth(PROGRAM_LEN_MAX) {
        Some((end, _)) => format!("{}…", &name[..end]),
        None => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_have_short_names() {
        assert_eq!(program("tenure-client/0.1.0 (tenure agent) tonic/0.14.9"), "tenure agent");
        assert_eq!(program("grpc-c/44.0.0 (linux; chttp2) more"), "grpc-c/44.0.0 (linux; chttp2…");
    }
}
