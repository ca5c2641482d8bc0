//! UDP replies on other systems. If a socket listens on all addresses, the system chooses the source address of a reply. No
//! witness runs there.

use std::{io, net::SocketAddr, os::fd::OwnedFd};

use tokio::{
    io::unix::AsyncFd,
    net::{UdpSocket, UnixStream},
};

pub(crate) struct Sender(SocketAddr);

pub(crate) fn report_destinations(_: &std::net::UdpSocket) -> io::Result<()> {
    Ok(())
}

pub(crate) async fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Sender)> {
    socket.recv_from(buffer).await.map(|(length, address)| (length, Sender(address)))
}

pub(crate) async fn reply(socket: &UdpSocket, bytes: &[u8], to: &Sender) -> io::Result<usize> {
    socket.send_to(bytes, to.0).await
}

pub(crate) fn peer_process(_: &UnixStream) -> io::Result<AsyncFd<OwnedFd>> {
    Err(io::ErrorKind::Unsupported.into())
}
