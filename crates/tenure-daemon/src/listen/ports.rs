//! Binds the ports for HTTP, DNS and xDS.

use std::{io, net::SocketAddr, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpSocket},
};

use crate::settings::{Settings, StartError};

/// The pause after a connection could not be accepted, for example because there are no file descriptors.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(crate) const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);

/// How many connections can wait to be accepted. Thousands of clients reconnect together after a restart.
const BACKLOG: u32 = 4096;

/// An accepted connection, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Binds an address. If it is taken and the settings allow that, it binds another port.
pub(crate) fn at_free_port<T>(
    address: SocketAddr,
    settings: &Settings,
    flag: &str,
    bind: impl Fn(SocketAddr) -> io::Result<T>,
) -> Result<T, StartError> {
    let is_taken = |error: &io::Error| error.kind() == io::ErrorKind::AddrInUse;
    let bound = match bind(address) {
        Err(error) if is_taken(&error) && settings.moves_ports => bind(SocketAddr::new(address.ip(), 0)),
        bound => bound,
    };
    bound.map_err(|error| match is_taken(&error) {
        true => StartError::System(format!(
            "another program listens on {address}, maybe Consul or an agent; stop it, or use {flag}"
        )),
        false => StartError::system(format!("listen on {address} ({flag})"), error),
    })
}

pub(crate) fn bind_tcp(address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    let bound = socket.local_addr()?;
    Ok((socket.listen(BACKLOG)?, bound))
}
