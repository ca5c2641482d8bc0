//! The sockets for HTTP. Each connection has its own task, so a slow client delays nobody else.

mod long_notes;
pub(crate) mod ports;
mod write_timeout;

use std::{
    convert::Infallible,
    fs,
    future::poll_fn,
    io,
    os::unix::fs::{FileTypeExt, PermissionsExt},
    path::{Path, PathBuf},
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncWriteExt, copy, sink},
    net::{TcpListener, UnixListener, UnixStream},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

use self::{long_notes::LongNotes, write_timeout::WriteTimeout};
use super::{
    context::Context,
    http::access::ListenerPolicy,
    routes,
    settings::{Listen, Settings, StartError, is_loopback},
};
use crate::{
    context::certificate::Certificate,
    listen::ports::{ACCEPT_PAUSE, HANDSHAKE_TIME_MAX, Stream, at_free_port, bind_tcp},
};

const HEADER_BYTES_MAX: usize = 64 * 1024;

/// A connection is closed if no complete header arrives for this long. Go's clients and nginx close idle connections earlier.
const IDLE_MAX: Duration = Duration::from_secs(120);

/// How long a closed connection is still read. Unread data would reset it, and the client would lose the response.
const LINGER_MAX: Duration = Duration::from_secs(5);

/// This many connections above the limit are told so, each within this time. Further ones are closed at once.
const REFUSALS_MAX: usize = 64;
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) struct Listener {
    pub(super) url: String,
    pub(super) policy: ListenerPolicy,
    socket: Socket,
    tls: Option<TlsAcceptor>,
}

enum Socket {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

pub(super) async fn bind(
    settings: &Settings,
    certificate: Option<&Arc<Certificate>>,
) -> Result<Vec<Listener>, StartError> {
    let mut listeners = Vec::new();
    for listen in &settings.listen {
        let tls = certificate
            .filter(|_| settings.uses_tls(listen))
            .map(|certificate| certificate.acceptor(&["http/1.1", "http/1.0"]));
        let (socket, url, is_local) = match listen {
            Listen::Tcp { address, .. } => {
                let (socket, bound) = at_free_port(*address, settings, "--listen", bind_tcp)?;
                let scheme = if tls.is_some() { "https" } else { "http" };
                (Socket::Tcp(socket), format!("{scheme}://{bound}"), is_loopback(bound.ip()))
            }
            Listen::Unix(path) => {
                let url = format!("unix:{}", path.display());
                let socket = bind_unix(path, 0o660)
                    .await
                    .map_err(|error| StartError::system(format!("listen on {url}"), error))?;
                (Socket::Unix(socket, path.clone()), url, true)
            }
        };
        let checks_host = tls.is_none() && matches!(socket, Socket::Tcp(_));
        let policy = ListenerPolicy { checks_host, ..ListenerPolicy::new(settings, is_local) };
        listeners.push(Listener { url, policy, socket, tls });
    }
    Ok(listeners)
}

pub(crate) async fn bind_unix(path: &Path, mode: u32) -> io::Result<UnixListener> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    // A process that was killed leaves its socket behind.
    if is_socket
        && UnixStream::connect(path)
            .await
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    Ok(listener)
}

impl Socket {
    async fn accept(&self) -> io::Result<Box<dyn Stream>> {
        Ok(match self {
            Socket::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                // It fails only if the client has gone, which the first read shows.
                let _ = stream.set_nodelay(true);
                Box::new(WriteTimeout::new(stream))
            }
            Socket::Unix(listener, _) => Box::new(WriteTimeout::new(listener.accept().await?.0)),
        })
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Socket::Unix(_, path) = self {
            let _ = fs::remove_file(path);
        }
    }
}

impl Listener {
    /// Once the agent stops, it returns when the running requests have been answered.
    pub(super) async fn serve(self, agent: Arc<Context>) {
        let mut connections = JoinSet::new();
        let mut refusals = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                accepted = self.socket.accept() => accepted,
                Some(_) = connections.join_next() => continue,
                Some(_) = refusals.join_next() => continue,
                () = agent.until_stopping() => break,
            };
            let Ok(stream) =
                accepted.inspect_err(|error| tracing::warn!(%error, "cannot accept a connection"))
            else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let permit = Arc::clone(&agent.connections).try_acquire_owned();
            let served =
                serve_connection(stream, self.tls.clone(), Arc::clone(&agent), self.policy, permit.is_ok());
            if let Ok(permit) = permit {
                connections.spawn(async move { drop((served.await, permit)) });
                continue;
            }
            agent.metrics.refused_connections.inc();
            if refusals.len() < REFUSALS_MAX {
                refusals.spawn(timeout(REFUSAL_TIME_MAX, served));
            }
        }
        drop(self);
        while connections.join_next().await.is_some() {}
    }
}

/// Returns `None` if the connection broke. That concerns only the client.
async fn serve_connection(
    mut stream: Box<dyn Stream>,
    tls: Option<TlsAcceptor>,
    agent: Arc<Context>,
    policy: ListenerPolicy,
    is_admitted: bool,
) -> Option<()> {
    if let Some(tls) = tls {
        stream = Box::new(timeout(HANDSHAKE_TIME_MAX, Box::pin(tls.accept(stream))).await.ok()?.ok()?);
    }
    let stream = LongNotes::new(stream);
    let expects_request = Arc::clone(&stream.expects_request);
    let service = service_fn(|request| {
        let agent = Arc::clone(&agent);
        let expects_request = Arc::clone(&expects_request);
        Box::pin(async move {
            let response = match is_admitted {
                true => routes::respond(agent, policy, request).await,
                false => routes::refuse_connection(&agent, &request),
            };
            expects_request.store(true, Ordering::Relaxed);
            Ok::<_, Infallible>(response)
        })
    });
    let mut options = http1::Builder::new();
    options.timer(TokioTimer::new()).header_read_timeout(IDLE_MAX);
    options.max_buf_size(HEADER_BYTES_MAX).max_header_size(HEADER_BYTES_MAX);
    // Some of Consul's clients look headers up by their exact names.
    options.title_case_headers(true).keep_alive(is_admitted);
    let mut connection = options.serve_connection(TokioIo::new(stream), service);
    let served = tokio::select! {
        biased;
        served = poll_fn(|cx| connection.poll_without_shutdown(cx)) => Some(served),
        () = agent.until_stopping() => None,
    };
    let Some(served) = served else {
        Pin::new(&mut connection).graceful_shutdown();
        return connection.await.ok();
    };
    served.ok()?;
    let mut stream = connection.into_parts().io.into_inner().stream;
    stream.shutdown().await.ok()?;
    let mut sink = sink();
    tokio::select! {
        read = timeout(LINGER_MAX, copy(&mut stream, &mut sink)) => read.ok()?.ok().map(drop),
        () = agent.until_stopping() => Some(()),
    }
}
