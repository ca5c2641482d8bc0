//! Defines the arguments and help texts of `cache`.

use std::ffi::OsString;

use clap::{Args, Subcommand};

use super::lease::resource;

/// Allow strict caches of a prefix, or show where they are allowed
///
/// Once a write is acknowledged, no strict cache returns an older value. Each of them has a lease, which `tenure lease ls` shows.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure cache allow flags/
  tenure cache ls")]
pub enum Cache {
    /// Allow strict caches of exactly this prefix
    ///
    /// You need write permission for the whole prefix. Each of its readers can then delay each write there by up to 4 s, so keep locks
    /// elsewhere. Up to 100 prefixes can allow caches.
    #[command(after_help = "\
Examples:
  tenure cache allow flags/
  tenure cache allow /web-sessions/shop/sessions/    # for tenure agent --strict-sessions")]
    Allow(CachePrefix),
    /// Stop allowing strict caches of a prefix
    ///
    /// Its caches lose their leases, and then ask the cluster for each read.
    #[command(after_help = "\
Examples:
  tenure cache disallow flags/")]
    Disallow(CachePrefix),
    /// List the prefixes that allow strict caches, and count their caches
    #[command(
        visible_alias = "list",
        after_help = "\
Examples:
  tenure cache ls"
    )]
    Ls,
}

#[derive(Debug, Args)]
pub struct CachePrefix {
    /// The prefix: 1 to 256 bytes
    #[arg(value_parser = resource())]
    pub prefix: OsString,
}
