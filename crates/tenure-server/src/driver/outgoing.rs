//! The queue of messages to one member. It is bounded by bytes, and the loop never waits for it: messages that do not fit are
//! dropped, which Raft and all other senders expect.
//!
//! While the queue is empty, the loop writes short messages to the socket itself, which saves waking the thread for peers.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};

use prometheus::{IntCounter, IntGauge};
use tenure_replica::message::Message;
use tokio::io::AsyncWrite;
use tokio::sync::{Mutex, Notify, OwnedMutexGuard, mpsc};

/// Maximum size of all queues together. Each member has an equal share, so that one that does not read cannot use up the shares of others.
const BYTES_MAX: usize = 64 << 20;
/// Forwarded writes have their own space, because nobody sends them again. It has room for all writes that a member accepts.
const FORWARDED_BYTES_MAX: usize = 64 << 20;
/// The part of each share that is reserved for small messages. So heartbeats and votes can be sent when the rest is full of log entries.
const RESERVED_BYTES: usize = 1 << 20;
const SMALL_BYTES: usize = 4 << 10;
/// How much the loop writes to one socket in a turn. Encoding and encrypting more would make the turn long.
const DIRECT_BYTES_MAX: usize = 32 << 10;

/// The sending half of one connection. Messages that are added after the connection is lost are dropped.
pub(crate) struct Outgoing {
    queue: mpsc::UnboundedSender<Queued>,
    depth: Arc<Depth>,
    /// Weak, so that the socket closes with its task.
    wire: Weak<Mutex<Wire>>,
    /// Set from the first direct message of a turn until [`Outgoing::flush`].
    taken: Option<OwnedMutexGuard<Wire>>,
}

/// The socket of a connection. Its task and the loop take turns with it.
pub(crate) struct Wire {
    pub(crate) stream: Box<dyn AsyncWrite + Send + Unpin>,
    /// Encoded messages that the socket has not taken yet.
    pub(crate) unsent: Vec<u8>,
    /// Set if the task must continue a write of the loop, or report its error.
    pub(crate) unfinished: Option<io::Result<()>>,
    pub(crate) needs_task: Arc<Notify>,
    pub(crate) sent_bytes: IntCounter,
}

impl Wire {
    pub(crate) fn new(
        stream: impl AsyncWrite + Send + Unpin + 'static,
        sent_bytes: IntCounter,
    ) -> Arc<Mutex<Wire>> {
        let stream = Box::new(stream);
        Arc::new(Mutex::new(Wire {
            stream,
            unsent: Vec::new(),
            unfinished: None,
            needs_task: Arc::default(),
            sent_bytes,
        }))
    }

    /// Writes what the socket takes at once.
    fn try_write(&mut self) -> Poll<io::Result<()>> {
        let mut cx = Context::from_waker(Waker::noop());
        let bytes = ready!(Pin::new(&mut self.stream).poll_write(&mut cx, &self.unsent))?;
        self.unsent.drain(..bytes);
        self.sent_bytes.inc_by(bytes as u64);
        // TLS may keep the last part.
        if self.unsent.is_empty() { Pin::new(&mut self.stream).poll_flush(&mut cx) } else { Poll::Pending }
    }
}

#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) message: Message,
    pub(crate) permit: QueuePermit,
}

/// The queue space of a message. Dropping it releases the space.
#[derive(Debug)]
pub(crate) struct QueuePermit {
    bytes: usize,
    is_forwarded: bool,
    depth: Arc<Depth>,
}

#[derive(Debug)]
struct Depth {
    forwarded_bytes: AtomicUsize,
    other_bytes: AtomicUsize,
    shown: IntGauge,
}

impl Depth {
    fn bytes(&self, is_forwarded: bool) -> &AtomicUsize {
        if is_forwarded { &self.forwarded_bytes } else { &self.other_bytes }
    }

