//! The agent as the *witness* of local processes: it ends their leases once the kernel says that they have exited. A process opens one
//! connection to a Unix socket for each lease, and sends the lease's release token. `clients/spec/README.md` has the protocol.
//!
//! Any local user may connect. The agent uses no login for them, so they can end only leases whose tokens they know.

use std::{
    collections::HashMap,
    fs::{self, DirBuilder},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::{fd::OwnedFd, unix::fs::DirBuilderExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rustix::io::Errno;
use tenure_agent::services::Reach;
use tenure_client::{LeaseId, RetryPause};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader, unix::AsyncFd},
    net::{TcpStream, UdpSocket, UnixListener, UnixStream, lookup_host},
    sync::Semaphore,
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{Settings, StartError, context::Context, listen::bind_unix, os};

/// Each lease takes two file descriptors. One user cannot take all of them.
const LEASES_MAX: usize = 8192;
const LEASES_PER_USER_MAX: usize = 2048;

const LINE_BYTES_MAX: u64 = 1024;

/// For the line after the connection was opened, and for the exit after it was closed.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// How long the workers of a server may take to close its port. By then, its TTL has usually run out.
const PORT_WAIT_MAX: Duration = Duration::from_secs(10);
const PORT_PAUSE: RetryPause = RetryPause::new(Duration::from_millis(10), Duration::from_secs(1));
const DATAGRAM_WAIT_MAX: Duration = Duration::from_millis(100);

const REPORT_TIME_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_millis(100), Duration::from_secs(2));

pub(crate) struct Witness {
    listener: UnixListener,
    pub(crate) path: PathBuf,
}

/// What a process has sent.
struct Request {
    lease: LeaseId,
    token: String,
    /// This `HOST:PORT` must refuse connections too.
    address: Option<String>,
}

/// Takes the first socket that is free. Without one, leases last for their TTL.
pub(crate) async fn bind(settings: &Settings) -> Result<Option<Witness>, StartError> {
    if settings.witness_sockets.is_empty() {
        return Ok(None);
    }
    let mut failures = Vec::new();
    if UnixStream::pair().and_then(|(own, _other)| os::peer_process(&own)).is_err() {
        failures.push("that needs Linux 6.5 or later".to_owned());
    } else {
        for path in &settings.witness_sockets {
            match listen(path).await {
                Ok(listener) => return Ok(Some(Witness { listener, path: path.clone() })),
                Err(error) if settings.requires_witness => {
                    return Err(StartError::system(
                        format_args!("listen on --socket {}", path.display()),
                        error,
                    ));
                }
                Err(error) => failures.push(format!("{}: {error}", path.display())),
            }
        }
    }
    tracing::info!(
        why = failures.join("; "),
        "the agent is no witness, so the leases of crashed processes last for their TTL"
    );
    Ok(None)
}

async fn listen(path: &Path) -> io::Result<UnixListener> {
    DirBuilder::new().recursive(true).mode(0o755).create(path.parent().unwrap_or(path))?;
    bind_unix(path, 0o666).await
}

