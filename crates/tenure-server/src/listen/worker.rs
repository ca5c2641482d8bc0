//! Serves connections on one thread: the TLS handshake, and then HTTP until the connection ends or its guard closes it.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_rustls::server::TlsStream;

use super::bind::Connection;
use super::direct;
use super::guard::{Guarded, Misbehaviour, Waits};
use super::metered::{Admitted, Metered};
use super::{Phase, Scope, Security, stops};
use crate::client_memory::{CONNECTION_BYTES, TLS_CONNECTION_BYTES};
use crate::driver::to_loop::ReplyQueue;
use crate::http::Router;
use crate::telemetry::metrics::Metrics;
use crate::tls::revocation::Revocation;
use crate::tls::{ClientCertificate, Tls};

/// A client that floods the server, or is refused, gets a GOAWAY. Its connection is closed after this time.
const CLOSE_GRACE: Duration = Duration::from_secs(1);
/// Detects clients that have disappeared without closing the connection, in about this time and with any protocol.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

/// An accepted connection for a worker.
pub(super) struct AcceptedConnection {
    pub(super) connection: Connection,
    pub(super) scope: Scope,
    /// For TLS, with the signal that ends the handshake if there are too many.
    pub(super) handshake: Option<(Security, oneshot::Receiver<()>)>,
    pub(super) counted: Counted,
}

/// A connection to a port for TLS, after its handshake.
struct Secured {
    stream: Stream,
    client: Option<SocketAddr>,
    scope: Scope,
    held: Held,
}

enum Stream {
    Tls(Box<TlsStream<TcpStream>>, Revocation),
    /// A connection without TLS. The port accepts it only if it also has a URL without TLS.
    Plain(TcpStream),
}

/// What a connection holds until its end.
type Held = (Counted, mpsc::Sender<()>, Admitted);

/// Serves its connections on one thread.
pub(super) struct Worker {
    pub(super) http: Builder<TokioExecutor>,
    pub(super) everything: Router,
    pub(super) metrics_only: Router,
    pub(super) metrics: Arc<Metrics>,
    pub(super) waits: Waits,
    pub(super) stopping: watch::Receiver<Phase>,
}

impl Worker {
    pub(super) fn run(
        mut self,
        runtime: tokio::runtime::Runtime,
        mut queue: mpsc::UnboundedReceiver<AcceptedConnection>,
    ) {
        // Each connection holds a clone of the sender. So the channel closes when all connections are closed.
        let (open, mut all_closed) = mpsc::channel::<()>(1);
        // Bounded by the number of connections, like the other queue.
        let (secured, mut handshakes) = mpsc::unbounded_channel();
        runtime.block_on(async {
            ReplyQueue::install();
            loop {
                tokio::select! {
                    Some(accepted) = queue.recv() => self.serve(accepted, &secured, open.clone()),
                    Some(Secured { stream, client, scope, held }) = handshakes.recv() => match stream {
                        Stream::Tls(stream, revocation) => {
                            let certificate = Tls::certificate_of(&stream).map(|it| (it, revocation));
                            self.spawn(stream, client, certificate, scope, held);
                        }
                        Stream::Plain(stream) => self.spawn(stream, client, None, scope, held),
                    },
                    () = stops(&mut self.stopping) => break,
                }
            }
            // Closes connections that were accepted but not served yet.
            drop((queue, handshakes));
            drop(open);
            let deadline = async {
                let until = |phase: &Phase| matches!(phase, Phase::Until(_));
                // If the sender was dropped, there is no time left.
                if let Ok(Phase::Until(deadline)) = self.stopping.wait_for(until).await.map(|phase| *phase) {
                    tokio::time::sleep_until(deadline.into()).await;
                }
            };
            tokio::select! {
                _ = all_closed.recv() => {}
                () = deadline => {}
            }
        });
        // Drops the remaining connections.
        runtime.shutdown_background();
    }

    fn serve(
        &self,
        accepted: AcceptedConnection,
        secured: &mpsc::UnboundedSender<Secured>,
        open: mpsc::Sender<()>,
    ) {
        let AcceptedConnection { connection, scope, handshake, counted } = accepted;
        let client = match &connection {
            Connection::Tcp(stream) => stream.peer_addr().ok(),
            Connection::Unix(_) => None,
        };
        let address = client.map(|client| client.ip().to_canonical());
        let bytes = if handshake.is_some() { TLS_CONNECTION_BYTES } else { CONNECTION_BYTES };
        let Some(admitted) = Admitted::new(self.everything.client_memory(), address, bytes) else { return };
        let held = (counted, open, admitted);
        let served = match connection {
            Connection::Tcp(stream) => prepare(&stream).and_then(|()| {
                let stream = TcpStream::from_std(stream)?;
                match handshake {
                    Some(handshake) => self.secure(handshake, stream, client, scope, held, secured.clone()),
                    None => self.spawn(stream, client, None, scope, held),
                }
                Ok(())
            }),
            Connection::Unix(stream) => tokio::net::UnixStream::from_std(stream).map(|stream| {
                self.spawn(stream, None, None, scope, held);
            }),
        };
        if let Err(error) = served {
            tracing::debug!(%error, "a connection was gone before it was served");
        }
    }

