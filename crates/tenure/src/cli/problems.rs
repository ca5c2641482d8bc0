//! Defines the help text of `problems`.

use clap::Args;

/// Show what is wrong with members, services, jobs, configuration sets and leases
///
/// The console and the agent's metrics show the same problems. The worst come first, with up to 100 of each kind. Each problem disappears
/// by itself. Warnings on standard error say what could not be checked. docs/reference/events.md has the rules.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure problems
  tenure problems -o json | jq -r '.problems[] | select(.kind == \"job_failed\") | .name'

Exit codes:
  0   no problems, or only notices
  1   a critical problem or a warning; or an error, such as a failed login
  5   none found, but the check is incomplete
  69  no endpoint answers")]
pub struct Problems {}
