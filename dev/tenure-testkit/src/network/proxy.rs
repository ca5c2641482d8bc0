//! Forwards the connections of clients. As with TCP, a partition delays bytes and loses none. So a request can arrive long after its
//! client has given up.

use std::os::unix::net::UnixListener;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{self, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, sleep_until};

use super::links::{Firewall, Links, Route, until};

const PACKET_BYTES_MAX: usize = 64 << 10;
/// Packets on their way in one direction. After that, the sender must wait.
const PACKET_COUNT_MAX: usize = 64;
/// A throttled link delivers a packet in parts of this size.
const PART_BYTES: usize = 4 << 10;

pub(super) async fn accept(listener: UnixListener, route: Route, links: watch::Receiver<Links>) {
    listener.set_nonblocking(true).expect("the socket is open");
    let listener = tokio::net::UnixListener::from_std(listener).expect("the socket is open");
    loop {
        let (client, _) = listener.accept().await.expect("there are free descriptors");
        spawn_local(connect(client, route.clone(), links.clone()));
    }
}

async fn connect(mut client: UnixStream, route: Route, links: watch::Receiver<Links>) {
    let disconnect_count = links.borrow().disconnect_count(&route);
    let forgotten_count = links.borrow().forgotten.len();
    let firewall = |links: &Links| {
        links.forgotten[forgotten_count..]
            .iter()
            .find(|(host, _)| *host == route.from)
            .map(|(_, firewall)| *firewall)
    };
    let forward_both = async {
        until(&links, |links| links.is_open(&route)).await;
        // The partition may have hidden a refusal.
        if links.borrow().refuses(&route) {
            return None;
        }
        let (near, far) = io::duplex(PACKET_BYTES_MAX);
        links.borrow().ports.get(&route.to)?.clients.send((route.from.clone(), far)).ok()?;
        let (from_client, to_client) = client.split();
        let (from_member, to_member) = io::split(near);
        let back = Route::new(&route.to, &route.from);
        Some(tokio::join!(
            forward(from_client, to_member, &route, &links),
            forward(from_member, to_client, &back, &links)
        ))
    };
    tokio::select! {
        biased;
        () = until(&links, |links| links.disconnect_count(&route) != disconnect_count) => {}
        () = until(&links, |links| firewall(links).is_some()) => {}
        _ = forward_both => {}
    }
    let firewall = firewall(&links.borrow());
    match firewall {
        Some(Firewall::Drops) => drop(io::copy(&mut client, &mut io::sink()).await),
        Some(Firewall::Resets) => drop(client.read_u8().await),
        None => {}
    }
}

/// Forwards one direction, including its end.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    route: &Route,
    links: &watch::Receiver<Links>,
) {
    let (sender, mut packets) = mpsc::channel(PACKET_COUNT_MAX);
    let read = async move {
        let mut buffer = BytesMut::with_capacity(PACKET_BYTES_MAX);
        while let Ok(1..) = from.read_buf(&mut buffer).await {
            let arrival = Instant::now() + links.borrow().latency(&route.to);
            sender.send((arrival, buffer.to_vec())).await.expect("the receiver takes all packets");
            buffer.clear();
        }
    };
    let write = async {
        while let Some((arrival, packet)) = packets.recv().await {
            sleep_until(arrival).await;
            until(links, |links| links.is_open(route)).await;
            let rate = links.borrow().bytes_per_second(route);
            for part in packet.chunks(rate.map_or(packet.len(), |_| PART_BYTES)) {
                if let Some(rate) = rate {
                    sleep(Duration::from_secs(part.len() as u64) / rate).await;
                }
                // If the receiver has closed the connection, the other direction reports it.
                let _ = to.write_all(part).await;
            }
        }
        until(links, |links| links.is_open(route)).await;
        let _ = to.shutdown().await;
    };
    tokio::join!(read, write);
}
