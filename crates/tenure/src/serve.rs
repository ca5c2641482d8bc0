//! `tenure serve`, `tenure dev`, and the program under the name `etcd`: start a server, and stop it on a signal.
//!
//! The arguments of these commands follow the rules of etcd's flags, which clap cannot parse. They are passed on to the server's
//! own table of flags.

mod demo;
pub mod dev;

use std::{
    env,
    ffi::OsString,
    io::{self, Write},
    path::Path,
    time::Duration,
};

use anyhow::{Context, Result};
use tenure_server::{
    Config, Halted, InvalidKeys, PortInUse, Server,
    config::{self, Asked, ConfigError, LogOutput},
    logging,
};
use tenure_storage::OpenError;
use tokio::{
    runtime::Runtime,
    signal::unix::{Signal, SignalKind, signal},
    sync::oneshot,
    time,
};

use self::dev::Dev;
use crate::{
    exit::{self, Failure},
    memory, notify, pauses, unoptimized,
};

/// A signal that is repeated within this time counts once: `timeout` and terminals send it to a process and to its group.
const SIGNAL_REPEAT: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Serve,
    Dev,
    /// The program was started under this name, or as `tenure etcd`.
    Etcd,
}

/// If the command line starts a server: the command and its arguments.
pub fn asked_for(args: impl IntoIterator<Item = OsString>) -> Option<(Verb, Vec<OsString>)> {
    let mut args = args.into_iter();
    if Path::new(&args.next()?).file_name().is_some_and(|name| name == "etcd") {
        return Some((Verb::Etcd, args.collect()));
    }
    let verb = |word: &OsString| match word.to_str()? {
        "serve" => Some(Verb::Serve),
        "dev" => Some(Verb::Dev),
        // For containers whose entry point is `tenure`, and whose command was written for etcd's image.
        "etcd" => Some(Verb::Etcd),
        _ => None,
    };
    let first = args.next()?;
    if first == "help" {
        return Some((verb(&args.next()?)?, vec!["--help".into()]));
    }
    Some((verb(&first)?, args.collect()))
}

/// Runs a server until it gets a signal.
pub fn run(verb: Verb, args: Vec<OsString>) -> Result<()> {
    crate::os::disable_huge_pages();
    let args = args.into_iter().map(text).collect::<Result<Vec<_>>>()?;
    let env = env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let (asked, dev) = match verb {
        Verb::Serve => (Config::read(args, env).map_err(wrong_usage)?, None),
        Verb::Dev => Dev::read(args, env).map(|(asked, dev)| (asked, Some(dev)))?,
        Verb::Etcd => (read_as_etcd(args, env)?, None),
    };
    let (config, warnings) = match (asked, verb) {
        (Asked::Help, Verb::Serve | Verb::Etcd) => return print(&config::help()),
        (Asked::Help, Verb::Dev) => return print(dev::HELP),
        (Asked::Version, _) => return print(&config::version()),
        (Asked::Serve(config, warnings), _) => (*config, warnings),
    };
    let logs = logging::start(&config.log)?;
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        name = config.name,
        data_dir = %config.data_dir.display(),
        runtimes = config.runtimes,
        "starting Tenure"
    );
    if let Some(warning) = unoptimized::warning() {
        tracing::warn!("{warning}");
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    let insecurities = config.insecurities();
    if !insecurities.is_empty() {
        tracing::warn!("not secure: {}", insecurities.join("; "));
    }
    let outcome = match &dev {
        Some(dev) if dev.is_cluster() => dev::run_cluster(dev, &config),
        dev => serve(&config, dev.as_ref()),
    };
    let Err(mut error) = outcome else { return Ok(()) };
    if verb == Verb::Dev
        && let Some(in_use) = error.downcast_mut::<PortInUse>()
        && in_use.flag == "--listen-client-urls"
    {
        in_use.flag = "--port";
    }
    if exit::is_silent(&error) {
        return Err(error);
    }
    if verb == Verb::Etcd {
        let cause = error.chain().find_map(|cause| cause.downcast_ref::<Halted>()?.in_etcd());
        let cause = cause.map_or_else(|| error.root_cause().to_string(), str::to_owned);
        tracing::error!(target: logging::ETCD_FATAL, error = cause, "{error:#}");
    } else {
        tracing::error!("{error:#}");
    }
    drop(logs);
    // The log has the error already. Print it only if the log does not go to stderr.
    if config.log.outputs.contains(&LogOutput::Stderr) {
        let code = code(&error);
        return Err(Failure::Silent(code).into());
    }
    Err(error)
}

fn text(arg: OsString) -> Result<String> {
    arg.into_string().map_err(|arg| Failure::Usage(format!("{arg:?} is not valid UTF-8")).into())
}

fn wrong_usage(error: ConfigError) -> Failure {
    Failure::Usage(error.to_string())
}

