//! The command line: commands, arguments and `--help` texts. `commands/` implements the commands.

mod agent;
mod auth;
mod backup;
mod cert;
mod cluster;
mod compare;
mod config;
mod console;
mod cron;
mod lease;
mod lock;
mod service;
mod session;

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::{Args, Parser, Subcommand, ValueEnum};
use tenure_client::LeaseId;

pub use agent::{Agent, LogFormat};
pub use auth::{
    Asking, Auth, AuthRecover, Features, Listed, Role, RoleAllow, RoleGrant, RoleRevoke, User, UserAdd,
    UserGet, UserPasswd,
};
pub use backup::{Check, Convert, Export, Hash, Import, NewMember, Restore, Save, Snapshot, SnapshotStatus};
pub use cert::{Cert, CertInit, CertOptions, MemberHosts};
pub use cluster::{
    Alarm, Defrag, Endpoint, EndpointHashKv, EndpointHealth, EndpointStatus, Member, MemberAdd, MemberList,
    MemberUpdate, MoveLeader, Named, Status,
};
pub use compare::{Compare, Ignored};
pub use config::{
    By, Config, ConfigDiff, ConfigExport, ConfigGet, ConfigHistory, ConfigImport, ConfigRm, ConfigRollback,
    ConfigSet, ConfigWatch, Which,
};
pub use console::Console;
pub use cron::{Cron, CronLs, CronRun, Missed};
pub use lease::{Grant, KeepAlive, Lease, LeaseGet, LeaseLs, LeaseTree, LeaseWatch, Revoke};

pub use lock::{Elect, Hold, Lock, LockBreak, LockRun};
pub use service::{Service, ServiceGet, ServiceMaintenance, ServiceRegister, ServiceWatch};
pub use session::{Session, SessionCreate, SessionEnd, session};

use crate::{
    bench::args::Bench,
    child::args::Supervise,
    duration,
    global::{Global, switch},
};

/// A lease server that speaks etcd's v3 API, and its client.
#[derive(Debug, Parser)]
#[command(
    name = "tenure",
    arg_required_else_help = true,
    after_help = "\
Examples:
  tenure put greeting hello --ttl 30s      # deleted after 30 seconds
  tenure get -p services/ -o json
  tenure lease grant 10s
  tenure watch -p services/
  tenure status --endpoints https://db-1:2379 --cacert ca.pem --cert client.pem --key client.key

Exit codes: 0 success, 1 error, 2 wrong usage, 3 not found, 4 conflict, 5 comparison incomplete,
            65 damaged data directory or backup, 69 cluster unavailable, 75 lease lost,
            78 server must not be restarted, 124 timeout"
)]
pub struct Cli {
    /// Print the version of etcd's API and of Tenure
    #[arg(long, short = 'V')]
    pub version: bool,

    #[command(flatten)]
    pub global: Global,

    #[command(subcommand)]
    pub command: Option<Command>,
}

impl Cli {
    /// Parses the command line of this process.
    pub fn read() -> Result<Cli, clap::Error> {
        Cli::try_parse()
    }
}

/// The ID of a lease to attach a key to. Other commands accept 0, and report that there is no such lease.
fn lease_id(text: &str) -> Result<LeaseId, String> {
    match text.parse()? {
        LeaseId(0) => Err("0 is not a lease ID; omit --lease".to_owned()),
        id => Ok(id),
    }
}

fn whole_number(text: &str) -> Result<i64, String> {
    text.parse().map_err(|_| "must be a whole number".to_owned())
}

#[derive(Debug, Subcommand)]
pub enum Command {
    // The server's commands, in serve.rs.
    Serve(Flags),
    Dev(DevFlags),
    Check(Check),
    Export(Export),
    Import(Import),

