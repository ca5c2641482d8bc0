//! The port for xDS, from which Envoy and gRPC clients learn the instances of services. `feed` turns the agent's copy into resources,
//! `stream` serves them to one client, and the crate `tenure-xds` has the rules of the protocol.

mod call;
mod connection;
mod feed;
mod log;
mod stream;

use std::{net::SocketAddr, sync::Arc};

use tenure_agent::names;
use tenure_xds::Pool;
use tokio::{
    net::TcpListener,
    sync::Mutex,
    task::{JoinSet, yield_now},
    time::sleep,
};
use tokio_rustls::TlsAcceptor;

use self::{call::RequestLimit, feed::Feed, log::ClientLog};
use super::{
    context::Context,
    http::access::ListenerPolicy,
    settings::{Settings, StartError, is_loopback},
};
use crate::listen::ports::{ACCEPT_PAUSE, at_free_port, bind_tcp};

pub(super) struct Port {
    pub(super) address: SocketAddr,
    pub(super) policy: ListenerPolicy,
    socket: TcpListener,
}

/// What all connections share.
struct Server {
    agent: Arc<Context>,
    feed: Arc<Feed>,
    pool: Arc<Pool>,
    requests: RequestLimit,
    /// For first requests that must bring the token. Anyone can send them, so they must not take the memory of the others.
    anonymous_requests: RequestLimit,
    work_queue: Mutex<()>,
    policy: ListenerPolicy,
    tls: Option<TlsAcceptor>,
    /// It has its own limit, so that clients without a token cannot hide rejections.
    rejection_log: ClientLog,
    failure_log: ClientLog,
}

impl Server {
    /// Precedes work that grows with a client's names. One stream proceeds at a time, and other tasks, such as renewals, run in between.
    async fn pace(&self) {
        let _first = self.work_queue.lock().await;
        yield_now().await;
    }
}

pub(super) fn bind(settings: &Settings) -> Result<Option<Port>, StartError> {
    let Some(address) = settings.xds else { return Ok(None) };
    let (socket, address) = at_free_port(address, settings, "--xds", bind_tcp)?;
    Ok(Some(Port { address, policy: ListenerPolicy::new(settings, is_loopback(address.ip())), socket }))
}

impl Port {
    /// Its connections end with it.
    pub(super) async fn serve(self, agent: Arc<Context>) {
        let server = Arc::new(Server {
            feed: Feed::new(Arc::clone(&agent)),
            pool: Pool::new(|name| names::check(name).is_ok()),
            requests: RequestLimit::new(1 << 20, 64 << 20),
            anonymous_requests: RequestLimit::new(128 << 10, 4 << 20),
            work_queue: Mutex::default(),
            policy: self.policy,
            tls: agent.certificate.as_ref().map(|certificate| certificate.acceptor(&["h2"])),
            rejection_log: ClientLog::default(),
            failure_log: ClientLog::default(),
            agent,
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&server.feed).run());
        loop {
            let accepted = tokio::select! {
                accepted = self.socket.accept() => accepted,
                Some(_) = tasks.join_next() => continue,
            };
            match accepted {
                Ok((socket, peer)) => drop(tasks.spawn(connection::serve(Arc::clone(&server), socket, peer))),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an xDS connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}
