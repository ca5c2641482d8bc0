//! Runs a check once. Everything that it starts ends with the future, so a check that times out leaves nothing running.

mod command;
mod grpc;
mod http;

use std::ffi::OsString;

use tenure_client::Tls;
use tokio::net::TcpStream;

use super::check::{CheckError, Kind, Server};

/// A check with its complete target.
#[derive(Debug, Clone)]
pub(super) enum Probe {
    Http { server: Server, tls: Tls, path: String },
    Tcp { server: Server },
    Grpc { server: Server, tls: Tls, service: String },
    Command { supervisor: Vec<OsString>, command: String },
}

impl Probe {
    /// `None` for reports, which need no probe.
    pub(super) fn new(
        kind: &Kind,
        address: &str,
        port: Option<u16>,
        supervisor: &[OsString],
        tls: &Tls,
    ) -> Result<Option<Probe>, CheckError> {
        Ok(Some(match kind {
            Kind::Http(target) => Probe::Http {
                server: target.server(address, port)?,
                tls: tls.clone(),
                path: format!("/{}", target.path),
            },
            Kind::Tcp(target) => Probe::Tcp { server: target.server(address, port)? },
            Kind::Grpc(target) => Probe::Grpc {
                server: target.server(address, port)?,
                tls: tls.clone(),
                service: target.path.clone(),
            },
            Kind::Command(command) => {
                Probe::Command { supervisor: supervisor.to_vec(), command: command.clone() }
            }
            Kind::Report => return Ok(None),
        }))
    }

    /// The output, as an error if the check has failed.
    pub(super) async fn run(&self) -> Result<String, String> {
        match self {
            Probe::Http { server, tls, path } => http::get(server, tls, path).await,
            Probe::Tcp { server } => {
                connect(server).await?;
                Ok(format!("{} accepts connections", server.endpoint()))
            }
            Probe::Grpc { server, tls, service } => grpc::check(server, tls, service).await,
            Probe::Command { supervisor, command } => command::run(supervisor, command).await,
        }
    }
}

async fn connect(server: &Server) -> Result<TcpStream, String> {
    let stream = TcpStream::connect((server.host.as_str(), server.port)).await;
    stream.map_err(|error| format!("cannot connect to {}: {error}", server.endpoint()))
}

/// How much output is read. It is cut to a smaller size later.
const READ_BYTES_MAX: usize = 8192;
