//! Dispatches a parsed command line to its command. Each module implements a command or a group of commands: it sends the requests and
//! prints the responses. `cli/` defines their arguments.

mod agent;
mod alarm;
mod auth;
mod bench;
mod cache;
mod cert;
mod compare;
mod completion;
mod config;
mod console;
mod convert;
mod cron;
mod defrag;
mod endpoint;
mod events;
mod explain;
mod import;
mod inspect;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod manual;
mod member;
mod pool;
mod problems;
mod program;
mod recover;
mod replay;
mod restore;
mod role;
mod rotate;
mod service;
mod session;
mod snapshot;
mod status;
mod top;
mod txn;
mod upgrade;
mod user;
mod watch;
mod xds;

use std::{env, ffi::OsString, os::unix::ffi::OsStringExt, time::Duration};

use anyhow::Result;
use tenure_client::KeyRange;

pub use self::restore::restore;
use crate::{
    abandoned, child,
    cli::{Auth, Cli, Command, Keys, KeysOrAll, Snapshot, Xds},
    exit::Failure,
    print::Out,
    serve::{self, Verb},
};

/// How long a command that is about to exit waits for each of its last writes, such as a release. That is enough for a failover.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// For the fuzz targets: whether this is a transaction.
pub fn fuzz_txn_script(text: &str) -> bool {
    txn::script::parse(text).is_ok()
}

pub fn run(cli: Cli, out: &mut Out) -> Result<()> {
    if cli.version {
        return program::etcd_version(out);
    }
    let Some(command) = cli.command else {
        return Err(Failure::Usage("no command given; `tenure --help` lists them".into()).into());
    };
    let command = match command {
        Command::Serve(args) => return serve::run(Verb::Serve, args.flags),
        Command::Dev(args) => return serve::run(Verb::Dev, args.flags),
        Command::Bench(bench) => return bench::run(&bench, &cli.global, out),
        Command::Supervise(args) => return child::supervise(&args, &cli.global),
        other => other,
    };
    // The commands above handle signals themselves.
    child::init::exit_on_signals()?;
    match command {
        Command::Check(args) => return inspect::check(&args, out),
        Command::Export(args) => return inspect::export(&args),
        Command::Replay(args) => return replay::replay(&args.dir),
        Command::Import(args) => return import::import(args, out),
        Command::Snapshot(Snapshot::Status(args)) => return snapshot::status(args, out),
        Command::Snapshot(Snapshot::Restore(args)) => return restore::restore(args, out),
        Command::Snapshot(Snapshot::Convert(args)) => return convert::convert(args, out),
        Command::Version(_) => return program::version(out),
        Command::Completion(args) => return completion::completion(&args, out),
        Command::Manual(args) => return manual::write(&args.directory),
        Command::Cert(command) => return cert::cert(&command, out),
        Command::Xds(Xds::Bootstrap(command)) => return xds::bootstrap(&command, out),
        Command::Auth(Auth::Recover(args)) => return recover::recover(&args, &cli.global, out),
        Command::Compare(args) => return compare::compare(&args, &cli.global, out),
        _ => (),
    }
    let time_limit = cli.global.command_timeout().map_err(Failure::Usage)?;
    let client = cli.global.client(&cli.global.endpoints(), time_limit)?;
    let witness = child::Witness::new(&cli.global);
    // The client has one connection and mostly waits for it, so one thread is enough.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.spawn(child::init::reap_orphans());
    runtime.block_on(async {
        match command {
            Command::Agent(args) => agent::agent(&client, cli.global.user_name(), *args).await,
            Command::Console(args) => console::console(&client, &args, out).await,
            Command::Put(put) => kv::put(&client, put, out).await,
            Command::Get(get) => kv::get(&client, get, out).await,
            Command::Del(del) => kv::del(&client, del, out).await,
            Command::Txn(txn) => txn::txn(&client, txn, out).await,
            Command::Watch(watch) => while_read(watch::watch(&client, watch, out)).await,
            Command::Compact(compact) => kv::compact(&client, &compact, out).await,
            Command::Lease(lease) => lease::lease(&client, lease, out).await,
            Command::Lock(lock) => lock::lock(&client, &witness, lock, out).await,
            Command::Elect(elect) => lock::elect(&client, &witness, elect, out).await,
            Command::Pool(command) => pool::pool(&client, &witness, command, out).await,
            Command::Explain(args) => explain::explain(&client, args, out).await,
            Command::Cache(command) => cache::cache(&client, command, out).await,
            Command::Config(command) => config::config(&client, command, out).await,
            Command::Cron(command) => cron::cron(&client, &witness, command, out).await,
            Command::Session(command) => session::session(&client, command, out).await,
            Command::Service(service) => service::service(&client, &witness, service, out).await,
            Command::Status(_) => status::status(&client, out).await,
            Command::Events(args) => while_read(events::events(&client, &args, out)).await,
            Command::Problems(_) => problems::problems(&client, out).await,
            Command::Top(args) => while_read(top::top(&client, &args, out)).await,
            Command::Snapshot(Snapshot::Save(args)) => snapshot::save(&client, &args, out).await,
            Command::Snapshot(Snapshot::Rotate(args)) => rotate::rotate(&client, &args, out).await,
            Command::Member(member) => member::member(&client, member, out).await,
            Command::MoveLeader(args) => member::move_leader(&client, &args.member, out).await,
            Command::Upgrade(crate::cli::Upgrade::Finish) => upgrade::finish(&client, out).await,
            Command::Endpoint(endpoint) => endpoint::endpoint(&client, endpoint, out).await,
            Command::Alarm(command) => alarm::alarm(&client, command, out).await,
            Command::Defrag(args) => defrag::defrag(&client, &args, out).await,
            Command::Auth(command) => auth::auth(&client, &command, out).await,
            Command::User(command) => user::user(&client, &command, out).await,
            Command::Role(command) => role::role(&client, command, out).await,
            Command::Serve(_)
            | Command::Dev(_)
            | Command::Check(_)
            | Command::Export(_)
            | Command::Replay(_)
            | Command::Import(_)
            | Command::Snapshot(_)
            | Command::Version(_)
            | Command::Completion(_)
            | Command::Manual(_)
            | Command::Cert(_)
            | Command::Xds(_)
            | Command::Compare(_)
            | Command::Bench(_)
            | Command::Supervise(_) => Ok(()),
        }
    })
}

