//! The listening sockets and the threads that serve connections. Sockets are bound first, because this is where a start fails most often.
//! One thread accepts connections and assigns them to several single-threaded runtimes in turn. Each connection stays on its runtime.
//!
//! Since each runtime has only one thread, calls never move between cores. There is only one accepting thread, because the kernel
//! distributes a small number of connections unevenly.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, watch};
use tokio_rustls::server::TlsStream;

use crate::auth::CertifiedName;
use crate::config::{Config, ListenUrl};
use crate::http::Front;
use crate::metrics::Metrics;
use crate::peer::PeerListener;
use crate::pem::InvalidKeys;
use crate::strangers::Strangers;
use crate::tls::Tls;
use crate::to_loop::Home;

pub(crate) mod authority;
mod bind;
mod frame;
pub(crate) mod guard;

pub use bind::PortInUse;
use bind::{Connection, Listener};
use guard::{Guarded, Misbehaviour, Waits};

/// hyper's default of 400 KiB per stream would let slow clients use too much memory.
const SEND_BUFFER_BYTES: usize = 64 * 1024;
/// Small unread frames count with 256 bytes each against half of this window. A client with many leases sends each renewal in its own
/// frame. With hyper's default of 1 MiB, its connection would be closed after about 2,000 of them.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
const HEADER_LIST_BYTES_MAX: u32 = 16 * 1024;
/// Maximum number of calls that were cancelled before the server has seen them. All waiting calls can be, if the process was paused. With
/// h2's default of 20, the connection would be closed, and the renewals waiting in it would be lost. [`guard`] counts resets, and so stops
/// floods of them.
const PENDING_RESETS_MAX: usize = 10_000;
/// h2's default. It is set explicitly, because it stops floods of errors.
const LOCAL_RESETS_MAX: usize = 1024;
/// Maximum time for the headers of an HTTP/1.1 request.
const HEADER_WAIT: Duration = Duration::from_secs(30);
/// A client that floods the server gets a GOAWAY. Its connection is closed after this time.
const FLOOD_GRACE: Duration = Duration::from_secs(1);
/// Detects clients that have disappeared without closing the connection, in about this time and with any protocol.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);
/// Pause after a failure to accept, for example because there are no free descriptors. It grows with each failure.
const ACCEPT_PAUSE_MIN: Duration = Duration::from_millis(10);
const ACCEPT_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Descriptors reserved for everything except connections: standard streams, the lock, signals, and the log and the checkpoint with their
/// temporary files. If the log cannot open its next segment, the member exits.
const DESCRIPTORS_RESERVED: u64 = 40;
/// Each runtime uses these for polling, and one more for signals.
const DESCRIPTORS_PER_RUNTIME: u64 = 4;
/// Runtimes that serve no connections: those for accepting, for the start, and for background tasks.
const RUNTIMES_BESIDE: u64 = 3;
/// For connections with other members: both directions for each member, callers without a hello, and a snapshot.
const DESCRIPTORS_FOR_MEMBERS: u64 = 48;
/// The server refuses to start if fewer connections are possible.
const CONNECTIONS_MIN: u64 = 16;
/// Additional descriptors for the URLs that only serve metrics and health. They remain available when clients use up all others.
const DESCRIPTORS_FOR_METRICS: i64 = 16;

/// What a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    Everything,
    Metrics,
}

/// A socket, and how its connections are served.
struct Listening {
    listener: Listener,
    scope: Scope,
    /// `None` for plain connections.
    tls: Option<Arc<Tls>>,
}

/// Bound sockets that do not accept yet. Connections wait in the backlog.
pub(crate) struct Bound {
    /// Maximum number of open connections, because of the limit on descriptors.
    connections_max: i64,
    waits: Waits,
    listeners: Vec<Listening>,
    tls: Option<Arc<Tls>>,
    peer_tls: Option<Arc<Tls>>,
    client_urls: Vec<ListenUrl>,
    metrics_urls: Vec<ListenUrl>,
    peers: Vec<PeerListener>,
    peer_urls: Vec<ListenUrl>,
}

