//! Sends snapshots to other members. Each has its own connection, so heartbeats do not wait for it.
//!
//! One thread reads the rows of the checkpoint and splits them into pieces. Each piece is a frame. At the other end, another thread checks
//! and writes them. Both threads wait for a slow network, and the network waits for them. If a connection breaks, the transfer continues on
//! a new one. For this, the last pieces are kept, as many as can be in transit. If no new connection opens in time, the transfer starts
//! again when Raft requests it.

use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use tenure_proto::peer as pb;
use tenure_replica::Input;
use tenure_replica::disk::snapshot::Writer;
use tenure_state::ids::MemberId;
use tenure_storage::{SnapshotError, StopSignal, Storage, StoreError};
use tokio::io::AsyncWrite;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::time::{sleep, timeout};

use super::connect::{self, DialError};
use super::incoming_snapshot::PIECES_MAX;
use super::link::Link;
use super::roster::Roster;
use super::{frame, socket};
use crate::driver::to_loop::ToLoop;

mod receive;

pub(super) use receive::receive;

const PIECE_BYTES: usize = 256 << 10;
/// Much longer than an election timeout, because a disk that is busy with a snapshot is no reason to start again.
pub(crate) const SNAPSHOT_STALL_MAX: Duration = Duration::from_secs(30);
/// The last pieces that were sent are kept, because the other end may not have received them. This is as much as the buffers of two kernels
/// and the queue at the other end can hold.
const KEPT_BYTES_MAX: usize = 16 << 20;
/// Maximum amount of unsent data in the kernel's buffer. With much more, a slow link would seem stalled, though the other end receives
/// piece after piece.
const UNSENT_BYTES_MAX: u32 = 256 << 10;
/// Maximum wait for the confirmation. The other end first makes the snapshot durable. There is little left to write by then, but disks can
/// be slow for a while.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(120);
/// Leaves bandwidth for other messages.
const BYTES_PER_SECOND_MAX: f64 = (64 << 20) as f64;
/// Pause after a failure. Raft requests the snapshot again at once, but the cause seldom disappears that soon. If a transfer fails late,
/// for example because the other disk is full, the pause is longer, so that such transfers do not take up all the time.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How often the reading thread checks whether a piece was taken.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Starts to read the data of a snapshot.
pub(crate) type Source = Box<dyn FnOnce(mpsc::Sender<Part>) + Send>;

pub(crate) enum Part {
    Piece(Bytes),
    End,
    Broken(String),
}

/// Reads the checkpoint as it is when the transfer starts.
pub(crate) fn source(storage: &Arc<Storage>) -> Source {
    let storage = Arc::clone(storage);
    Box::new(move |parts| {
        let rows = Arc::new(Mutex::new(Pieces::new(parts, storage.wanted())));
        let end = Arc::clone(&rows);
        storage.snapshot(move |key, value| lock(&rows).row(key, value), move |read| lock(&end).end(read));
    })
}

/// Locks the pieces. Only the two closures of this snapshot do so, one at a time, so a panic elsewhere cannot poison the lock.
fn lock(pieces: &Mutex<Pieces>) -> MutexGuard<'_, Pieces> {
    pieces.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Encodes rows and sends them in pieces.
struct Pieces {
    /// `None` after the end was written.
    writer: Option<Writer>,
    buffer: BytesMut,
    out: Vec<u8>,
    parts: mpsc::Sender<Part>,
    wanted: StopSignal,
}

impl Pieces {
    fn new(parts: mpsc::Sender<Part>, wanted: StopSignal) -> Pieces {
        let mut out = Vec::new();
        let writer = Some(Writer::begin(&mut out));
        Pieces { writer, buffer: BytesMut::new(), out, parts, wanted }
    }

    fn row(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.writer.as_mut().expect("no row comes after the end").row(key, value, &mut self.out);
        self.send_full()
    }

    fn send_full(&mut self) -> io::Result<()> {
        if self.buffer.len() + self.out.len() < PIECE_BYTES {
            return Ok(());
        }
        self.buffer.extend_from_slice(&self.out);
        self.out.clear();
        self.out.shrink_to(PIECE_BYTES);
        while self.buffer.len() >= PIECE_BYTES {
            let piece = self.buffer.split_to(PIECE_BYTES).freeze();
            self.send(Part::Piece(piece))?;
        }
        Ok(())
    }