    // The client's commands.
    Agent(Box<Agent>),
    Console(Console),
    Put(Put),
    Get(Get),
    #[command(alias = "delete")]
    Del(Del),
    Txn(Txn),
    Watch(Watch),
    #[command(alias = "compaction")]
    Compact(Compact),
    #[command(subcommand)]
    Lease(Lease),
    #[command(subcommand)]
    Lock(Lock),
    Elect(Elect),
    #[command(subcommand)]
    Config(Config),
    #[command(subcommand)]
    Cron(Cron),
    #[command(subcommand)]
    Session(Session),
    #[command(subcommand)]
    Service(Service),
    #[command(subcommand)]
    Snapshot(Snapshot),
    Compare(Box<Compare>),
    Status(Status),
    #[command(subcommand)]
    Member(Member),
    MoveLeader(MoveLeader),
    #[command(subcommand)]
    Endpoint(Endpoint),
    #[command(subcommand)]
    Alarm(Alarm),
    Defrag(Defrag),
    #[command(subcommand)]
    Auth(Auth),
    #[command(subcommand)]
    User(User),
    #[command(subcommand)]
    Role(Role),
    #[command(subcommand)]
    Cert(Cert),
    Version(Version),
    Completion(Completion),
    Manual(Manual),
    #[command(subcommand)]
    Bench(Bench),
    #[command(hide = true)]
    Supervise(Supervise),
    /// Apply the log of a stopped server, for check and export
    #[command(hide = true)]
    Replay(Check),
}

/// Start a server. Takes etcd's flags: see tenure serve --help
#[derive(Debug, Args)]
#[command(
    disable_help_flag = true,
    after_help = "\
Examples:
  tenure serve                                      # on localhost:2379, data in ./default.tenure
  tenure serve --name n1 --data-dir /var/lib/tenure"
)]
pub struct Flags {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAG")]
    pub flags: Vec<OsString>,
}

/// Start a server for development, with its data in a temporary directory
#[derive(Debug, Args)]
#[command(
    disable_help_flag = true,
    after_help = "\
Examples:
  tenure dev
  tenure dev --port 3379 --data-dir ./dev.tenure"
)]
pub struct DevFlags {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAG")]
    pub flags: Vec<OsString>,
}

/// Write a key
///
/// If the key is detached from its lease, the command says so on standard error, or with -o json in `detached_from`.
///
/// Like `txn`, the command refuses to read the rest of a partly read file, such as the input of a `while read` loop. It cannot detect
/// this for pipes.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure put greeting hello
  tenure put flag on --ttl 30s             # grants a 30 s lease and attaches the key to it
  tenure put svc/1 10.0.0.7 --lease 2d8257079fa1bc0c
  tenure put svc/1 10.0.0.8 --ignore-lease # changes the value, keeps the lease
  tenure put config < config.json          # reads the value from standard input")]
pub struct Put {
    /// The key: any bytes, at least one
    pub key: OsString,
    /// The value. If omitted, it is read from standard input. In scripts, write "$value" in quotes: an empty value is a value, too
    #[arg(allow_negative_numbers = true)]
    pub value: Option<OsString>,
    /// Attach the key to this lease. When the lease ends, the key is deleted
    #[arg(long, value_name = "ID", conflicts_with = "ttl", allow_negative_numbers = true, value_parser = lease_id)]
    pub lease: Option<LeaseId>,
    /// Keep the key attached to its lease. Without this, --lease or --ttl, a put detaches the key
    #[arg(long, conflicts_with_all = ["lease", "ttl"])]
    pub ignore_lease: bool,
    /// Grant a lease with this TTL for the key. It is not renewed
    #[arg(long, value_name = "TIME", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    pub ttl: Option<Duration>,
    /// Also print the previous value
    #[arg(long)]
    pub prev_kv: bool,
}

