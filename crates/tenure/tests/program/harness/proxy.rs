//! A TCP proxy in front of a server. A test can slow it down, pause it or close its connections.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{Arc, Condvar, Mutex, MutexGuard, Weak, mpsc},
    thread,
    time::{Duration, Instant},
};

use super::endpoints::Endpoints;

/// Bytes per write. Connections take turns after each chunk.
const CHUNK_BYTES: usize = 8 << 10;
/// Chunks on their way in one direction: enough that delays overlap, and so few that senders notice a slow proxy.
const CHUNK_COUNT_MAX: usize = 16;

/// Forwards connections until it is dropped.
pub struct Proxy {
    scheme: String,
    address: String,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    resumed: Condvar,
}

#[derive(Default)]
struct State {
    bytes_per_second: Option<usize>,
    answer_delay: Duration,
    is_paused: bool,
    is_unreachable: bool,
    is_dropped: bool,
    /// When the chunks so far have passed a slow proxy.
    busy_until: Option<Instant>,
    passed_bytes: u64,
    answered_bytes: u64,
    /// Both sockets of each connection.
    sockets: Vec<Weak<TcpStream>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    ToServer,
    ToClient,
}

impl Proxy {
    pub fn to(url: &str) -> Proxy {
        let (scheme, target) = url.split_once("://").unwrap_or(("http", url));
        let (scheme, target) = (scheme.to_owned(), target.to_owned());
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound").to_string();
        let proxy = Proxy { scheme, address, shared: Arc::default() };
        let shared = Arc::clone(&proxy.shared);
        thread::spawn(move || shared.accept(&listener, &target));
        proxy
    }

    pub fn slow_down(&self, bytes_per_second: usize) {
        self.shared.state().bytes_per_second = Some(bytes_per_second);
    }

    /// Delays everything that the server sends from now on, but nothing that is sent to it.
    pub fn delay_answers(&self, delay: Duration) {
        self.shared.state().answer_delay = delay;
    }

    /// Pauses or resumes all traffic. Connections stay open.
    pub fn set_paused(&self, is_paused: bool) {
        self.shared.state().is_paused = is_paused;
        self.shared.resumed.notify_all();
    }

    /// While the server is unreachable, the proxy closes all connections, old and new.
    pub fn set_reachable(&self, is_reachable: bool) {
        self.shared.state().is_unreachable = !is_reachable;
        if !is_reachable {
            self.cut();
        }
    }

    /// Closes all connections. Clients can reconnect at once.
    pub fn cut(&self) {
        for socket in self.shared.state().sockets.drain(..).filter_map(|socket| socket.upgrade()) {
            // It may already be closed.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// Number of bytes that were sent to the server.
    pub fn passed_bytes(&self) -> u64 {
        self.shared.state().passed_bytes
    }

    /// Number of bytes that were sent to clients.
    pub fn answered_bytes(&self) -> u64 {
        self.shared.state().answered_bytes
    }
}

impl Endpoints for Proxy {
    fn endpoints(&self) -> String {
        format!("{}://{}", self.scheme, self.address)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.state().is_dropped = true;
        // Wakes the thread that accepts connections.
        let _ = TcpStream::connect(&self.address);
        self.cut();
        self.set_paused(false);
    }
}

impl Shared {
    fn accept(self: &Arc<Self>, listener: &TcpListener, target: &str) {
        for client in listener.incoming().map_while(Result::ok).map(Arc::new) {
            let mut state = self.state();
            if state.is_dropped {
                return;
            }
            if !state.is_unreachable
                && let Ok(server) = TcpStream::connect(target).map(Arc::new)
            {
                state.sockets.extend([&client, &server].map(Arc::downgrade));
                self.forward(Arc::clone(&client), Arc::clone(&server), Direction::ToServer);
                self.forward(server, client, Direction::ToClient);
            }
        }
    }

    fn forward(self: &Arc<Self>, from: Arc<TcpStream>, to: Arc<TcpStream>, direction: Direction) {
        let (sender, chunks) = mpsc::sync_channel(CHUNK_COUNT_MAX);
        thread::spawn(move || {
            let mut chunk = [0; CHUNK_BYTES];
            while let Ok(len @ 1..) = (&*from).read(&mut chunk)
                && sender.send((Instant::now(), chunk[..len].to_vec())).is_ok()
            {}
        });
        let shared = Arc::clone(self);
        thread::spawn(move || {
            let _ = to.set_nodelay(true);
            for (received, chunk) in chunks {
                if direction == Direction::ToClient {
                    let delay = shared.state().answer_delay;
                    thread::sleep(delay.saturating_sub(received.elapsed()));
                }
                shared.wait_for_turn(chunk.len());
                if (&*to).write_all(&chunk).is_err() {
                    break;
                }
                match direction {
                    Direction::ToServer => shared.state().passed_bytes += chunk.len() as u64,
                    Direction::ToClient => shared.state().answered_bytes += chunk.len() as u64,
                }
            }
            let _ = to.shutdown(Shutdown::Write);
        });
    }

    /// Waits while the proxy is paused, and then as long as it needs for this many bytes.
    fn wait_for_turn(&self, bytes: usize) {
        let mut state = self.resumed.wait_while(self.state(), |state| state.is_paused).expect("no panic");
        let Some(bytes_per_second) = state.bytes_per_second else { return };
        let now = Instant::now();
        let takes = Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64);
        let until = state.busy_until.unwrap_or(now).max(now) + takes;
        state.busy_until = Some(until);
        drop(state);
        thread::sleep(until - now);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic")
    }
}
