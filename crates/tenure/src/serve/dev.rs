//! `tenure dev`: a server for local development. It adds its own flags and defaults, an agent, the optional demo, and a welcome message.

mod cluster;
mod directory;
mod member;
mod ports;
mod settings;

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    process,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tenure_client::{Client, Options};
use tenure_daemon::{Agent, Listen, Settings};
use tenure_server::{
    Config,
    config::{self, Asked, ListenUrl},
};

pub use self::cluster::run as run_cluster;
use self::settings::Shared;
use super::demo::Demo;
use crate::{agent, exit::Failure};

const DEFAULT_PORT: u16 = 2379;
const DEFAULT_URL: &str = "http://127.0.0.1:2379";

const MEMBER_COUNT_MAX: usize = 9;

pub const HELP: &str = "\
Start a server and an agent for development. They accept connections only from this machine. Their data is in a temporary
directory, which is deleted when they stop.

Usage: tenure dev [flags]

It takes all flags and environment variables of `tenure serve` (see tenure serve --help). These defaults differ:
  --listen-client-urls http://127.0.0.1:2379   only this machine can connect
  --listen-peer-urls=                          no other member can connect
  --data-dir                                   a temporary directory. A directory that you set is kept
  --auto-compaction-retention 5m               keeps five minutes of history, to limit the size of the data
  --log-level warn                             only warnings and errors
In a temporary directory, files are small: --wal-segment-bytes 8388608 --wal-spare-segments 0 --ballast-bytes 0

To use another port:
  tenure dev --port 3379                       short for --listen-client-urls http://127.0.0.1:3379
  export TENURE_ENDPOINTS=127.0.0.1:3379       for the client, in another terminal

The agent (see tenure agent --help) uses a free port if its own is taken. It does not log in, and keeps no registrations:
  --agent-port 8500                            for HTTP
  --dns-port 8600                              for DNS
  --xds 8502                                   also serves xDS, for Envoy and gRPC, on this port or loopback address
  --services PATH                              declares services in a file or a directory
  --no-agent                                   starts only the server

To see Tenure at work:
  --demo                                       runs a small shop: services, locks, a job, configuration, and clients that crash.
                                               It does not overwrite your keys or configuration sets
  --members 3                                  starts a cluster of up to 9 processes, and prints how to kill and restart them.
                                               They use the free ports from --port on, and log to the data directory.
                                               Flags for the name, URLs and initial cluster of a member are refused

Examples:
  tenure dev
  tenure dev --demo                            then open the console at http://127.0.0.1:8500/ui/
  tenure dev --demo --members 3                the same with a cluster
  tenure dev --data-dir ./dev.tenure           keeps the data for the next start
  TENURE_LOG_LEVEL=debug tenure dev

To explore the demo:
  tenure service ls                            instances that fail their check, are late, or are in maintenance
  tenure lock ls                               two locks and an election, with their queues
  tenure lease ls --ended                      the leases of indexer@node-3, which crashes while it holds a lock
  tenure cron ls                               a job that runs every ten seconds, and sometimes fails
  tenure config get shop-production            configuration with history and an override
  tenure session ls alice --namespace shop     web sessions
  tenure watch -p shop/                        plain keys, and carts with short leases
A sample client restarts if you revoke its lease or break its lock. The demo skips a part whose name is in use.
With --data-dir, its configuration sets, its job, a maintenance record and some keys under shop/ remain.

With --members, the data directory has the data (n1/), configuration (n1.yaml) and log (n1.log) of each member.
To use it again, you need the same number of members and the same peer ports. Members get all server flags except
--log-outputs. A member that exits is not restarted. Ctrl-C and SIGTERM stop all members. After SIGKILL, members
that you restarted keep running, and temporary data remains.
";

/// Members may hang when `dev` stops.
const LEAVE_WAIT_MAX: Duration = Duration::from_secs(20);

/// The flags that only `dev` has, each with its help and whether it takes a value.
pub const FLAGS: [(&str, &str, bool); 9] = [
    ("port", "Listen on this port of 127.0.0.1", true),
    ("agent-port", "Port of the agent for HTTP", true),
    ("dns-port", "Port of the agent for DNS", true),
    ("xds", "Port or loopback address of the agent for xDS", true),
    ("services", "Declare services in this file or directory", true),
    ("like-consul", "Has no effect", false),
    ("no-agent", "Start only the server", false),
    ("demo", "Run the clients of a small shop", false),
    ("members", "Start a cluster with this number of members", true),
];

#[derive(Debug, Default)]
pub struct Dev {
    /// The server's data directory, unless one was set.
    temporary: Option<TempDir>,
    /// The number of members. If there are several, each is a child process.
    member_count: usize,
    shared: Shared,
    port: Option<u16>,
    agent_port: Option<u16>,
    dns_port: Option<u16>,
    xds: Option<SocketAddr>,
    service_files: Vec<PathBuf>,
    has_no_agent: bool,
    has_demo: bool,
}

