//! Completes the names of configuration sets, locks, services and jobs. It runs when a user presses Tab, so it reports no errors.

use std::time::Duration;

use bytes::Bytes;
use clap::{ArgMatches, CommandFactory, FromArgMatches};
use tenure_reports::names::{self, Kind};
use tokio::time::timeout;

use crate::{cli::Cli, global::Global, print::shell::printable};

/// The shell does not react while it waits for the names.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Stands for the unfinished word, so that clap finds its argument. It is valid as any kind of name.
const PLACEHOLDER: &str = "name-to-complete";

/// The arguments that are names: the group of commands, the ID of the argument, and what it names.
const ARGUMENTS: [(&str, &str, Kind); 7] = [
    ("config", "set", Kind::Set),
    ("cron", "name", Kind::Job),
    ("service", "name", Kind::Service),
    ("lock", "name", Kind::Lock),
    ("elect", "name", Kind::Lock),
    ("lease", "on", Kind::Lock),
    ("lease", "lease", Kind::Lock),
];

/// The names that begin with `start`, and that can follow these words. The first word is the program.
pub fn matching(before: &[String], start: &str) -> Vec<String> {
    if start.starts_with('-') {
        return Vec::new();
    }
    let names = ask_cluster(before, start).unwrap_or_default();
    // A name with a leading dash would become an option.
    let usable = |name: &&str| name.starts_with(start) && !name.starts_with('-');
    names.iter().filter_map(|name| printable(name)).filter(usable).map(str::to_owned).collect()
}

fn ask_cluster(before: &[String], start: &str) -> Option<Vec<Bytes>> {
    let words = before.iter().map(String::as_str).chain([PLACEHOLDER]);
    let matches = Cli::command().ignore_errors(true).try_get_matches_from(words).ok()?;
    let kind = kind_of_placeholder(&matches)?;
    let global = Global::from_arg_matches(&matches).ok()?;
    let client = global.client(&global.endpoints(), TIMEOUT).ok()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let names =
        runtime.block_on(async { timeout(TIMEOUT, names::starting_with(&client, kind, start)).await });
    // Dropping the runtime would wait for a DNS query.
    runtime.shutdown_background();
    names.ok()?.ok()?
}

fn kind_of_placeholder(matches: &ArgMatches) -> Option<Kind> {
    let (group, outer) = matches.subcommand()?;
    let command = outer.subcommand().map_or(outer, |(_, inner)| inner);
    let has_placeholder = |id: &str| {
        command.try_get_raw(id).ok().flatten().is_some_and(|mut values| values.any(|one| one == PLACEHOLDER))
    };
    ARGUMENTS.iter().find(|(name, id, _)| *name == group && has_placeholder(id)).map(|(.., kind)| *kind)
}
