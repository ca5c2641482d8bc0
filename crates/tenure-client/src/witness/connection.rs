//! The connection on which a process tells the agent about one lease. It carries one line, and at most one more byte that cancels the
//! request. So a cancellation always fits into the socket's buffer, even if the agent hangs.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{self, Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, Once, PoisonError},
    time::Duration,
};

use tokio::{net::UnixStream, sync::Semaphore, task::AbortHandle, time::sleep};

use crate::{os, panics::log};

/// Each takes a file descriptor, of which a process often has only 1,024.
const CONNECTIONS_MAX: usize = 256;
static CONNECTIONS: Semaphore = Semaphore::const_new(CONNECTIONS_MAX);

/// The agent may start later than this process, or restart.
const RECONNECT_PAUSE: Duration = Duration::from_secs(2);

type Socket = Arc<UnixStream>;

pub(super) struct Connection {
    request: Arc<Request>,
    task: AbortHandle,
}

struct Request {
    sockets: Vec<PathBuf>,
    line: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last one on which the line was sent.
    socket: Option<Socket>,
    is_cancelled: bool,
}

impl Connection {
    /// If an agent runs, the line is sent when this returns. `None` if the process has too many connections.
    pub(super) async fn open(sockets: Vec<PathBuf>, line: String) -> Option<Connection> {
        let Ok(permit) = CONNECTIONS.try_acquire() else {
            static LOGGED: Once = Once::new();
            if sockets.iter().any(|socket| socket.exists()) {
                LOGGED.call_once(|| log!(warn, "the agent watches {CONNECTIONS_MAX} leases of this process; further ones outlast a crash by their TTL"));
            }
            return None;
        };
        let request = Arc::new(Request { sockets, line, state: Mutex::default() });
        let mut socket = request.send().await;
        let repeated = Arc::clone(&request);
        let task = tokio::spawn(async move {
            let _permit = permit;
            loop {
                // The agent sends nothing, so this ends when it closes the connection.
                while let Some(open) = &socket
                    && open.readable().await.is_ok()
                    && open.try_read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
                {
                }
                sleep(RECONNECT_PAUSE).await;
                socket = repeated.send().await;
            }
        });
        Some(Connection { request, task: task.abort_handle() })
    }

    pub(super) fn cancel(&self) {
        self.task.abort();
        let mut state = self.request.state();
        state.is_cancelled = true;
        if let Some(socket) = state.socket.take() {
            // This fails only if the agent has closed the connection, and has forgotten the lease.
            let _ = socket.try_write(b"\n");
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Request {
    /// Uses the first socket that works.
    async fn send(&self) -> Option<Socket> {
        for path in self.sockets.iter().filter(|path| path.exists()) {
            match self.send_to(path).await {
                Ok(socket) => return socket,
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    static LOGGED: Once = Once::new();
                    LOGGED.call_once(|| log!(warn, ?path, %error, "cannot use the agent's socket, so leases outlast a crash by their TTL"));
                }
                Err(error) => log!(debug, ?path, %error, "cannot reach the agent"),
            }
        }
        None
    }

    async fn send_to(&self, path: &Path) -> io::Result<Option<Socket>> {
        let stream = UnixStream::connect(path).await?;
        if ![0, os::user_id()].contains(&stream.peer_cred()?.uid()) && can_anybody_replace(path)? {
            let text = "it belongs to another user, and all users can write to a directory above it";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        let mut state = self.state();
        if !state.is_cancelled {
            // The buffer is empty. If the line is too long even for that, the agent refuses it.
            stream.try_write(self.line.as_bytes())?;
            state.socket = Some(Arc::new(stream));
        }
        Ok(state.socket.clone())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A false agent could end the lease at any time.
fn can_anybody_replace(socket: &Path) -> io::Result<bool> {
    for directory in path::absolute(socket)?.ancestors().skip(1) {
        if fs::metadata(directory)?.permissions().mode() & 0o002 != 0 {
            return Ok(true);
        }
    }
    Ok(false)
}
