//! Sends a backup as a stream: the rows of the checkpoint, split into blobs, followed by their SHA-256.
//!
//! A separate thread reads the rows. It waits for the client, so at most 4 MiB are in memory. If the client does not read for too long, the
//! snapshot is cancelled, because the checkpoint cannot reuse the space of what is being read.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use tenure_proto::etcdserverpb as pb;
use tenure_replica::disk::snapshot::Writer;
use tenure_storage::{SnapshotError, StopSignal, Storage, StoreError};
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio_stream::Stream;
use tonic::{Code, Status};

use crate::calls::response_memory::Held;
use crate::config::identity::ETCD_CLUSTER_VERSION;
use crate::edge::{Context, errors};

const BLOB_BYTES: usize = 32 * 1024;
/// Maximum number of blobs that wait for the client. They must last until the reading thread looks again, or they limit the throughput.
const BLOBS_MAX: usize = 128;

/// The memory for these blobs.
pub(super) const MEMORY_BYTES: usize = BLOBS_MAX * BLOB_BYTES;
/// How often the reading thread checks whether the client has taken a blob. Waking it for each blob would cost more CPU time.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The checkpoint cannot reuse the space of what is being read. So a client must read about 1 MiB/s on average, and may fall behind by half
/// a minute.
const WAIT_BUDGET: WaitBudget = WaitBudget { polls: 6_000, polls_max: 6_000, polls_per_blob: 6 };

/// What the reading thread sends.
enum Part {
    Blob(Bytes),
    /// The last part. It shows that the snapshot is complete.
    Hash(Bytes),
    Broken(Status),
}

/// How many more times the reading thread may find that no blob was taken. Each blob that the client takes increases it.
#[derive(Clone, Copy)]
struct WaitBudget {
    polls: u32,
    polls_max: u32,
    polls_per_blob: u32,
}

impl WaitBudget {
    fn taken(&mut self) {
        self.polls = (self.polls + self.polls_per_blob).min(self.polls_max);
    }

    /// False if the client was too slow.
    fn spend_poll(&mut self) -> bool {
        self.polls = self.polls.saturating_sub(1);
        self.polls > 0
    }
}

/// Encodes rows and sends them as blobs.
struct Blobs {
    /// `None` after the end was written.
    writer: Option<Writer>,
    buffer: Vec<u8>,
    hash: Sha256,
    parts: mpsc::Sender<Part>,
    wait_budget: WaitBudget,
    wanted: StopSignal,
}

impl Blobs {
    fn new(parts: mpsc::Sender<Part>, wait_budget: WaitBudget, wanted: StopSignal) -> Blobs {
        let mut buffer = Vec::with_capacity(2 * BLOB_BYTES);
        let writer = Some(Writer::begin(&mut buffer));
        Blobs { writer, buffer, hash: Sha256::new(), parts, wait_budget, wanted }
    }

    fn row(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let writer = self.writer.as_mut().expect("no row comes after the end");
        writer.row(key, value, &mut self.buffer);
        self.send_full()
    }

    /// Sends full blobs and keeps the rest.
    fn send_full(&mut self) -> io::Result<()> {
        if self.buffer.len() < BLOB_BYTES {
            return Ok(());
        }
        let mut blobs = Bytes::from(std::mem::take(&mut self.buffer));
        while blobs.len() >= BLOB_BYTES {
            self.send_blob(blobs.split_to(BLOB_BYTES))?;
        }
        self.buffer.reserve(2 * BLOB_BYTES);
        self.buffer.extend_from_slice(&blobs);
        Ok(())
    }

    fn send_blob(&mut self, blob: Bytes) -> io::Result<()> {
        self.hash.update(&blob);
        self.send(Part::Blob(blob))
    }

    fn end(&mut self) -> io::Result<()> {
        let writer = self.writer.take().expect("a snapshot ends once");
        writer.end(&mut self.buffer);
        self.send_full()?;
        if !self.buffer.is_empty() {
            let rest = std::mem::take(&mut self.buffer);
            self.send_blob(rest.into())?;
        }
        let hash = self.hash.finalize_reset();
        self.send(Part::Hash(Bytes::copy_from_slice(&hash)))
    }

