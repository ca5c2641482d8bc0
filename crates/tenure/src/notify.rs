//! Tells the service manager when the server is ready and when it stops, with the protocol of systemd's `Type=notify`: a datagram to the
//! socket that `NOTIFY_SOCKET` names. If the variable is not set, there is nothing to do.

use std::{
    env,
    ffi::OsStr,
    io,
    os::unix::{
        ffi::OsStrExt,
        net::{SocketAddr, UnixDatagram},
    },
    time::Duration,
};

/// A service manager that does not read its socket must not block the server.
const WAIT_MAX: Duration = Duration::from_secs(1);

pub fn ready() {
    tell("READY=1");
}

pub fn stopping() {
    tell("STOPPING=1");
}

fn tell(state: &str) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    if let Err(error) = send(&socket, state) {
        tracing::warn!(%error, "cannot send {state} to the service manager at NOTIFY_SOCKET={}", socket.display());
    }
}

fn send(socket: &OsStr, state: &str) -> io::Result<()> {
    let datagrams = UnixDatagram::unbound()?;
    datagrams.set_write_timeout(Some(WAIT_MAX))?;
    datagrams.send_to_addr(state.as_bytes(), &address(socket)?)?;
    Ok(())
}

/// A name that starts with `@` is an abstract socket, not a file.
fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    match socket.as_bytes() {
        [b'@', name @ ..] => crate::os::abstract_socket(name),
        [b'/', ..] => SocketAddr::from_pathname(socket),
        _ => Err(io::Error::new(io::ErrorKind::Unsupported, "it must be an absolute path or start with @")),
    }
}
