//! `tenure events`: prints the timeline of the cluster, and follows it.

use anyhow::Result;
use serde::Serialize;
use tenure_client::{Client, ClientError, events::ListEventsRequest};
use tenure_reports::events::{
    Entry, Follower, Gap, Masking, Timeline,
    filter::{self, Moment},
    list,
};

use crate::{
    cli,
    exit::Failure,
    print::{self, Colour, Format, Out, date},
};

// The columns have fixed widths, so that later lines fit under the heading.
const TIME_WIDTH: usize = "2026-03-01T14:30:00.000Z".len();
const KIND_WIDTH: usize = "override_ended".len();

#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum Row<'a> {
    Gap(&'a Gap),
    #[serde(untagged)]
    Entry(&'a Entry),
}

/// A JSON line of `--follow`.
#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    row: Row<'a>,
    /// Where `--after` can resume. Groups can overlap, so only the last row of a response has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<&'a str>,
}

pub async fn events(client: &Client, args: &cli::Events, out: &mut Out) -> Result<()> {
    let request = request(args, out.format())?;
    note_assumed_zone(args);
    let masking = if args.show_secrets { Masking::Off } else { Masking::On };
    if args.follow {
        let (first, follower) = Follower::start(client, request, masking).await.map_err(with_context)?;
        print_first(&first, out)?;
        return follow(follower, out).await;
    }
    let mut timeline = list(client, request, masking).await.map_err(with_context)?;
    match out.format() {
        Format::Json | Format::Yaml => out.document(&timeline),
        Format::Table if timeline.entries.is_empty() && timeline.gaps.is_empty() => {
            print::note("no events found");
            if args.kind.is_empty() {
                print::note("hint: to include leases that their holders released, add --kind all");
            }
            Ok(())
        }
        Format::Table | Format::Name => {
            timeline.entries.reverse();
            print_first(&timeline, out)
        }
    }
}

fn request(args: &cli::Events, format: Format) -> Result<ListEventsRequest, Failure> {
    let period = filter::period(args.since, args.until);
    Ok(ListEventsRequest {
        kinds: filter::kinds(&args.kind.join(",")).map_err(Failure::Usage)?,
        name: args.name.clone().unwrap_or_default(),
        lease: args.lease.map_or(0, |id| id.0),
        ungrouped: args.ungrouped || format == Format::Name,
        limit: args.limit,
        after: args.after.clone().unwrap_or_default(),
        before: args.before.clone().unwrap_or_default(),
        ..period.map_err(|why| Failure::Usage(format!("{why}; --since must be earlier than --until")))?
    })
}

fn note_assumed_zone(args: &cli::Events) {
    for (flag, moment) in [("--since", args.since), ("--until", args.until)] {
        if let Some(Moment::AssumedUtc(unix_ms)) = moment {
            print::note(&format!("{flag} has no time zone, so it means {} (UTC)", date(unix_ms)));
        }
    }
}

fn with_context(error: ClientError) -> anyhow::Error {
    if error.needs_upgrade() {
        return anyhow::Error::new(error).context("`tenure events` needs a server that records events");
    }
    error.into()
}

async fn follow(mut follower: Follower, out: &mut Out) -> Result<()> {
    let mut is_lost = false;
    loop {
        match follower.poll().await {
            Ok(news) => {
                if is_lost {
                    print::note("reconnected");
                }
                is_lost = false;
                print_rows(&news, out)?;
            }
            // In a rolling upgrade, a failover can lead to an older member.
            Err(error) if error.is_transient() || error.needs_upgrade() => {
                if !is_lost {
                    print::warn(&format!("lost the connection ({error}); reconnecting"));
                }
                is_lost = true;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Prints the first rows with their heading, and says how to see more.
fn print_first(timeline: &Timeline, out: &mut Out) -> Result<()> {
    let is_table = out.format() == Format::Table;
    if is_table {
        out.coloured_line(
            Colour::Heading,
            &format!("{:TIME_WIDTH$}  {:KIND_WIDTH$}  EVENT", "TIME", "KIND"),
        )?;
    }
    print_rows(timeline, out)?;
    if timeline.next_page.is_some() {
        print::note("there are older events; to see them, raise --limit");
    }
    if is_table && timeline.entries.iter().any(|entry| entry.count > 1) {
        print::note("to list the leases of a group, add --ungrouped");
    }
    Ok(())
}

fn print_rows(timeline: &Timeline, out: &mut Out) -> Result<()> {
    let mut rows = rows(timeline).into_iter().peekable();
    while let Some(row) = rows.next() {
        match (out.format(), row) {
            (Format::Json | Format::Yaml, row) => {
                out.event(&Line { row, position: rows.peek().is_none().then_some(&timeline.position) })?;
            }
            (Format::Table, Row::Gap(gap)) => print_line(&date(gap.until_unix_ms), "gap", &gap.text, out)?,
            (Format::Table, Row::Entry(entry)) => print_line(&entry.at, &entry.kind, &entry.text, out)?,
            (Format::Name, Row::Gap(gap)) => print::warn(&gap.text),
            (Format::Name, Row::Entry(entry)) => match (entry.only_lease(), &entry.name) {
                (Some(lease), _) => out.line(&lease.id)?,
                (None, Some(name)) => out.line(&name.to_string())?,
                (None, None) => (),
            },
        }
    }
    Ok(out.flush()?)
}

/// The entries, which must be the oldest first, with each gap at the time of its end.
fn rows(timeline: &Timeline) -> Vec<Row<'_>> {
    let mut gaps: Vec<_> = timeline.gaps.iter().collect();
    gaps.sort_by_key(|gap| gap.until_unix_ms);
    let mut gaps = gaps.into_iter().peekable();
    let mut rows = Vec::new();
    for entry in &timeline.entries {
        while let Some(gap) = gaps.next_if(|gap| gap.until_unix_ms <= entry.at_unix_ms) {
            rows.push(Row::Gap(gap));
        }
        rows.push(Row::Entry(entry));
    }
    rows.extend(gaps.map(Row::Gap));
    rows
}

fn print_line(at: &str, kind: &str, text: &str, out: &mut Out) -> Result<()> {
    let colour = match kind {
        "recovered" | "alarm_cleared" => Some(Colour::Good),
        "expired" | "lock_broken" | "job_failed" | "quorum_lost" | "alarm_raised" | "gap" => {
            Some(Colour::Bad)
        }
        _ => None,
    };
    out.part(None, &format!("{at:TIME_WIDTH$}  "))?;
    out.part(colour, &format!("{kind:KIND_WIDTH$}"))?;
    Ok(out.line(&format!("  {text}"))?)
}