/// The clients that run in the process of `dev`.
#[derive(Default)]
pub struct Clients {
    /// With its state directory.
    agent: Option<(Agent, TempDir)>,
    /// The agent leaves when it stops, unless the data is temporary. The next one has another state directory, and would have to wait for the name.
    leaves: bool,
    demo: Option<Demo>,
}

impl Clients {
    /// Call this before the server stops. Otherwise, they would keep connections to it open, and complain about its end.
    pub async fn stop(self, has_quorum: bool) {
        if let Some(demo) = self.demo {
            demo.stop();
        }
        if let Some((agent, _dir)) = self.agent {
            if self.leaves
                && let Err(error) = leave(&agent, has_quorum).await
            {
                tracing::warn!(
                    "the agent {error:#}. After a restart with the same data, new sessions may fail until its lease has expired"
                );
            }
            agent.stop().await;
        }
    }
}

async fn leave(agent: &Agent, has_quorum: bool) -> Result<()> {
    ensure!(has_quorum, "cannot leave: too few members are running");
    let left = tokio::time::timeout(LEAVE_WAIT_MAX, agent.leave()).await;
    Ok(left.ok().context("cannot leave: the cluster does not answer")??)
}

impl Dev {
    /// Reads the configuration, with the defaults of `dev`. If no data directory is set, it creates a temporary one.
    pub fn read(args: Vec<String>, env: impl IntoIterator<Item = (String, String)>) -> Result<(Asked, Dev)> {
        let mut dev = Dev { member_count: 1, ..Dev::default() };
        let args = dev.take_flags(args)?;
        let env: Vec<_> = env.into_iter().collect();
        if dev.is_cluster() {
            dev.shared = Shared::new(config::given(args.clone(), env.clone()))?;
        }
        let mut temporary = Ok(None);
        let asked = Config::read_or(args, env, &FLAGS.map(|(name, ..)| name), |is_set| {
            let mut defaults =
                vec![("listen-client-urls", DEFAULT_URL), ("listen-peer-urls", ""), ("log-level", "warn")];
            // --debug sets the log level.
            defaults.retain(|(name, _)| *name != "log-level" || !is_set("debug"));
            let mut defaults: Vec<_> =
                defaults.into_iter().map(|(name, text)| (name, text.to_owned())).collect();
            let mut storage = Vec::new();
            // With --auto-compaction-mode=revision, a retention of 5m would be invalid.
            if !is_set("auto-compaction-mode") {
                storage.push(("auto-compaction-retention", "5m".to_owned()));
            }
            if !is_set("data-dir") {
                match tempfile::Builder::new().prefix("tenure-dev-").tempdir() {
                    Ok(dir) => {
                        defaults.push(("data-dir", dir.path().display().to_string()));
                        // Temporary data needs no reserves for a full disk.
                        storage.push(("wal-segment-bytes", "8388608".to_owned()));
                        storage.push(("wal-spare-segments", "0".to_owned()));
                        storage.push(("ballast-bytes", "0".to_owned()));
                        temporary = Ok(Some(dir));
                    }
                    Err(error) => temporary = Err(error),
                }
            }
            dev.shared.add_defaults(storage.clone());
            [defaults, storage].concat()
        });
        dev.temporary = temporary.context("cannot create a temporary data directory; set --data-dir")?;
        let asked = asked.map_err(|error| Failure::Usage(error.to_string()))?;
        if let Asked::Serve(config, _) = &asked {
            directory::peer_ports(&config.data_dir, dev.member_count)?;
        }
        Ok((asked, dev))
    }

    pub fn is_cluster(&self) -> bool {
        self.member_count > 1
    }

