//! Defines the arguments and help texts of `top`.

use std::time::Duration;

use clap::Args;
use tenure_client::clients::ClientOrder;
use tenure_reports::clients::{self, LIMIT_MAX, WINDOW_MAX};

use crate::duration;

const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Show the clients of all members, and the load that they cause
///
/// A client is an IP address, a user and a program, with all its connections to one member. Only root sees the clients of other users.
///
/// On a terminal, the table is updated until you press Ctrl-C. Otherwise, it is printed once, unless you add --watch.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure top
  tenure top --sort leases --once
  tenure top --watch --interval 10s -o json")]
pub struct Top {
    /// What comes first: requests, bytes, watches, leases or connections
    #[arg(long, default_value = "requests", value_parser = clients::order)]
    pub sort: ClientOrder,
    /// For how long requests are counted for each table
    #[arg(long, default_value = "1s", value_parser = interval, value_name = "DURATION")]
    pub interval: Duration,
    /// Show at most this many rows [default: as many as fit on the terminal, else 1000]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(LIMIT_MAX)))]
    pub limit: Option<u32>,
    /// Print one table, also on a terminal
    #[arg(long, conflicts_with = "watch")]
    pub once: bool,
    /// Print one table after another, also without a terminal
    #[arg(long)]
    pub watch: bool,
}

fn interval(text: &str) -> Result<Duration, String> {
    let limits =
        format!("must be between {} and {}", duration::show(INTERVAL_MIN), duration::show(WINDOW_MAX));
    Some(duration::parse(text)?)
        .filter(|interval| (INTERVAL_MIN..=WINDOW_MAX).contains(interval))
        .ok_or(limits)
}