impl Bound {
    /// The error has the address, the reason, and what to do.
    pub(crate) fn bind(config: &Config) -> anyhow::Result<Bound> {
        let connections_max = connections_max(config)?;
        let mut bound = Bound {
            connections_max,
            waits: Waits::default(),
            listeners: Vec::new(),
            tls: config.tls.as_ref().map(Tls::new).transpose().context(InvalidKeys)?.map(Arc::new),
            peer_tls: config.peer_tls.as_ref().map(Tls::new).transpose().context(InvalidKeys)?.map(Arc::new),
            client_urls: Vec::new(),
            metrics_urls: Vec::new(),
            peers: Vec::new(),
            peer_urls: Vec::new(),
        };
        for url in &config.listen_client_urls {
            let url = bound.listen(url, "--listen-client-urls", config.reuse_port, Scope::Everything)?;
            bound.client_urls.push(url);
        }
        for url in &config.listen_metrics_urls {
            let url = bound.listen(url, "--listen-metrics-urls", config.reuse_port, Scope::Metrics)?;
            bound.metrics_urls.push(url);
        }
        for url in &config.listen_peer_urls {
            match bind::bind(url, "--listen-peer-urls", false) {
                Ok((url, listeners)) => {
                    let tls = bound.peer_tls.as_ref().filter(|_| url.is_tls());
                    let listening = |listener| PeerListener { listener, tls: tls.cloned() };
                    bound.peers.extend(listeners.into_iter().filter_map(Listener::into_tcp).map(listening));
                    bound.peer_urls.push(url);
                }
                Err(error) if config.listen_peer_urls_are_default => {
                    tracing::warn!("other members cannot connect to this one: {error:#}");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(bound)
    }

    /// Binds the sockets for a URL of clients. Returns the URL with the port that they have.
    fn listen(
        &mut self,
        url: &ListenUrl,
        flag: &'static str,
        reuse_port: bool,
        scope: Scope,
    ) -> anyhow::Result<ListenUrl> {
        let (url, listeners) = bind::bind(url, flag, reuse_port)?;
        let tls = self.tls.as_ref().filter(|_| url.is_tls());
        let listening = |listener| Listening { listener, scope, tls: tls.cloned() };
        self.listeners.extend(listeners.into_iter().map(listening));
        Ok(url)
    }

    /// Takes the sockets for other members, and their URLs. They are served separately from clients.
    pub(crate) fn take_peers(&mut self) -> (Vec<PeerListener>, Vec<ListenUrl>) {
        (std::mem::take(&mut self.peers), std::mem::take(&mut self.peer_urls))
    }

    /// For connections to other members.
    pub(crate) fn peer_tls(&self) -> Option<Arc<Tls>> {
        self.peer_tls.clone()
    }

    /// Where clients connect. If a port was 0, the URL has the port that the system chose.
    pub(crate) fn client_urls(&self) -> &[ListenUrl] {
        &self.client_urls
    }

    pub(crate) fn metrics_urls(&self) -> &[ListenUrl] {
        &self.metrics_urls
    }

    /// Starts to serve: `everything` on client URLs, `metrics_only` on the others.
    pub(crate) fn serve(
        self,
        config: &Config,
        metrics: Arc<Metrics>,
        everything: Front,
        metrics_only: Front,
    ) -> anyhow::Result<Serving> {
        let (stop, stopping) = watch::channel(Phase::Serving);
        let handshakes = Arc::new(Strangers::default());
        let mut threads = Vec::new();
        let mut workers = Vec::new();
        for number in 0..config.runtimes.max(1) {
            // Needs no limit, because the number of descriptors is limited.
            let (connections, queue) = mpsc::unbounded_channel();
            workers.push(connections);
            let worker = Worker {
                http: settings(config),
                everything: everything.clone(),
                metrics_only: metrics_only.clone(),
                metrics: metrics.clone(),
                waits: self.waits,
                handshakes: Arc::clone(&handshakes),
                stopping: stopping.clone(),
            };
            threads.push(spawn(format!("serve-{number}"), move |runtime| worker.run(runtime, queue))?);
        }
        let listeners = self.listeners;
        let acceptor =
            Acceptor { workers, metrics, connections_max: self.connections_max, handshakes, stopping };
        threads.push(spawn("accept".to_owned(), move |runtime| acceptor.run(&runtime, listeners))?);
        Ok(Serving { stop, threads })
    }
}

fn spawn(
    name: String,
    run: impl FnOnce(tokio::runtime::Runtime) + Send + 'static,
) -> anyhow::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        // For long computations, such as sorting a large response.
        .max_blocking_threads(1)
        .build()
        .with_context(|| format!("cannot create the runtime of {name}"))?;
    std::thread::Builder::new()
        .name(name.clone())
        .spawn(|| run(runtime))
        .with_context(|| format!("cannot start the thread {name}"))
}

fn settings(config: &Config) -> Builder<TokioExecutor> {
    let mut http = Builder::new(TokioExecutor::new());
    http.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_WAIT);
    let keepalive = Some(config.keepalive_interval).filter(|interval| !interval.is_zero());
    http.http2()
        .timer(TokioTimer::new())
        // Without this setting, hyper allows only 200. etcd has no limit.
        .max_concurrent_streams(config.max_concurrent_streams)
        .keep_alive_interval(keepalive)
        .keep_alive_timeout(config.keepalive_timeout)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_header_list_size(HEADER_LIST_BYTES_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(LOCAL_RESETS_MAX);
    http
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Serving,
    /// Accepts no new calls. Running ones can finish.
    Draining,
    /// Connections that are still open at this time are closed.
    Until(Instant),
}

/// Resolves when serving ends, or when the sender was dropped.
async fn stops(stopping: &mut watch::Receiver<Phase>) {
    let _ = stopping.wait_for(|phase| *phase != Phase::Serving).await;
}

/// The threads that serve connections. Dropping it closes all connections.
pub(crate) struct Serving {
    stop: watch::Sender<Phase>,
    threads: Vec<JoinHandle<()>>,
}

impl Serving {
    /// Stops accepting connections and sends a GOAWAY to all clients. Running calls continue.
    pub(crate) fn drain(&self) {
        self.stop.send_replace(Phase::Draining);
    }

    /// Waits until all connections are closed. After `grace`, closes those that are left.
    pub(crate) fn finish(&mut self, grace: Duration) {
        self.stop.send_replace(Phase::Until(Instant::now() + grace));
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread for connections panicked");
            }
        }
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        self.finish(Duration::ZERO);
    }
}

