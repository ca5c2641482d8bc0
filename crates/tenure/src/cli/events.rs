//! Defines the arguments and help texts of `events`.

use clap::Args;
use tenure_client::{LeaseId, limits::TEXT_BYTES_MAX};
use tenure_reports::events::filter::Moment;

use super::kv::lease_id;

/// Show what has happened to clients, locks, jobs, overrides and the cluster
///
/// The cluster records these events even if nobody is watching. The table has the newest last. Leases to which the same happened at about
/// the same time share a line. A line of the kind `gap` says that events may be missing.
///
/// With -o name, it prints the ID of each lease, and the name of each lock, job, set or member.
#[derive(Debug, Args)]
#[command(after_help = "\
Kinds:
  late, recovered, expired, revoked, released (by the holder)
  lock_broken, job_failed, override_set, override_ended
  leader_changed, quorum_lost, alarm_raised, alarm_cleared

Examples:
  tenure events --since 1h
  tenure events --kind expired --name workers/ --ungrouped    # each lease on its own line
  tenure events --since 2026-03-01T14:00+08:00 --until 2026-03-01T15:00+08:00
  tenure events --follow --since now -o json                  # only new events, one per line")]
pub struct Events {
    /// Start at an age such as 2h, or a time such as 14:30, yesterday or 2026-03-01T14:30+08:00. Without an offset, it is UTC
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub since: Option<Moment>,
    /// End at this age or time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, conflicts_with = "follow")]
    pub until: Option<Moment>,
    /// Only these kinds, comma-separated, or `all`. The first word is enough, such as `override` [default: all but released]
    #[arg(long, value_name = "LIST")]
    pub kind: Vec<String>,
    /// Only events with this text in a name, holder or key, in any letter case
    #[arg(long, value_name = "TEXT", value_parser = name)]
    pub name: Option<String>,
    /// Only the events of this lease
    #[arg(long, value_name = "ID", allow_negative_numbers = true, value_parser = lease_id)]
    pub lease: Option<LeaseId>,
    /// Keep printing new events. After an outage, it continues where it stopped
    #[arg(long, short, alias = "watch")]
    pub follow: bool,
    /// List each lease of a group
    #[arg(long)]
    pub ungrouped: bool,
    /// Show this many of the newest entries
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: u32,
    /// Only events after this position, which -o json shows. With --follow, all of them are printed
    #[arg(long, value_name = "POSITION")]
    pub after: Option<String>,
    /// Only events before this position
    #[arg(long, value_name = "POSITION", conflicts_with = "follow")]
    pub before: Option<String>,
    /// Do not mask passwords and other secrets in the values of overrides
    #[arg(long)]
    pub show_secrets: bool,
}

fn name(text: &str) -> Result<String, String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("must not be longer than {TEXT_BYTES_MAX} bytes"));
    }
    Ok(text.to_owned())
}
