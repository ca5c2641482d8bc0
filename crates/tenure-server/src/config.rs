//! The configuration of a server: etcd's flags, environment variables and file, and a few flags of Tenure.
//!
//! The table [`flags`] has all flags. [`parse`] finds the value of each flag and its origin. [`resolve`] validates the values and fills
//! [`Config`]. [`help`] prints the table. Each flag of etcd either works, or is accepted with a warning because nothing depends on it, or
//! is refused because ignoring it would be dangerous.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use sha1::{Digest, Sha1};
use tenure_replica::disk::wal::Origin;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;
use tenure_storage::{Fresh, Layout};

use self::identity::Identity;

mod advertise;
mod as_etcd;
mod auth;
mod flags;
mod help;
pub mod identity;
mod normal_form;
mod parse;
mod resolve;
mod settings;
mod tls;
pub mod url;

pub use auth::{AuthConfig, JwtConfig};
pub use help::{Offer, help, offers, version};

pub use self::url::{Host, ListenUrl};
#[cfg(test)]
pub(crate) use tls::CLIENTS;
pub(crate) use tls::MEMBERS;
pub use tls::{TlsConfig, TlsFlags, TlsVersion};

/// The validated configuration of a server.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    pub name: String,
    pub data_dir: PathBuf,
    pub listen_client_urls: Vec<ListenUrl>,
    /// These serve the same as the client URLs, but are not advertised.
    pub listen_client_http_urls: Vec<ListenUrl>,
    /// These serve only metrics and health.
    pub listen_metrics_urls: Vec<ListenUrl>,
    pub advertise_client_urls: Vec<String>,
    /// For URLs of clients that begin with `https://`.
    pub tls: Option<TlsConfig>,
    /// For URLs of members that begin with `https://`.
    pub peer_tls: Option<TlsConfig>,
    /// Where members connect.
    pub listen_peer_urls: Vec<ListenUrl>,
    /// Whether the user has set no peer URLs. If the default port is in use, a single member then runs without it.
    pub listen_peer_urls_are_default: bool,
    /// The member ID depends on them.
    pub advertise_peer_urls: Vec<String>,
    pub cluster_token: String,
    /// The first members of a new cluster, or the members that a joining member asks. Sorted by name.
    pub initial_cluster: Vec<InitialMember>,
    /// If set, DNS has these members, and `initial_cluster` has only this one.
    pub discovery: Option<Discovery>,
    /// Whether it joins an existing cluster.
    pub joins: bool,
    pub force_new_cluster: bool,
    /// Refuse membership changes that would endanger the majority.
    pub strict_reconfig: bool,
    pub max_learners: u32,
    /// The newest format of log entries that is announced to other members.
    pub entry_format: u32,
    /// A new cluster forms without waiting for all its members, as in etcd.
    pub forms_with_majority: bool,
    /// Keep the format that the log uses until an operator finishes the upgrade.
    pub holds_formats: bool,

    pub heartbeat: Duration,

    pub election_timeout: Duration,
    /// Minimum remaining TTL of all leases after a leader change, so that clients can find the new leader.
    pub lease_grace: Duration,

    /// Maximum size of the data; 0 means no limit.
    pub quota_bytes: u64,
    /// The memory that the server may use; 0 means no limit. `None`: the system tells it.
    pub memory_bytes: Option<u64>,
    /// Values are evicted if the store needs more memory. `None`: a part of the memory limit.
    pub store_memory_bytes: Option<u64>,
    pub max_request_bytes: usize,
    /// Maximum memory for partly received requests, over all connections.
    pub request_memory_bytes: u64,
    /// Maximum memory for large undelivered responses.
    pub response_memory_bytes: u64,
    pub max_txn_ops: usize,
    pub max_concurrent_streams: u32,
    /// Requests per second of each client; 0 means no limit.
    pub max_client_request_rate: u32,
    pub keepalive_interval: Duration,
    pub keepalive_timeout: Duration,
    pub watch_progress_interval: Duration,
    pub auto_compaction: Option<AutoCompaction>,
    /// Whether a nearly full store compacts history that the retention would keep. It can be false only under the name `etcd`.
    pub compacts_when_full: bool,

    /// Maximum time until a change is in the checkpoint.
    pub checkpoint_interval: Duration,
    pub wal_segment_bytes: u64,
    /// Preallocated log files, for when the disk is full.
    pub wal_spare_segments: usize,
    /// Reserved disk space, which is released when the disk is full.
    pub ballast_bytes: u64,
    /// Acknowledge writes without fsync. For tests.
    pub no_fsync: bool,

    /// Number of threads that serve connections.
    pub runtimes: usize,
    pub reuse_port: bool,
    /// Whether the API is also served as JSON.
    pub has_gateway: bool,
    /// Origins of web pages that may send requests; `*` for all.
    pub cors: Vec<String>,
    /// Host names for which HTTP requests are accepted; `*` for all.
    pub host_whitelist: Vec<String>,

    pub warning_apply: Duration,
    pub warning_unary: Duration,
    pub metrics_extensive: bool,
    pub auth: AuthConfig,
    pub log: LogConfig,
    pub audit: Option<AuditConfig>,
}