impl Witness {
    pub(crate) async fn serve(self, agent: Arc<Context>) {
        let mut leases = JoinSet::new();
        let mut by_user = HashMap::new();
        let mut has_warned = false;
        loop {
            let accepted =
                self.listener.accept().await.and_then(|(stream, _)| Ok((stream.peer_cred()?.uid(), stream)));
            while leases.try_join_next().is_some() {}
            let Ok((user, stream)) = accepted else {
                // File descriptors can run out.
                sleep(Duration::from_millis(100)).await;
                continue;
            };
            let permits =
                by_user.entry(user).or_insert_with(|| Arc::new(Semaphore::new(LEASES_PER_USER_MAX)));
            if let Some(permit) =
                Arc::clone(permits).try_acquire_owned().ok().filter(|_| leases.len() < LEASES_MAX)
            {
                let agent = Arc::clone(&agent);
                leases.spawn(async move {
                    if let Err(error) = watch(&agent, stream).await {
                        tracing::debug!(%error, user, "a lease of a local process is left to its TTL");
                    }
                    drop(permit);
                });
            } else if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(
                    user,
                    "the agent watches at most {LEASES_PER_USER_MAX} leases of a user, and {LEASES_MAX} of all; further ones last for their TTL"
                );
            }
        }
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

async fn watch(agent: &Context, stream: UnixStream) -> io::Result<()> {
    // The kernel has noted this process when it connected. Unlike its ID, this holds across PID namespaces, and is never reused.
    let process = os::peer_process(&stream)?;
    let mut stream = BufReader::with_capacity(LINE_BYTES_MAX as usize, stream);
    let mut line = String::new();
    timeout(WAIT_MAX, (&mut stream).take(LINE_BYTES_MAX).read_line(&mut line)).await??;
    let request = Request::parse(&line).ok_or_else(|| io::Error::other("the request is malformed"))?;
    if !exits_without_cancelling(&process, &mut stream).await? {
        return Ok(());
    }
    if let Some(address) = &request.address {
        timeout(PORT_WAIT_MAX, until_refused(address, &Reach(agent.settings.check_networks.clone())))
            .await??;
    }
    timeout(REPORT_TIME_MAX, Box::pin(report(agent, &request))).await?
}

async fn exits_without_cancelling(
    process: &AsyncFd<OwnedFd>,
    stream: &mut BufReader<UnixStream>,
) -> io::Result<bool> {
    tokio::select! {
        biased;
        more = stream.fill_buf() => {
            // A closed connection is no proof. But the kernel closes it shortly before it reports the exit.
            Ok(more?.is_empty() && timeout(WAIT_MAX, process.readable()).await.is_ok_and(|exit| exit.is_ok()))
        }
        exit = process.readable() => {
            drop(exit?);
            // The runtime may not have noticed the cancellation yet.
            Ok(matches!(rustix::io::read(stream.get_ref(), &mut [0]), Ok(0) | Err(Errno::AGAIN)))
        }
    }
}

async fn until_refused(address: &str, reach: &Reach) -> io::Result<()> {
    let addresses = Vec::from_iter(lookup_host(address).await?);
    addresses.iter().try_for_each(|address| reach.check(address.ip())).map_err(io::Error::other)?;
    let mut pause = PORT_PAUSE;
    for address in addresses {
        // A registration does not say which protocol it uses.
        while !(is_refusal(TcpStream::connect(address).await) && is_refusal(send_datagram(address).await)) {
            pause.wait().await;
        }
    }
    Ok(())
}

fn is_refusal<T>(result: io::Result<T>) -> bool {
    result.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Sends an empty one, and waits for the answer.
async fn send_datagram(address: SocketAddr) -> io::Result<usize> {
    let any: IpAddr =
        if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(address).await?;
    socket.send(&[]).await?;
    timeout(DATAGRAM_WAIT_MAX, socket.recv(&mut [0])).await?
}

async fn report(agent: &Context, Request { lease, token, .. }: &Request) -> io::Result<()> {
    let mut pause = RETRY_PAUSE;
    loop {
        match agent.client.report_exit(*lease, token, &agent.local.node.name).await {
            Ok(true) => tracing::info!(%lease, "ended a lease, because its process exited"),
            Ok(false) => {}
            Err(error) if error.is_transient() => {
                pause.wait().await;
                continue;
            }
            Err(error) => return Err(io::Error::other(error)),
        }
        return Ok(());
    }
}

impl Request {
    fn parse(line: &str) -> Option<Request> {
        // Without the end of the line, the address may be missing.
        let mut words = line.strip_suffix('\n')?.splitn(3, ' ');
        Some(Request {
            lease: words.next()?.parse().ok()?,
            token: words.next()?.to_owned(),
            address: words.next().filter(|address| !address.is_empty()).map(str::to_owned),
        })
    }
}
