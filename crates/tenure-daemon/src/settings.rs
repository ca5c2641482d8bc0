//! The settings of an agent, and why it cannot start. Errors name the flags of `tenure agent`.

pub(crate) mod state_dir;
pub(crate) mod tokens;

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    str::FromStr,
    time::Duration,
};

use ipnet::IpNet;
use tenure_agent::services::{WHOLE_COPY_MAX, node::REAP_AFTER};
use tenure_client::limits::TTL_MIN;

use crate::{records::member::check_meta, settings::tokens::Role};

/// The configuration of an agent. Start with [`Settings::new`], and change the fields that you need.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Settings {
    /// The directory in which the agent saves its registrations and tokens.
    pub state_dir: PathBuf,
    /// The addresses for HTTP. The default is `127.0.0.1:8500`.
    pub listen: Vec<Listen>,
    /// The address for DNS, or `None` to disable it. The default is `127.0.0.1:8600`.
    pub dns: Option<SocketAddr>,
    /// The address for xDS, which is disabled by default. It has the same rules for TLS and tokens as an address for HTTP.
    pub xds: Option<SocketAddr>,
    /// On the first of these Unix sockets that is free, the agent is the witness of local processes. By default, there is none.
    pub witness_sockets: Vec<PathBuf>,
    /// The start fails if the first of them is not free.
    pub requires_witness: bool,
    /// If a port is taken, a free one is used.
    pub moves_ports: bool,
    /// The files of the certificate and its key.
    pub tls: Option<(PathBuf, PathBuf)>,
    /// Allows HTTP and xDS without TLS on addresses other than loopback.
    pub allows_plain_http: bool,
    /// Allows DNS on an address other than loopback. DNS has no authentication, so other machines can then see all services.
    pub allows_remote_dns: bool,
    /// Callers on this machine need tokens too. Set it if the client has a login or a certificate, which callers would act with, or
    /// if it uses a Unix socket that they cannot open.
    pub requires_tokens: bool,
    /// The files with the tokens of some roles. The agent creates the other tokens in the state directory.
    pub token_files: Vec<(Role, PathBuf)>,
    /// Names for the header `Host`, in addition to those of this machine.
    pub hosts: Vec<String>,
    /// The name of the agent's node. The default is the host name at the first start.
    pub node: Option<String>,
    /// For instances without an address. The default is the address with which this machine connects to the cluster.
    pub address: Option<String>,
    /// The name of the datacenter in Consul's API and in DNS. The default is `dc1`.
    pub datacenter: String,
    /// The TTL of each instance's lease; see [`Service`](tenure_agent::services::Service). The default is 10 s.
    pub ttl: Duration,
    /// How long an instance is listed as late after its TTL has run out. The default is 72 h.
    pub grace: Duration,
    /// Files that declare services, or directories of such files.
    pub service_files: Vec<PathBuf>,
    /// Where checks that arrive over HTTP may connect, in addition to this machine.
    pub check_networks: Vec<IpNet>,
    /// See [`Services::supervise_checks`](tenure_agent::services::Services::supervise_checks).
    pub supervisor: Vec<OsString>,
    /// See [`Services::check_tls`](tenure_agent::services::Services::check_tls).
    pub check_tls: tenure_client::Tls,
    /// The name of the cookie with the token of a web session. The default is `session`.
    pub session_cookie: String,
    /// How long after its end a cached session can still pass a check.
    pub session_max_stale: Duration,
    /// The size limit of the cache of web sessions, for each namespace. The default is 64 MiB.
    pub session_cache_bytes_max: usize,
    /// Makes the cache of sessions strict; see [`WebSessions::cached_strictly`](tenure_agent::web_session::WebSessions::cached_strictly).
    pub strict_sessions: bool,
    /// The maximum number of open connections. Blocking queries and streams can use four fifths of them. The default is 10,000.
    pub connection_count_max: usize,
    /// The maximum number of instances that this agent registers. The default is 20,000.
    pub instance_count_max: usize,
    /// Up to this many instances in the cluster, the agent has a copy of all services. Above it, it follows only those that callers use. The
    /// default is 10,000.
    pub whole_copy_max: usize,
    /// The servers that resolve host names outside the agent's domains.
    pub dns_resolvers: Vec<SocketAddr>,
    /// Lists the agent's node only once it has instances or a caller needs it. Until then, the agent writes nothing to the cluster.
    pub joins_lazily: bool,
    /// The metadata of the agent's node.
    pub node_meta: BTreeMap<String, String>,
    /// Instances become late this long after the agent stops, if that is earlier than [`Settings::ttl`]. It does not change when they
    /// are removed, or when sessions end.
    pub critical_after: Option<Duration>,
    /// The oldest copy from which DNS, `/v1/catalog/` and `/v1/health/` answer, unless a request has `stale`. By default, there is no limit.
    pub max_stale: Option<Duration>,
    /// The name with which the client logs in. An agent does not serve the copy that it has saved as another user.
    pub user: Option<String>,
    /// Saves services and configuration sets, with their secrets, for a restart without the cluster. The default is true.
    pub saves_copy: bool,
    /// For `tenure bench fleet`, whose agents share their other threads.
    #[doc(hidden)]
    pub renewal_runtime: Option<tokio::runtime::Handle>,
}

