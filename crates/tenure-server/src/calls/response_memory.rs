//! Limits the memory of large responses that are not delivered yet, over all connections.
//!
//! A response is kept until its client has read it, and a client could request more responses than it reads. So a large response
//! waits until there is enough memory for it. Connections that hold such memory and do not read are closed.
//!
//! The budget has fixed shares, so that a call that holds one share can wait for another without a deadlock:
//!
//! | share | for | if it is used up |
//! |---|---|---|
//! | 1/2 | large responses and backups | they wait |
//! | 1/4 | messages in JSON streams | they wait |
//! | 1/8 | events in the queues of watches | watches get small batches |
//! | 1/16 | medium responses, and events that watches share | they are treated like large ones |
//! | 1/16 | values that were read from the checkpoint | readers wait |

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use prometheus::{IntCounter, IntGauge};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::{Sleep, sleep, timeout};
use tonic::Status;

use crate::telemetry::metrics::Metrics;

/// Responses with keys and values count from this size on.
pub(crate) const MEDIUM_BYTES: usize = 10 << 10;
/// Larger responses are *large*. They wait for the first share of the budget.
pub(crate) const FREE_BYTES: usize = 64 << 10;
/// The unit of the semaphore. It is needed because permits are counted with 32 bits.
const UNIT_BYTES: u64 = 1 << 12;
/// Maximum time that a response waits for memory. The deadline of the call may end earlier.
const WAIT: Duration = Duration::from_secs(60);

/// How many calls may have a long list of records before they have reserved memory for it.
const GATHERERS_MAX: usize = 2;
/// The same for lists of more than one page.
const PAGING_READS_MAX: usize = 64;

/// Reads that wait for memory hold lists of records. These may take as much as the budget, but at least this.
const WAITING_LISTS_BYTES_MIN: u64 = 16 << 20;

/// The budget, shared by all calls.
pub(crate) struct ResponseMemory {
    pub(crate) bytes_max: usize,
    pub(crate) responses: Pool,
    pub(crate) json_lines: Pool,
    pub(crate) encoded: Pool,
    waiting_lists: Semaphore,
    paging_reads: Semaphore,
    pub(crate) fetched_values: Pool,
    pub(crate) gatherers: Arc<Semaphore>,
    wait: Duration,
    refused: IntCounter,
}

/// A share of the budget. What exceeds the whole share must be alone in it.
pub(crate) struct Pool {
    units: Arc<Semaphore>,
    units_max: u32,
    held: IntGauge,
}

/// The share of the budget that the replica manages.
pub(crate) fn for_queued_events(bytes_max: u64) -> u64 {
    bytes_max / 8
}

impl ResponseMemory {
    pub(crate) fn new(bytes_max: u64, metrics: &Metrics) -> ResponseMemory {
        let [responses, json_lines, encoded, fetched_values] =
            [2, 4, 16, 16].map(|parts| Pool::new(bytes_max / parts, metrics));
        ResponseMemory {
            bytes_max: bytes_max as usize,
            responses,
            json_lines,
            encoded,
            waiting_lists: Semaphore::new((bytes_max.max(WAITING_LISTS_BYTES_MIN) / UNIT_BYTES) as usize),
            fetched_values,
            gatherers: Arc::new(Semaphore::new(GATHERERS_MAX)),
            paging_reads: Semaphore::new(PAGING_READS_MAX),
            wait: WAIT,
            refused: metrics.responses_refused.clone(),
        }
    }

    #[cfg(test)]
    pub(crate) fn waiting(self, wait: Duration) -> ResponseMemory {
        ResponseMemory { wait, ..self }
    }

    /// Waits until there is enough memory for a response of this size. Fails after a timeout.
    pub(crate) async fn take(&self, bytes: usize) -> Result<Option<Held>, Status> {
        if bytes <= FREE_BYTES {
            return Ok(None);
        }
        self.in_time(self.responses.take(bytes)).await.map(Some)
    }

    /// The same for a medium response. It waits behind large ones only if clients do not read many of its size.
    pub(crate) async fn take_medium(&self, bytes: usize) -> Result<Held, Status> {
        match self.encoded.try_take(bytes) {
            Some(held) => Ok(held),
            None => self.in_time(self.responses.take(bytes)).await,
        }
    }