/// A member as `--initial-cluster` names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    pub name: String,
    /// Sorted.
    pub peer_urls: Vec<String>,
}

/// Where the SRV records of the members are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discovery {
    pub domain: String,
    /// Tells clusters in the same domain apart. Can be empty.
    pub name: String,
}

/// Which history is compacted automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// Everything older than this.
    Periodic(Duration),
    /// Everything but the latest revisions, of this number.
    Revisions(i64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    pub level: tracing::Level,
    pub format: LogFormat,
    pub outputs: Vec<LogOutput>,
    /// Whether to add the [lines of etcd](crate::telemetry::logging::ETCD).
    pub has_etcd_lines: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    Json,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOutput {
    Stderr,
    Stdout,
    File(PathBuf),
}

impl std::fmt::Display for LogOutput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            LogOutput::Stderr => f.write_str("stderr"),
            LogOutput::Stdout => f.write_str("stdout"),
            LogOutput::File(path) => path.display().fmt(f),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditConfig {
    pub output: LogOutput,
    /// Empty for all keys.
    pub prefixes: Vec<String>,
}

/// The result of parsing the command line.
#[derive(Debug)]
pub enum Asked {
    /// Start a server. The warnings must be logged after the logger has started.
    Serve(Box<Config>, Vec<String>),
    Help,
    Version,
}

impl Asked {
    fn of(parsed: parse::Parsed, layout: Layout) -> Result<Asked, ConfigError> {
        match parsed {
            parse::Parsed::Help => Ok(Asked::Help),
            parse::Parsed::Version => Ok(Asked::Version),
            parse::Parsed::Values(values) => {
                let (config, warnings) = resolve::resolve(*values, layout)?;
                Ok(Asked::Serve(Box::new(config), warnings))
            }
        }
    }
}

/// A setting that the user has made.
#[derive(Debug)]
pub struct Given {
    /// The name of its flag, without dashes.
    pub name: &'static str,
    pub text: String,
    /// Where it was set, for messages: `--name`, `ETCD_NAME` or `name in FILE`.
    pub origin: String,
}

/// Whether an environment variable sets a flag.
pub fn is_variable(name: &str) -> bool {
    parse::PREFIXES.iter().any(|prefix| name.strip_prefix(prefix).and_then(flags::find_written).is_some())
}

/// The settings in the arguments, the environment or the file, for passing them on to other servers. They are not validated.
pub fn given(
    args: impl IntoIterator<Item = String>,
    env: impl IntoIterator<Item = (String, String)>,
) -> Vec<Given> {
    let parse::Parsed::Values(mut values) = parse::parse(args, env, &[], Layout::Tenure, |_| Vec::new())
    else {
        return Vec::new();
    };
    let given = flags::FLAGS.iter().enumerate().filter_map(|(place, flag)| {
        let parse::Value { text, origin } = values.take(place)?;
        Some(Given { name: flag.name, text, origin })
    });
    given.collect()
}

/// All invalid settings, each with its name and what to do. The exit code is 2.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub struct ConfigError(Vec<String>);

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_slice() {
            [one] => f.write_str(one),
            all => write!(f, "{} invalid settings:\n  {}", all.len(), all.join("\n  ")),
        }
    }
}

