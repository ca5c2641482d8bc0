//! Defines the arguments and help texts of `config`.

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use tenure_agent::config::files::FileFormat;

use super::lease::holder;
use crate::duration;

/// Publish, read and follow the configuration of applications
///
/// A configuration set is a JSON object with items such as workers or log.level. It is published as a whole, so readers never see half of a
/// change. An item named `extends` adds the items of another set.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure config import shop shop.env
  tenure config set shop log.level debug --for 30m
  tenure config get shop
  tenure config watch shop --file /etc/shop.env -- systemctl reload shop")]
pub enum Config {
    #[command(visible_alias = "list")]
    Ls(ConfigLs),
    Get(ConfigGet),
    Set(ConfigSet),
    Edit(ConfigEdit),
    #[command(alias = "del")]
    Rm(ConfigRm),
    History(ConfigHistory),
    Diff(ConfigDiff),
    Rollback(ConfigRollback),
    Import(ConfigImport),
    Export(ConfigExport),
    Watch(ConfigWatch),
}

/// Who makes a change, and why.
#[derive(Debug, Args)]
pub struct By {
    /// Why you make this change. It is shown in the history, or for an override in the lease table
    #[arg(long, short = 'm', value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub note: String,
    /// Who makes this change [default: USER@HOST]
    #[arg(long, value_name = "TEXT", value_parser = holder())]
    pub author: Option<String>,
}

/// A flag that scripts may pass.
#[derive(Debug, Args)]
struct KeepOrder {
    /// Has no effect
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    keep_order: Option<bool>,
}

/// Whether a command prints the secrets among the values.
#[derive(Debug, Clone, Copy, Args)]
pub struct Secrets {
    /// Do not mask passwords and other secrets
    #[arg(long)]
    pub show_secrets: bool,
}

/// Whether a text can change the type of an item.
#[derive(Debug, Clone, Copy, Args)]
pub struct Types {
    /// Allow a value of another type than its item has, such as 8x for a number
    #[arg(long)]
    pub change_type: bool,
}

/// Which items to read. By default, all that applications get.
#[derive(Debug, Args)]
pub struct Which {
    /// Only the items that are stored in this set, without those of other sets and without overrides
    #[arg(long, conflicts_with = "at")]
    pub own: bool,
    /// The items of this version of the history, also without those of other sets
    #[arg(long, value_name = "VERSION")]
    pub at: Option<u64>,
}

/// List all configuration sets
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config ls
  tenure config ls --deleted")]
pub struct ConfigLs {
    /// List the deleted sets instead, each with the version that `config rollback` restores it from
    #[arg(long)]
    pub deleted: bool,
}

/// Print a set or one of its items
///
/// The last column shows which set an item comes from, and who has overridden it for how long.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config get shop
  tenure config get shop log.level         # prints only the value; exit code 3 if there is none
  tenure config get shop -o json
  tenure config get shop --at 3")]
pub struct ConfigGet {
    /// Name of the set
    pub set: String,
    /// Name of the item
    pub item: Option<String>,
    #[command(flatten)]
    pub which: Which,
}

/// Change an item, or set it for a limited time
///
/// 8, true, null and other JSON are stored as such, and everything else as text. An item that is a text stays one. A value of another
/// type than the item has, such as 8x for a number, is refused.
///
/// With --for, the item keeps its published value and has this one until the time is over. An item that is not published exists only for
/// this time. `tenure lease ls` shows when it is over, and `config rm --override` ends it early.
///
/// The server logs each expiry at the level info, with the lease, the author and the note. If you remove the published item, its override
/// no longer applies. In a set that keeps its order, an override cannot reorder the names of an object.
///
/// Names can contain spaces and any Unicode letters. log.level names the same item whether it is stored with a dot or nested. If log has a
/// value that is not an object, it is an item of its own, and setting one of the two keeps the other. To remove an object with its items,
/// use `config rm`, or replace it with another object.
///
/// The set that `extends` names must exist. Lists and objects are given as JSON.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config set shop workers 8 -m \"the sale begins\"
  tenure config set shop log.level debug --for 30m
  tenure config set shop banner sale --for 2h
  tenure config set shop extends common    # adds the items of the set common
  tenure config set shop motd < motd.txt   # reads the value from standard input")]
pub struct ConfigSet {
    /// Name of the set. It is created if it does not exist; with --for, that needs --create
    pub set: String,
    /// Name of the item
    pub item: String,
    /// The value. If omitted, it is read from standard input
    #[arg(allow_hyphen_values = true)]
    pub value: Option<String>,
    /// Override or create the item for this time
    #[arg(long = "for", value_name = "TIME", value_parser = duration::parse_ttl)]
    pub time: Option<Duration>,
    /// With --for, create the set if it does not exist
    #[arg(long, requires = "time")]
    pub create: bool,
    #[command(flatten)]
    pub types: Types,
    #[command(flatten)]
    pub secrets: Secrets,
    #[command(flatten)]
    pub by: By,
}

