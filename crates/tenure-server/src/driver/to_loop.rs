//! The messages that other threads send to the main loop, and the channels that carry the answers back.
//!
//! Both directions use batches, to wake threads less often. A thread that serves clients collects the messages of all tasks that are
//! ready, and passes them on together. If the loop is idle, this thread also runs the loop's next pass, or *turn*. All answers of one
//! turn return to a thread together.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tenure_mailbox::{Gone, Sender};
use tenure_replica::effect::{Answer, Failure, Header, WatchOutput};
use tenure_replica::ids::{StreamId, Ticket};
use tenure_replica::input::Input;
use tenure_state::ids::MemberId;
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, oneshot};

use super::missing_permission::MissingPermission;
use super::outgoing::Outgoing;

/// A response, and the revision and term that it belongs to.
pub(crate) type Answered<T> = Result<(Header, T), Failure>;

/// What the main loop returns for a request.
#[derive(Debug)]
pub(crate) struct LoopResponse {
    pub(crate) answered: Answered<Answer>,
    /// How long the answer was held back until strict caches had confirmed the write, or had expired.
    pub(crate) cache_wait: Duration,
}

impl From<Answered<Answer>> for LoopResponse {
    fn from(answered: Answered<Answer>) -> LoopResponse {
        LoopResponse { answered, cache_wait: Duration::ZERO }
    }
}

/// A message to the loop. The requests in flight bound the queue: each sender waits for its answer before it sends again, and the
/// replica refuses requests beyond its limits. Messages of other members are bounded by bytes.
pub(crate) enum ToLoop {
    /// An input that is answered with its ticket.
    Ask {
        ticket: Ticket,
        input: Input,
        answer: oneshot::Sender<LoopResponse>,
        reply_queue: Option<ReplyQueue>,
        missing: Option<MissingPermission>,
    },
    /// An input without an answer.
    Tell(Input),
    /// Messages of another member, in order. `held` bounds how much of one member waits here; the loop drops it when it takes the
    /// message.
    FromPeer {
        from: MemberId,
        inputs: Vec<Input>,
        #[expect(dead_code, reason = "its drop makes room for more messages")]
        held: OwnedSemaphorePermit,
    },
    /// There is a new connection to this member. Messages to it go to `outgoing`.
    PeerConnected { member: MemberId, entry_format: u32, holds_formats: bool, outgoing: Outgoing },
    /// This member must stop; if `unless_led`, only if it has no leader.
    Halt {
        why: String,
        unless_led: bool,
        /// Whether another member has accepted this process. Otherwise it may run on a copy of the directory, and its start does not
        /// count.
        is_counted: bool,
    },
    /// Events for this watch stream go to `outputs`.
    OpenWatch {
        stream: StreamId,
        outputs: mpsc::UnboundedSender<WatchOutput>,
        reply_queue: Option<ReplyQueue>,
    },
    /// The client of a watch stream has read these numbers of bytes, by watch.
    Credit { stream: StreamId, read: BTreeMap<i64, usize> },
    /// Stop: answer all waiting requests with [`Failure::Stopped`], close the streams, and write a last checkpoint.
    Stop,
}

/// A result of a turn, and the channel of the task that waits for it.
pub(crate) enum Delivery {
    Answer(oneshot::Sender<LoopResponse>, LoopResponse),
    Watch(mpsc::UnboundedSender<WatchOutput>, Vec<WatchOutput>),
}

/// The results of a turn, grouped by the thread that they go to. There are only as many groups as serving threads.
#[derive(Default)]
pub(super) struct Deliveries(Vec<(Option<ReplyQueue>, Vec<Delivery>)>);

impl Deliveries {
    pub(super) fn push(&mut self, reply_queue: Option<&ReplyQueue>, delivery: Delivery) {
        let address = |queue: &ReplyQueue| Arc::as_ptr(&queue.deliveries);
        match self.0.iter_mut().find(|(other, _)| other.as_ref().map(address) == reply_queue.map(address)) {
            Some((_, batch)) => batch.push(delivery),
            None => self.0.push((reply_queue.cloned(), vec![delivery])),
        }
    }

    /// Called after the turn, so that each thread is woken only once.
    pub(super) fn flush(&mut self) {
        for (reply_queue, batch) in self.0.drain(..) {
            match reply_queue {
                Some(reply_queue) => reply_queue.send(batch),
                None => deliver(batch),
            }
        }
    }
}

/// The queue for answers of the thread that sent a request. The thread gets all answers of one of the loop's turns together, and so writes them to a socket
/// together.
#[derive(Clone)]
pub(crate) struct ReplyQueue {
    deliveries: Arc<mpsc::UnboundedSender<Vec<Delivery>>>,
}

