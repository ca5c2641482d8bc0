//! A snapshot that another member is sending, and the thread that writes it. It outlives its connection for a while, so that the
//! sender can resume it on another one.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tenure_replica::input::Snapshot;
use tenure_state::ids::MemberId;
use tenure_storage::Receiving;
use tokio::sync::{Mutex, mpsc, oneshot, watch};

/// Maximum number of pieces that wait for the network or for the disk.
pub(super) const PIECES_MAX: usize = 4;

/// A snapshot that another member is sending.
pub(super) struct IncomingSnapshot {
    pub(super) from: MemberId,
    /// The start of its sender, and the number of the snapshot since then.
    pub(super) number: (u64, u64),
    pub(super) began: Instant,
    /// The newest connection that transfers it. All others end.
    pub(super) newest: watch::Sender<u64>,
    /// Locked by the connection that currently receives data.
    pub(super) written: Mutex<Written>,
}

/// The result of the thread that writes: the snapshot, its size in bytes, and how long it took to make it durable.
pub(super) type Taken = Result<(Snapshot, u64, Duration), String>;

/// The part that was received so far, and the thread that writes it.
pub(super) struct Written {
    /// To the thread that writes. It ends when this is dropped.
    pub(super) pieces: Option<mpsc::Sender<Bytes>>,
    /// `None` once its result was taken.
    thread: Option<oneshot::Receiver<Taken>>,
    /// Bytes that the thread has received.
    pub(super) bytes: u64,
}

impl Written {
    /// Waits until the thread has written all of its data.
    pub(super) async fn end(&mut self) -> Taken {
        self.pieces = None;
        let Some(thread) = &mut self.thread else { return Err("it is over".to_owned()) };
        let said = thread.await;
        self.thread = None;
        said.map_err(|_| "the thread that writes it down panicked".to_owned())?
    }
}

/// Starts a thread that writes pieces until an empty one.
pub(super) fn spawn_writer(receiving: Receiving) -> io::Result<Written> {
    let (pieces, waiting) = mpsc::channel(PIECES_MAX);
    let (say, thread) = oneshot::channel();
    // Detached: it ends with the last connection.
    std::thread::Builder::new().name("snapshot".into()).spawn(move || {
        // The thread frees the place for the next snapshot before it sends the result.
        let taken = write(receiving, waiting);
        let _ = say.send(taken);
    })?;
    Ok(Written { pieces: Some(pieces), thread: Some(thread), bytes: 0 })
}

fn write(mut receiving: Receiving, mut waiting: mpsc::Receiver<Bytes>) -> Taken {
    loop {
        let piece = waiting.blocking_recv().ok_or("it broke off")?;
        if piece.is_empty() {
            let bytes = receiving.bytes();
            let whole = Instant::now();
            let snapshot = receiving.finish().map_err(|error| error.to_string())?;
            return Ok((snapshot, bytes, whole.elapsed()));
        }
        receiving.take(&piece).map_err(|error| error.to_string())?;
    }
}