/// An address for HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Listen {
    /// A TCP address. If `uses_tls` is `None`, TLS is used if there is a certificate.
    Tcp { address: SocketAddr, uses_tls: Option<bool> },
    /// The path of a Unix socket.
    Unix(PathBuf),
}

/// The error when an agent cannot start, reload its files, or leave.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A setting or a file is wrong.
    #[error("{0}")]
    Invalid(String),
    /// A port, a file or the cluster cannot be used.
    #[error("{0}")]
    System(String),
}

impl StartError {
    pub(super) fn system(what: impl fmt::Display, why: impl fmt::Display) -> StartError {
        StartError::System(format!("cannot {what}: {why}"))
    }
}

impl Settings {
    /// Returns the default settings, with Consul's ports on the loopback address: 8500 for HTTP, and 8600 for DNS.
    pub fn new(state_dir: impl Into<PathBuf>) -> Settings {
        let loopback = |port| SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port);
        Settings {
            state_dir: state_dir.into(),
            listen: vec![Listen::Tcp { address: loopback(8500), uses_tls: None }],
            dns: Some(loopback(8600)),
            xds: None,
            witness_sockets: Vec::new(),
            requires_witness: false,
            moves_ports: false,
            tls: None,
            allows_plain_http: false,
            allows_remote_dns: false,
            requires_tokens: false,
            token_files: Vec::new(),
            hosts: Vec::new(),
            node: None,
            address: None,
            datacenter: "dc1".to_owned(),
            ttl: Duration::from_secs(10),
            grace: REAP_AFTER,
            service_files: Vec::new(),
            check_networks: Vec::new(),
            supervisor: Vec::new(),
            check_tls: tenure_client::Tls::default(),
            session_cookie: "session".to_owned(),
            session_max_stale: Duration::from_secs(1),
            session_cache_bytes_max: 64 << 20,
            strict_sessions: false,
            connection_count_max: 10_000,
            instance_count_max: 20_000,
            whole_copy_max: WHOLE_COPY_MAX,
            dns_resolvers: Vec::new(),
            joins_lazily: false,
            node_meta: BTreeMap::new(),
            critical_after: None,
            max_stale: None,
            user: None,
            saves_copy: true,
            renewal_runtime: None,
        }
    }

    pub(super) fn validate(&self) -> Result<(), StartError> {
        let invalid = |text: String| Err(StartError::Invalid(text));
        let xds = self.xds.map(|address| Listen::Tcp { address, uses_tls: None });
        for listen in self.listen.iter().chain(&xds) {
            let Listen::Tcp { address, uses_tls } = listen else { continue };
            if *uses_tls == Some(true) && self.tls.is_none() {
                return invalid(format!("https://{address} needs --tls-cert and --tls-key"));
            }
            if !is_loopback(address.ip()) && !self.uses_tls(listen) && !self.allows_plain_http {
                return invalid(format!(
                    "other machines can reach {address}, so it needs TLS: add --tls-cert and --tls-key, or --allow-plain-http"
                ));
            }
        }
        if let Some(address) =
            self.dns.filter(|address| !is_loopback(address.ip()) && !self.allows_remote_dns)
        {
            return invalid(format!(
                "other machines can reach {address}, and DNS has no tokens; to show them all services, add --allow-remote-dns"
            ));
        }
        let is_word = |text: &str, others: &str| {
            (1..64).contains(&text.len())
                && text.chars().all(|one| one.is_ascii_alphanumeric() || others.contains(one))
        };
        if !is_word(&self.datacenter, "-_") {
            return invalid("--datacenter must have 1 to 63 letters, digits, - or _".to_owned());
        }
        if !is_word(&self.session_cookie, "-_.") {
            return invalid("--session-cookie must have 1 to 63 letters, digits, dots, - or _".to_owned());
        }
        if self.ttl < TTL_MIN || self.session_max_stale < Duration::from_millis(100) {
            return invalid("--ttl and --session-max-stale must be at least 100ms".to_owned());
        }
        if self.critical_after.is_some_and(|time| time < TTL_MIN) {
            return invalid("--critical-after must be at least 100ms".to_owned());
        }
        if let Some(key) = self.node_meta.keys().find(|key| key.starts_with("consul-")) {
            return invalid(format!("--node-meta: the key {key:?} has the reserved prefix consul-"));
        }
        check_meta(&self.node_meta).or_else(|why| invalid(format!("--node-meta: {why}")))
    }

    /// False for the agent of a console, which registers nothing, and writes only on request.
    pub(super) fn is_node(&self) -> bool {
        self.instance_count_max > 0
    }

    pub(super) fn uses_tls(&self, listen: &Listen) -> bool {
        matches!(listen, Listen::Tcp { uses_tls, .. } if uses_tls.unwrap_or(self.tls.is_some()))
    }
}