    /// Performs the handshake in a task of its own, and then returns the connection to this worker. A client has as much time for it as
    /// for the beginning of its first request.
    fn secure(
        &self,
        (Security { tls, allows_plain }, must_end): (Security, oneshot::Receiver<()>),
        stream: TcpStream,
        client: Option<SocketAddr>,
        scope: Scope,
        held: Held,
        secured: mpsc::UnboundedSender<Secured>,
    ) {
        let metrics = self.metrics.clone();
        let wait = self.waits.opening;
        let mut stopping = self.stopping.clone();
        tokio::spawn(async move {
            let accept = async {
                if allows_plain && !Tls::is_used_by(&stream).await? {
                    return Ok(Stream::Plain(stream));
                }
                let stream = tls.accept(stream).await?;
                let revocation = tls.revocation(stream.get_ref().1, None);
                io::Result::Ok(Stream::Tls(Box::new(stream), revocation))
            };
            let accepted = tokio::select! {
                accepted = tokio::time::timeout(wait, accept) => accepted,
                () = stops(&mut stopping) => return,
                Ok(()) = must_end => return,
            };
            match accepted {
                Ok(Ok(stream)) => {
                    // Fails if the server is stopping.
                    let _ = secured.send(Secured { stream, client, scope, held });
                }
                Ok(Err(error)) => tls.log_failure(client, &error),
                Err(_) => metrics.connections_silent.inc(),
            }
        });
    }

    fn spawn<S>(
        &self,
        stream: S,
        client: Option<SocketAddr>,
        certificate: Option<(ClientCertificate, Revocation)>,
        scope: Scope,
        (counted, open, admitted): Held,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let router = match scope {
            Scope::Everything => &self.everything,
            Scope::Metrics => &self.metrics_only,
        };
        let (stream, guard) = Guarded::new(stream, self.waits);
        let guard = guard.charging(admitted.account());
        let (certificate, revocation) = certificate.unzip();
        let revocation = revocation.unwrap_or_default();
        let router = router.on(guard.reading(), client, certificate);
        let stream = direct::detect(stream, &router);
        let (router, must_close) = Metered::new(router, admitted);
        let metrics = self.metrics.clone();
        // With `pin!`, the task would have room for the connection twice: before and after it is moved.
        let mut serving = Box::pin(self.http.serve_connection(TokioIo::new(stream), router).into_owned());
        let connection_bytes = size_of_val(&*serving);
        let mut stopping = self.stopping.clone();
        let task = async move {
            let _held = (counted, open);
            let refused = async {
                tokio::select! {
                    Ok(()) = must_close => {}
                    () = poll_fn(|cx| revocation.poll(cx)) => {}
                }
            };
            let ended = tokio::select! {
                // The connection is polled first, so that the guard sees what it has just read.
                biased;
                ended = serving.as_mut() => ended,
                why = guard => {
                    tracing::debug!(?why, "a connection is cut");
                    match why {
                        Misbehaviour::Silent => metrics.connections_silent.inc(),
                        Misbehaviour::Unread => metrics.connections_unread.inc(),
                        Misbehaviour::HungUp | Misbehaviour::OverBudget => {}
                        Misbehaviour::Flooding => {
                            metrics.connections_flooding.inc();
                            serving.as_mut().graceful_shutdown();
                            let _ = tokio::time::timeout(CLOSE_GRACE, serving).await;
                        }
                    }
                    return;
                }
                () = refused => {
                    serving.as_mut().graceful_shutdown();
                    let _ = tokio::time::timeout(CLOSE_GRACE, serving).await;
                    return;
                }
                () = stops(&mut stopping) => {
                    serving.as_mut().graceful_shutdown();
                    serving.await
                }
            };
            if let Err(error) = ended {
                // Usually, the client has disconnected during a call.
                tracing::debug!(%error, "a connection ended early");
            }
        };
        if cfg!(test) {
            assert!(size_of_val(&task) < connection_bytes, "the task has no copy of the connection");
        }
        tokio::spawn(task);
    }
}

fn prepare(stream: &std::net::TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(TCP_KEEPALIVE).with_interval(TCP_KEEPALIVE / 3);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

/// Counts one open connection in the metrics.
pub(super) struct Counted(Arc<Metrics>);

impl Counted {
    pub(super) fn new(metrics: &Arc<Metrics>) -> Counted {
        metrics.connections.inc();
        Counted(metrics.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.connections.dec();
    }
}