/// The keys that a command works on.
#[derive(Debug, Args)]
pub struct Keys {
    /// The key, or the first key of a range
    pub key: OsString,
    /// The end of the range, which is not part of it
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    pub range_end: Option<OsString>,
    /// All keys that start with KEY
    // Scripts for etcdctl write --prefix=true.
    #[arg(long, short, conflicts_with = "from_key", value_name = "BOOL", value_parser = switch, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true", hide_default_value = true)]
    pub prefix: bool,
    /// KEY and all keys after it
    #[arg(long, value_name = "BOOL", value_parser = switch, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true", hide_default_value = true)]
    pub from_key: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SortBy {
    Key,
    Version,
    #[value(alias = "create-revision")]
    Create,
    #[value(alias = "modify", alias = "mod-revision")]
    Mod,
    Value,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Order {
    #[value(alias = "ascend")]
    Asc,
    #[value(alias = "descend")]
    Desc,
}

/// Read a key or a range of keys
///
/// If a single key does not exist, the exit code is 3. An empty range is not an error.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure get greeting
  tenure get greeting --value-only         # prints only the value
  tenure get -p services/ -o json
  tenure get a m                           # from a up to, but not including, m
  tenure get -p '' --keys-only --limit 10 --sort-by mod --order desc
  tenure get greeting --rev 12             # as of revision 12")]
pub struct Get {
    #[command(flatten)]
    pub keys: Keys,
    /// Read as of this revision; 0 means the latest
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = whole_number, allow_negative_numbers = true)]
    pub rev: i64,
    /// Maximum number of keys; 0 means all
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = whole_number, allow_negative_numbers = true)]
    pub limit: i64,
    /// Sort by this field
    #[arg(long, value_enum, value_name = "FIELD")]
    pub sort_by: Option<SortBy>,
    /// Sort in ascending or descending order
    #[arg(long, value_enum)]
    pub order: Option<Order>,
    /// Do not read the values
    #[arg(long)]
    pub keys_only: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with = "keys_only")]
    pub count_only: bool,
    /// Print only the values, each on a line. Control characters are escaped only on a terminal
    #[arg(long, alias = "print-value-only", conflicts_with_all = ["keys_only", "count_only"])]
    pub value_only: bool,
    /// Read the data of the connected member. Works without a leader, but may be out of date
    #[arg(long)]
    pub serializable: bool,
}

/// Delete a key or a range of keys
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure del greeting
  tenure del -p services/web/ --prev-kv    # also prints the deleted keys")]
pub struct Del {
    #[command(flatten)]
    pub keys: Keys,
    /// Also print the deleted keys and values
    #[arg(long)]
    pub prev_kv: bool,
}

/// Run a transaction: compare keys, then run one of two lists of operations
///
/// The transaction is read from standard input or a file, as text or as JSON. The text has three parts, each ended by an empty line:
/// the comparisons, the operations if all of them hold, and the operations if not. If a comparison does not hold and the third part
/// is empty, the exit code is 4.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure txn                               # asks for each part, on a terminal
  tenure txn <<'END'
  create(\"lock\") = \"0\"

  put lock mine --lease 2d8257079fa1bc0c

  get lock

  END
  tenure txn -f change.json

Comparisons: create, mod, version, value or lease of a key, with =, !=, < or >:
  mod(\"config\") > \"12\"        value(\"flag\") = \"on\"

Words are read as by etcdctl. Quotes count only at the start of a word: '…' is literal, and \"…\" has the escapes of Go.

JSON:
  {\"compare\": [{\"key\": \"lock\", \"target\": \"create\", \"op\": \"=\", \"value\": 0}],
   \"success\": [{\"put\": {\"key\": \"lock\", \"value\": \"mine\"}}],
   \"failure\": [{\"get\": {\"key\": \"lock\"}}, {\"del\": {\"key\": \"old/\", \"prefix\": true}}]}")]
pub struct Txn {
    /// Read the transaction from this file; - means standard input
    #[arg(long, short, value_name = "FILE")]
    pub file: Option<std::path::PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Without {
    #[value(alias = "noput")]
    Put,
    #[value(alias = "nodelete", alias = "del")]
    Delete,
}

/// Print the changes of a key or a range of keys
///
/// Lost connections and leader changes cause no missed events. When the connection to the server is lost and when it is back, a line
/// is printed on standard error. If events that the watch still needs have been compacted, the command fails.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure watch greeting
  tenure watch -p services/ --rev 1 -o json    # all changes since revision 1, one per line
  tenure watch flag --count 1                  # waits for the next change
  tenure watch -p '' --without put             # only deletions")]
pub struct Watch {
    #[command(flatten)]
    pub keys: Keys,
    /// Start at this revision; 0 means now
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = whole_number, allow_negative_numbers = true)]
    pub rev: i64,
    /// Also print the previous values
    #[arg(long)]
    pub prev_kv: bool,
    /// Exit after this many events
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Leave out this kind of event
    #[arg(long, alias = "filter", value_enum, value_name = "KIND", value_delimiter = ',')]
    pub without: Vec<Without>,
    /// Also print the revision that the watch has reached, each time the server reports it
    #[arg(long, alias = "progress-notify")]
    pub progress: bool,
}

