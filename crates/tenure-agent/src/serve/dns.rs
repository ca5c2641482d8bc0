//! The sockets for DNS, over UDP and TCP.

mod answer;
mod question;

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::FutureExt;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    task::JoinSet,
    time::{sleep, timeout},
};

use self::answer::{Transport, answer};
use super::{
    context::Context,
    ports::{ACCEPT_PAUSE, at_free_port, bind_tcp},
    settings::{Settings, StartError},
};

/// A TCP connection is closed if a query and its answer take longer.
const EXCHANGE_TIME_MAX: Duration = Duration::from_secs(30);

/// Queries are short. Over UDP, the rest of a longer one is cut off.
const QUERY_BYTES_MAX: usize = 4096;

/// How many queries over UDP can wait for the first copy of a service. Further ones are dropped, and their clients repeat them.
const WAITING_MAX: usize = 1024;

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
        tokio::join!(serve_udp(self.udp, &agent), serve_tcp(self.tcp, &agent));
    }
}

async fn serve_udp(socket: Arc<UdpSocket>, agent: &Arc<Context>) {
    let (mut buffer, mut waiting) = (vec![0; QUERY_BYTES_MAX], JoinSet::new());
    loop {
        // An error is about an earlier answer.
        let Ok((length, client)) = socket.recv_from(&mut buffer).await else { continue };
        let (query, socket, agent) = (buffer[..length].to_vec(), Arc::clone(&socket), Arc::clone(agent));
        let mut reply = Box::pin(async move {
            let answer = answer(&agent, &query, Transport::Udp).await?;
            socket.send_to(&answer, client).await.ok()
        });
        if (&mut reply).now_or_never().is_none() {
            while waiting.try_join_next().is_some() {}
            if waiting.len() < WAITING_MAX {
                waiting.spawn(reply);
            }
        }
    }
}

async fn serve_tcp(listener: TcpListener, agent: &Arc<Context>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let Ok(permit) = Arc::clone(&agent.connections).try_acquire_owned() else {
            agent.metrics.refused_connections.inc();
            continue;
        };
        let agent = Arc::clone(agent);
        connections.spawn(async move {
            while let Ok(Some(())) = timeout(EXCHANGE_TIME_MAX, exchange(&mut stream, &agent)).await {}
            drop(permit);
        });
    }
}

/// Each message follows its length. `None` ends the connection.
async fn exchange(stream: &mut TcpStream, agent: &Context) -> Option<()> {
    let length = stream.read_u16().await.ok().map(usize::from).filter(|length| *length <= QUERY_BYTES_MAX)?;
    let mut query = vec![0; length];
    stream.read_exact(&mut query).await.ok()?;
    let answer = answer(agent, &query, Transport::Tcp).await?;
    let length = u16::try_from(answer.len()).ok()?.to_be_bytes();
    stream.write_all(&[&length, &answer[..]].concat()).await.ok()
}