/// An accepted connection for a worker.
struct Dealt {
    connection: Connection,
    scope: Scope,
    tls: Option<Arc<Tls>>,
    counted: Counted,
}

/// Raises the limit of open files as far as the system allows, as Go does for etcd. Returns how many connections are possible. Fails if
/// there are too few.
fn connections_max(config: &Config) -> anyhow::Result<i64> {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, ..limit };
    // If this fails, the server can still run, with fewer connections.
    let limit = if setrlimit(Resource::Nofile, raised).is_ok() { raised } else { limit };
    let descriptors = limit.current.unwrap_or(u64::MAX);
    let needed = descriptors_needed(config);
    anyhow::ensure!(
        descriptors >= needed + CONNECTIONS_MIN,
        "this process may open only {descriptors} files, but needs at least {}; raise the limit with `ulimit -n \
         65536`, or under systemd with `LimitNOFILE=65536`",
        needed + CONNECTIONS_MIN
    );
    Ok((descriptors - needed).try_into().unwrap_or(i64::MAX))
}

/// Descriptors that the server needs without any clients.
fn descriptors_needed(config: &Config) -> u64 {
    let runtimes = config.runtimes.max(1) as u64 + RUNTIMES_BESIDE;
    let listeners = config.listen_client_urls.len() + config.listen_metrics_urls.len();
    // A host name may have two addresses, and a busy log uses twice its spare segments.
    let twice = 2 * (listeners + config.wal_spare_segments) as u64;
    let members = if config.listen_peer_urls.is_empty() { 0 } else { DESCRIPTORS_FOR_MEMBERS };
    DESCRIPTORS_RESERVED
        + runtimes * DESCRIPTORS_PER_RUNTIME
        + twice
        + members
        + DESCRIPTORS_FOR_METRICS as u64
}