thread_local! {
    static THREAD_STATE: OnceCell<ThreadState> = const { OnceCell::new() };
}

/// The state of a thread that serves clients: its queue for answers, and the messages of the current turn.
struct ThreadState {
    reply_queue: ReplyQueue,
    outgoing: RefCell<Outbox>,
    filled: Arc<Notify>,
}

#[derive(Default)]
struct Outbox {
    /// `Some` while there are messages.
    to_loop: Option<Sender<ToLoop>>,
    messages: Vec<ToLoop>,
    /// How long all of them may wait for a turn. `None` if one must wake the loop in any case.
    delay_max: Option<Duration>,
}

impl Outbox {
    fn flush(&mut self) {
        if let Some(to_loop) = self.to_loop.take() {
            // If the loop has ended, the messages are dropped, and the requests fail.
            let _ = to_loop.offer(self.messages.drain(..), self.delay_max);
        }
    }
}

impl Drop for Outbox {
    /// Tasks that end with their thread may have sent messages. This thread can no longer run a turn.
    fn drop(&mut self) {
        if let Some(to_loop) = &self.to_loop {
            let _ = self.messages.drain(..).try_for_each(|message| to_loop.send(message));
        }
    }
}

/// Sends a message to the loop. A thread that serves clients sends all messages of one turn together. The messages of one thread stay
/// in order.
pub(crate) fn post(to_loop: &Sender<ToLoop>, message: ToLoop) -> Result<(), Gone> {
    // Renewals are batched anyway, so they need not always wake the loop.
    let delay_max = match &message {
        ToLoop::Ask { input, .. } => input.pace().map(|pace| Duration::from_nanos(pace.doze_max().0)),
        _ => None,
    };
    let mut message = Some(message);
    let _ = THREAD_STATE.try_with(|state| {
        let Some(ThreadState { outgoing, filled, .. }) = state.get() else { return };
        let mut outgoing = outgoing.borrow_mut();
        let Outbox { to_loop: other, messages, delay_max: of_all } = &mut *outgoing;
        if !other.get_or_insert_with(|| to_loop.clone()).is_same(to_loop) {
            return;
        }
        messages.extend(message.take());
        if messages.len() == 1 {
            *of_all = delay_max;
            filled.notify_one();
        } else {
            *of_all = delay_max.min(*of_all);
        }
    });
    match message {
        None => Ok(()),
        Some(
            message @ (ToLoop::Ask { .. } | ToLoop::FromPeer { .. } | ToLoop::Tell(Input::Appended { .. })),
        ) => to_loop.offer([message], delay_max),
        // These are rare. Their senders may hold locks, and the turn for a snapshot waits for the thread of the log.
        Some(message) => to_loop.send(message),
    }
}

impl ReplyQueue {
    /// From now on, this thread sends its requests and receives their answers in batches. It must run no other runtime.
    pub(crate) fn install() {
        // Bounded by the requests in flight, like the loop's queue, and by the credit of watches.
        let (deliveries, mut arriving) = mpsc::unbounded_channel::<Vec<Delivery>>();
        let filled = Arc::new(Notify::new());
        let reply_queue = ReplyQueue { deliveries: Arc::new(deliveries) };
        let state = ThreadState { reply_queue, outgoing: RefCell::default(), filled: Arc::clone(&filled) };
        if THREAD_STATE.with(|cell| cell.set(state)).is_err() {
            return;
        }
        tokio::spawn(async move {
            loop {
                // The first message of a turn wakes this task, so it runs after all tasks that are ready by then.
                filled.notified().await;
                THREAD_STATE
                    .with(|state| state.get().expect("it was just set").outgoing.borrow_mut().flush());
            }
        });
        tokio::spawn(async move {
            while let Some(batch) = arriving.recv().await {
                deliver(batch);
            }
        });
    }

    pub(crate) fn current() -> Option<ReplyQueue> {
        THREAD_STATE.with(|state| state.get().map(|state| state.reply_queue.clone()))
    }

    pub(crate) fn send(&self, batch: Vec<Delivery>) {
        // If the thread has ended, nothing waits.
        let _ = self.deliveries.send(batch);
    }
}

fn deliver(batch: Vec<Delivery>) {
    for delivery in batch {
        // The client may have disconnected.
        match delivery {
            Delivery::Answer(waiting, answer) => _ = waiting.send(answer),
            Delivery::Watch(stream, outputs) => {
                _ = outputs.into_iter().try_for_each(|output| stream.send(output))
            }
        }
    }
}