/// Edit a set in your editor
///
/// It opens the set's own items in $VISUAL, $EDITOR or vi, and publishes them when the editor exits. Comments are not stored.
///
/// If the text is invalid, or somebody else has published in the meantime, nothing is published. Your text then stays in a file that only
/// you can read.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config edit shop
  tenure config edit shop --format json -m \"the sale begins\"")]
pub struct ConfigEdit {
    /// Name of the set. It is created if it does not exist
    pub set: String,
    /// env, docker, json, yaml, toml or properties
    #[arg(long, default_value = "yaml")]
    pub format: FileFormat,
    #[command(flatten)]
    pub types: Types,
    #[command(flatten)]
    order: KeepOrder,
    #[command(flatten)]
    pub by: By,
}

/// Remove an item, an override or a whole set
///
/// The history is kept, so `config rollback` can bring all items back. `config ls --deleted` lists the removed sets.
///
/// A set cannot be removed while another set extends it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config rm shop motd
  tenure config rm shop log.level --override   # the item has its published value again
  tenure config rm shop --all                  # the whole set")]
pub struct ConfigRm {
    /// Name of the set
    pub set: String,
    /// Name of the item
    pub item: Option<String>,
    /// Remove the whole set, with its overrides
    #[arg(long, conflicts_with_all = ["item", "only_override"])]
    pub all: bool,
    /// Only end the override of the item
    #[arg(long = "override", requires = "item")]
    pub only_override: bool,
    #[command(flatten)]
    pub by: By,
}

/// Show who has published which version of a set
///
/// The last 100 versions are kept, also if the history of the keys is compacted. A warning says if the key of the set was edited
/// directly since the newest version.
///
/// After --forget, a rollback keeps the current value of that item. The cluster keeps at least the last 10,000 items of all sets that
/// --expired lists.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config history shop
  tenure config history shop -o json       # with all items; secrets are masked
  tenure config history shop --overrides
  tenure config history shop --expired
  tenure config history shop --forget db.password")]
pub struct ConfigHistory {
    /// Name of the set
    pub set: String,
    /// Remove this item from all versions and past overrides, because it is a secret. The set itself keeps it
    #[arg(long, value_name = "ITEM")]
    pub forget: Option<String>,
    /// List the items that were set with --for and whose time is over
    #[arg(long, conflicts_with = "forget")]
    pub expired: bool,
    /// List all overrides with their values, also those that were ended early or still apply
    #[arg(long, conflicts_with_all = ["forget", "expired"])]
    pub overrides: bool,
    #[command(flatten)]
    pub secrets: Secrets,
}

/// Show what has changed in a set
///
/// If the key of the set was edited directly, that edit counts as the last change. A key that is deleted or invalid has no items.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config diff shop                  # what the last version has changed
  tenure config diff shop 3                # what has changed since version 3
  tenure config diff shop 3 5")]
pub struct ConfigDiff {
    /// Name of the set
    pub set: String,
    /// The old version
    pub from: Option<u64>,
    /// The new version [default: the last]
    pub to: Option<u64>,
    #[command(flatten)]
    pub secrets: Secrets,
}

/// Publish the items of an old version again
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config rollback shop 3")]
pub struct ConfigRollback {
    /// Name of the set
    pub set: String,
    /// The version, as shown by `config history`
    pub version: u64,
    #[command(flatten)]
    pub by: By,
}

