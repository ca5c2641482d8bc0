//! Defines the arguments and help texts of `xds`.

use std::{
    ffi::OsString,
    fmt,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use clap::{Args, Subcommand, ValueHint, builder::NonEmptyStringValueParser};
use rustls::pki_types::DnsName;
use tenure_agent::services;
use tenure_daemon::Listen;

/// Connect Envoy and gRPC clients to an agent
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure agent --xds 8502
  tenure xds bootstrap envoy --proxy 8000=web > envoy.json")]
pub enum Xds {
    #[command(subcommand)]
    Bootstrap(Bootstrap),
}

/// Print the bootstrap file of an xDS client. This needs no running agent or cluster
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure xds bootstrap envoy --proxy 8000=web > envoy.json
  tenure xds bootstrap grpc > xds.json")]
pub enum Bootstrap {
    /// Print a bootstrap file for Envoy, in which each service is a cluster of the same name
    ///
    /// To add your own listeners and clusters, pass them to Envoy's --config-yaml.
    #[command(after_help = "\
Examples:
  tenure xds bootstrap envoy --proxy 8000=web --admin 9901 > envoy.json && envoy -c envoy.json
  tenure xds bootstrap envoy --xds agent-1:8502 --ca-file ca.pem --token-file app.token > envoy.json")]
    Envoy(EnvoyBootstrap),
    /// Print a bootstrap file for gRPC clients, which then connect to xds:///SERVICE
    ///
    /// With --ca-file, grpc-java uses TLS, but ignores the file. Add the CA to the JVM's trust store.
    #[command(after_help = "\
Examples:
  tenure xds bootstrap grpc > xds.json && export GRPC_XDS_BOOTSTRAP=$PWD/xds.json
  tenure xds bootstrap grpc --xds agent-1:8502 --ca-file ca.pem --token-file app.token > xds.json")]
    Grpc(XdsClient),
}

#[derive(Debug, Args)]
pub struct XdsClient {
    /// Address at which the client reaches the agent's --xds: HOST:PORT, or a port of 127.0.0.1
    #[arg(long, value_name = "ADDRESS", value_parser = agent_address, default_value = "127.0.0.1:8502")]
    pub xds: AgentAddress,
    /// Name of the client in the agent's log [default: this machine's host name]
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    pub id: Option<String>,
    /// File with the agent's app or read token. The output contains the token
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub token_file: Option<PathBuf>,
    /// Use TLS, and trust the CAs in this PEM file. The agent's certificate must name the host in --xds
    // The ID makes it replace the global --cacert, which would be ignored and leave the connection without TLS.
    #[arg(id = "cacert_file", long = "ca-file", alias = "cacert", value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub ca_file: Option<OsString>,
    /// Send the token to another machine without TLS. Anyone on the network can then read it
    #[arg(long)]
    pub allow_plain_http: bool,
}

#[derive(Debug, Args)]
pub struct EnvoyBootstrap {
    #[command(flatten)]
    pub client: XdsClient,
    /// Forward plain HTTP to a service. ADDRESS is IP:PORT, or a port of 127.0.0.1. Can be repeated
    #[arg(long = "proxy", value_name = "ADDRESS=SERVICE", value_parser = proxy)]
    pub proxies: Vec<Proxy>,
    /// Address for Envoy's admin interface, which has no authentication: IP:PORT, or a port of 127.0.0.1
    #[arg(long, value_name = "ADDRESS", value_parser = Listen::address)]
    pub admin: Option<SocketAddr>,
    /// Let other machines reach --admin. They can then stop Envoy, and read the token
    #[arg(long, requires = "admin")]
    pub allow_remote_admin: bool,
}

#[derive(Debug, Clone)]
pub struct AgentAddress {
    /// A host name in lower case, or an IP address without brackets.
    pub host: String,
    pub port: u16,
}

#[derive(Debug, Clone)]
pub struct Proxy {
    pub address: SocketAddr,
    pub service: String,
}

impl AgentAddress {
    /// `None` for a host name.
    pub fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }
}

impl fmt::Display for AgentAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&services::endpoint(&self.host, self.port))
    }
}

fn agent_address(text: &str) -> Result<AgentAddress, &'static str> {
    const USAGE: &str = "use HOST:PORT, such as agent-1:8502, 10.0.0.7:8502 or [::1]:8502";
    let text = tenure_text::value(text);
    if text.contains("://") {
        return Err("use HOST:PORT without a scheme, and --ca-file for TLS");
    }
    let address = match text.rsplit_once(':') {
        Some((name, port)) if DnsName::try_from(name).is_ok() => {
            AgentAddress { host: name.to_ascii_lowercase(), port: port.parse().map_err(|_| USAGE)? }
        }
        _ => match Listen::address(text).map_err(|_| USAGE)? {
            SocketAddr::V6(address) if address.scope_id() != 0 => {
                return Err("use an address without a zone");
            }
            address => AgentAddress { host: address.ip().to_canonical().to_string(), port: address.port() },
        },
    };
    if address.port == 0 || address.ip().is_some_and(|ip| ip.is_unspecified()) {
        return Err("a client cannot connect to this address; use the agent's host and its actual port");
    }
    Ok(address)
}

fn proxy(text: &str) -> Result<Proxy, String> {
    let (address, service) = text.split_once('=').ok_or("use ADDRESS=SERVICE, such as 8000=web")?;
    services::check_name(service).map_err(|error| error.to_string())?;
    Ok(Proxy { address: Listen::address(address)?, service: service.to_owned() })
}
