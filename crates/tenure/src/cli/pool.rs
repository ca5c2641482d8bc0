//! Defines the arguments and help texts of `pool`.

use std::{ffi::OsString, time::Duration};

use clap::{Args, Subcommand, builder::RangedU64ValueParser};
use tenure_pool::{SLOTS_MAX, check_name};

use super::{lease::holder, lock::ttl};
use crate::duration;

/// Share numbered slots among workers, such as partitions or worker IDs
///
/// Each slot is a lock with the name /pools/NAME/slots/SLOT, so `lock who`, `lock break` and `lock history` work for it.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure pool run orders --slots 64 -- ./consume.sh
  tenure pool show orders
  tenure pool set orders --slots 128")]
pub enum Pool {
    Run(PoolRun),
    /// List all pools
    #[command(
        visible_alias = "list",
        after_help = "\
Examples:
  tenure pool ls"
    )]
    Ls,
    /// Show the workers of a pool, and their slots
    ///
    /// With -o json, it also prints the state and the fencing token of each slot.
    #[command(after_help = "\
Examples:
  tenure pool show orders                  # exit code 3 if it does not exist")]
    Show(PoolName),
    Set(PoolSet),
    /// Remove a pool that has no workers
    #[command(after_help = "\
Examples:
  tenure pool rm orders                    # exit code 4 if it still has workers")]
    Rm(PoolName),
}

/// Join a pool, and run a command for each slot that this worker gets
///
/// Each command gets the number of its slot in TENURE_SLOT, and the variables of `lock run`, such as TENURE_TOKEN. When its slot must move,
/// all its processes get SIGTERM. The slot passes on when they have ended. A command that exits by itself is started again after a second.
///
/// As under `lock run`, the commands are stopped if the lease cannot be renewed. The worker then joins again. It also waits for the cluster
/// at its start.
///
/// Signals are passed to all commands. After SIGTERM, SIGINT or SIGQUIT, the worker waits for their end, leaves the pool, and exits with code
/// 0. Other signals, such as SIGHUP, end the worker only if they kill a command.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure pool run orders --slots 64 -- ./consume.sh
  tenure pool run orders --name worker-3 --address 10.0.0.7:8080 -- ./consume.sh
  tenure pool run ids --slots 1024 --one -- ./server")]
pub struct PoolRun {
    #[command(flatten)]
    pub pool: PoolName,
    /// Create the pool with this number of slots. If it has another number, exit with code 4 [default: the pool must exist]
    #[arg(long, value_name = "N", value_parser = slot_count())]
    pub slots: Option<u32>,
    /// Take exactly one slot, such as a worker ID. If the command exits by itself, exit with its code
    #[arg(long)]
    pub one: bool,
    /// Get the slots of the last worker with this name. While that one runs, stand by
    #[arg(long, value_name = "TEXT", value_parser = holder())]
    pub name: Option<String>,
    /// Where others reach this worker
    #[arg(long, value_name = "TEXT", value_parser = holder())]
    pub address: Option<String>,
    /// How long the slots stay held if this machine crashes. At least 1s
    #[arg(long, value_name = "TIME", value_parser = ttl, allow_hyphen_values = true, default_value = "10s")]
    pub ttl: Duration,
    /// Name of the holder, as shown to others [default: USER@HOST]
    #[arg(long, value_name = "TEXT", value_parser = holder())]
    pub holder: Option<String>,
    /// Do not report getting and giving up slots. Warnings and errors are still printed
    #[arg(long, short = 'q')]
    pub quiet: bool,
    /// The command with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

/// Create a pool, or change its settings
///
/// Running workers follow a new number of slots. A worker that starts with another number fails.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure pool set orders --slots 128
  tenure pool set orders --return-delay 30s")]
pub struct PoolSet {
    #[command(flatten)]
    pub pool: PoolName,
    /// The number of slots
    #[arg(long, value_name = "N", value_parser = slot_count(), required_unless_present = "return_delay")]
    pub slots: Option<u32>,
    /// How long the slots of a worker with --name stay free after it has left. A new pool has 0s
    #[arg(long, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true)]
    pub return_delay: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct PoolName {
    /// Name of the pool
    #[arg(id = "pool", value_name = "NAME", value_parser = |name: &str| check_name(name).map(|()| name.to_owned()))]
    pub name: String,
}

fn slot_count() -> RangedU64ValueParser<u32> {
    RangedU64ValueParser::new().range(1..=u64::from(SLOTS_MAX))
}
