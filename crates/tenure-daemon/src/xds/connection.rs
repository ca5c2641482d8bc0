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
use crate::listen::ports::{HANDSHAKE_TIME_MAX, Stream};

const HEADER_BYTES_MAX: u32 = 16 << 10;

/// A connection is closed after this many streams that were not admitted. Each stays in memory until the client reads its status, and
/// anyone can open them.
const REFUSED_COUNT_MAX: usize = 256;

/// h2 counts up to 256 bytes for each small frame that is not read yet, and closes the connection beyond this total. Its default allows
/// about 200 requests, but the streams of one client can fill the window of 64 KiB with about 900.
const SMALL_FRAME_BYTES_MAX: usize = 512 << 10;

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
    // gRPC's C core opens a stream for each target, all on one connection, and waits silently at this limit. So it is above the agent's
    // limit for all streams, which gives an error.
    options.max_concurrent_streams(server.agent.settings.connection_count_max.try_into().unwrap_or(u32::MAX));
    options.max_header_list_size(HEADER_BYTES_MAX).max_send_buffer_size(SEND_BUFFER_BYTES_MAX);
    options.data_frame_budget(SMALL_FRAME_BYTES_MAX);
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
    let mut refused_count = 0;
    while refused_count < REFUSED_COUNT_MAX {
        // `accept` also reads and writes the data of all streams.
        let accepted = tokio::select! {
            biased;
            Some(was_admitted) = streams.join_next() => {
                refused_count += usize::from(!was_admitted.unwrap_or(false));
                continue;
            }
            () = &mut silence => break,
            accepted = connection.accept() => accepted,
            () = sleep(IDLE_MAX), if streams.is_empty() => break,
        };
        let Some(Ok((request, respond))) = accepted else { break };
        if let Some(call) = Call::accept(request, respond) {
            streams.spawn(stream::serve(Arc::clone(server), call, Peer::new(address)));
        } else {
            refused_count += 1;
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
