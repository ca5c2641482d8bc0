//! The listening sockets and the threads that serve connections. Sockets are bound first, because this is where a start fails most often.
//! One thread accepts connections and assigns them to several single-threaded runtimes in turn. Each connection stays on its runtime.
//!
//! Since each runtime has only one thread, calls never move between cores. There is only one accepting thread, because the kernel
//! distributes a small number of connections unevenly.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::sync::{mpsc, watch};

use crate::config::{Config, ListenUrl};
use crate::http::Router;
use crate::peer::PeerListener;
use crate::telemetry::metrics::Metrics;
use crate::tls::Tls;
use crate::tls::pem::InvalidKeys;
use crate::tls::pending_handshakes::PendingHandshakes;

mod accept;
pub(crate) mod authority;
mod bind;
pub(crate) mod direct;
mod frame;
pub(crate) mod guard;
mod metered;
mod streams;
mod worker;

use accept::Acceptor;
use bind::Listener;
pub use bind::PortInUse;
use guard::Waits;
use worker::Worker;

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
/// Maximum time for the headers of an HTTP/1.1 request, including the time in which the connection is idle. A request fails if its
/// connection is closed as it is sent, so this is longer than the intervals at which clients renew leases or poll.
const HEADER_WAIT: Duration = Duration::from_secs(2 * 3600);

/// Descriptors reserved for everything except connections: standard streams, the lock, signals, and the log and the checkpoint with their
/// temporary files. If the log cannot open its next segment, the member exits.
const DESCRIPTORS_RESERVED: u64 = 40;
/// Each runtime uses these for polling, and one more for signals.
const DESCRIPTORS_PER_RUNTIME: u64 = 4;
/// Runtimes that serve no connections: those for accepting, for the start, and for background tasks.
const AUXILIARY_RUNTIMES: u64 = 3;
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
    security: Option<Security>,
}

#[derive(Clone)]
struct Security {
    tls: Arc<Tls>,
    /// The address is listed with both `http://` and `https://`.
    allows_plain: bool,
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
        let mut listen = |urls, flag, scope| bound.listen(urls, flag, config.reuse_port, scope);
        let client_urls = listen(&config.listen_client_urls, "--listen-client-urls", Scope::Everything)?;
        let http_urls =
            listen(&config.listen_client_http_urls, "--listen-client-http-urls", Scope::Everything)?;
        bound.metrics_urls = listen(&config.listen_metrics_urls, "--listen-metrics-urls", Scope::Metrics)?;
        bound.client_urls = [client_urls, http_urls].concat();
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

    /// Binds the sockets for URLs of clients. Returns the URLs with the ports that they have.
    fn listen(
        &mut self,
        urls: &[ListenUrl],
        flag: &'static str,
        reuse_port: bool,
        scope: Scope,
    ) -> anyhow::Result<Vec<ListenUrl>> {
        let mut bound = Vec::new();
        for url in urls {
            // As on etcd, one socket serves an address that is listed with both schemes.
            let has_twin = urls.iter().any(|other| differs_only_in_tls(url, other));
            if has_twin && !url.is_tls() {
                bound.push(url.clone());
                continue;
            }
            let (url, listeners) = bind::bind(url, flag, reuse_port)?;
            let tls = self.tls.clone().filter(|_| url.is_tls());
            let security = tls.map(|tls| Security { tls, allows_plain: has_twin });
            let listening = |listener| Listening { listener, scope, security: security.clone() };
            self.listeners.extend(listeners.into_iter().map(listening));
            bound.push(url);
        }
        Ok(bound)
    }

    /// Takes the sockets for other members, and their URLs. They are served separately from clients.
    pub(crate) fn take_peers(&mut self) -> (Vec<PeerListener>, Vec<ListenUrl>) {
        (std::mem::take(&mut self.peers), std::mem::take(&mut self.peer_urls))
    }

    /// For connections to other members.
    pub(crate) fn peer_tls(&self) -> Option<Arc<Tls>> {
        self.peer_tls.clone()
    }

