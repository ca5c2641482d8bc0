//! The arguments of the internal command that starts a supervisor, the process between `tenure` and a user's command.

use std::ffi::OsString;

use clap::Args;

/// Run a command, and kill it if the parent process ends
#[derive(Debug, Args)]
pub struct Supervise {
    /// Descriptor of the socket to the parent [default: standard input]
    #[arg(long)]
    pub control: Option<i32>,
    /// Descriptor that reports the exit of the parent [default: never end its lease]
    #[arg(long)]
    pub parent: Option<i32>,
    /// Descriptor of the pipe that counts the commands under the same lease
    #[arg(long)]
    pub tally: Option<i32>,
    /// The soft limit of open files for the command [default: that of the parent]
    #[arg(long)]
    pub open_files_max: Option<u64>,
    /// How long processes may outlive the command [default: no limit]
    #[arg(long)]
    pub kill_leftovers_after_ms: Option<u64>,
    /// Exit with the command, and let its other processes run
    #[arg(long)]
    pub keep_leftovers: bool,
    /// The command with its arguments. Without one, only end the parent's lease if the parent is killed
    #[arg(last = true)]
    pub command: Vec<OsString>,
}
