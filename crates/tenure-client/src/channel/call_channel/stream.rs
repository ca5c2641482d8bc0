//! The state of one stream of `Calls.Multiplex`: its unsent and unanswered calls, and whether it accepts more. This file does no I/O and
//! reads no clock. `multiplexer.rs` adds the calls, and `stream_task.rs` moves the messages.

use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    io, mem,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use tenure_proto::{
    leases::{Call, CallMetadata, CallResult, MultiplexRequest, MultiplexResponse},
    multiplex,
};
use tokio::{sync::oneshot, time::Instant};
use tonic::{
    Code, Extensions, Response, Status,
    codegen::http::{HeaderName, HeaderValue},
    metadata::MetadataMap,
};

use crate::channel::{MESSAGE_BYTES_MAX, activity::Activity};

const IDLE_MAX: Duration = Duration::from_secs(2);
const READY_TIMEOUT: Duration = Duration::from_secs(3);

/// A stream gets no more calls if one has been silent for this long. Ordinary calls can then move to a member that works.
pub(crate) const STREAM_SILENCE_MAX: Duration = Duration::from_secs(1);

/// Enough for the ID of a call, its cancellation, and the framing of both.
pub(super) const CALL_OVERHEAD_BYTES: usize = 32;

/// The encoded response to a call, or its error. `None` if the server has not started the call, and never will.
pub(super) type Reply = Option<Result<Response<Bytes>, Status>>;

pub(super) struct NewCall {
    pub(super) call: Call,
    /// Includes [`CALL_OVERHEAD_BYTES`].
    pub(super) size: usize,
    pub(super) activity: Option<Arc<Activity>>,
}

pub(super) struct Stream {
    opened_at: Instant,
    used_at: Instant,
    /// Since when it accepts no calls.
    closed_at: Option<Instant>,
    /// `None` until the server is ready.
    pub(super) call_count_max: Option<usize>,
    last_id: u64,
    last_sent_id: u64,
    /// Includes unsent and cancelled calls. `call_count_max` limits it, and so also the two queues.
    unanswered: BTreeMap<u64, Unanswered>,
    /// Calls with their sizes.
    unsent: VecDeque<(Call, usize)>,
    unsent_cancels: Vec<u64>,
    /// How many unanswered calls have `wait_for`.
    pub(super) wait_count: usize,
    /// The `silent_at` of a cancelled call, until another call is answered. Even a member that serves nothing confirms cancellations.
    cancelled_silent_at: Option<Instant>,
    last_result_count: usize,
    sender: Option<Waker>,
    has_yielded: bool,
}

struct Unanswered {
    /// `None` after a cancellation.
    caller: Option<oneshot::Sender<Reply>>,
    /// The parts so far. They are copied, because a value that the program keeps would otherwise keep all results of its message.
    response: Vec<u8>,
    activity: Option<Arc<Activity>>,
    silent_at: Instant,
    is_wait: bool,
}

/// For callers.
impl Stream {
    pub(super) fn new(now: Instant) -> Stream {
        Stream {
            opened_at: now,
            used_at: now,
            closed_at: None,
            call_count_max: None,
            last_id: 0,
            last_sent_id: 0,
            unanswered: BTreeMap::new(),
            unsent: VecDeque::new(),
            unsent_cancels: Vec::new(),
            wait_count: 0,
            cancelled_silent_at: None,
            last_result_count: 0,
            sender: None,
            has_yielded: false,
        }
    }

    /// It compares the time itself, because timers fire late after a pause of the process.
    pub(super) fn accepts_calls(&self, now: Instant) -> bool {
        self.call_count_max.is_some() && self.closed_at.is_none() && now < self.expires_at()
    }

    pub(super) fn call_count(&self) -> usize {
        self.unanswered.len()
    }

    /// Returns the ID of the call.
    pub(super) fn add(&mut self, new: NewCall, caller: oneshot::Sender<Reply>, now: Instant) -> u64 {
        let NewCall { mut call, size, activity } = new;
        self.last_id += 1;
        call.id = self.last_id;
        let wait = call.wait_for.as_ref().map(|wait| Duration::from_millis(wait.timeout_ms.into()));
        let unanswered = Unanswered {
            caller: Some(caller),
            response: Vec::new(),
            activity,
            silent_at: now + wait.unwrap_or_default() + STREAM_SILENCE_MAX,
            is_wait: wait.is_some(),
        };
        self.wait_count += usize::from(unanswered.is_wait);
        self.unanswered.insert(call.id, unanswered);
        self.unsent.push_back((call, size));
        self.used_at = now;
        self.wake_sender();
        self.last_id
    }

    pub(super) fn cancel(&mut self, id: u64) {
        let Entry::Occupied(mut call) = self.unanswered.entry(id) else { return };
        if id > self.last_sent_id {
            self.wait_count -= usize::from(call.remove().is_wait);
            self.unsent.retain(|(call, _)| call.id != id);
        } else {
            call.get_mut().caller = None;
            self.unsent_cancels.push(id);
            self.wake_sender();
        }
    }

    /// Half-closes the stream after its unsent calls. They are still answered.
    pub(super) fn close(&mut self, now: Instant) {
        self.closed_at.get_or_insert(now);
        self.wake_sender();
    }

    fn expires_at(&self) -> Instant {
        self.used_at + IDLE_MAX
    }

    fn wake_sender(&mut self) {
        if let Some(sender) = self.sender.take() {
            sender.wake();
        }
    }
}

