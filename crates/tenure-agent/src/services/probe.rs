//! Runs a check once. Everything that it starts ends with the future, so a check that times out leaves nothing running.

mod command;
mod grpc;
mod http;
mod redirect;
mod request_first;
#[cfg(test)]
pub(super) mod script;

use std::{ffi::OsString, net::SocketAddr, sync::Arc};

use tenure_client::Tls;
use tokio::net::{TcpStream, lookup_host};

use super::{
    check::{Action, Check, CheckError, Destination, HttpRequest, Redirects, Server},
    outcome::{Level, Outcome},
    reach::Reach,
};

/// What all checks of an instance have in common.
pub(super) struct Defaults<'a> {
    pub(super) address: &'a str,
    pub(super) port: Option<u16>,
    pub(super) supervisor: &'a [OsString],
    pub(super) tls: &'a Tls,
    pub(super) reach: Option<&'a Arc<Reach>>,
}

/// How a check connects.
#[derive(Debug, Clone)]
pub(super) struct ProbeOptions {
    tls: Tls,
    /// Set if the author of the check is not trusted. Then the output also contains no text of the response.
    reach: Option<Arc<Reach>>,
    has_consul_rules: bool,
}

/// A check with its complete target.
#[derive(Debug, Clone)]
pub(super) enum Probe {
    Http {
        server: Server,
        options: Box<ProbeOptions>,
        path: String,
        request: Box<HttpRequest>,
    },
    Tcp {
        server: Server,
        options: Box<ProbeOptions>,
    },
    Grpc {
        server: Server,
        options: Box<ProbeOptions>,
        service: String,
    },
    Command {
        supervisor: Vec<OsString>,
        command: String,
        has_consul_rules: bool,
    },
    #[cfg(test)]
    Scripted(script::Script),
}

impl Probe {
    /// `None` for reports, which need no probe.
    pub(super) fn new(spec: Check, defaults: &Defaults) -> Result<Option<Probe>, CheckError> {
        let tls = spec.tls.unwrap_or_else(|| defaults.tls.clone()).with_cbc_ciphers();
        let has_consul_rules = spec.schedule.has_consul_rules;
        let options = Box::new(ProbeOptions { tls, reach: defaults.reach.cloned(), has_consul_rules });
        let server = |destination: &Destination| destination.server(defaults.address, defaults.port);
        Ok(Some(match spec.action {
            Action::Http(to, request) => {
                Probe::Http { server: server(&to)?, options, path: format!("/{}", to.path), request }
            }
            Action::Tcp(to) => Probe::Tcp { server: server(&to)?, options },
            Action::Grpc(to) => Probe::Grpc { server: server(&to)?, options, service: to.path },
            Action::Command(command) => {
                Probe::Command { supervisor: defaults.supervisor.to_vec(), command, has_consul_rules }
            }
            Action::Report => return Ok(None),
        }))
    }

    pub(super) async fn run(&self) -> Outcome {
        let passing = |output: String| Outcome::new(Level::Passing, &output);
        let result = match self {
            Probe::Http { server, options, path, request } => {
                http::check(server, options, path, request).await
            }
            Probe::Tcp { server, options } => check_tcp(server, options).await.map(passing),
            Probe::Grpc { server, options, service } => {
                grpc::check(server, options, service).await.map(passing)
            }
            Probe::Command { supervisor, command, has_consul_rules } => {
                command::run(supervisor, command, *has_consul_rules).await
            }
            #[cfg(test)]
            Probe::Scripted(script) => script.run().await.map(passing),
        };
        result.unwrap_or_else(|output| Outcome::new(Level::Critical, &output))
    }

    /// Whether one timeout makes the check critical, whatever its thresholds are.
    pub(super) fn fails_at_first_timeout(&self) -> bool {
        matches!(self, Probe::Command { has_consul_rules: true, .. })
    }
}

async fn check_tcp(server: &Server, options: &ProbeOptions) -> Result<String, String> {
    let stream = connect(server, options).await?;
    if server.uses_tls {
        options.tls.check_handshake(stream, &server.host).await.map_err(|error| error.to_string())?;
    }
    Ok(format!("{} accepts connections", server.endpoint()))
}

async fn connect(server: &Server, options: &ProbeOptions) -> Result<TcpStream, String> {
    TcpStream::connect(&resolve(server, options).await?[..]).await.map_err(|error| unreachable(server, error))
}

/// The addresses that a check may connect to. Connections use these and not the name, which could have others by then.
async fn resolve(server: &Server, options: &ProbeOptions) -> Result<Vec<SocketAddr>, String> {
    let found = lookup_host((server.host.as_str(), server.port)).await;
    let mut addresses: Vec<_> = found.map_err(|error| unreachable(server, error))?.collect();
    let mut refusal = None;
    if let Some(reach) = &options.reach {
        addresses.retain(|address| reach.check(address.ip()).map_err(|why| refusal = Some(why)).is_ok());
    }
    match refusal {
        Some(why) if addresses.is_empty() => Err(unreachable(server, why)),
        _ => Ok(addresses),
    }
}

fn unreachable(server: &Server, why: impl std::fmt::Display) -> String {
    format!("cannot connect to {}: {why}", server.endpoint())
}

/// How much output is read. It is cut to a smaller size later.
const READ_BYTES_MAX: usize = 8192;
