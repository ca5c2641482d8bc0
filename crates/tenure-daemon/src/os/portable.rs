//! UDP replies on other systems. If a socket listens on all addresses, the system chooses the source address of a reply.

use std::{io, net::SocketAddr};

use tokio::net::UdpSocket;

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
