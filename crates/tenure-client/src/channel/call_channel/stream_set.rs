//! The streams of `Calls.Multiplex` on one connection. Decides when to open a stream, and which one gets a call. At most one stream accepts
//! calls. Older ones wait for their last results.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{sync::oneshot, time::Instant};

use super::{
    backoff::Backoff,
    stream::{NewCall, Reply, Stream},
};

/// A connection is *busy* with this many calls in this time. Most commands make fewer calls, and would gain nothing from a stream.
const BUSY_CALL_COUNT: usize = 8;
const BUSY_PERIOD: Duration = Duration::from_secs(1);

/// These streams use the room that `connection_pool.rs` leaves for ordinary calls.
const STREAM_COUNT_MAX: usize = 8;

#[derive(Clone)]
pub(super) struct SharedStreams(Arc<Mutex<StreamSet>>);

pub(super) struct StreamSet {
    /// The task of each stream removes it.
    pub(super) by_number: BTreeMap<u64, Stream>,
    pub(super) backoff: Arc<Backoff>,
    last_number: u64,
    /// When the current period began, and its number of calls. Calls count only while a new stream is needed.
    period: Option<(Instant, usize)>,
}

#[derive(Clone, Copy)]
pub(super) struct CallId {
    stream_number: u64,
    id: u64,
}

impl SharedStreams {
    pub(super) fn new(backoff: Arc<Backoff>) -> SharedStreams {
        let set = StreamSet { by_number: BTreeMap::new(), backoff, last_number: 0, period: None };
        SharedStreams(Arc::new(Mutex::new(set)))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, StreamSet> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StreamSet {
    /// Counts a call. Returns the number of a new stream, whose task the caller must start.
    pub(super) fn open_if_busy(&mut self, now: Instant) -> Option<u64> {
        if !self.by_number.values().all(Stream::is_closed)
            || self.by_number.len() >= STREAM_COUNT_MAX
            || self.backoff.is_paused(now)
        {
            return None;
        }
        self.period.take_if(|(start, _)| now >= *start + BUSY_PERIOD);
        let (_, call_count) = self.period.get_or_insert((now, 0));
        *call_count += 1;
        if *call_count < BUSY_CALL_COUNT {
            return None;
        }
        self.period = None;
        self.last_number += 1;
        self.by_number.insert(self.last_number, Stream::new(now));
        Some(self.last_number)
    }

    pub(super) fn accepts_calls(&self, now: Instant) -> bool {
        self.by_number.values().any(|stream| stream.accepts_calls(now))
    }

    /// `None` if no stream takes the call.
    pub(super) fn add(
        &mut self,
        new: NewCall,
        caller: oneshot::Sender<Reply>,
        now: Instant,
    ) -> Option<CallId> {
        // The server's limit applies to the whole connection.
        let call_count: usize = self.by_number.values().map(Stream::call_count).sum();
        let wait_count: usize = self.by_number.values().map(|stream| stream.wait_count).sum();
        let (number, stream) = self.by_number.iter_mut().find(|(_, stream)| stream.accepts_calls(now))?;
        let count_max = stream.call_count_max?;
        let has_room = call_count < count_max && (new.call.wait_for.is_none() || wait_count < count_max / 2);
        has_room.then(|| CallId { stream_number: *number, id: stream.add(new, caller, now) })
    }

    pub(super) fn cancel(&mut self, call: CallId) {
        if let Some(stream) = self.by_number.get_mut(&call.stream_number) {
            stream.cancel(call.id);
        }
    }

    pub(super) fn close(&mut self, now: Instant) {
        self.by_number.values_mut().for_each(|stream| stream.close(now));
    }
}