    /// For clients and for members.
    pub(crate) fn all_tls(&self) -> Vec<Arc<Tls>> {
        self.tls.iter().chain(&self.peer_tls).cloned().collect()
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
        everything: Router,
        metrics_only: Router,
    ) -> anyhow::Result<Serving> {
        let (stop, stopping) = watch::channel(Phase::Serving);
        let mut threads = Vec::new();
        let mut workers = Vec::new();
        for number in 0..config.runtimes.max(1) {
            // Needs no limit, because the number of descriptors is limited.
            let (connections, queue) = mpsc::unbounded_channel();
            workers.push(connections);
            let worker = Worker {
                http: settings(config),
                everything: everything.for_thread(),
                metrics_only: metrics_only.clone(),
                metrics: metrics.clone(),
                waits: self.waits,
                stopping: stopping.clone(),
            };
            threads.push(spawn(format!("serve-{number}"), move |runtime| worker.run(runtime, queue))?);
        }
        let listeners = self.listeners;
        let acceptor = Acceptor {
            workers,
            metrics,
            connections_max: self.connections_max,
            handshakes: PendingHandshakes::default(),
            stopping,
        };
        threads.push(spawn("accept".to_owned(), move |runtime| acceptor.run(&runtime, listeners))?);
        Ok(Serving { stop, threads })
    }
}

/// Whether the URLs have the same address, but only one of them has TLS. Each port 0 stands for another port.
fn differs_only_in_tls(url: &ListenUrl, other: &ListenUrl) -> bool {
    let ListenUrl::Tcp { host, port, is_tls } = url.clone() else { return false };
    port != 0 && *other == ListenUrl::Tcp { host, port, is_tls: !is_tls }
}

fn spawn(
    name: String,
    run: impl FnOnce(tokio::runtime::Runtime) + Send + 'static,
) -> anyhow::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        // For long computations, such as sorting a large response.
        .max_blocking_threads(1)
        // Other threads wake the task that answers renewals. By default, a busy runtime takes only every 31st task from their queue.
        .global_queue_interval(2)
        .build()
        .with_context(|| format!("cannot create the runtime of {name}"))?;
    std::thread::Builder::new()
        .name(name.clone())
        .spawn(|| run(runtime))
        .with_context(|| format!("cannot start the thread {name}"))
}

pub(crate) fn settings(config: &Config) -> Builder<TokioExecutor> {
    let mut http = Builder::new(TokioExecutor::new());
    // Without `writev`, hyper would copy responses into its own buffer, where the limit on their memory does not count them.
    http.http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_WAIT)
        .max_buf_size(crate::http::HTTP1_BUFFER_BYTES)
        .writev(true);
    let keepalive = Some(config.keepalive_interval).filter(|interval| !interval.is_zero());
    http.http2()
        .timer(TokioTimer::new())
        // gRPC needs no date, and each new one would take room in the connection's table of headers. `Router` adds it to pages.
        .auto_date_header(false)
        // Without this setting, hyper allows only 200. etcd has no limit.
        .max_concurrent_streams(config.max_concurrent_streams)
        .keep_alive_interval(keepalive)
        .keep_alive_timeout(config.keepalive_timeout)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_header_list_size(HEADER_LIST_BYTES_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        // This would count for the whole life of a connection. The guard limits the rate of errors instead.
        .max_local_error_reset_streams(None);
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

/// Raises the limit of open files, and returns how many connections are possible. Fails if there are too few.
fn connections_max(config: &Config) -> anyhow::Result<i64> {
    let descriptors = crate::os::raise_descriptor_limit();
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
    let runtimes = config.runtimes.max(1) as u64 + AUXILIARY_RUNTIMES;
    let listeners = config.listen_client_urls.len()
        + config.listen_client_http_urls.len()
        + config.listen_metrics_urls.len();
    // A host name may have two addresses, and a busy log uses twice its spare segments.
    let twice = 2 * (listeners + config.wal_spare_segments) as u64;
    let members = if config.listen_peer_urls.is_empty() { 0 } else { DESCRIPTORS_FOR_MEMBERS };
    DESCRIPTORS_RESERVED
        + runtimes * DESCRIPTORS_PER_RUNTIME
        + twice
        + members
        + DESCRIPTORS_FOR_METRICS as u64
}

#[cfg(test)]
mod tests;
