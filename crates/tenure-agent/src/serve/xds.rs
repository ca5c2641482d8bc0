//! The port for xDS, from which Envoy and gRPC clients learn the instances of services. `feed` turns the agent's copy into resources,
//! `stream` serves them to one client, and the crate `tenure-xds` has the rules of the protocol.

mod call;
mod connection;
mod feed;
mod log;
mod stream;

use std::{net::SocketAddr, sync::Arc};

use tokio::{net::TcpListener, task::JoinSet, time::sleep};
use tokio_rustls::TlsAcceptor;

use self::{feed::Feed, log::ClientLog};
use super::{
    context::Context,
    http::access::ListenerPolicy,
    ports::{ACCEPT_PAUSE, at_free_port, bind_tcp},
    settings::{Settings, StartError, is_loopback},
};

pub(super) struct Port {
    pub(super) address: SocketAddr,
    pub(super) policy: ListenerPolicy,
    socket: TcpListener,
}

/// What all connections share.
struct Server {
    agent: Arc<Context>,
    feed: Arc<Feed>,
    policy: ListenerPolicy,
    tls: Option<TlsAcceptor>,
    /// It has its own limit, so that clients without a token cannot hide rejections.
    rejection_log: ClientLog,
    failure_log: ClientLog,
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