    /// Waits for the client, for a limited time.
    fn send(&mut self, mut part: Part) -> io::Result<()> {
        loop {
            part = match self.parts.try_send(part) {
                Ok(()) => {
                    self.wait_budget.taken();
                    return Ok(());
                }
                Err(TrySendError::Closed(_)) => return Err(io::ErrorKind::BrokenPipe.into()),
                Err(TrySendError::Full(part)) => part,
            };
            if !self.wait_budget.spend_poll() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            if self.wanted.must_stop() {
                return Err(io::Error::other(StoreError::Replaced));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn send_error(&self, error: &SnapshotError) {
        let status = match error {
            SnapshotError::Reader(error) if error.kind() == io::ErrorKind::TimedOut => {
                Status::new(Code::DeadlineExceeded, "tenure: nobody read the snapshot for too long")
            }
            error => Status::new(Code::Unknown, error.to_string()),
        };
        // If the client does not receive this error, it notices that the hash is missing.
        let _ = self.parts.try_send(Part::Broken(status));
    }
}

/// A snapshot that is being sent to a client.
pub(super) struct Snapshot {
    parts: mpsc::Receiver<Part>,
    stopped: Pin<Box<dyn Future<Output = ()> + Send + Sync>>,
    /// Approximate, because the final size is only known at the end.
    remaining_bytes: u64,
    is_over: bool,
    _permits: (OwnedSemaphorePermit, Option<Held>),
}

impl Snapshot {
    pub(super) fn start(
        ctx: &Context,
        storage: &Storage,
        is_possibly_stale: bool,
        permits: (OwnedSemaphorePermit, Option<Held>),
    ) -> Snapshot {
        let (sender, parts) = mpsc::channel(BLOBS_MAX);
        let rows = Arc::new(Mutex::new(Blobs::new(sender, WAIT_BUDGET, storage.wanted())));
        let end = Arc::clone(&rows);
        let sizes = storage.sizes();
        storage.backup(
            is_possibly_stale,
            move |key, value| lock(&rows).row(key, value),
            move |read| {
                let mut blobs = lock(&end);
                let ended = read.and_then(|()| blobs.end().map_err(SnapshotError::from));
                if let Err(error) = ended {
                    tracing::info!(%error, "sending a snapshot to a client failed");
                    blobs.send_error(&error);
                }
            },
        );
        Snapshot {
            parts,
            stopped: ctx.stopped(),
            remaining_bytes: sizes.checkpoint_bytes + sizes.pending_bytes,
            is_over: false,
            _permits: permits,
        }
    }

    fn message(&mut self, blob: Bytes, remaining_bytes: u64) -> pb::SnapshotResponse {
        self.remaining_bytes = remaining_bytes;
        // As on etcd, the response has no header.
        pb::SnapshotResponse { header: None, remaining_bytes, blob, version: ETCD_CLUSTER_VERSION.to_owned() }
    }

    fn fail(&mut self, status: Status) -> Option<Result<pb::SnapshotResponse, Status>> {
        self.is_over = true;
        Some(Err(status))
    }
}

/// Locks the blobs. Only the two closures of this snapshot do so, one at a time, so a panic elsewhere cannot poison the lock.
fn lock(blobs: &Mutex<Blobs>) -> std::sync::MutexGuard<'_, Blobs> {
    blobs.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Stream for Snapshot {
    type Item = Result<pb::SnapshotResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Option<Self::Item>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        if self.stopped.as_mut().poll(cx).is_ready() {
            return Poll::Ready(self.fail(errors::stopped()));
        }
        self.parts.poll_recv(cx).map(|part| match part {
            Some(Part::Blob(blob)) => {
                let left = self.remaining_bytes.saturating_sub(blob.len() as u64).max(1);
                Some(Ok(self.message(blob, left)))
            }
            Some(Part::Hash(hash)) => {
                self.is_over = true;
                Some(Ok(self.message(hash, 0)))
            }
            Some(Part::Broken(status)) => self.fail(status),
            // The queue had no room for the error.
            None => self.fail(Status::new(
                Code::Unknown,
                "tenure: the snapshot broke off while it waited for a slow reader",
            )),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends blobs to a client that takes one every `polls_apart` checks. Returns how many were sent before the snapshot was cancelled.
    fn sent_to_a_client_that_takes_one_each(polls_apart: u32) -> usize {
        let (sender, mut parts) = mpsc::channel(1);
        let wait_budget = WaitBudget { polls: 30, polls_max: 30, polls_per_blob: 6 };
        let mut blobs = Blobs::new(sender, wait_budget, StopSignal::default());
        let client = std::thread::spawn(move || {
            while parts.blocking_recv().is_some() {
                std::thread::sleep(POLL_INTERVAL * polls_apart);
            }
        });
        let sent = (0..60).take_while(|_| blobs.send_blob(Bytes::from_static(b"blob")).is_ok()).count();
        drop(blobs);
        client.join().expect("no panic");
        sent
    }

    #[test]
    fn a_client_that_takes_a_little_now_and_then_is_given_up_too() {
        assert!(sent_to_a_client_that_takes_one_each(20) < 60, "the rows are pinned as long as it likes");
    }

    #[test]
    fn a_fast_client_does_not_wait_for_the_reading_thread() {
        let bytes_per_s = (BLOBS_MAX * BLOB_BYTES) as f64 / POLL_INTERVAL.as_secs_f64();
        assert!(bytes_per_s >= 500e6, "no client gets more than {bytes_per_s} bytes per second");
    }

    #[test]
    fn a_client_that_keeps_up_gets_everything() {
        assert_eq!(sent_to_a_client_that_takes_one_each(0), 60);
    }
}