    /// Lets a read wait with a list of this size. Fails if too many wait. The length of a list beyond [`FREE_BYTES`] needs a gatherer.
    pub(crate) fn admit_waiting(&self, list_bytes: usize) -> Result<SemaphorePermit<'_>, Status> {
        let units = list_bytes.min(FREE_BYTES) as u64 / UNIT_BYTES;
        self.waiting_lists.try_acquire_many(units as u32).map_err(|_| self.refuse())
    }

    /// Waits until a read may collect more than its first page. Fails after a timeout, or if too many wait.
    pub(crate) async fn paging_read(&self) -> Result<SemaphorePermit<'_>, Status> {
        let _waiting = self.admit_waiting(MEDIUM_BYTES)?;
        Ok(self.in_time(self.paging_reads.acquire()).await?.expect("nothing closes it"))
    }

    /// Waits until a call may collect a long list of records. Fails after a timeout.
    pub(crate) async fn gatherer(&self) -> Result<OwnedSemaphorePermit, Status> {
        Ok(self.in_time(Arc::clone(&self.gatherers).acquire_owned()).await?.expect("nothing closes it"))
    }

    async fn in_time<T>(&self, waiting: impl Future<Output = T>) -> Result<T, Status> {
        timeout(self.wait, waiting).await.map_err(|_| self.refuse())
    }

    fn refuse(&self) -> Status {
        self.refused.inc();
        super::over_limit()
    }
}

impl Pool {
    fn new(bytes_max: u64, metrics: &Metrics) -> Pool {
        let units_max = (bytes_max / UNIT_BYTES).clamp(1, u64::from(u32::MAX >> 4)) as u32;
        Pool {
            units: Arc::new(Semaphore::new(units_max as usize)),
            units_max,
            held: metrics.responses_held_bytes.clone(),
        }
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.units_max as usize * UNIT_BYTES as usize
    }

    pub(crate) async fn take(&self, bytes: usize) -> Held {
        let permit = Arc::clone(&self.units).acquire_many_owned(self.units_of(bytes)).await;
        self.hold(permit.expect("nothing closes it"), bytes)
    }

    /// Also true while a call waits, because it collects the free units.
    pub(crate) fn is_used_up(&self) -> bool {
        self.units.available_permits() == 0
    }

    pub(crate) fn try_take(&self, bytes: usize) -> Option<Held> {
        Some(self.hold(Arc::clone(&self.units).try_acquire_many_owned(self.units_of(bytes)).ok()?, bytes))
    }

    fn units_of(&self, bytes: usize) -> u32 {
        (bytes as u64).div_ceil(UNIT_BYTES).min(u64::from(self.units_max)) as u32
    }

    fn hold(&self, permit: OwnedSemaphorePermit, bytes: usize) -> Held {
        let bytes = bytes as i64;
        self.held.add(bytes);
        Held(Arc::new(Part { permit, bytes, held: self.held.clone() }))
    }
}

/// Memory that is reserved for a response. It is released when the response was delivered or dropped.
#[derive(Clone)]
pub(crate) struct Held(Arc<Part>);

impl Held {
    /// Releases what exceeds `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let part = Arc::get_mut(&mut self.0).expect("it is shrunk before it is shared");
        let surplus = part.permit.num_permits().saturating_sub(bytes.div_ceil(UNIT_BYTES as usize));
        drop(part.permit.split(surplus));
        part.held.sub(std::mem::replace(&mut part.bytes, bytes as i64) - bytes as i64);
    }

    /// Keeps the memory reserved as long as the data exists.
    pub(crate) fn carry(self, data: Bytes) -> Bytes {
        carry(data, self)
    }
}

struct Part {
    permit: OwnedSemaphorePermit,
    bytes: i64,
    held: IntGauge,
}

impl Drop for Part {
    fn drop(&mut self) {
        self.held.sub(self.bytes);
    }
}

/// Whether the client of a connection reads its responses.
#[derive(Default)]
pub(crate) struct Reading {
    /// Number of deliveries that wait for the client.
    waiting: AtomicUsize,
    /// Whether data was written since the last check.
    moves: AtomicBool,
    /// Starts the timer of [`Unread`]. Nothing else wakes it if a delivery waits behind unread data of its stream.
    first_delivery: AtomicWaker,
}

impl Reading {
    pub(crate) fn written(&self) {
        self.moves.store(true, Ordering::Relaxed);
    }
}

/// Data that the client must read in time: a large response, or a message in a stream of the JSON gateway.
pub(crate) struct Delivery {
    _held: Option<Held>,
    reading: Arc<Reading>,
}

impl Delivery {
    pub(crate) fn new(held: Option<Held>, reading: Arc<Reading>) -> Delivery {
        if reading.waiting.fetch_add(1, Ordering::Relaxed) == 0 {
            reading.first_delivery.wake();
        }
        Delivery { _held: held, reading }
    }