/// Publish the content of a file
///
/// It replaces all items of the set, but `extends` stays if the file does not contain it. If the meaning of a line is unclear,
/// the file is refused and the set does not change. The names of added, changed and removed items are printed on standard error.
///
/// The items keep their order. Comments are dropped. In env, docker and properties, a value must have the type of its existing item. In
/// YAML, a number such as 9.90 is stored as a string, so it is refused for an item that is a number.
///
/// Files can be in UTF-8 or UTF-16, with Unix or Windows line endings. Convert other encodings first, for example with `iconv -f
/// latin1 -t utf-8`. If a name occurs twice, the last value wins in env, docker and properties. The other formats refuse it, even if one
/// is nested and the other is dotted.
///
/// YAML: Anchors, aliases and `<<` are resolved. yes, no, on and off are strings. Names are stored as written, so 3.10 and 3.1 differ. The
/// tags !!str, !!int, !!float, !!bool, !!null, !!timestamp, !!seq and !!map work, and so does !!binary for UTF-8 text. Other tags are
/// refused.
///
/// env: A line is NAME=value, optionally after `export` or `declare -x`. Comment lines begin with # or a semicolon. $NAME is not expanded.
/// An unquoted value ends before a space that is followed by #. Single quotes keep the exact text, even over several lines. Double quotes
/// work as in a shell, except that \n, \r and \t are control characters. $'...' works as in Bash. Outside single quotes, a backslash at
/// the end of a line continues the value.
///
/// Three kinds of backslashes in env files are ambiguous, and refused: \n, \r or \t in double quotes after a drive or leading dots, the
/// same beside an unknown escape, and a backslash at the end of a line before another variable, a comment or an empty line. After
/// `export`, an unquoted value cannot contain quotes, backslashes or semicolons.
///
/// docker: Everything after the = is the value, including quotes, backslashes and #.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config import shop shop.env
  tenure config import shop shop.env --dry-run
  tenure config import shop .env.production --merge
  tenure config import shop application.properties
  tenure config import shop application.yaml --document 2
  kubectl get configmap shop -o json | jq .data | tenure config import shop --format json")]
pub struct ConfigImport {
    /// Name of the set. It is created if it does not exist
    pub set: String,
    /// The file. If omitted, standard input is read
    pub file: Option<PathBuf>,
    /// env, docker, json, yaml, toml or properties [default: by the name of the file]
    #[arg(long)]
    pub format: Option<FileFormat>,
    /// Which document of a YAML file to read, if it has several. The first is 1
    #[arg(long, value_name = "NUMBER")]
    pub document: Option<usize>,
    /// Keep the items that are not in the file
    #[arg(long)]
    pub merge: bool,
    /// Print the changes as `config diff` does, and publish nothing
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub types: Types,
    #[command(flatten)]
    pub secrets: Secrets,
    #[command(flatten)]
    order: KeepOrder,
    #[command(flatten)]
    pub by: By,
}

/// Print a set as a file
///
/// The format env is for shells and systemd. `docker run --env-file` takes quotes as part of the value, so it needs the format docker.
/// In both, log.level becomes LOG_LEVEL. To edit a set and import it again, use --own.
///
/// In env, docker and properties, lists are written as JSON, and null as an empty value. Exported properties contain only ASCII.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config export shop > shop.env
  tenure config export shop --format docker > docker.env
  tenure config export shop --format yaml --own > shop.yaml")]
pub struct ConfigExport {
    /// Name of the set
    pub set: String,
    /// env, docker, json, yaml, toml or properties
    #[arg(long, default_value = "env")]
    pub format: FileFormat,
    #[command(flatten)]
    pub which: Which,
}

/// Run a command when a set changes
///
/// The command also runs at the start, because the set may have changed before. With --file, it runs only if the content of the file has
/// changed, or if its last run may have failed. Without a command, the changes are printed, with secrets masked.
///
/// A command that fails is repeated until it succeeds. A file that was edited or deleted is written again. If a version cannot be written in
/// the format of the file, the last one stays.
///
/// While the cluster is unreachable, nothing changes. If the set changes while the command runs, the command runs once more.
///
/// At the start, this command waits for the cluster, and exits if the set does not exist or the login is refused. After that, it reports
/// each problem and continues. If the set is deleted or damaged, the file keeps the last version.
///
/// Only the owner can read a new file. An existing file keeps its owner and mode. The file is replaced atomically. If that is impossible,
/// for example because it is mounted into a container, it is written in place, and a reader can see parts of two versions.
///
/// The file is checked every second, except while the command runs. A failed write is retried every second. If the command itself edits or
/// moves the file in two runs in a row, the file is written only for new versions.
///
/// A failed command is retried after 1s, and then with delays of up to 10s. Until it succeeds, an empty marker such as
/// /etc/.shop.env.reload exists, so that it is also retried after a restart. If the file is a mount point or its directory is read-only,
/// the command runs at each start instead.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure config watch shop -- systemctl reload shop
  tenure config watch shop --file /etc/shop.env -- systemctl reload shop
  tenure config watch shop -o json --show-secrets   # prints each version for a program")]
pub struct ConfigWatch {
    /// Name of the set
    pub set: String,
    /// Write the items to this file first
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Format of the file: env, docker, json, yaml, toml or properties [default: by its name]
    #[arg(long, requires = "file")]
    pub format: Option<FileFormat>,
    /// Has no effect
    #[arg(long, hide = true)]
    start_from_file: bool,
    #[command(flatten)]
    pub secrets: Secrets,
    /// The command with its arguments
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}
