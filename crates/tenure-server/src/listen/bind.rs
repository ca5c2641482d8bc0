//! Binds the sockets for URLs, and explains the errors of the system.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use socket2::{Domain, Protocol, Socket, Type};

use crate::config::{Host, ListenUrl};

const BACKLOG: i32 = 1024;

/// A bound socket.
pub(super) enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener, SocketFile),
}

/// A socket that accepts connections. It belongs to the runtime on which it was registered.
pub(super) enum Accepting {
    Tcp(tokio::net::TcpListener),
    Unix(tokio::net::UnixListener, #[allow(dead_code, reason = "it is held for its drop")] SocketFile),
}

/// An accepted connection. It is non-blocking and does not belong to a runtime yet.
pub(super) enum Connection {
    Tcp(TcpStream),
    Unix(UnixStream),
}

/// The file of a Unix socket. It is deleted when the server stops.
pub(super) struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The file may have been deleted already.
        let _ = fs::remove_file(&self.0);
    }
}

impl Listener {
    pub(super) fn into_tcp(self) -> Option<TcpListener> {
        match self {
            Listener::Tcp(listener) => Some(listener),
            Listener::Unix(..) => None,
        }
    }

    /// Must be called on the runtime that will accept the connections.
    pub(super) fn register(self) -> io::Result<Accepting> {
        Ok(match self {
            Listener::Tcp(listener) => Accepting::Tcp(tokio::net::TcpListener::from_std(listener)?),
            Listener::Unix(listener, file) => {
                Accepting::Unix(tokio::net::UnixListener::from_std(listener)?, file)
            }
        })
    }
}

impl Accepting {
    pub(super) async fn accept(&self) -> io::Result<Connection> {
        Ok(match self {
            Accepting::Tcp(listener) => Connection::Tcp(listener.accept().await?.0.into_std()?),
            Accepting::Unix(listener, _) => Connection::Unix(listener.accept().await?.0.into_std()?),
        })
    }
}

/// Another process listens on the port.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot listen on {url}: the port is in use (`ss -ltnp sport = :{port}` shows the process). Stop that process, or choose \
     another port with {flag}"
)]
pub struct PortInUse {
    url: ListenUrl,
    port: u16,
    /// The flag that sets the port.
    pub flag: &'static str,
}

/// Binds a URL, and returns it with its listeners. If its port was 0, it then has the port that the system chose.
pub(super) fn bind(
    url: &ListenUrl,
    flag: &'static str,
    reuse_port: bool,
) -> anyhow::Result<(ListenUrl, Vec<Listener>)> {
    let (host, port) = match url {
        ListenUrl::Unix(path) => {
            let listener = bind_unix(path).with_context(|| format!("cannot listen on {url} ({flag})"))?;
            return Ok((url.clone(), vec![Listener::Unix(listener, SocketFile(path.clone()))]));
        }
        ListenUrl::Tcp { host, port, .. } => (host, *port),
    };
    let tcp = |ip: IpAddr, port: u16| bind_tcp(SocketAddr::new(ip, port), reuse_port);
    let explained = |error: io::Error| explain(error, url, port, flag);
    let listeners = match host {
        Host::Ip(ip) if ip.is_unspecified() => vec![bind_everywhere(port, reuse_port).map_err(explained)?],
        Host::Ip(ip) => vec![tcp(*ip, port).map_err(explained)?],
        Host::Localhost => {
            let v4 = tcp(Ipv4Addr::LOCALHOST.into(), port);
            let port =
                v4.as_ref().ok().and_then(|bound| Some(bound.local_addr().ok()?.port())).unwrap_or(port);
            let v6 = tcp(Ipv6Addr::LOCALHOST.into(), port);
            match (v4, v6) {
                (Ok(v4), Ok(v6)) => vec![v4, v6],
                // One address family is enough if the system does not have the other one. But if the port is in use on one of them, clients
                // could reach another server.
                (Ok(one), Err(error)) | (Err(error), Ok(one)) if has_no_such_family(&error) => vec![one],
                (Err(error), _) | (_, Err(error)) => return Err(explained(error)),
            }
        }
    };
    let port = listeners[0].local_addr().context("a bound socket has an address")?.port();
    let url = ListenUrl::Tcp { host: host.clone(), port, is_tls: url.is_tls() };
    Ok((url, listeners.into_iter().map(Listener::Tcp).collect()))
}

fn has_no_such_family(error: &io::Error) -> bool {
    const EAFNOSUPPORT: i32 = rustix::io::Errno::AFNOSUPPORT.raw_os_error();
    error.kind() == io::ErrorKind::AddrNotAvailable || error.raw_os_error() == Some(EAFNOSUPPORT)
}

/// Listens on all addresses, both IPv4 and IPv6, no matter which of them the URL has. etcd and other Go programs do the same. If the system
/// has no IPv6, IPv4 is enough.
fn bind_everywhere(port: u16, reuse_port: bool) -> io::Result<TcpListener> {
    let tcp = |ip: IpAddr| bind_tcp(SocketAddr::new(ip, port), reuse_port);
    match tcp(Ipv6Addr::UNSPECIFIED.into()) {
        Err(error) if has_no_such_family(&error) => tcp(Ipv4Addr::UNSPECIFIED.into()),
        bound => bound,
    }
}

fn bind_tcp(address: SocketAddr, reuse_port: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        // On some systems, the default is IPv6 only.
        socket.set_only_v6(false)?;
    }
    // Allows a restart while the kernel still has old connections of the server.
    socket.set_reuse_address(true)?;
    // Off by default, because a second server could share the port by mistake.
    socket.set_reuse_port(reuse_port)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

fn bind_unix(path: &Path) -> anyhow::Result<UnixListener> {
    if fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket()) {
        match UnixStream::connect(path) {
            Ok(_) => return Err(anyhow!("another process listens on it")),
            // The file was left by a process that has ended.
            Err(_) => fs::remove_file(path)
                .context("cannot remove the socket that a stopped process left behind")?,
        }
    }
    let listener = UnixListener::bind(path).map_err(|error| match error.kind() {
        io::ErrorKind::AddrInUse => anyhow!("the file exists and is not a socket"),
        io::ErrorKind::NotFound => anyhow!("its directory does not exist"),
        _ => error.into(),
    })?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

fn explain(error: io::Error, url: &ListenUrl, port: u16, flag: &'static str) -> anyhow::Error {
    let what_to_do = match error.kind() {
        io::ErrorKind::AddrInUse => return PortInUse { url: url.clone(), port, flag }.into(),
        io::ErrorKind::AddrNotAvailable => {
            format!("this machine does not have that address; set {flag} to one of its addresses")
        }
        io::ErrorKind::PermissionDenied => {
            format!(
                "ports below 1024 need the capability CAP_NET_BIND_SERVICE; choose another port with {flag}"
            )
        }
        _ => return anyhow::Error::new(error).context(format!("cannot listen on {url} ({flag})")),
    };
    anyhow!("cannot listen on {url}: {what_to_do}")
}
