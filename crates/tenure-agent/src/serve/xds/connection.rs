//! One HTTP/2 connection to the xDS port: its handshakes, its keepalive, and a task for each of its streams.

use std::{io, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use h2::{Ping, PingPong, server::Connection};
use tokio::{
    net::TcpStream,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{Server, call::Call, log::Peer, stream};
use crate::serve::ports::{HANDSHAKE_TIME_MAX, Stream};

/// Envoy and gRPC need one.
const STREAM_COUNT_MAX: u32 = 16;
const HEADER_BYTES_MAX: u32 = 16 << 10;

/// For each stream.
const SEND_BUFFER_BYTES_MAX: usize = 64 << 10;

/// A connection is closed if it has no stream for this long.
const IDLE_MAX: Duration = Duration::from_secs(10);

const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn serve(server: Arc<Server>, socket: TcpStream, address: SocketAddr) {
    let warn = |why: &str| server.failure_log.warn("an xDS connection was refused", &Peer::new(address), why);
    let Ok(_permit) = server.agent.connections.try_acquire() else {
        server.agent.metrics.refused_connections.inc();
        return warn("there are too many connections; raise the agent's --max-connections");
    };
    match timeout(HANDSHAKE_TIME_MAX, Box::pin(handshake(&server, socket))).await {
        Ok(Ok(connection)) => serve_streams(&server, connection, address).await,
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            let with = if server.tls.is_some() { "with" } else { "without" };
            warn(&format!("the port serves gRPC {with} TLS: {error}"));
        }
        // For example, a health check has only tested whether the port is open.
        Ok(Err(_)) | Err(_) => {}
    }
}

async fn handshake(server: &Server, socket: TcpStream) -> io::Result<Connection<Box<dyn Stream>, Bytes>> {
    socket.set_nodelay(true)?;
    let mut socket: Box<dyn Stream> = Box::new(socket);
    if let Some(tls) = &server.tls {
        socket = Box::new(tls.accept(socket).await?);
    }
    let mut options = h2::server::Builder::new();
    options.max_concurrent_streams(STREAM_COUNT_MAX).max_header_list_size(HEADER_BYTES_MAX);
    options.max_send_buffer_size(SEND_BUFFER_BYTES_MAX);
    let kind = |error: &h2::Error| error.get_io().map_or(io::ErrorKind::InvalidData, io::Error::kind);
    options.handshake(socket).await.map_err(|error| io::Error::new(kind(&error), error))
}

async fn serve_streams(
    server: &Arc<Server>,
    mut connection: Connection<Box<dyn Stream>, Bytes>,
    address: SocketAddr,
) {
    let mut silence = pin!(until_silent(connection.ping_pong().expect("this is the first call")));
    let mut streams = JoinSet::new();
    loop {
        // `accept` also reads and writes the data of all streams.
        let accepted = tokio::select! {
            accepted = connection.accept() => accepted,
            Some(_) = streams.join_next() => continue,
            () = sleep(IDLE_MAX), if streams.is_empty() => break,
            () = &mut silence => break,
        };
        let Some(Ok((request, respond))) = accepted else { break };
        if let Some(call) = Call::accept(request, respond) {
            streams.spawn(stream::serve(Arc::clone(server), call, Peer::new(address)));
        }
    }
    // The streams now fail, and unsubscribe one at a time.
    drop(connection);
    while streams.join_next().await.is_some() {}
}

async fn until_silent(mut pings: PingPong) {
    loop {
        sleep(PING_INTERVAL).await;
        let Ok(Ok(_)) = timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await else { return };
    }
}