    /// Returns the flags for the server.
    fn take_flags(&mut self, args: Vec<String>) -> Result<Vec<String>> {
        let mut rest = Vec::with_capacity(args.len());
        let mut port_flags = Vec::new();
        let mut args = args.into_iter();
        while let Some(arg) = args.next() {
            let flag = arg.strip_prefix("--").or_else(|| arg.strip_prefix('-')).unwrap_or_default();
            let (name, value) =
                flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value)));
            let mut text = || value.map(str::to_owned).or_else(|| args.next()).unwrap_or_default();
            let port = |text: String| {
                let invalid = |_| {
                    Failure::Usage(format!("--{name} {text}: use a number from 0 to 65535, such as 3379"))
                };
                text.parse::<u16>().map_err(invalid)
            };
            let switch = || {
                let invalid = || Failure::Usage(format!("--{flag}: use true or false"));
                value.map_or(Some(true), tenure_text::switch).ok_or_else(invalid)
            };
            match name {
                "port" => {
                    let port = self.port.insert(port(text())?);
                    port_flags.push(rest.len());
                    rest.push(format!("--listen-client-urls=http://127.0.0.1:{port}"));
                }
                "members" => self.member_count = member_count(&text())?,
                "agent-port" => self.agent_port = Some(port(text())?),
                "dns-port" => self.dns_port = Some(port(text())?),
                "xds" => self.xds = Some(xds_address(&text())?),
                "services" => self.service_files.push(text().into()),
                "like-consul" => _ = switch()?,
                "no-agent" => self.has_no_agent = switch()?,
                "demo" => self.has_demo = switch()?,
                _ => rest.push(arg),
            }
        }
        if self.has_no_agent && self.xds.is_some() {
            return Err(Failure::Usage("--xds needs the agent; omit --no-agent".to_owned()).into());
        }
        if self.is_cluster() {
            // Each member gets its own URL.
            port_flags.into_iter().rev().for_each(|place| drop(rest.remove(place)));
        }
        Ok(rest)
    }

    /// The server is useful without its clients, so failures are only logged.
    pub async fn start_clients(&self, urls: &[ListenUrl]) -> Clients {
        let endpoints: Vec<_> = urls.iter().filter(|url| !url.is_tls()).map(ToString::to_string).collect();
        let mut clients = Clients { leaves: self.temporary.is_none(), ..Clients::default() };
        if !self.has_no_agent {
            let started = self.start_agent(&endpoints).await;
            clients.agent =
                started.inspect_err(|error| tracing::warn!("the agent was not started: {error:#}")).ok();
        }
        if self.has_demo {
            let started = Demo::start(&endpoints).await;
            clients.demo =
                started.inspect_err(|error| tracing::warn!("the demo was not started: {error:#}")).ok();
        }
        clients
    }

    async fn start_agent(&self, endpoints: &[String]) -> Result<(Agent, TempDir)> {
        ensure!(!endpoints.is_empty(), "the server has only TLS; run `tenure agent --cacert FILE`");
        let client = Client::new(endpoints, Options::default())?;
        let dir = tempfile::Builder::new().prefix("tenure-dev-agent-").tempdir()?;
        let mut settings = Settings::new(dir.path());
        let loopback = |port| (Ipv4Addr::LOCALHOST, port).into();
        if let Some(port) = self.agent_port {
            settings.listen = vec![Listen::Tcp { address: loopback(port), uses_tls: None }];
        }
        settings.dns = self.dns_port.map(loopback).or(settings.dns);
        settings.xds = self.xds;
        settings.service_files.clone_from(&self.service_files);
        settings.witness_sockets = tenure_client::witness::sockets();
        settings.joins_lazily = true;
        settings.moves_ports = true;
        settings.saves_copy = false;
        Ok((agent::start(client, settings).await?, dir))
    }

    /// `members` describes the members of a cluster. Then `urls` has one URL for each.
    pub fn welcome(&self, config: &Config, urls: &[ListenUrl], clients: &Clients, members: &str) -> String {
        let url = urls.first().map_or_else(String::new, ToString::to_string);
        let all = match self.is_cluster() {
            true => urls.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            false => url.clone(),
        };
        let keeps = match self.temporary {
            Some(_) => "temporary; to keep it, use --data-dir DIR",
            None => "kept after the server stops",
        };
        let endpoints = match all == DEFAULT_URL {
            true => String::new(),
            false => format!("  export TENURE_ENDPOINTS={all} ETCDCTL_ENDPOINTS={all}\n"),
        };
        let agent =
            clients.agent.as_ref().and_then(|(agent, _)| Some((agent.urls().first()?, agent.dns_address()?)));
        let console = agent.map_or_else(String::new, |(http, _)| format!("Console: {http}/ui/\n"));
        let demo = match clients.demo {
            Some(_) => "The demo runs a small shop. Some of its clients fail or crash on purpose.\n",
            None => "",
        };
        let agent = agent.map_or_else(String::new, |(http, dns)| {
            format!("The agent listens on {http}, with Consul's service API, and on {dns} for DNS.\n")
        });
        let xds = clients.agent.as_ref().and_then(|(agent, _)| agent.xds_address());
        let xds = xds.map_or_else(String::new, |address| format!("It serves xDS on {address}.\n"));
        format!(
            "\
Tenure {version} listens on {all}, with etcd's v3 API.
{console}Data is in {dir} ({keeps}).
{agent}{xds}{demo}{members}
Try in another terminal:
{endpoints}  tenure watch -p ''                         # shows all changes
  tenure put greeting hello --ttl 30s        # a key that is deleted after 30 seconds
  tenure lease grant 10s                     # a lease to attach keys to
  etcdctl lease grant 60                     # etcd's tools work, too
  curl -s {url}/metrics | grep ^tenure_lease

Health: {url}/health   Metrics: {url}/metrics   Ctrl-C stops it. (process {process})
",
            version = env!("CARGO_PKG_VERSION"),
            dir = config.data_dir.display(),
            process = process::id(),
        )
    }
}