/// Ends a long-running command as soon as its output has no reader, even if there is nothing to print.
async fn while_read(command: impl Future<Output = Result<()>>) -> Result<()> {
    tokio::select! {
        done = command => done,
        gone = abandoned::reader_gone() => Err(gone.into()),
    }
}

/// A hint for users who give a prefix, such as `services/`, without -p.
fn prefix_hint(keys: &Keys) -> Option<&'static str> {
    let Keys { key, range_end, prefix, from_key } = keys;
    let is_single = range_end.is_none() && !prefix && !from_key;
    (is_single && key.as_encoded_bytes().ends_with(b"/"))
        .then_some("; to select all keys with this prefix, add -p")
}

/// The default name of a holder: `user@host`.
fn user_and_host() -> String {
    let user = env::var("USER").ok().filter(|user| !user.is_empty()).unwrap_or_else(|| {
        // Containers do not set the variable.
        let id = rustix::process::getuid();
        if id.is_root() { "root".to_owned() } else { id.as_raw().to_string() }
    });
    format!("{user}@{}", host_name())
}

fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Arguments are bytes, not necessarily UTF-8.
fn bytes(argument: OsString) -> Vec<u8> {
    argument.into_vec()
}

/// Refuses an empty key, unless `--all` says that all keys are meant.
fn explicit_key_range(KeysOrAll { keys, all }: KeysOrAll) -> Result<KeyRange> {
    match (all, keys.key.is_empty()) {
        (false, false) => key_range(keys),
        (true, true) => Ok(KeyRange::all()),
        (false, true) => {
            Err(Failure::Usage("the key must not be empty; for all keys, add --all".into()).into())
        }
        (true, false) => {
            Err(Failure::Usage("--all takes no key; for the keys with a prefix, use -p".into()).into())
        }
    }
}

fn key_range(keys: Keys) -> Result<KeyRange> {
    let Keys { key, range_end, prefix, from_key } = keys;
    let key = bytes(key);
    Ok(match range_end {
        Some(end) => KeyRange::between(key, bytes(end)),
        None if prefix => KeyRange::prefix(key),
        None if from_key => KeyRange::from(key),
        None if key.is_empty() => {
            return Err(Failure::Usage("the key must not be empty; for all keys, use -p ''".into()).into());
        }
        None => KeyRange::one(key),
    })
}