/// A connection whose handshake is done.
struct Secured {
    stream: TlsStream<tokio::net::TcpStream>,
    client: Option<SocketAddr>,
    scope: Scope,
    held: Held,
}

/// What a connection holds until its end.
type Held = (Counted, mpsc::Sender<()>);

/// Accepts connections on all listeners and distributes them.
struct Acceptor {
    workers: Vec<mpsc::UnboundedSender<Dealt>>,
    metrics: Arc<Metrics>,
    connections_max: i64,
    handshakes: Arc<Strangers>,
    stopping: watch::Receiver<Phase>,
}

impl Acceptor {
    fn run(self, runtime: &tokio::runtime::Runtime, listeners: Vec<Listening>) {
        let turn = AtomicUsize::new(0);
        let all = listeners.into_iter().map(|listening| self.accept(listening, &turn));
        runtime.block_on(async {
            let mut stopping = self.stopping.clone();
            tokio::select! {
                () = join_all(all) => {}
                () = stops(&mut stopping) => {}
            }
        });
    }

    async fn accept(&self, listening: Listening, turn: &AtomicUsize) {
        let Listening { listener, scope, tls } = listening;
        let listener = match listener.register() {
            Ok(listener) => listener,
            Err(error) => return tracing::error!(%error, "cannot listen on a socket"),
        };
        let connections_max = match scope {
            Scope::Everything => self.connections_max,
            Scope::Metrics => self.connections_max.saturating_add(DESCRIPTORS_FOR_METRICS),
        };
        let mut pause = ACCEPT_PAUSE_MIN;
        loop {
            let accepted = if self.metrics.connections.get() < connections_max {
                listener.accept().await
            } else {
                // A client that means its handshake needs only milliseconds.
                self.handshakes.close_oldest(|all| all / 2);
                Err(io::Error::other("too many connections for the limit of open files"))
            };
            match accepted {
                Ok(connection) => {
                    pause = ACCEPT_PAUSE_MIN;
                    self.metrics.connections_accepted.inc();
                    let counted = Counted::new(&self.metrics);
                    let worker = turn.fetch_add(1, Ordering::Relaxed) % self.workers.len();
                    // If the worker has ended, the server is stopping.
                    let _ = self.workers[worker].send(Dealt { connection, scope, tls: tls.clone(), counted });
                }
                // The client has disconnected before the connection was accepted.
                Err(error) if matches!(error.kind(), io::ErrorKind::ConnectionAborted) => {}
                Err(error) => {
                    self.metrics.accept_errors.inc();
                    let pause_ms = pause.as_millis() as u64;
                    tracing::warn!(%error, pause_ms, "cannot accept a connection; retrying");
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(ACCEPT_PAUSE_MAX);
                }
            }
        }
    }
}