/// For the task of the stream.
impl Stream {
    /// The next message. `None` half-closes the stream.
    pub(super) fn poll_request(&mut self, context: &Context<'_>) -> Poll<Option<MultiplexRequest>> {
        if self.unsent.is_empty() && self.unsent_cancels.is_empty() {
            if self.closed_at.is_some() {
                return Poll::Ready(None);
            }
            self.sender = Some(context.waker().clone());
            return Poll::Pending;
        }
        // A runtime with several threads runs a woken task next. Other callers must run first, or each would get a message of its own.
        let has_other_callers = self.call_count() - self.wait_count > 1 || self.last_result_count > 1;
        if has_other_callers && !mem::replace(&mut self.has_yielded, true) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.has_yielded = false;
        Poll::Ready(Some(self.take_request()))
    }

    fn take_request(&mut self) -> MultiplexRequest {
        let cancel_count = self.unsent_cancels.len().min(multiplex::MESSAGE_BYTES_MAX / CALL_OVERHEAD_BYTES);
        let cancel = self.unsent_cancels.drain(..cancel_count).collect();
        let mut room = multiplex::MESSAGE_BYTES_MAX - cancel_count * CALL_OVERHEAD_BYTES;
        let mut calls = Vec::with_capacity(self.unsent.len());
        while self.unsent.front().is_some_and(|(_, size)| *size <= room)
            && let Some((call, size)) = self.unsent.pop_front()
        {
            room -= size;
            self.last_sent_id = call.id;
            calls.push(call);
        }
        MultiplexRequest { calls, cancel }
    }

    /// An error ends the stream.
    pub(super) fn receive(&mut self, message: MultiplexResponse, now: Instant) -> Result<(), &'static str> {
        if let Some(ready) = message.ready {
            self.call_count_max = Some(ready.max_calls as usize);
            self.used_at = now;
        }
        self.last_result_count = message.results.len();
        for result in message.results {
            self.receive_result(result, now)?;
        }
        if let Some(closing) = message.closing {
            self.decline_after(closing.last_id.min(self.last_sent_id), now);
        }
        Ok(())
    }

    fn receive_result(&mut self, result: CallResult, now: Instant) -> Result<(), &'static str> {
        let Entry::Occupied(mut entry) = self.unanswered.entry(result.id) else { return Ok(()) };
        let call = entry.get_mut();
        if call.response.len() + result.response.len() > MESSAGE_BYTES_MAX {
            return Err("a response exceeds the size limit of gRPC");
        }
        if call.caller.is_some() {
            call.response.extend_from_slice(&result.response);
        }
        if result.more {
            call.silent_at = now + STREAM_SILENCE_MAX;
            if let Some(activity) = &call.activity {
                activity.note_received();
            }
            return Ok(());
        }
        let mut call = entry.remove();
        let code = i32::try_from(result.code).map_or(Code::Unknown, Code::from_i32);
        match code {
            Code::Unavailable => self.decline_after(self.last_sent_id, now),
            Code::Cancelled => _ = self.cancelled_silent_at.get_or_insert(call.silent_at),
            _ => self.cancelled_silent_at = None,
        }
        let reply = (!result.declined).then(|| {
            let metadata = metadata_from_proto(result.metadata);
            if code != Code::Ok {
                return Err(Status::with_metadata(code, result.message, metadata));
            }
            let response = mem::take(&mut call.response).into_boxed_slice();
            Ok(Response::from_parts(metadata, response.into(), Extensions::new()))
        });
        self.answer(call, reply);
        Ok(())
    }

    /// Applies the time limits, and returns when to do so again. No later call can need it sooner. `None` if the stream must be reset.
    pub(super) fn check_time(&mut self, now: Instant) -> Option<Instant> {
        let next = now + STREAM_SILENCE_MAX;
        if let Some(closed_at) = self.closed_at {
            // After the half-close, only a reset can cancel calls.
            let has_callers = self.unanswered.values().any(|call| call.caller.is_some());
            return (has_callers || now < closed_at + STREAM_SILENCE_MAX).then_some(next);
        }
        if self.call_count_max.is_none() {
            return (now < self.opened_at + READY_TIMEOUT).then_some(next);
        }
        let silences = self.unanswered.values().map(|call| call.silent_at).chain(self.cancelled_silent_at);
        let closes_at = silences.fold(self.expires_at(), Instant::min);
        if now < closes_at {
            return Some(next.min(closes_at));
        }
        self.decline_after(self.last_sent_id, now);
        Some(next)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed_at.is_some()
    }

    /// Fails the sent calls like a broken connection.
    pub(super) fn end(mut self, why: &str, now: Instant) {
        self.decline_after(self.last_sent_id, now);
        for call in mem::take(&mut self.unanswered).into_values() {
            // Only the source has the reason. In the message, it could pass for a refusal of this call.
            let mut broken = Status::unavailable("the stream of the call broke");
            broken.set_source(Arc::new(io::Error::other(why)));
            self.answer(call, Some(Err(broken)));
        }
    }

    /// Closes the stream, and gives the later calls back to their callers. These must include all unsent calls.
    fn decline_after(&mut self, last_id: u64, now: Instant) {
        self.unsent.clear();
        for call in self.unanswered.split_off(&(last_id + 1)).into_values() {
            self.answer(call, None);
        }
        self.close(now);
    }

    fn answer(&mut self, call: Unanswered, reply: Reply) {
        self.wait_count -= usize::from(call.is_wait);
        if let Some(caller) = call.caller {
            // The caller may be leaving right now.
            let _ = caller.send(reply);
        }
    }
}

/// Leaves out what no HTTP header could have.
fn metadata_from_proto(metadata: Vec<CallMetadata>) -> MetadataMap {
    /// A map of headers panics if it has tens of thousands.
    const COUNT_MAX: usize = 256;
    let headers = metadata.iter().take(COUNT_MAX).filter_map(|CallMetadata { name, value }| {
        Some((HeaderName::from_bytes(name).ok()?, HeaderValue::from_bytes(value).ok()?))
    });
    MetadataMap::from_headers(headers.collect())
}
