//! Defines the arguments and help texts of `lock` and `elect`.

use std::{ffi::OsString, ops::RangeInclusive, time::Duration};

use clap::{Args, Subcommand};
use tenure_reports::locks::Reason;

use super::lease::{Protection, holder, resource};
use crate::duration;

/// Run a command while holding a lock, or show who holds locks
///
/// A lock is a resource that leases queue for. Other Tenure and etcd clients can use the same locks.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure lock run locks/nightly -- ./report.sh
  tenure lock who locks/nightly
  tenure lock ls")]
pub enum Lock {
    Run(LockRun),
    #[command(visible_alias = "list")]
    Ls(LockLs),
    Who(LockWho),
    History(LockHistory),
    Break(LockBreak),
}

/// Wait for a lock, run a command, and release the lock when the command ends
///
/// If renewals are not answered, the command and all processes that it started are stopped before anyone else can get the lock. They get
/// SIGTERM after two thirds of the TTL, and SIGKILL when a tenth is left. If the lock is taken away with `lock break`, they are killed at once.
///
/// Processes that outlive the command get SIGTERM. The lock is released when they have ended.
///
/// The command gets the environment variables TENURE_LOCK, TENURE_TOKEN (the fencing token), TENURE_LEASE, and TENURE_KEY: a key whose
/// create revision is the token as long as the lock is held. With --holder-only, it also gets TENURE_LEASE_SECRET, which a nested
/// `lock run` needs.
///
/// If the command runs `lock run` with the same name, that runs at once under the same lock, after checking that it is still held. Under
/// --shared or --permits, it must have the same options, or it exits with 4. TENURE_OUTER_LOCKS lists the locks further out.
///
/// If authentication is enabled, the user needs this permission: tenure role grant-permission ROLE readwrite NAME --prefix
///
/// The exit code is that of the command, 75 if the lock was lost, or 124 if --wait timed out.
///
/// Without --wait, the command waits without a limit, but fails if the cluster is unavailable at the start. It keeps waiting through later
/// outages and while the store is full. If its lease or key is lost while it waits, it queues again.
///
/// The first request with --permits stores the number in the key NAME, where it stays. `tenure put NAME 5` changes it. Requests with
/// an earlier number still work, and the new number applies to them. If the number decreases, holders keep their permits, but `lock who`
/// shows the surplus holders as waiters.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lock run locks/nightly -- ./report.sh
  tenure lock run locks/nightly --wait 30s -- ./report.sh --full
  tenure lock run locks/nightly --wait 0s -- ./report.sh        # only if the lock is free
  tenure lock run locks/tapes --permits 3 -- ./backup.sh        # up to three at a time

In a crontab:
  0 3 * * * tenure lock run locks/nightly --quiet --wait 1h -- /opt/report.sh")]