/// Delete the history before a revision
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure compact 1200
  tenure compact 1200 --physical           # waits until the space is free")]
pub struct Compact {
    /// The oldest revision to keep. `tenure status` shows the current one
    #[arg(value_parser = whole_number, allow_negative_numbers = true)]
    pub revision: i64,
    /// Wait until the space is free
    #[arg(long)]
    pub physical: bool,
}

/// Print the version of this program
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure version -o json")]
pub struct Version {}

/// Print a completion script for a shell
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  source <(tenure completion bash)                   # for this shell; for all, add it to ~/.bashrc
  tenure completion zsh > \"${fpath[1]}/_tenure\"      # for new zsh sessions
  mkdir -p ~/.config/fish/completions
  tenure completion fish > ~/.config/fish/completions/tenure.fish")]
pub struct Completion {
    /// The shell to generate it for
    #[arg(value_enum)]
    pub shell: clap_complete::Shell,
}

/// Write a manual page for each command
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure manual ~/.local/share/man/man1 && man tenure-lease-grant")]
pub struct Manual {
    /// The directory for the pages. It is created if it is missing
    pub directory: PathBuf,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::print::Format;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(line.split(' '))
    }

    #[test]
    fn the_definition_is_consistent() {
        use clap::CommandFactory;
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_has_examples() {
        use clap::CommandFactory;
        fn walk(command: &clap::Command) {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("Examples:"), "{} has none", command.get_name());
            command
                .get_subcommands()
                .filter(|sub| sub.get_name() != "help" && !sub.is_hide_set())
                .for_each(walk);
        }
        walk(&Cli::command());
    }

    #[test]
    fn every_argument_says_what_it_is() {
        use clap::CommandFactory;
        fn walk(command: &clap::Command) {
            // Servers take etcd's flags, which have a help of their own.
            let theirs = command.is_disable_help_flag_set();
            for argument in command.get_arguments().filter(|_| !theirs) {
                assert!(argument.get_help().is_some(), "{}: {}", command.get_name(), argument.get_id());
            }
            command
                .get_subcommands()
                .filter(|sub| sub.get_name() != "help" && !sub.is_hide_set())
                .for_each(walk);
        }
        walk(&Cli::command());
    }

    #[test]
    fn a_ttl_may_follow_options_though_it_may_begin_like_one() {
        for line in ["tenure lease grant -o name 10s", "tenure lease grant 10s -o name"] {
            let cli = parse(line).expect(line);
            assert_eq!(cli.global.output, Format::Name, "{line}");
        }
    }

    #[test]
    fn wrong_usage_is_refused_with_code_2() {
        for line in [
            "tenure frobnicate",
            "tenure get",
            "tenure get a b -p",
            "tenure get a -p --from-key",
            "tenure put a b --lease 1 --ttl 5s",
            "tenure put a b --lease nonsense",
            "tenure put a b --lease 0",
            "tenure lease grant 0",
            "tenure lease revoke",
            "tenure get a -o xml",
            "tenure member add n4",
            "tenure member remove",
            "tenure member update 1",
        ] {
            assert_eq!(parse(line).expect_err(line).exit_code(), 2, "{line}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_refused_in_our_words() {
        for (line, why) in [
            ("tenure lease grant 10x", "'10x' for '[TTL]': use 250ms, 10s, 2h or a number of seconds"),
            ("tenure put a b --ttl 1x", "use 250ms, 10s, 2h or a number of seconds"),
            (
                "tenure put a b --ttl -5s",
                "'-5s' for '--ttl <TIME>': use 250ms, 10s, 2h or a number of seconds",
            ),
            ("tenure get a --command-timeout -5s", "use 250ms, 10s, 2h or a number of seconds"),
            ("tenure lease grant -5s", "use 250ms, 10s, 2h or a number of seconds"),
            ("tenure put a b --lease 0", "0 is not a lease ID; omit --lease"),
            ("tenure get a --rev abc", "'abc' for '--rev <N>': must be a whole number"),
            ("tenure get a --limit 1k", "must be a whole number"),
            ("tenure compact now", "must be a whole number"),
            (
                "tenure lease get zz",
                "'zz' for '<ID>': use 16 hex digits, or 0x and hex digits, or a decimal number",
            ),
        ] {
            let text = parse(line).expect_err(line).to_string();
            assert!(text.lines().next().is_some_and(|first| first.ends_with(why)), "{line}: {text}");
        }
    }

    /// As for etcdctl, a negative revision is the latest one.
    #[test]
    fn revisions_may_be_negative() {
        for line in
            ["get a --rev -1", "get a --rev=-1", "watch a --rev -1", "endpoint hashkv --rev -1", "compact -1"]
        {
            parse(&format!("tenure {line}")).expect(line);
        }
    }

    #[test]
    fn global_options_may_stand_anywhere() {
        let cli =
            parse("tenure get a -o json --endpoints a:1,b:2 --command-timeout 250ms").expect("well formed");
        assert_eq!(cli.global.output, Format::Json);
        assert_eq!(cli.global.endpoints(), ["a:1", "b:2"]);
        assert_eq!(cli.global.command_timeout(), Ok(Duration::from_millis(250)));
        assert!(parse("tenure -o yaml get a").is_ok());
        let cli = parse("tenure get a --endpoints a:1;b:2, --endpoints c:3").expect("well formed");
        assert_eq!(cli.global.endpoints(), ["a:1", "b:2", "c:3"]);
        for line in ["tenure get a -w json", "tenure -w=json get a", "tenure get a --write-out json"] {
            assert_eq!(parse(line).expect(line).global.output, Format::Json, "{line}");
        }
        let text = parse("tenure get a -w fields").expect_err("etcdctl's own").to_string();
        assert!(text.contains("'fields' for '--output <FORMAT>'") && text.contains("table, json"), "{text}");
    }

    #[test]
    fn values_and_ids_may_be_negative_and_options_may_follow_them() {
        assert!(parse("tenure put a -1").is_ok());
        assert!(parse("tenure put a -- -x").is_ok());
        let cli = parse("tenure put a --ttl 5s").expect("the value comes from standard input");
        assert!(matches!(cli.command, Some(Command::Put(Put { value: None, ttl: Some(_), .. }))));
        let cli = parse("tenure lease keepalive -9 7 --once -o json").expect("ids and options");
        assert!(matches!(
            cli.command,
            Some(Command::Lease(Lease::KeepAlive(KeepAlive { ids, once: true }))) if ids == [LeaseId(-9), LeaseId(7)]
        ));
        let cli = parse("tenure lease get -9").expect("a negative id");
        assert!(matches!(cli.command, Some(Command::Lease(Lease::Get(LeaseGet { id: LeaseId(-9), .. })))));
    }
}
