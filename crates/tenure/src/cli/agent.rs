//! Defines the arguments and help texts of `agent`.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use clap::{Args, ValueEnum, ValueHint};
use ipnet::IpNet;
use tenure_daemon::Listen;

use super::service::{CheckTls, host};
use crate::duration;

/// Serve services, configuration and web sessions to programs in any language
///
/// The agent runs next to your applications. It speaks Consul's API, DNS, xDS and plain HTTP. It checks the health of the instances that
/// register with it, renews their leases, and answers reads from an up-to-date local copy of the data.
///
/// Callers act with the agent's permissions. They need a token if the agent logs in to the cluster, has a client
/// certificate or reaches it through a Unix socket, or if they connect to an address that other machines can reach.
///
/// Changed certificates need no restart, and SIGHUP reloads --services. When the agent stops, its instances stay in the list until their leases expire. A restart
/// that takes less than two thirds of --ttl does not affect them.
///
/// A file for --services contains one registration, or Consul's fields `service`, `services`, `check` and `checks`. Consul's own
/// settings next to them have no effect. The extension must match the format. In a directory, the agent skips hidden files and other extensions. A check of a service can also be a string, as for
/// `service register --check`. If a file is invalid at a reload, the agent logs the error and leaves all services unchanged.
///
/// If an instance from a file is removed because its checks fail, it is registered again when they pass. If you deregister it, it is
/// registered again at the next reload.
///
/// A Unix socket for --listen gets mode 0660.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure agent --endpoints db-1:2379,db-2:2379,db-3:2379 --state-dir /var/lib/tenure-agent
  tenure agent --services /etc/tenure/services --listen unix:/run/tenure/agent.sock --listen 8500
  tenure agent --listen 0.0.0.0:8500 --tls-cert agent.pem --tls-key agent.key

Then:
  curl -X PUT localhost:8500/v1/agent/service/register -d '{\"Name\": \"web\", \"Port\": 8080}'
  curl 'localhost:8500/v1/health/service/web?passing'
  dig @127.0.0.1 -p 8600 web.service.consul SRV
  curl -X PUT localhost:8500/v1/kv/greeting -d hello
  curl localhost:8500/api/v1/config/shop
  curl localhost:8500/api/v1/openapi.yaml  # all routes")]
pub struct Agent {
    /// Directory in which the agent stores registrations and tokens
    #[arg(long, env = "TENURE_AGENT_STATE_DIR", value_name = "DIR", value_hint = ValueHint::DirPath, default_value = "agent.tenure")]
    pub state_dir: PathBuf,
    /// Address for HTTP: PORT, IP:PORT, http://IP:PORT, https://IP:PORT or unix:PATH. Can be repeated
    #[arg(
        long,
        env = "TENURE_AGENT_LISTEN",
        value_name = "ADDRESS",
        value_delimiter = ',',
        default_value = "127.0.0.1:8500"
    )]
    pub listen: Vec<Listen>,
    /// Unix socket on which libraries ask the agent to end their leases when their process exits, or `off`
    /// [default: /run/tenure-agent/witness.sock, or else the same path below $XDG_RUNTIME_DIR]
    #[arg(long, env = "TENURE_AGENT_SOCKET", value_name = "PATH", value_hint = ValueHint::FilePath)]
    pub socket: Option<PathBuf>,
    /// Address for DNS over UDP and TCP, or `off`
    #[arg(long, env = "TENURE_AGENT_DNS", value_name = "ADDRESS", value_parser = address_or_off, default_value = "127.0.0.1:8600")]
    pub dns: AddressOrOff,
    /// DNS server that resolves the host names of instances: IP or IP:PORT. Can be repeated
    ///
    /// DNS answers then contain the addresses of these hosts instead of a CNAME. The agent asks all servers at once, and uses the first
    /// that knows the name. It still refuses queries for names outside its domains.
    #[arg(long, env = "TENURE_AGENT_DNS_RESOLVER", value_name = "ADDRESS", value_parser = resolver, value_delimiter = ',')]
    pub dns_resolver: Vec<SocketAddr>,
    /// Address for xDS, with which Envoy and gRPC clients find services: PORT, IP:PORT or `off`
    ///
    /// It has the same rules for TLS and tokens as --listen. `tenure xds bootstrap` prints the clients' configuration, by default for
    /// port 8502.
    #[arg(long, env = "TENURE_AGENT_XDS", value_name = "ADDRESS", value_parser = address_or_off, default_value = "off")]
    pub xds: AddressOrOff,
    /// Has no effect: the agent always behaves as Consul does
    #[arg(long, hide = true)]
    like_consul: bool,
    /// Remove the node and its instances from the cluster when a signal stops the agent
    ///
    /// Use it for agents that never return with the same --node, such as those in pods without a volume.
    #[arg(long)]
    pub leave_on_terminate: bool,
    /// Fail DNS and Consul's queries for services if the agent's copy is older than this [default: no limit]
    ///
    /// Queries with `stale` or `cached`, configuration sets, and the routes below /api/ are still answered.
    #[arg(long, value_name = "TIME", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    pub max_stale: Option<Duration>,
    /// How much to log, on standard error
    #[arg(long, env = "TENURE_AGENT_LOG_LEVEL", value_name = "LEVEL", default_value = "info")]
    pub log_level: tracing::Level,
    /// Format of log lines
    #[arg(long, env = "TENURE_AGENT_LOG_FORMAT", value_name = "FORMAT", value_enum, default_value = "text")]
    pub log_format: LogFormat,
    #[command(flatten)]
    pub access: Access,
    #[command(flatten)]
    pub services: Services,
    #[command(flatten)]
    pub limits: Limits,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Access")]
