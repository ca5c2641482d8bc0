//! Runs a check once. Everything that it starts ends with the future, so a check that times out leaves nothing running.

mod command;
mod grpc;
mod http;

use std::ffi::OsString;

use tokio::net::TcpStream;

use super::check::{CheckError, Kind};

/// A check with its complete target.
#[derive(Debug, Clone)]
pub(super) enum Probe {
    Http { endpoint: String, path: String },
    Tcp { endpoint: String },
    Grpc { endpoint: String, service: String },
    Command { supervisor: Vec<OsString>, command: String },
}

impl Probe {
    /// `None` for reports, which need no probe.
    pub(super) fn new(
        kind: &Kind,
        address: &str,
        port: Option<u16>,
        supervisor: &[OsString],
    ) -> Result<Option<Probe>, CheckError> {
        Ok(Some(match kind {
            Kind::Http(target) => {
                Probe::Http { endpoint: target.endpoint(address, port)?, path: format!("/{}", target.path) }
            }
            Kind::Tcp(target) => Probe::Tcp { endpoint: target.endpoint(address, port)? },
            Kind::Grpc(target) => {
                Probe::Grpc { endpoint: target.endpoint(address, port)?, service: target.path.clone() }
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
            Probe::Http { endpoint, path } => http::get(endpoint, path).await,
            Probe::Tcp { endpoint } => {
                connect(endpoint).await?;
                Ok(format!("{endpoint} accepts connections"))
            }
            Probe::Grpc { endpoint, service } => grpc::check(endpoint, service).await,
            Probe::Command { supervisor, command } => command::run(supervisor, command).await,
        }
    }
}

async fn connect(endpoint: &str) -> Result<TcpStream, String> {
    TcpStream::connect(endpoint).await.map_err(|error| format!("cannot connect to {endpoint}: {error}"))
}

/// How much output is read. It is cut to a smaller size later.
const READ_BYTES_MAX: usize = 8192;