impl Config {
    /// Reads the arguments that follow the name of the command, and the environment.
    pub fn read(
        args: impl IntoIterator<Item = String>,
        env: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Asked, ConfigError> {
        Config::read_or(args, env, &[], |_| Vec::new())
    }

    /// As [`Config::read`], but with etcd's name and layout for a new data directory, its format of the log, and the values that only etcd
    /// accepts.
    pub fn read_as_etcd(
        args: impl IntoIterator<Item = String>,
        env: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Asked, ConfigError> {
        Asked::of(
            parse::parse(args, env, &[], Layout::Etcd, |_| vec![("log-format", "json".to_owned())]),
            Layout::Etcd,
        )
    }

    /// As [`Config::read`], for a command with its own defaults and flags. A default applies if neither a flag, the environment nor the
    /// file sets the value. `defaults` can ask whether a flag is set, by its name without dashes. `own_flags` are flags that the command
    /// has replaced before, and that may be suggested for misspelt ones.
    pub fn read_or(
        args: impl IntoIterator<Item = String>,
        env: impl IntoIterator<Item = (String, String)>,
        own_flags: &[&'static str],
        defaults: impl FnOnce(&dyn Fn(&str) -> bool) -> Vec<(&'static str, String)>,
    ) -> Result<Asked, ConfigError> {
        Asked::of(parse::parse(args, env, own_flags, Layout::Tenure, defaults), Layout::Tenure)
    }

    /// As [`Config::read`], for a command that only creates the data directory of this server. It accepts the settings that are dangerous
    /// only if a server starts with them.
    pub fn read_for_restore(args: impl IntoIterator<Item = String>) -> Result<Asked, ConfigError> {
        let mut parsed = parse::parse(args, [], &[], Layout::Tenure, |_| Vec::new());
        if let parse::Parsed::Values(values) = &mut parsed {
            values.starts_no_server = true;
        }
        Asked::of(parsed, Layout::Tenure)
    }

    /// For the fuzz targets: reads a file as `--config-file` does.
    pub(crate) fn read_file(bytes: &[u8]) -> Result<Config, ConfigError> {
        resolve::resolve(parse::from_file("FILE", bytes, Layout::Tenure), Layout::Tenure)
            .map(|(config, _)| config)
    }

    /// The identity of a server with this configuration in a new cluster. The IDs are the same as in etcd, so that recorded IDs stay valid.
    pub fn identity(&self) -> Identity {
        let mut ids: Vec<u64> = self.first_members().iter().map(|member| member.id.0).collect();
        ids.sort_unstable();
        let ids: Vec<u8> = ids.into_iter().flat_map(u64::to_be_bytes).collect();
        self.identity_in(first_eight_bytes(&[&ids]), self.member_id(&self.advertise_peer_urls))
    }

    /// Its identity if the IDs are known.
    pub fn identity_in(&self, cluster: u64, member: MemberId) -> Identity {
        Identity {
            cluster,
            member,
            name: self.name.clone(),
            peer_urls: self.advertise_peer_urls.clone(),
            client_urls: self.advertise_client_urls.clone(),
        }
    }

    /// What the first start of this member creates, if it founds a new cluster.
    pub fn new_cluster(&self) -> Fresh {
        let Identity { cluster, member, .. } = self.identity();
        Fresh { origin: Origin { cluster, member: member.0 }, members: self.first_members() }
    }

    /// All members of a new cluster.
    fn first_members(&self) -> Vec<Member> {
        let member = |initial: &InitialMember| Member {
            id: self.member_id(&initial.peer_urls),
            name: initial.name.clone(),
            peer_urls: initial.peer_urls.clone(),
            client_urls: Vec::new(),
            is_learner: false,
        };
        self.initial_cluster.iter().map(member).collect()
    }

    fn member_id(&self, peer_urls: &[String]) -> MemberId {
        member_id(peer_urls, self.cluster_token.as_bytes())
    }

    /// How long a request may wait for its answer.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election_timeout
    }

    /// Why this server is insecure, for a warning. Empty if only local processes and holders of certificates can connect.
    pub fn insecurities(&self) -> Vec<String> {
        let open = |urls: &[ListenUrl], tls: &Option<TlsConfig>| -> Vec<String> {
            let needs_certificate = |url: &ListenUrl| url.is_tls() && tls.iter().any(|tls| tls.ca.is_some());
            urls.iter()
                .filter(|url| !url.is_local() && !needs_certificate(url))
                .map(ToString::to_string)
                .collect()
        };
        let mut found = Vec::new();
        let client_urls = [&self.listen_client_urls[..], &self.listen_client_http_urls].concat();
        let clients = open(&client_urls, &self.tls);
        if !clients.is_empty() {
            found.push(format!("clients on other machines can connect ({})", clients.join(", ")));
            if client_urls.iter().any(|url| !url.is_local() && !url.is_tls()) {
                found.push("connections are not encrypted (no TLS)".to_owned());
            }
            found.push(
                "every client can read and change all data, unless `tenure auth enable` was used".to_owned(),
            );
            if self.host_whitelist.iter().any(|host| host == "*") {
                found.push("HTTP requests are accepted for any host name (--host-whitelist=*)".to_owned());
            }
        }
        // A browser may have a client certificate.
        if self.cors.iter().any(|origin| origin == "*") && !client_urls.iter().all(ListenUrl::is_local) {
            found.push("any web page can send requests from a browser (--cors=*)".to_owned());
        }
        let members = open(&self.listen_peer_urls, &self.peer_tls);
        if !members.is_empty() {
            let urls = members.join(", ");
            found.push(format!(
                "everyone who can connect to the peer URL ({urls}) can act as a member (no TLS with --peer-trusted-ca-file)"
            ));
        }
        found
    }
}

/// `salt` is etcd's cluster token for the first members of a cluster.
pub(crate) fn member_id(peer_urls: &[String], salt: &[u8]) -> MemberId {
    let mut urls: Vec<&str> = peer_urls.iter().map(String::as_str).collect();
    urls.sort_unstable();
    MemberId(first_eight_bytes(&[urls.concat().as_bytes(), salt]))
}

/// The peer URL in its normal form; `None` if it is invalid.
pub(crate) fn peer_url(url: &str) -> Option<String> {
    crate::config::url::peer_url(url).ok()
}

fn first_eight_bytes(parts: &[&[u8]]) -> u64 {
    let mut hash = Sha1::new();
    for part in parts {
        hash.update(part);
    }
    let digest = hash.finalize();
    u64::from_be_bytes(digest[..8].try_into().expect("a digest has twenty bytes"))
}

#[cfg(test)]
mod tests;