pub struct Access {
    /// PEM file with the agent's own certificate, for HTTPS and xDS
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,
    /// PEM file with the private key of --tls-cert
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
    /// Serve other machines without TLS. Anyone on the network can then read the tokens
    #[arg(long)]
    pub allow_plain_http: bool,
    /// Serve DNS to other machines. DNS has no authentication
    #[arg(long)]
    pub allow_remote_dns: bool,
    /// Also accept this name in the Host header. Can be repeated
    #[arg(long, value_name = "NAME", value_parser = host, value_delimiter = ',')]
    pub allow_host: Vec<String>,
    /// Require tokens from callers on this machine, even if the agent has no credentials for the cluster
    #[arg(long)]
    pub require_tokens: bool,
    /// File with the token for reading everything except backups, web sessions and Consul's keys [default: created in STATE_DIR/tokens]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub read_token_file: Option<PathBuf>,
    /// File with the token for registering and finding services, and reading configuration [default: created in STATE_DIR/tokens]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub app_token_file: Option<PathBuf>,
    /// File with the token for creating, listing, changing and ending web sessions [default: created in STATE_DIR/tokens]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub sessions_token_file: Option<PathBuf>,
    /// File with the token for Consul's KV store and sessions [default: created in STATE_DIR/tokens]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub kv_token_file: Option<PathBuf>,
    /// File with the token that allows all requests [default: created in STATE_DIR/tokens]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub admin_token_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Services")]
pub struct Services {
    /// JSON, HCL, YAML or TOML file that declares services and checks, or a directory of such files. Can be repeated
    #[arg(long = "services", value_name = "PATH", value_hint = ValueHint::AnyPath)]
    pub files: Vec<PathBuf>,
    /// Node name, appended to instance IDs to make them unique in the cluster [default: the host name at the first start]
    #[arg(long, env = "TENURE_AGENT_NODE", value_name = "NAME")]
    pub node: Option<String>,
    /// Metadata of the node, as KEY:VALUE or KEY=VALUE. Can be repeated
    #[arg(long, value_name = "KEY:VALUE", value_parser = node_meta)]
    pub node_meta: Vec<(String, String)>,
    /// Address for instances that register without one [default: the address from which this machine connects to the cluster]
    #[arg(long, env = "TENURE_AGENT_ADDRESS", value_name = "HOST", value_parser = host)]
    pub address: Option<String>,
    /// Name of the datacenter in Consul's API and in DNS
    #[arg(long, value_name = "NAME", default_value = "dc1")]
    pub datacenter: String,
    /// How long instances stay healthy after the agent stops
    #[arg(long, value_name = "TIME", value_parser = duration::parse_ttl, allow_hyphen_values = true, default_value = "10s")]
    pub ttl: Duration,
    /// How long instances are listed as late after --ttl has elapsed
    #[arg(long, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true, default_value = "72h")]
    pub grace: Duration,
    /// Make instances critical this long after the agent stops, if that is earlier than --ttl
    ///
    /// They are still removed after --ttl and --grace, and Consul's sessions still end after --ttl. With etcd as the cluster,
    /// they are removed after this time.
    #[arg(long, value_name = "TIME", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    pub critical_after: Option<Duration>,
    /// Also allow checks that are registered over HTTP to connect to this network, such as 10.0.0.0/8. The agent may then also probe
    /// late instances there. Can be repeated
    #[arg(long, value_name = "CIDR", value_parser = network, value_delimiter = ',')]
    pub allow_check_network: Vec<IpNet>,
    /// Has no effect: an instance of another agent always needs ID@NODE
    #[arg(long, hide = true)]
    require_node_names: bool,
    #[command(flatten)]
    pub check_tls: CheckTls,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Web sessions and limits")]
pub struct Limits {
    /// Name of the cookie that contains the session token
    #[arg(long, value_name = "NAME", default_value = "session")]
    pub session_cookie: String,
    /// How long a cached session can still pass a check after it has ended
    #[arg(long, value_name = "TIME", value_parser = duration::parse_ttl, allow_hyphen_values = true, default_value = "1s")]
    pub session_max_stale: Duration,
    /// Refuse a session as soon as its logout has returned, on any agent. Checks read from the cluster until you run
    /// `tenure cache allow /web-sessions/NAME/sessions/`
    #[arg(long, conflicts_with = "session_max_stale")]
    pub strict_sessions: bool,
    /// Memory limit for the cached sessions of each namespace
    #[arg(long, value_name = "BYTES", default_value = "67108864")]
    pub session_cache_bytes: usize,
    /// Maximum number of connections. Blocking queries and streams can use four fifths of them
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(5..=1_000_000), default_value = "10000")]
    pub max_connections: u32,
    /// Maximum number of instances registered with this agent. With 0, the agent is not a node
    #[arg(long, value_name = "N", default_value = "20000")]
    pub max_instances: usize,
    /// Keep a copy of all services while the cluster has at most this many instances. Above it, follow only the services that callers use
    #[arg(long, value_name = "N", default_value_t = tenure_agent::services::WHOLE_COPY_MAX)]
    pub whole_copy_max: usize,
}

