//! Defines the arguments and the help text of `tenure explain`.

use std::ffi::OsString;

use clap::Args;

use super::lease::resource;

/// Say what happened to a key or a lease
///
/// For a key that is gone, it says when its lease expired or was revoked, and why, or that a client deleted the key. Lines that begin with
/// "Unknown" say what the cluster no longer knows. If there is no record of the key or lease, the exit code is 3.
///
/// An argument that parses as a lease ID is one, such as 42 or cafe. For a key with such a name, add --as-key.
///
/// With -o json, `kind` is exists, expired, revoked, deleted, lock_broken or unknown for a key. -o name prints the ID of its lease.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure explain workers/a
  tenure explain --as-key 10042
  tenure explain 2d8257079fa1bc0c")]
pub struct Explain {
    /// A key, or the ID of a lease
    #[arg(allow_negative_numbers = true, value_name = "KEY|ID", value_parser = resource())]
    pub name: OsString,
    /// Take the argument for a key, even if it looks like a lease ID
    // --key is the global option for TLS.
    #[arg(long)]
    pub as_key: bool,
}
