//! Defines the arguments and help texts of `service`.

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::{Args, Subcommand, ValueHint};
use tenure_agent::services::{self, Check};
use tenure_client::{ClientError, Pem, Tls};

use crate::duration;

/// Register services, check their health, and list them
///
/// An instance of a service is the key /services/NAME/ID, attached to its own lease. Any etcd client can read it.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure service register web --port 8080 --check http=/health -- ./web
  tenure service ls
  tenure service get web --healthy")]
pub enum Service {
    Register(Box<ServiceRegister>),
    #[command(visible_alias = "list")]
    Ls(ServiceLs),
    Get(ServiceGet),
    Watch(ServiceWatch),
    Maintenance(ServiceMaintenance),
    Deregister(ServiceDeregister),
}

/// Run a service, check it, and keep it registered while it runs
///
/// The service gets all signals, and its exit code is that of this command. When it ends, it leaves the list at once. If this process is
/// killed, the service is killed too. After SIGTERM, SIGINT or SIGQUIT, it is listed as critical at once. The service gets
/// the signal after --drain, and can then finish its requests.
///
/// A lost lease, a deleted key or a full store never stops the service: it is registered again as soon as possible. After
/// `service deregister`, it keeps running but is not registered again.
///
/// Without COMMAND, this registers a service that runs elsewhere, until it is interrupted. The exit code is 75 if someone deregisters or
/// replaces it.
///
/// If the store is full, a failing or stopping instance cannot be marked as critical. It leaves the list until there is space.
///
/// If two processes have the same ID, the replaced one keeps running and is still checked. It returns to the list while its successor
/// fails or is gone, with "stand_in":true in its JSON.
///
/// The first check runs at once. The URL of a check ends at the first comma that is followed by an option. For gRPC with TLS, write
/// `grpc=https://HOST:PORT/SERVICE`. The TLS options of checks apply to all checks, and --cacert applies only to the cluster.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure service register web --port 8080 --check http=/health,every=5s -- ./web
  tenure service register db --address 10.0.0.9 --port 5432 --check tcp
  tenure service register orders --port 9000 --check grpc=orders.v1.Orders --tag blue -- ./orders
  tenure service register api --check 'https://localhost:8443/health?parts=db,cache' --check-cacert ca.pem
  tenure service register mailer --check 'command=./queue-is-short.sh,every=1m,timeout=20s' -- ./mailer

Checks:
  http=/PATH      a GET request returns a status from 200 to 299. Also http=:PORT/PATH and URLs
  https=/PATH     the same with TLS. If the end of a URL looks like an option, add # to it
  tcp             the port accepts connections. Also tcp=HOST:PORT
  grpc            grpc.health.v1 reports SERVING. Also grpc=SERVICE and grpc=HOST:PORT/SERVICE
  command=TEXT    a shell command exits with code 0

Options of a check, separated by commas:
  every=10s       time between two checks
  timeout=5s      a check without a result after this time has failed
  fail=3          failures in a row until a healthy instance is critical
  pass=1          successes in a row until a critical instance is healthy
  drop_after=1h   if the check fails for this time, the instance leaves the list until its checks pass")]