#[derive(Debug, Clone, Copy)]
pub struct AddressOrOff(pub Option<SocketAddr>);

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum LogFormat {
    Text,
    Json,
}

fn address_or_off(text: &str) -> Result<AddressOrOff, String> {
    if ["off", "none", "false", ""].contains(&&*tenure_text::value(text).to_ascii_lowercase()) {
        return Ok(AddressOrOff(None));
    }
    Listen::address(text).map(|address| AddressOrOff(Some(address)))
}

fn node_meta(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once([':', '=']).ok_or("use KEY:VALUE, such as rack:r1")?;
    Ok((key.to_owned(), value.to_owned()))
}

fn resolver(text: &str) -> Result<SocketAddr, String> {
    let text = tenure_text::value(text);
    let without_port = || text.trim_matches(['[', ']']).parse().map(|ip| SocketAddr::new(ip, 53));
    text.parse().or_else(|_| without_port()).map_err(|_| "use an IP address, or IP:PORT".to_owned())
}

fn network(text: &str) -> Result<IpNet, String> {
    let text = tenure_text::value(text);
    let single = || text.parse::<std::net::IpAddr>().map(IpNet::from);
    text.parse()
        .or_else(|_| single())
        .map_err(|_| "use a network such as 10.0.0.0/8, or an IP address".to_owned())
}