fn xds_address(text: &str) -> Result<SocketAddr, Failure> {
    let invalid = |why: &str| Failure::Usage(format!("--xds {text}: {why}"));
    let address = Listen::address(text).map_err(|why| invalid(&why))?;
    if !address.ip().to_canonical().is_loopback() {
        return Err(invalid(
            "this agent accepts connections only from this machine; for others, run `tenure agent`",
        ));
    }
    Ok(address)
}

fn member_count(text: &str) -> Result<usize, Failure> {
    let count = text.parse().ok().filter(|count| (1..=MEMBER_COUNT_MAX).contains(count));
    count.ok_or_else(|| {
        Failure::Usage(format!("--members {text}: use a number from 1 to {MEMBER_COUNT_MAX}, such as 3"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dev_with(args: &[&str], env: &[(&str, &str)]) -> (Config, Option<TempDir>) {
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        match Dev::read(args, env).expect("well formed") {
            (Asked::Serve(config, warnings), dev) => {
                assert!(warnings.is_empty(), "{warnings:?}");
                (*config, dev.temporary)
            }
            other => panic!("{other:?}"),
        }
    }

    fn dev(args: &[&str]) -> (Config, Option<TempDir>) {
        dev_with(args, &[])
    }

    #[test]
    fn dev_listens_to_the_environment() {
        let env = [
            ("ETCD_LISTEN_CLIENT_URLS", "http://127.0.0.1:4"),
            ("TENURE_LOG_LEVEL", "error"),
            ("TENURE_DATA_DIR", "/x"),
        ];
        let (config, temporary) = dev_with(&[], &env);
        assert_eq!(config.listen_client_urls[0].to_string(), "http://127.0.0.1:4");
        assert_eq!(config.log.level, tracing::Level::ERROR);
        assert_eq!(config.data_dir.to_str(), Some("/x"));
        assert!(temporary.is_none());
        assert!(config.ballast_bytes > 0, "a directory that is kept is a real one");
        let (config, _) = dev_with(&["--log-level=info"], &env);
        assert_eq!(config.log.level, tracing::Level::INFO);
        let (config, _dir) = dev_with(&["--auto-compaction-mode=revision"], &[]);
        assert_eq!(config.auto_compaction, None);
        let (config, _dir) = dev_with(&["--debug"], &[]);
        assert_eq!(config.log.level, tracing::Level::DEBUG);
    }

    #[test]
    fn dev_has_a_directory_of_its_own_unless_one_is_named() {
        let (config, temporary) = dev(&[]);
        let temporary = temporary.expect("a directory");
        assert_eq!(config.data_dir, temporary.path());
        assert!(config.auto_compaction.is_some());
        assert!(config.listen_client_urls.iter().all(ListenUrl::is_local));
        for args in [&["--data-dir=/x"][..], &["-data-dir", "/x"]] {
            let (config, temporary) = dev(args);
            assert_eq!(config.data_dir.to_str(), Some("/x"));
            assert!(temporary.is_none());
        }
    }

    #[test]
    fn a_port_is_short_for_a_url() {
        for args in [&["--port", "4"][..], &["--port=4"], &["-port", "4"], &["--log-level=info", "--port=4"]]
        {
            let (config, _dir) = dev_with(args, &[("ETCD_LISTEN_CLIENT_URLS", "http://127.0.0.1:5")]);
            assert_eq!(config.listen_client_urls[0].to_string(), "http://127.0.0.1:4", "{args:?}");
        }
        for args in [&["--port"][..], &["--port", "x"], &["--port=65536"], &["--port", "--debug"]] {
            let refused = Dev::default()
                .take_flags(args.iter().map(|arg| (*arg).to_owned()).collect())
                .expect_err("no port");
            assert!(refused.to_string().contains("use a number from 0 to 65535"), "{refused}");
        }
    }

    #[test]
    fn dev_does_what_it_is_told() {
        let (config, _dir) =
            dev(&["--auto-compaction-retention=0", "--listen-client-urls", "http://127.0.0.1:4"]);
        assert_eq!(config.auto_compaction, None);
        let text = Dev::default().welcome(&config, &config.listen_client_urls, &Clients::default(), "");
        assert!(text.contains("export TENURE_ENDPOINTS=http://127.0.0.1:4"), "{text}");
        assert!(text.contains("http://127.0.0.1:4/metrics"), "{text}");
    }
}