    /// Wraps data of the response. The delivery lasts until all of its data was sent and dropped.
    pub(crate) fn carry(self: &Arc<Delivery>, data: Bytes) -> Bytes {
        carry(data, Arc::clone(self))
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.reading.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Keeps `with` alive as long as the data exists.
pub(crate) fn carry(data: Bytes, with: impl Send + 'static) -> Bytes {
    Bytes::from_owner(Carried { data, _with: with })
}

struct Carried<T> {
    data: Bytes,
    _with: T,
}

impl<T> AsRef<[u8]> for Carried<T> {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// Ready if a delivery waits and the client has not read for too long. Must be polled by the task that writes.
pub(crate) struct Unread {
    reading: Arc<Reading>,
    wait: Duration,
    since: Option<Pin<Box<Sleep>>>,
}

impl Unread {
    pub(crate) fn new(reading: Arc<Reading>, wait: Duration) -> Unread {
        Unread { reading, wait, since: None }
    }
}

impl Future for Unread {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Unread { reading, wait, since } = self.get_mut();
        reading.first_delivery.register(cx.waker());
        let moves = reading.moves.swap(false, Ordering::Relaxed);
        if reading.waiting.load(Ordering::Relaxed) == 0 {
            *since = None;
            return Poll::Pending;
        }
        if moves {
            *since = None;
        }
        since.get_or_insert_with(|| Box::pin(sleep(*wait))).as_mut().poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tenure_state::ids::MemberId;

    use super::*;

    const LARGE: usize = 2 * FREE_BYTES;

    fn room(bytes_max: usize) -> ResponseMemory {
        let room = ResponseMemory::new(2 * bytes_max as u64, &Metrics::new(MemberId(1), 1, false));
        room.waiting(Duration::from_millis(20))
    }

    #[tokio::test]
    async fn large_responses_wait_for_room_and_small_ones_do_not() {
        let room = room(3 * LARGE);
        let first = room.take(2 * LARGE).await.expect("there is room");
        let second = room.take(LARGE).await.expect("it just fits");
        assert!(room.take(FREE_BYTES).await.expect("it needs none").is_none());
        assert_eq!(room.responses.held.get(), 3 * LARGE as i64);
        let refused = room.take(LARGE).await.map(|_| ()).expect_err("nobody reads");
        assert_eq!((refused.code(), room.refused.get()), (tonic::Code::ResourceExhausted, 1));
        let patient = room.waiting(Duration::from_secs(600));
        let mut waiting = Box::pin(patient.take(LARGE));
        assert!(waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        drop(second);
        let third = waiting.await.expect("there is room again");
        assert!(third.is_some());
        drop((first, third));
        assert_eq!(patient.responses.held.get(), 0);
    }

    #[tokio::test]
    async fn medium_responses_and_waiting_reads_have_limits_too() {
        let room = room(8 * FREE_BYTES);
        let _large = room.take(8 * FREE_BYTES).await.expect("there is room");
        let _medium = room.take_medium(FREE_BYTES).await.expect("it does not wait for large ones");
        assert!(room.take_medium(FREE_BYTES).await.is_err());
        let waiting: Vec<_> = (0..1000).map_while(|_| room.admit_waiting(LARGE).ok()).collect();
        assert_eq!(waiting.len(), 256);
        assert!(room.admit_waiting(100).is_ok());
    }

    #[tokio::test]
    async fn a_response_larger_than_the_limit_is_sent_alone() {
        let room = room(LARGE);
        let alone = room.take(100 * LARGE).await.expect("nobody else is there");
        assert!(room.take(LARGE).await.is_err());
        drop(alone);
        assert!(room.take(LARGE).await.is_ok());
    }

    #[tokio::test]
    async fn a_delivery_starts_the_timer_of_an_idle_connection() {
        let reading = Arc::new(Reading::default());
        let unread = tokio::spawn(Unread::new(Arc::clone(&reading), Duration::ZERO));
        tokio::task::yield_now().await;
        let _delivery = Delivery::new(None, reading);
        timeout(WAIT, unread).await.expect("the connection is cut").expect("no panic");
    }

    #[tokio::test]
    async fn only_a_client_that_reads_nothing_of_a_large_response_is_cut() {
        let reading = Arc::new(Reading::default());
        let unread_for = |wait| Unread::new(Arc::clone(&reading), wait);
        let is_cut =
            |unread: &mut Unread| Pin::new(unread).poll(&mut Context::from_waker(Waker::noop())).is_ready();
        let mut unread = unread_for(Duration::ZERO);
        assert!(!is_cut(&mut unread), "nothing waits for it");
        let held = room(LARGE).take(LARGE).await.expect("there is room").expect("it is large");
        let delivery = Delivery::new(Some(held.clone()), Arc::clone(&reading));
        let mut unread = unread_for(Duration::from_secs(600));
        let mut until = |written: bool| {
            if written {
                reading.written();
            }
            assert!(!is_cut(&mut unread));
            unread.since.as_ref().map(|since| since.deadline())
        };
        let first = until(false);
        assert!(first.is_some());
        assert_eq!(until(false), first, "nothing was read");
        assert!(until(true) > first, "it has all the time again");
        drop(delivery);
        assert_eq!(until(false), None, "it has all of it");
        let _delivery = Delivery::new(Some(held), Arc::clone(&reading));
        unread_for(Duration::ZERO).await;
    }
}