/// Unusable certificates are wrong settings. Damaged directories and members that must not be restarted have their own exit codes.
fn code(error: &anyhow::Error) -> u8 {
    match error.chain().find_map(|cause| cause.downcast_ref::<OpenError>()) {
        Some(open) if open.is_damage() => return exit::DAMAGED,
        _ => {}
    }
    if error.is::<InvalidKeys>() || matches!(error.downcast_ref(), Some(Failure::Usage(_))) {
        return exit::USAGE;
    }
    if error.chain().any(|cause| cause.is::<Halted>()) { exit::HALTED } else { exit::ERROR }
}

fn print(text: &str) -> Result<()> {
    Ok(io::stdout().write_all(text.as_bytes())?)
}

/// Reads the configuration with the defaults of etcd.
fn read_as_etcd(args: Vec<String>, env: impl IntoIterator<Item = (String, String)>) -> Result<Asked> {
    let why = match args.first().map(String::as_str) {
        Some(proxy @ ("gateway" | "grpc-proxy")) => {
            format!(
                "this is Tenure, which does not implement `{proxy}`. Run etcd's own `etcd {proxy}` in front of it"
            )
        }
        Some(word @ ("version" | "help")) => format!("write --{word}"),
        _ => return Ok(Config::read_as_etcd(args, env).map_err(wrong_usage)?),
    };
    Err(Failure::Usage(why).into())
}

fn serve(config: &Config, dev: Option<&Dev>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // Handle signals before there is anything to shut down.
    let mut signals = runtime.block_on(async { Signals::new() })?;
    let Some(server) = start(&runtime, &mut signals, config)? else {
        tracing::info!("stopped by a signal during the start");
        return Ok(());
    };
    let clients =
        dev.map(|dev| runtime.block_on(dev.start_clients(server.client_urls()))).unwrap_or_default();
    notify::ready();
    if let Some(dev) = dev {
        // A closed standard output must not stop the server.
        let _ = print(&dev.welcome(config, server.client_urls(), &clients, ""));
    }
    let halted = server.halted();
    let halted = runtime.block_on(async {
        tokio::select! {
            halted = halted => Err(halted.into()),
            never = pauses::log() => match never {},
            name = signals.next() => {
                tracing::info!(signal = name, "shutting down; send the signal again to exit at once");
                Ok(())
            }
        }
    });
    notify::stopping();
    let (clients_stop, clients_stopped) = oneshot::channel();
    let (server_stop, server_stopped) = oneshot::channel();
    std::thread::spawn(move || {
        let _ = clients_stopped.blocking_recv();
        server.stop();
        let _ = server_stop.send(());
    });
    let is_serving = halted.is_ok();
    let orderly = async {
        clients.stop(is_serving).await;
        let _ = clients_stop.send(());
        let _ = server_stopped.await;
    };
    runtime.block_on(async {
        tokio::select! {
            () = orderly => halted,
            name = signals.second() => {
                tracing::warn!(signal = name, "exiting at once; acknowledged writes are on disk");
                Err(Failure::Silent(exit::ERROR).into())
            }
        }
    })
}

/// `None` if a signal came during the start. Then the process can exit at once.
fn start(runtime: &Runtime, signals: &mut Signals, config: &Config) -> Result<Option<Server>> {
    let (started, mut server) = oneshot::channel();
    let config = config.clone();
    std::thread::Builder::new().name("start".to_owned()).spawn(move || {
        let _ = started.send(Server::start(&config));
        memory::return_free_memory();
    })?;
    runtime.block_on(async {
        tokio::select! {
            started = &mut server => started.context("the server panicked while it started")?.map(Some),
            _ = signals.next() => Ok(None),
        }
    })
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// The terminal was closed. `None` if the signal is ignored, as under `nohup`.
    hangup: Option<Signal>,
}

impl Signals {
    /// Must be called on a tokio runtime.
    fn new() -> io::Result<Signals> {
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: (!crate::child::is_nohup()).then(|| signal(SignalKind::hangup())).transpose()?,
        })
    }

    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            Some(_) = async { self.hangup.as_mut()?.recv().await } => "SIGHUP",
        }
    }

    /// The next signal that is not a repetition of the last one.
    async fn second(&mut self) -> &'static str {
        let echoes = async {
            loop {
                self.next().await;
            }
        };
        let _: Result<(), _> = time::timeout(SIGNAL_REPEAT, echoes).await;
        self.next().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(words: &[&str]) -> Vec<OsString> {
        words.iter().map(OsString::from).collect()
    }

    #[test]
    fn only_a_verb_in_front_is_for_the_server() {
        assert_eq!(
            asked_for(words(&["tenure", "serve", "-name", "x"])),
            Some((Verb::Serve, words(&["-name", "x"])))
        );
        assert_eq!(asked_for(words(&["tenure", "dev"])), Some((Verb::Dev, Vec::new())));
        for (name, verb) in [("serve", Verb::Serve), ("dev", Verb::Dev), ("etcd", Verb::Etcd)] {
            assert_eq!(asked_for(words(&["tenure", "help", name])), Some((verb, words(&["--help"]))));
        }
        let others = [
            &["tenure"][..],
            &["tenure", "get", "serve"],
            &["tenure", "--version"],
            &["tenure", "help"],
            &["tenure", "help", "get"],
        ];
        for other in others {
            assert_eq!(asked_for(words(other)), None);
        }
    }
}