pub(super) fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}

impl Listen {
    /// Reads `IP:PORT`, `localhost:PORT`, or only a port of the loopback address.
    pub fn address(text: &str) -> Result<SocketAddr, String> {
        let text = tenure_text::value(text);
        if let Ok(port) = text.strip_prefix("localhost:").unwrap_or(text).parse() {
            return Ok(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port));
        }
        text.parse()
            .map_err(|_| "use an IP address and a port, such as 127.0.0.1:8500 or [::]:8500".to_owned())
    }
}

impl FromStr for Listen {
    type Err = String;

    fn from_str(text: &str) -> Result<Listen, String> {
        let text = tenure_text::value(text);
        if let Some(path) = text.strip_prefix("unix:") {
            let path = path.strip_prefix("//").unwrap_or(path);
            return if path.is_empty() {
                Err("use unix:PATH".to_owned())
            } else {
                Ok(Listen::Unix(path.into()))
            };
        }
        let (uses_tls, rest) = match text.split_once("://") {
            None => (None, text),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (Some(false), rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (Some(true), rest),
            Some(_) => return Err("the scheme must be http, https or unix".to_owned()),
        };
        Ok(Listen::Tcp { address: Listen::address(rest.trim_end_matches('/'))?, uses_tls })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(change: impl FnOnce(&mut Settings)) -> String {
        let mut settings = Settings::new("unused");
        change(&mut settings);
        settings.validate().err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn addresses_are_read_in_the_usual_spellings() {
        let local = |uses_tls| Ok(Listen::Tcp { address: ([127, 0, 0, 1], 85).into(), uses_tls });
        for text in ["85", "localhost:85", " 127.0.0.1:85", "'127.0.0.1:85'"] {
            assert_eq!(text.parse(), local(None), "{text}");
        }
        assert_eq!("HTTPS://localhost:85/".parse(), local(Some(true)));
        assert_eq!("unix:///run/a.sock".parse(), Ok(Listen::Unix("/run/a.sock".into())));
        for text in ["", ":85", "127.0.0.1", "db:85", "tcp://127.0.0.1:85", "unix:", "65536"] {
            assert!(text.parse::<Listen>().is_err(), "{text}");
        }
    }

    #[test]
    fn invalid_metadata_is_refused() {
        for (key, value_len) in [("", 1), ("a b", 1), ("consul-version", 1), ("rack", 513)] {
            let meta = [(key.to_owned(), "x".repeat(value_len))].into();
            assert!(refusal(|settings| settings.node_meta = meta).starts_with("--node-meta: "), "{key}");
        }
    }

    #[test]
    fn other_addresses_need_tls_or_a_flag() {
        let all = || vec!["0.0.0.0:8500".parse().expect("valid")];
        assert!(refusal(|settings| settings.listen = all()).contains("--allow-plain-http"));
        assert_eq!(refusal(|settings| (settings.listen, settings.allows_plain_http) = (all(), true)), "");
        assert_eq!(
            refusal(|settings| (settings.listen, settings.tls) = (all(), Some(Default::default()))),
            ""
        );
        assert!(refusal(|settings| settings.xds = "[::]:8502".parse().ok()).contains("needs TLS"));
        assert!(refusal(|settings| settings.dns = "[::]:53".parse().ok()).contains("--allow-remote-dns"));
    }
}
