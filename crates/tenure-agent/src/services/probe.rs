//! Runs a check once. Everything that it starts ends with the future, so a check that times out leaves nothing running.

mod command;
mod grpc;
mod http;
mod reach;

use std::{ffi::OsString, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use hyper::{HeaderMap, Method};
use tenure_client::Tls;
use tokio::net::{TcpStream, lookup_host};

pub(crate) use self::reach::Reach;
use super::check::{CheckError, Kind, Server};

/// How a check connects, and what it sends.
#[derive(Debug, Clone, Default)]
pub(crate) struct ProbeOptions {
    pub(crate) tls: Tls,
    pub(crate) method: Method,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// Set if the author of the check is not trusted. Then the output also contains no text of the response.
    pub(crate) reach: Option<Arc<Reach>>,
}

/// A check with its complete target.
#[derive(Debug, Clone)]
pub(super) enum Probe {
    Http { server: Server, options: Box<ProbeOptions>, path: String },
    Tcp { server: Server, options: Box<ProbeOptions> },
    Grpc { server: Server, options: Box<ProbeOptions>, service: String },
    Command { supervisor: Vec<OsString>, command: String },
}

impl Probe {
    /// `None` for reports, which need no probe.
    pub(super) fn new(
        kind: &Kind,
        address: &str,
        port: Option<u16>,
        supervisor: &[OsString],
        options: ProbeOptions,
    ) -> Result<Option<Probe>, CheckError> {
        let options = Box::new(options);
        Ok(Some(match kind {
            Kind::Http(target) => Probe::Http {
                server: target.server(address, port)?,
                options,
                path: format!("/{}", target.path),
            },
            Kind::Tcp(target) => Probe::Tcp { server: target.server(address, port)?, options },
            Kind::Grpc(target) => {
                Probe::Grpc { server: target.server(address, port)?, options, service: target.path.clone() }
            }
            Kind::Command(command) => {
                Probe::Command { supervisor: supervisor.to_vec(), command: command.clone() }
            }
            Kind::Report => return Ok(None),
        }))
    }

    /// The output, as an error if the check has failed.
    pub(super) async fn run(&self) -> Result<String, String> {
        match self {
            Probe::Http { server, options, path } => http::check(server, options, path).await,
            Probe::Tcp { server, options } => {
                connect(server, options).await?;
                Ok(format!("{} accepts connections", server.endpoint()))
            }
            Probe::Grpc { server, options, service } => grpc::check(server, options, service).await,
            Probe::Command { supervisor, command } => command::run(supervisor, command).await,
        }
    }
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