pub struct LockRun {
    /// Name of the lock, such as locks/nightly
    #[arg(value_parser = resource())]
    pub name: OsString,
    /// Share the lock with others that use --shared. Without this option, it is exclusive
    #[arg(long, conflicts_with = "permits")]
    pub shared: bool,
    /// Let up to N commands run at the same time. All must use the same N
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub permits: Option<u32>,
    /// Do not store the number of permits, so that no key stays behind. Commands with another N, or without this option, take turns
    #[arg(long, requires = "permits", conflicts_with = "shared")]
    pub ephemeral: bool,
    #[command(flatten)]
    pub hold: Hold,
    /// The command with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

/// How a lock is acquired and held.
#[derive(Debug, Args)]
pub struct Hold {
    /// Wait at most this long for the lock, also while the cluster is unavailable or full
    #[arg(long, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true)]
    pub wait: Option<Duration>,
    /// How long the lock stays held if this machine crashes. At least 1s
    #[arg(long, value_name = "TIME", value_parser = ttl, allow_hyphen_values = true, default_value = "10s")]
    pub ttl: Duration,
    /// Name of the holder, as shown to others [default: USER@HOST]
    #[arg(long, value_name = "TEXT", value_parser = holder())]
    pub holder: Option<String>,
    /// Adapt the TTL to the time that renewals take, within these limits. At least 1s
    #[arg(long, value_name = "MIN..MAX", value_parser = |text: &str| duration::parse_limits(text, TTL_MIN))]
    pub adapt: Option<RangeInclusive<Duration>>,
    /// Do not report waiting for the lock and acquiring it. Warnings and errors are still printed
    #[arg(long, short = 'q')]
    pub quiet: bool,
    #[command(flatten)]
    pub protection: Protection,
}

/// A shorter TTL would leave no time to stop the command.
const TTL_MIN: Duration = Duration::from_secs(1);

pub(super) fn ttl(text: &str) -> Result<Duration, String> {
    match duration::parse(text)? {
        ttl if ttl < TTL_MIN => Err("must be at least 1s".into()),
        ttl => Ok(ttl),
    }
}

/// List all held locks
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lock ls")]
pub struct LockLs {}

/// Show who holds a lock and who waits for it
///
/// The holders come first. Waiters have their place in the queue after the name of the lock.
///
/// This shows all holders of a shared lock or a semaphore. `lease ls` shows only the first one as holding it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lock who locks/nightly            # exit code 3 if it is free")]
pub struct LockWho {
    /// Name of the lock
    #[arg(value_parser = resource())]
    pub name: OsString,
}

/// Show who has held a lock, and how each turn ended
///
/// It shows the last 20 holders, the newest first. They come from the last 50,000 revisions, as far as these are not compacted.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lock history locks/nightly
  tenure lock history locks/nightly -o name      # the leases, for `lease explain`")]
pub struct LockHistory {
    /// Name of the lock
    #[arg(value_parser = resource())]
    pub name: OsString,
}

/// Take a lock from its holder. The next one in the queue gets it
///
/// The holder notices this, but may keep working for a moment. It keeps its lease and its other locks. A shared lock or a semaphore is taken
/// from its oldest holder, unless you use --token or --all.
///
/// The exit code is 3 if the lock is free, and 4 if the holder has changed meanwhile. A new holder keeps the lock.
///
/// Waiters keep their places. `lease explain` shows the reason, and `lease ls --ended --on NAME` finds the lease. Telling the holder
/// needs write permission for NAME --prefix. Without this permission, the command warns and breaks the lock anyway.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lock break locks/nightly --reason 'the report hangs'
  tenure lock break locks/nightly --token 10482     # only from the holder that `lock ls` showed
  tenure lock break locks/tapes --all")]
pub struct LockBreak {
    /// Name of the lock
    #[arg(value_parser = resource())]
    pub name: OsString,
    /// Tell the holder why. At most 256 bytes. If the store is full, the holder is not told
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<Reason>,
    /// Take the lock only from the holder with this fencing token
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
    pub token: Option<i64>,
    /// Take a shared lock or a semaphore from all its current holders
    #[arg(long, conflicts_with = "token")]
    pub all: bool,
}

/// Become the leader of a group, or show who leads
///
/// The leader holds the lock NAME. Without COMMAND, this process leads until it is interrupted. With COMMAND, it works like `lock run`.
/// Users need the same permission as for `lock run`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure elect services/db 10.0.0.7:5432
  tenure elect services/db 10.0.0.7:5432 -- ./primary.sh
  tenure elect services/db --observe       # prints each leader")]
pub struct Elect {
    /// Name of the election
    #[arg(value_parser = resource())]
    pub name: OsString,
    /// Identifies the leader, for example its address
    #[arg(required_unless_present = "observe", conflicts_with = "observe")]
    pub value: Option<OsString>,
    /// Print the leader, and again after each change
    #[arg(long, conflicts_with_all = ["wait", "ttl", "holder", "adapt", "quiet", "reserved", "holder_only"])]
    pub observe: bool,
    #[command(flatten)]
    pub hold: Hold,
    /// The command with its arguments
    #[arg(last = true, value_name = "COMMAND", conflicts_with = "observe")]
    pub command: Vec<OsString>,
}