/// Waits for all futures. It polls all of them each time, which is fine because there are few.
async fn join_all(futures: impl Iterator<Item = impl Future<Output = ()>>) {
    let mut futures: Vec<_> = futures.map(Box::pin).collect();
    std::future::poll_fn(|cx| {
        futures.retain_mut(|future| future.as_mut().poll(cx).is_pending());
        if futures.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// Serves its connections on one thread.
struct Worker {
    http: Builder<TokioExecutor>,
    everything: Front,
    metrics_only: Front,
    metrics: Arc<Metrics>,
    waits: Waits,
    handshakes: Arc<Strangers>,
    stopping: watch::Receiver<Phase>,
}

impl Worker {
    fn run(mut self, runtime: tokio::runtime::Runtime, mut queue: mpsc::UnboundedReceiver<Dealt>) {
        // Each connection holds a clone of the sender. So the channel closes when all connections are closed.
        let (open, mut all_closed) = mpsc::channel::<()>(1);
        // Bounded by the number of connections, like the other queue.
        let (secured, mut handshakes) = mpsc::unbounded_channel();
        runtime.block_on(async {
            Home::settle();
            loop {
                tokio::select! {
                    Some(dealt) = queue.recv() => self.serve(dealt, &secured, open.clone()),
                    Some(Secured { stream, client, scope, held }) = handshakes.recv() => {
                        let name = Tls::name_of(&stream);
                        self.spawn(stream, client, name, scope, held);
                    }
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

    fn serve(&self, dealt: Dealt, secured: &mpsc::UnboundedSender<Secured>, open: mpsc::Sender<()>) {
        let Dealt { connection, scope, tls, counted } = dealt;
        let held = (counted, open);
        let served = match connection {
            Connection::Tcp(stream) => prepare(&stream).and_then(|()| {
                let stream = tokio::net::TcpStream::from_std(stream)?;
                let client = stream.peer_addr().ok();
                match tls {
                    Some(tls) => self.secure(tls, stream, client, scope, held, secured.clone()),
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
        tls: Arc<Tls>,
        stream: tokio::net::TcpStream,
        client: Option<SocketAddr>,
        scope: Scope,
        held: Held,
        secured: mpsc::UnboundedSender<Secured>,
    ) {
        let (metrics, wait) = (self.metrics.clone(), self.waits.opening);
        let mut stopping = self.stopping.clone();
        let must_end = self.handshakes.add();
        tokio::spawn(async move {
            let accepted = tokio::select! {
                accepted = tokio::time::timeout(wait, tls.accept(stream)) => accepted,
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
        name: Option<CertifiedName>,
        scope: Scope,
        held: Held,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let front = match scope {
            Scope::Everything => &self.everything,
            Scope::Metrics => &self.metrics_only,
        };
        let (stream, guard) = Guarded::new(stream, self.waits);
        let front = front.on(guard.reading(), client, name);
        let metrics = self.metrics.clone();
        let serving = self.http.serve_connection(TokioIo::new(stream), front).into_owned();
        let mut stopping = self.stopping.clone();
        tokio::spawn(async move {
            let _held = held;
            let mut serving = pin!(serving);
            let ended = tokio::select! {
                // The connection is polled first, so that the guard sees what it has just read.
                biased;
                ended = serving.as_mut() => ended,
                why = guard => {
                    tracing::debug!(?why, "a connection is cut");
                    match why {
                        Misbehaviour::Silent => metrics.connections_silent.inc(),
                        Misbehaviour::Unread => metrics.connections_unread.inc(),
                        Misbehaviour::Flooding => {
                            metrics.connections_flooding.inc();
                            serving.as_mut().graceful_shutdown();
                            let _ = tokio::time::timeout(FLOOD_GRACE, serving).await;
                        }
                    }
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
        });
    }
}

fn prepare(stream: &std::net::TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(TCP_KEEPALIVE).with_interval(TCP_KEEPALIVE / 3);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

/// Counts one open connection in the metrics.
struct Counted(Arc<Metrics>);

impl Counted {
    fn new(metrics: &Arc<Metrics>) -> Counted {
        metrics.connections.inc();
        Counted(metrics.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.connections.dec();
    }
}

#[cfg(test)]
mod tests;