    fn is_empty(&self) -> bool {
        self.forwarded_bytes.load(Ordering::Relaxed) == 0 && self.other_bytes.load(Ordering::Relaxed) == 0
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Offered {
    Taken,
    Full,
    Gone,
}

/// Creates the queue for a new connection. [`Outgoing::offer`] limits it.
pub(crate) fn queue(shown: IntGauge, wire: Weak<Mutex<Wire>>) -> (Outgoing, mpsc::UnboundedReceiver<Queued>) {
    let (queue, waiting) = mpsc::unbounded_channel();
    let depth = Arc::new(Depth { forwarded_bytes: 0.into(), other_bytes: 0.into(), shown });
    (Outgoing { queue, depth, wire, taken: None }, waiting)
}

impl Outgoing {
    /// The buffer for a message that need not be queued. It is sent by [`Outgoing::flush`].
    pub(crate) fn direct(&mut self, message: &Message) -> Option<&mut Vec<u8>> {
        let buffered = self.taken.as_ref().map_or(0, |wire| wire.unsent.len());
        // Queued messages keep their space until they are written, so none is overtaken.
        if !self.depth.is_empty() || buffered + weight(message) > DIRECT_BYTES_MAX {
            return None;
        }
        if self.taken.is_none() {
            self.taken = self.wire.upgrade()?.try_lock_owned().ok().filter(|wire| wire.unfinished.is_none());
        }
        Some(&mut self.taken.as_mut()?.unsent)
    }

    /// Never waits. The task of the connection sends what the socket does not take.
    pub(crate) fn flush(&mut self) {
        let Some(mut wire) = self.taken.take() else { return };
        wire.unfinished = match wire.try_write() {
            Poll::Ready(Ok(())) => return,
            Poll::Ready(Err(error)) => Some(Err(error)),
            Poll::Pending => Some(Ok(())),
        };
        wire.needs_task.notify_one();
    }

    /// Never waits. The maximum size is divided among `members`, except that of forwarded writes.
    pub(crate) fn offer(&self, message: Message, members: usize) -> Offered {
        let bytes = weight(&message);
        let is_forwarded = matches!(message, Message::Forward { .. });
        let share = if is_forwarded { FORWARDED_BYTES_MAX } else { BYTES_MAX / members.max(1) };
        let queued = self.depth.bytes(is_forwarded);
        // Only the loop adds messages, so in the meantime the queue can only shrink.
        if !has_room(queued.load(Ordering::Relaxed), bytes, share) {
            return Offered::Full;
        }
        queued.fetch_add(bytes, Ordering::Relaxed);
        self.depth.shown.add(bytes.cast_signed() as i64);
        let permit = QueuePermit { bytes, is_forwarded, depth: Arc::clone(&self.depth) };
        match self.queue.send(Queued { message, permit }) {
            Ok(()) => Offered::Taken,
            Err(_) => Offered::Gone,
        }
    }
}

impl Drop for QueuePermit {
    fn drop(&mut self) {
        self.depth.bytes(self.is_forwarded).fetch_sub(self.bytes, Ordering::Relaxed);
        self.depth.shown.sub(self.bytes.cast_signed() as i64);
    }
}

/// An empty queue accepts any message, because a single one may be larger than a share.
fn has_room(queued: usize, bytes: usize, share: usize) -> bool {
    let max = if bytes <= SMALL_BYTES { share } else { share.saturating_sub(RESERVED_BYTES) };
    queued == 0 || queued + bytes <= max
}

/// Approximate size of a message in memory and on the wire.
fn weight(message: &Message) -> usize {
    const FIXED: usize = 128;
    const NUMBER: usize = 10;
    const ENTRY: usize = 64;
    FIXED
        + match message {
            Message::Raft(raft) => {
                raft.context.len() + raft.entries.iter().map(|entry| ENTRY + entry.data.len()).sum::<usize>()
            }
            Message::Forward { entries } => entries.iter().map(|entry| ENTRY + entry.len()).sum(),
            Message::NotProposed { numbers, .. } => NUMBER * numbers.len(),
            Message::Renew { ids, .. } => NUMBER * ids.len(),
            _ => 0,
        }
}

#[cfg(test)]
pub(crate) mod tests {
    use tenure_replica::message::{Raft, RaftKind};

    use super::*;

    fn gauge() -> IntGauge {
        IntGauge::new("g", "g").unwrap()
    }

    pub(crate) fn append(bytes: usize) -> Message {
        let mut raft = Raft { kind: RaftKind::Append.into(), ..Raft::default() };
        raft.entries.push(Default::default());
        raft.entries[0].data = vec![5; bytes].into();
        Message::Raft(raft)
    }

    const SMALL: Message = Message::Fingerprint { index: 1, form: 1, fingerprint: 2 };

    #[test]
    fn a_full_queue_still_takes_small_messages_and_then_none() {
        let gauge = gauge();
        let (outgoing, mut waiting) = queue(gauge.clone(), Weak::new());
        let mut taken = 0;
        while outgoing.offer(append(1 << 20), 2) == Offered::Taken {
            taken += 1;
            assert!(taken < 64, "nothing bounds it");
        }
        assert_eq!(taken, 30, "a share of 32 MiB, less what is kept for small ones");
        assert_eq!(outgoing.offer(SMALL, 2), Offered::Taken);
        while outgoing.offer(SMALL, 2) == Offered::Taken {}
        assert!(gauge.get() <= 32 << 20 && gauge.get() > 31 << 20);
        assert_eq!(outgoing.offer(SMALL, 2), Offered::Full);
        drop(waiting.try_recv().unwrap());
        assert_eq!(outgoing.offer(SMALL, 2), Offered::Taken);
    }

    #[test]
    fn forwarded_writes_have_their_own_limit_however_many_members_there_are() {
        let (outgoing, _waiting) = queue(gauge(), Weak::new());
        let write = || Message::Forward { entries: vec![vec![0; 1 << 20].into()] };
        let taken = (0..100).take_while(|_| outgoing.offer(write(), 6) == Offered::Taken).count();
        assert_eq!(taken, 62, "a member accepts 48 MiB of writes");
        for _ in 0..2 {
            assert_eq!(outgoing.offer(SMALL, 6), Offered::Taken);
        }
    }

    #[test]
    fn an_empty_queue_takes_what_is_larger_than_its_share() {
        let (outgoing, _waiting) = queue(gauge(), Weak::new());
        assert_eq!(outgoing.offer(append(40 << 20), 2), Offered::Taken);
        assert_eq!(outgoing.offer(append(5 << 10), 2), Offered::Full);
    }

    #[test]
    fn a_broken_connection_releases_its_queue_space() {
        let gauge = gauge();
        let (outgoing, waiting) = queue(gauge.clone(), Weak::new());
        outgoing.offer(append(1000), 1);
        assert!(gauge.get() > 1000);
        drop(waiting);
        assert_eq!(outgoing.offer(SMALL, 1), Offered::Gone);
        assert_eq!(gauge.get(), 0);
    }
}
