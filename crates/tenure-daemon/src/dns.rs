//! The agent's DNS server, through which programs find services. This file serves UDP and TCP, and `dns/answer.rs` builds the
//! responses.

mod answer;
mod question;
mod resolvers;
mod reverse;
mod style;
mod targets;
mod wire;
mod zone;

use std::{io, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, stream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket, tcp::OwnedReadHalf},
    task::JoinSet,
    time::{sleep, timeout},
};

use self::{answer::answer, wire::Transport, zone::Zone};
use super::{
    context::Context,
    settings::{Settings, StartError},
};
use crate::{
    listen::ports::{ACCEPT_PAUSE, at_free_port, bind_tcp},
    os,
};

/// A TCP connection is closed if the next query does not arrive, or an answer is not read, within this time.
const EXCHANGE_TIME_MAX: Duration = Duration::from_secs(30);

/// Queries are short. Over UDP, the rest of a longer one is cut off.
const QUERY_BYTES_MAX: usize = 4096;

/// How many queries over UDP can wait for a resolver or for the first copy of a service. Further ones that would wait are dropped, and
/// their clients repeat them.
const WAITING_MAX: usize = 1024;

/// The same for one TCP connection. Further queries stay in its socket.
const PIPELINED_MAX: usize = 64;

/// A port that is free for UDP can be taken for TCP.
const PORT_ATTEMPTS: usize = 20;

pub(super) struct Sockets {
    pub(super) address: SocketAddr,
    udp: Arc<UdpSocket>,
    tcp: TcpListener,
}

pub(super) fn bind(settings: &Settings) -> Result<Option<Sockets>, StartError> {
    let both = |address| {
        let udp = std::net::UdpSocket::bind(address)?;
        udp.set_nonblocking(true)?;
        os::report_destinations(&udp)?;
        let (tcp, address) = bind_tcp(udp.local_addr()?)?;
        Ok(Sockets { address, udp: Arc::new(UdpSocket::from_std(udp)?), tcp })
    };
    let bind = |address: SocketAddr| {
        let retries = if address.port() == 0 { PORT_ATTEMPTS } else { 0 };
        (0..retries).fold(both(address), |bound: io::Result<_>, _| bound.or_else(|_| both(address)))
    };
    settings.dns.map(|address| at_free_port(address, settings, "--dns", bind)).transpose()
}

impl Sockets {
    pub(super) async fn serve(self, agent: Arc<Context>) {
        let zone = Arc::new(Zone::new(agent));
        tokio::join!(serve_udp(self.udp, &zone), serve_tcp(self.tcp, &zone));
    }
}

async fn serve_udp(socket: Arc<UdpSocket>, zone: &Arc<Zone>) {
    let mut buffer = vec![0; QUERY_BYTES_MAX];
    let mut waiting = JoinSet::new();
    loop {
        // An error is about an earlier answer.
        let Ok((length, sender)) = os::receive(&socket, &mut buffer).await else { continue };
        let query = buffer[..length].to_vec();
        let socket = Arc::clone(&socket);
        let zone = Arc::clone(zone);
        let mut reply = Box::pin(async move {
            let answer = answer(&zone, query, Transport::Udp).await?;
            os::reply(&socket, &answer, &sender).await.ok()
        });
        if (&mut reply).now_or_never().is_none() {
            while waiting.try_join_next().is_some() {}
            if waiting.len() < WAITING_MAX {
                waiting.spawn(reply);
            }
        }
    }
}

async fn serve_tcp(listener: TcpListener, zone: &Arc<Zone>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let Ok(permit) = Arc::clone(&zone.agent.connections).try_acquire_owned() else {
            zone.agent.metrics.refused_connections.inc();
            continue;
        };
        let zone = Arc::clone(zone);
        connections.spawn(async move {
            serve_connection(stream, &zone).await;
            drop(permit);
        });
    }
}

/// Sends each answer when it is ready, so a slow query does not delay the next ones (RFC 7766, section 6.2.1.1).
async fn serve_connection(stream: TcpStream, zone: &Zone) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    let (reader, mut writer) = stream.into_split();
    let queries = stream::unfold(reader, |mut reader| async move {
        let query = timeout(EXCHANGE_TIME_MAX, read_query(&mut reader)).await.ok()??;
        Some((query, reader))
    });
    let mut answers =
        pin!(queries.map(|query| answer(zone, query, Transport::Tcp)).buffer_unordered(PIPELINED_MAX));
    loop {
        let answer = answers.next().await??;
        let framed = [&u16::try_from(answer.len()).ok()?.to_be_bytes(), &answer[..]].concat();
        timeout(EXCHANGE_TIME_MAX, writer.write_all(&framed)).await.ok()?.ok()?;
    }
}

/// Each message follows its length.
async fn read_query(reader: &mut OwnedReadHalf) -> Option<Vec<u8>> {
    let length = reader.read_u16().await.ok().map(usize::from).filter(|length| *length <= QUERY_BYTES_MAX)?;
    let mut query = vec![0; length];
    reader.read_exact(&mut query).await.ok()?;
    Some(query)
}