    fn end(&mut self, read: Result<(), SnapshotError>) {
        let ended = read.and_then(|()| {
            self.writer.take().expect("a snapshot ends once").end(&mut self.out);
            self.buffer.extend_from_slice(&std::mem::take(&mut self.out));
            self.send_full()?;
            let rest = self.buffer.split().freeze();
            if !rest.is_empty() {
                self.send(Part::Piece(rest))?;
            }
            Ok(self.send(Part::End)?)
        });
        if let Err(error) = ended {
            // If the receiver is gone, the error is not needed.
            let _ = self.send(Part::Broken(error.to_string()));
        }
    }

    /// Waits for the network. If the transfer is given up, the receiver of `parts` is dropped, which ends the wait.
    fn send(&mut self, mut part: Part) -> io::Result<()> {
        loop {
            part = match self.parts.try_send(part) {
                Ok(()) => return Ok(()),
                Err(TrySendError::Closed(_)) => return Err(io::ErrorKind::BrokenPipe.into()),
                Err(TrySendError::Full(part)) => part,
            };
            if self.wanted.must_stop() {
                return Err(io::Error::other(StoreError::Replaced));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Sends a snapshot to a member and reports the result to the loop. If one is already being sent to it, its result answers both requests.
pub(super) fn begin(roster: &Rc<Roster>, to: MemberId, source: Source) {
    if !roster.snapshots.borrow_mut().insert(to) {
        return;
    }
    let roster = Rc::clone(roster);
    tokio::task::spawn_local(async move {
        tracing::info!(member = %to, "sending a snapshot, because the log of a member is too far behind");
        let started = Instant::now();
        roster.metrics.peers.sends_snapshot(to);
        let sent = send(&roster, to, source).await;
        roster.metrics.peers.snapshot_sent(to, started.elapsed(), sent.is_ok());
        match &sent {
            Ok(bytes) => {
                tracing::info!(member = %to, bytes, took = ?started.elapsed(), "the member received the snapshot");
            }
            Err(error) => {
                tracing::warn!(member = %to, "sending the snapshot failed: {error}");
                sleep(started.elapsed().clamp(PAUSE, PAUSE_MAX)).await;
            }
        }
        roster.snapshots.borrow_mut().remove(&to);
        roster.tell(ToLoop::Tell(Input::SnapshotSent { to, ok: sent.is_ok() }));
    });
}

/// Why a connection ended before the other end had the whole snapshot.
enum Broken {
    /// The transfer can continue on another connection.
    Link(String),
    /// The other end refused the snapshot, or it cannot be read.
    Snapshot(String),
}

/// Returns the size of the snapshot in bytes.
async fn send(roster: &Roster, to: MemberId, source: Source) -> Result<u64, String> {
    let snapshot = roster.next_epoch();
    let hello = pb::Hello { snapshot, ..roster.me.hello(to, snapshot, pb::Purpose::Snapshot) };
    let mut opened = connect::reach(roster, to, &hello).await.map_err(|error| error.to_string())?;
    let (parts, waiting) = mpsc::channel(PIECES_MAX);
    source(parts);
    let mut sending = Sending::new(waiting);
    // Gives up if there is no progress for this long, even on new connections.
    let progress_timeout = 2 * roster.me.snapshot_stall_max;
    let mut farthest = 0;
    let mut until = Instant::now() + progress_timeout;
    loop {
        let (stream, arrived, answer) = opened;
        sending.go_to(answer.have_bytes)?;
        let why = match send_on(roster, stream, arrived, &mut sending).await {
            Ok(()) => return Ok(sending.read),
            Err(Broken::Snapshot(why)) => return Err(why),
            Err(Broken::Link(why)) => why,
        };
        if sending.at() > farthest {
            farthest = sending.at();
            until = Instant::now() + progress_timeout;
        } else if Instant::now() >= until {
            return Err(why);
        }
        tracing::warn!(member = %to, bytes = sending.at(), "lost the connection while sending a snapshot: {why}");
        opened = loop {
            sleep(PAUSE).await;
            match connect::reach(roster, to, &hello).await {
                Ok(again) => break again,
                Err(DialError::Io { .. } | DialError::Silent { .. }) if Instant::now() < until => {}
                Err(error) => return Err(error.to_string()),
            }
        };
        tracing::info!(member = %to, from_byte = opened.2.have_bytes, "resumed sending the snapshot");
    }
}

/// The state of a transfer. It outlives connections.
struct Sending {
    waiting: mpsc::Receiver<Part>,
    /// The bytes that were read from `waiting`, and whether they were all.
    read: u64,
    is_whole: bool,
    /// The last pieces that were read, and their size.
    kept: VecDeque<Bytes>,
    kept_bytes: usize,
    /// The index in `kept` of the next piece to send.
    next: usize,
}

impl Sending {
    fn new(waiting: mpsc::Receiver<Part>) -> Sending {
        Sending { waiting, read: 0, is_whole: false, kept: VecDeque::new(), kept_bytes: 0, next: 0 }
    }

    /// The position of the next byte to send.
    fn at(&self) -> u64 {
        self.read - self.kept.iter().skip(self.next).map(|piece| piece.len() as u64).sum::<u64>()
    }

    /// Continues after the first `bytes` bytes.
    fn go_to(&mut self, bytes: u64) -> Result<(), String> {
        for next in 0..=self.kept.len() {
            self.next = next;
            if self.at() == bytes {
                return Ok(());
            }
        }
        Err(format!("it has {bytes} bytes, but the following part is no longer available"))
    }

    /// The next piece; `None` at the end.
    async fn piece(&mut self) -> Result<Option<Bytes>, Broken> {
        if self.next == self.kept.len() && !self.is_whole {
            match self.waiting.recv().await {
                Some(Part::Piece(piece)) => self.keep(piece),
                Some(Part::End) => self.is_whole = true,
                Some(Part::Broken(why)) => return Err(Broken::Snapshot(why)),
                None => return Err(Broken::Snapshot("it cannot be read".to_owned())),
            }
        }
        let piece = self.kept.get(self.next).cloned();
        self.next += usize::from(piece.is_some());
        Ok(piece)
    }

    fn keep(&mut self, piece: Bytes) {
        self.read += piece.len() as u64;
        self.kept_bytes += piece.len();
        self.kept.push_back(piece);
        while self.kept_bytes > KEPT_BYTES_MAX && self.next > 0 {
            self.kept_bytes -= self.kept.pop_front().map_or(0, |piece| piece.len());
            self.next -= 1;
        }
    }
}

/// Sends the rest on this connection, and waits until the other end confirms that it has the whole snapshot.
async fn send_on(
    roster: &Roster,
    stream: Link,
    arrived: BytesMut,
    sending: &mut Sending,
) -> Result<(), Broken> {
    let stall_max = roster.me.snapshot_stall_max;
    let prepared = socket::prepare(stream.tcp(), stall_max)
        .and_then(|()| socket::limit_unsent(stream.tcp(), UNSENT_BYTES_MAX));
    prepared.map_err(|error| Broken::Link(error.to_string()))?;
    let (read, mut write) = tokio::io::split(stream);
    let answered = answer(read, arrived);
    tokio::pin!(answered);
    tokio::select! {
        written = write_out(&mut write, sending, stall_max) => written?,
        // The other end can refuse the snapshot before its end.
        refused = &mut answered => {
            refused?;
            return Err(Broken::Snapshot("the member accepted it before its end".to_owned()));
        }
    };
    let silent = |_| Broken::Snapshot("the member did not confirm it".to_owned());
    timeout(CONFIRMATION_TIMEOUT, answered).await.map_err(silent)?
}

async fn answer(mut stream: impl tokio::io::AsyncRead + Unpin, mut arrived: BytesMut) -> Result<(), Broken> {
    match socket::read_answer(&mut stream, &mut arrived).await {
        Ok(Some(pb::answer::Answer::Taken(_))) => Ok(()),
        Ok(Some(pb::answer::Answer::Refusal(refusal))) => {
            Err(Broken::Snapshot(format!("the member refused it: {}", refusal.why)))
        }
        Ok(Some(_)) => Err(Broken::Snapshot("it sent an unexpected answer".to_owned())),
        Ok(None) => Err(Broken::Link("the member closed the connection".to_owned())),
        Err(error) => Err(Broken::Link(error.to_string())),
    }
}

async fn write_out(
    stream: &mut (impl AsyncWrite + Unpin),
    sending: &mut Sending,
    stall_max: Duration,
) -> Result<(), Broken> {
    let mut bytes = 0;
    let mut out = Vec::new();
    let began = Instant::now();
    loop {
        let due = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND_MAX);
        sleep(due.saturating_sub(began.elapsed())).await;
        let piece = sending.piece().await?;
        bytes += piece.as_ref().map_or(0, Bytes::len);
        frame::put(&mut out, piece.as_deref().unwrap_or_default());
        let written = socket::write_all(stream, &out, stall_max).await;
        written.map_err(|error| Broken::Link(error.to_string()))?;
        out.clear();
        if piece.is_none() {
            return Ok(());
        }
    }
}