pub struct ServiceRegister {
    /// Name of the service
    #[arg(value_parser = name)]
    pub name: String,
    /// Port on which clients connect
    #[arg(long, short, value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    /// Host name or IP address on which clients connect [default: the address with which this machine connects to the cluster]
    #[arg(long, value_name = "HOST", value_parser = host)]
    pub address: Option<String>,
    /// ID of the instance. A healthy instance with the same ID is replaced once this one is healthy [default: HOST-PORT, or HOST-pidPID without a port]
    #[arg(long, value_parser = name)]
    pub id: Option<String>,
    /// A check. Can be repeated; then all must pass
    #[arg(long, short, value_name = "CHECK")]
    pub check: Vec<Check>,
    #[command(flatten)]
    pub check_tls: CheckTls,
    /// A tag. Can be repeated
    #[arg(long, value_name = "TEXT")]
    pub tag: Vec<String>,
    /// More data about the instance. Can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub meta: Vec<(String, String)>,
    /// How long the instance counts as healthy if this machine crashes
    #[arg(long, value_name = "TIME", value_parser = duration::parse_ttl, allow_hyphen_values = true, default_value = "10s")]
    pub ttl: Duration,
    /// How long it is listed as late after that
    #[arg(long, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true, default_value = "30s")]
    pub grace: Duration,
    #[command(flatten)]
    pub protection: super::Protection,
    /// After SIGTERM, SIGINT or SIGQUIT, list the instance as stopping for this time before the service gets the signal
    ///
    /// Clients move to other instances in this time. A second signal skips the wait. Ctrl-C reaches the service directly, and so does
    /// systemd unless the unit has KillMode=mixed.
    #[arg(long, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true, default_value = "2s", requires = "command")]
    pub drain: Duration,
    /// How long the service counts as stopping after it gets SIGTERM, SIGINT or SIGQUIT. If it still runs then, its checks decide again
    #[arg(long, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true, default_value = "90s")]
    pub stopping_for: Duration,
    /// The service with its arguments
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

#[derive(Debug, Args)]
pub struct CheckTls {
    /// PEM file with the CAs that checks with https trust [default: those that this machine trusts]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    check_cacert: Option<PathBuf>,
    /// Name that checks with https expect in the certificate [default: the host of the check]
    #[arg(long, value_name = "HOST", value_parser = host)]
    check_server_name: Option<String>,
    /// Let checks with https accept any certificate
    #[arg(long, conflicts_with = "check_cacert")]
    check_insecure_skip_tls_verify: bool,
}

impl CheckTls {
    /// Fails if the file of the CAs cannot be used.
    pub fn settings(self) -> Result<Tls, ClientError> {
        let mut tls = Tls::default();
        if let Some(file) = self.check_cacert {
            tls = tls.ca(Pem::file(file).set_by("--check-cacert"));
            tls.validate()?;
        }
        if let Some(name) = self.check_server_name {
            tls = tls.server_name(name);
        }
        Ok(if self.check_insecure_skip_tls_verify { tls.without_verification() } else { tls })
    }
}

/// List the services, with the number of their instances in each state
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure service ls
  tenure service ls -o name                # only the names

States:
  healthy         all checks pass
  critical        a check fails, none has passed yet, or the service is stopping
  late            its lease is not renewed; it is removed after the grace period
  maintenance     taken out of service with `service maintenance`")]
pub struct ServiceLs {}

/// Show the instances of a service
///
/// If there are none, the exit code is 3.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure service get web
  tenure service get web --healthy -o json | jq -r '.[] | \"\\(.address):\\(.port)\"'")]
pub struct ServiceGet {
    /// Name of the service
    #[arg(value_parser = name)]
    pub name: String,
    /// Only healthy instances, to which requests can be sent
    #[arg(long)]
    pub healthy: bool,
}

/// Print all instances, and then each change
///
/// While the cluster is unreachable, the last list remains valid. A line on standard error says how old it is.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure service watch
  tenure service watch web -o json         # one instance per line")]
pub struct ServiceWatch {
    /// Name of the service. If omitted, all services are watched
    #[arg(value_parser = name)]
    pub name: Option<String>,
    /// Exit after this many lines
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
}

/// Take an instance out of service, or put it back
///
/// The instance stays in maintenance if it restarts.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure service maintenance web node-3-8080 --reason 'new disk'
  tenure service maintenance web node-3-8080 --end")]
pub struct ServiceMaintenance {
    /// Name of the service
    #[arg(value_parser = name)]
    pub name: String,
    /// ID of the instance
    #[arg(value_parser = name)]
    pub id: String,
    /// Reason, which lists show
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true, conflicts_with = "end")]
    pub reason: String,
    /// Put the instance back into service
    #[arg(long, alias = "off")]
    pub end: bool,
}

/// Remove an instance from the list
///
/// Its process keeps running, and does not register it again. The exception is an instance whose lease has already expired. Its
/// process cannot learn of the removal, so it registers the instance again when it reconnects to the cluster. To keep such an instance out
/// of service, use `tenure service maintenance` instead.
///
/// If two processes have the same ID, this applies to both. With etcd, it reaches only the listed process, and only if its lease has no
/// other keys. With etcd, revoking the lease also deregisters the instance.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure service deregister web node-3-8080")]
pub struct ServiceDeregister {
    /// Name of the service
    #[arg(value_parser = name)]
    pub name: String,
    /// ID of the instance
    #[arg(value_parser = name)]
    pub id: String,
}

fn name(text: &str) -> Result<String, String> {
    services::check_name(text).map_err(|error| error.why().to_owned())?;
    Ok(text.to_owned())
}

pub(super) fn host(text: &str) -> Result<String, String> {
    let is_ipv6 = text.parse::<std::net::Ipv6Addr>().is_ok();
    match text {
        "" => Err("it is empty".into()),
        _ if text.contains([' ', '/']) || text.contains(':') && !is_ipv6 => {
            Err("use a host name or an IP address, and --port for the port".into())
        }
        _ => Ok(text.to_owned()),
    }
}

fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("use KEY=VALUE".into()),
    }
}
