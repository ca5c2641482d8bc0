//! The command line: commands, arguments and `--help` texts. `commands/` implements the commands.

mod agent;
mod auth;
mod backup;
mod cache;
mod cert;
mod cluster;
mod compare;
mod config;
mod console;
mod cron;
mod events;
mod explain;
mod global_help;
mod groups;
mod kv;
mod lease;
mod lock;
mod pool;
mod problems;
mod secret_arguments;
mod service;
mod session;
mod top;
mod xds;

use std::{ffi::OsString, path::PathBuf};

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, error::ErrorKind};
use tenure_bench::Bench;

pub use agent::{Agent, LogFormat};
pub use auth::{
    Asking, Auth, AuthRecover, Features, Listed, Role, RoleAllow, RoleGrant, RoleRevoke, User, UserAdd,
    UserGet, UserPasswd,
};
pub use backup::{
    Check, Convert, Export, Hash, Import, NewMember, Restore, Rotate, Save, Snapshot, SnapshotStatus,
};
pub use cache::Cache;
pub use cert::{Cert, CertInit, CertOptions, MemberHosts};
pub use cluster::{
    Alarm, Defrag, Endpoint, EndpointHashKv, EndpointHealth, EndpointStatus, Member, MemberAdd, MemberList,
    MemberUpdate, MoveLeader, Named, Status, Upgrade,
};
pub use compare::{Compare, Ignored};
pub use config::{
    By, Config, ConfigDiff, ConfigEdit, ConfigExport, ConfigGet, ConfigHistory, ConfigImport, ConfigRm,
    ConfigRollback, ConfigSet, ConfigWatch, Secrets, Types, Which,
};
pub use console::Console;
pub use cron::{Cron, CronLs, CronRun, Missed};
pub use events::Events;
pub use explain::Explain;
pub use kv::{Compact, Del, Get, Keys, KeysOrAll, Order, Put, SortBy, Txn, Watch, Without};
pub use lease::{
    Grant, KeepAlive, Lease, LeaseExplain, LeaseGet, LeaseLs, LeaseTree, LeaseWatch, Protection, Revoke,
};
pub use lock::{Elect, Hold, Lock, LockBreak, LockRun};
pub use pool::{Pool, PoolRun};
pub use problems::Problems;
pub use service::{Service, ServiceGet, ServiceMaintenance, ServiceRegister, ServiceWatch};
pub use session::{Session, SessionCommand, SessionCreate, SessionEnd, session};
pub use top::Top;
pub use xds::{AgentAddress, Bootstrap, EnvoyBootstrap, Proxy, Xds, XdsClient};

use crate::{child::args::Supervise, global::Global};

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

Exit codes: 0 success, 1 error, 2 wrong usage, 3 not found, 4 conflict, 5 incomplete result,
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
    /// Parses the command line of this process. Servers then know the process by its command, such as `tenure agent`.
    pub fn read() -> Result<Cli, clap::Error> {
        let mut matches =
            Cli::command().try_get_matches().map_err(with_grouped_help).map_err(secret_arguments::masked)?;
        tenure_client::set_program_name(&format!("tenure {}", matches.subcommand_name().unwrap_or_default()));
        Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut Cli::command()))
    }
}

/// clap returns help as an error. Only then are the groups rendered, so that they do not slow down other commands.
fn with_grouped_help(error: clap::Error) -> clap::Error {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            groups::grouped(global_help::shortened(Cli::command())).try_get_matches().err().unwrap_or(error)
        }
        _ => error,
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
    Pool(Pool),
    Explain(Explain),
    #[command(subcommand)]
    Cache(Cache),
    #[command(subcommand)]
    Config(Config),
    #[command(subcommand)]
    Cron(Cron),
    Session(Session),
    #[command(subcommand)]
    Service(Service),
    #[command(subcommand)]
    Xds(Xds),
    #[command(subcommand)]
    Snapshot(Snapshot),
    Compare(Box<Compare>),
    Status(Status),
    Problems(Problems),
    Top(Top),
    Events(Events),
    #[command(subcommand)]
    Member(Member),
    MoveLeader(MoveLeader),
    #[command(subcommand)]
    Upgrade(Upgrade),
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

/// Print the version of this program
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure version -o json")]
pub struct Version {}

/// Print a completion script for a shell
///
/// In Bash, Zsh and fish, it also completes the names of configuration sets, locks, services and jobs, if the cluster answers within 1 s.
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
    /// For the scripts: print the names that complete this command line
    #[arg(last = true, hide = true)]
    pub typed: Vec<String>,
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
    use std::time::Duration;

    use tenure_client::LeaseId;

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
    fn every_command_is_in_one_group() {
        let help = groups::grouped(Cli::command()).render_help().to_string();
        for command in Cli::command().get_subcommands().filter(|command| !command.is_hide_set()) {
            let name = command.get_name();
            assert_eq!(help.matches(&format!("\n  {name}  ")).count(), 1, "{name}");
        }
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
            "tenure lease ls --waiting --ended",
            "tenure del",
            "tenure del --prefix",
            "tenure elect a --observe --holder-only",
            "tenure agent --strict-sessions --session-max-stale 1s",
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
                "'zz' for '<ID>': use 16 hex digits, or 0x and hex digits, or a decimal number, or the key of a claim",
            ),
            ("tenure lease keepalive 7 --adapt 5s", "give the shortest and the longest TTL, such as 2s..30s"),
            ("tenure lease keepalive 7 --adapt 5s..1s", "the shortest TTL must come first"),
            ("tenure lease keepalive 7 --adapt 99ms..1s", "the shortest TTL must be at least 100ms"),
            ("tenure lock run a --adapt 999ms..5s -- true", "the shortest TTL must be at least 1s"),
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
            Some(Command::Lease(Lease::KeepAlive(KeepAlive { ids, once: true, .. }))) if ids == [LeaseId(-9), LeaseId(7)]
        ));
        let cli = parse("tenure lease get -9").expect("a negative id");
        assert!(matches!(cli.command, Some(Command::Lease(Lease::Get(LeaseGet { id: LeaseId(-9), .. })))));
    }
}
