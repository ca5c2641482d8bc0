//! The watches of a [`SharedStream`](super::SharedStream): which of them the server knows, and which one an answer is for. This file does
//! no I/O.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    convert::Infallible,
    fmt, mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tenure_proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::{
    channel::{
        CallChannel,
        resumable_stream::{self, Position as _},
    },
    error::{ClientError, Reason},
    watch::{ALL_WATCHES, Position, Update, Watch, open_stream, ping_request, progress_request, request},
};

/// Where the updates of a watch go.
#[derive(Debug)]
pub(super) enum Sink {
    /// Its reader never pauses for longer than a few requests take.
    Queue(Arc<Inbox>),
    /// It needs no progress.
    Notify(Arc<Listener>),
}

pub(super) struct Inbox {
    queue: mpsc::UnboundedSender<Result<Update, ClientError>>,
    reader: Mutex<Reader>,
}

type Shortcut = Box<dyn Fn(Update) + Send>;

#[derive(Default)]
struct Reader {
    /// The updates in the queue, and the one that the reader is handling.
    unhandled_count: usize,
    /// Gets the heartbeats that overtake no update.
    shortcut: Option<Shortcut>,
}

impl Inbox {
    pub(super) fn new() -> (Arc<Inbox>, mpsc::UnboundedReceiver<Result<Update, ClientError>>) {
        let (queue, updates) = mpsc::unbounded_channel();
        (Arc::new(Inbox { queue, reader: Mutex::default() }), updates)
    }

    fn send(&self, update: Result<Update, ClientError>) {
        match (&mut *self.reader(), update) {
            (Reader { unhandled_count: 0, shortcut: Some(shortcut) }, Ok(update))
                if update.confirmed_at.is_some() =>
            {
                shortcut(update)
            }
            (reader, update) => {
                reader.unhandled_count += 1;
                let _ = self.queue.send(update);
            }
        }
    }

    pub(super) fn note_handled(&self) {
        self.reader().unhandled_count -= 1;
    }

    pub(super) fn set_shortcut(&self, shortcut: Option<Shortcut>) {
        self.reader().shortcut = shortcut;
    }

    fn reader(&self) -> MutexGuard<'_, Reader> {
        self.reader.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Inbox").finish_non_exhaustive()
    }
}

/// Many watches can share the [`Notify`], but each has its own listener.
#[derive(Debug)]
pub(super) struct Listener(pub(super) Arc<Notify>);

#[derive(Debug, Default)]
pub(super) struct Watches {
    /// By the ID that the client has chosen.
    entries: BTreeMap<i64, Entry>,
    unsent: BTreeSet<i64>,
    /// The requests without an answer, in their order, because a refusal does not name its watch. A ping has no ID.
    unanswered: VecDeque<Option<i64>>,
    /// The client's ID for each ID of the server.
    own_ids: BTreeMap<i64, i64>,
    /// The server's IDs of the watches to cancel.
    unwanted: Vec<i64>,
    /// etcd's gRPC proxy chooses its own IDs, and answers in any order. So it gets one request at a time.
    accepts_ids: bool,
    /// Whether the current stream has answered a progress request.
    pub(super) reports_progress: bool,
}

#[derive(Debug)]
struct Entry {
    position: Position,
    sink: Sink,
    /// Set once the current stream has created the watch.
    server_id: Option<i64>,
    demands_answer: bool,
}

impl Sink {
    fn send(&self, update: Result<Update, ClientError>) {
        match self {
            Sink::Queue(inbox) => inbox.send(update),
            Sink::Notify(listener) => listener.0.notify_one(),
        }
    }

    pub(super) fn end(self, error: &ClientError) {
        self.send(Err(error.clone()));
    }
}

impl Entry {
    fn send_update(&mut self) {
        let notice = self.position.next();
        self.sink.send(Ok(self.position.update(notice)));
    }
}

impl Watches {
    pub(super) fn add(&mut self, id: i64, watch: Watch, sink: Sink) {
        let entry = Entry { position: Position::new(watch), sink, server_id: None, demands_answer: false };
        self.entries.insert(id, entry);
        self.unsent.insert(id);
    }

    pub(super) fn remove(&mut self, id: i64) {
        let server_id = self.take(id).and_then(|entry| entry.server_id);
        self.unwanted.extend(server_id);
    }

    fn take(&mut self, id: i64) -> Option<Entry> {
        self.unsent.remove(&id);
        let entry = self.entries.remove(&id)?;
        if let Some(server_id) = entry.server_id {
            self.own_ids.remove(&server_id);
        }
        Some(entry)
    }

    pub(super) fn end_all(&mut self, error: &ClientError) {
        mem::take(self).entries.into_values().for_each(|entry| entry.sink.end(error));
    }

    /// The watch gets an update for the next answer to a ping or a progress request.
    pub(super) fn note_demand(&mut self, id: i64) {
        self.entries.entry(id).and_modify(|entry| entry.demands_answer = true);
    }

    pub(super) fn has_watches(&self) -> bool {
        !self.entries.is_empty()
    }

    pub(super) fn awaits_answer(&self) -> bool {
        !self.unanswered.is_empty()
    }

    /// What must be sent now.
    pub(super) fn take_requests(&mut self) -> Vec<pb::WatchRequest> {
        let cancel = |watch_id| request(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id }));
        let mut requests = Vec::from_iter(self.unwanted.drain(..).map(cancel));
        while (self.accepts_ids || self.unanswered.is_empty())
            && let Some(watch_id) = self.unsent.pop_first()
        {
            let create = pb::WatchCreateRequest { watch_id, ..self.entries[&watch_id].position.request() };
            requests.push(request(RequestUnion::CreateRequest(create)));
            self.unanswered.push_back(Some(watch_id));
        }
        requests
    }

    fn handle_creation(&mut self, id: i64, response: pb::WatchResponse) -> Result<(), ClientError> {
        if !response.canceled {
            self.accepts_ids = response.watch_id == id;
            match self.entries.get_mut(&id) {
                Some(entry) => {
                    entry.server_id = Some(response.watch_id);
                    self.own_ids.insert(response.watch_id, id);
                }
                None => self.unwanted.push(response.watch_id),
            }
        }
        self.pass_on(id, response)
    }

    /// Fails if the whole stream needs a new login.
    fn pass_on(&mut self, id: i64, response: pb::WatchResponse) -> Result<(), ClientError> {
        let Some(entry) = self.entries.get_mut(&id) else { return Ok(()) };
        match entry.position.handle_response(response) {
            Ok(()) => entry.send_update(),
            Err(error) if error.reason().is_some_and(Reason::refuses_token) => return Err(error),
            Err(error) => {
                // etcd keeps a compacted watch until it is cancelled.
                let entry = self.take(id).expect("it was just found");
                self.unwanted.extend(entry.server_id);
                entry.sink.end(&error);
            }
        }
        Ok(())
    }

    /// Takes the progress of the whole stream, or `None` for the answer to a ping.
    fn broadcast(&mut self, progress: Option<&pb::WatchResponse>) -> Result<(), ClientError> {
        let is_heartbeat = progress.is_some_and(|progress| progress.heartbeat.is_some());
        for entry in self.entries.values_mut().filter(|entry| entry.server_id.is_some()) {
            if let Some(progress) = progress {
                entry.position.handle_response(progress.clone())?;
            }
            let wants_heartbeat = is_heartbeat && matches!(entry.sink, Sink::Queue(_));
            if mem::take(&mut entry.demands_answer) || wants_heartbeat {
                entry.send_update();
            }
        }
        Ok(())
    }
}

impl resumable_stream::Position for Watches {
    type Request = ();
    type Answer = pb::WatchResponse;
    type Notice = Infallible;
    /// It has at most a few requests for each watch.
    type Requests = mpsc::UnboundedSender<pb::WatchRequest>;

    fn is_staggered(&self) -> bool {
        true
    }

    fn request(&self) {}

    /// The stream begins with a ping. It gets its watches once it has answered.
    async fn open(
        (): (),
        channel: CallChannel,
    ) -> Result<(Self::Requests, Streaming<pb::WatchResponse>), Status> {
        let (requests, queue) = mpsc::unbounded_channel();
        requests.send(ping_request()).expect("the receiver exists");
        Ok((requests, open_stream(channel, UnboundedReceiverStream::new(queue)).await?))
    }

    fn request_progress(requests: &Self::Requests) {
        let _ = requests.send(progress_request());
    }

    /// The answer to an open request serves as well.
    fn ping(&mut self, requests: &Self::Requests) {
        if self.unanswered.is_empty() {
            self.unanswered.push_back(None);
            let _ = requests.send(ping_request());
        }
    }

    fn is_empty(_: &pb::WatchResponse) -> bool {
        false
    }

    fn heartbeat(answer: &pb::WatchResponse) -> Option<&pb::WatchHeartbeat> {
        answer.heartbeat.as_ref()
    }

    fn restart(&mut self) {
        let mut entries = mem::take(&mut self.entries);
        entries.values_mut().for_each(|entry| entry.server_id = None);
        let unsent = entries.keys().copied().collect();
        *self = Watches { entries, unsent, unanswered: [None].into(), ..Watches::default() };
    }

    fn header(answer: &pb::WatchResponse) -> Option<&pb::ResponseHeader> {
        answer.header.as_ref()
    }

    fn begins(_: &pb::WatchResponse) -> bool {
        true
    }

    fn handle_response(&mut self, response: pb::WatchResponse) -> Result<(), ClientError> {
        if response.created {
            match self.unanswered.pop_front().flatten() {
                Some(id) => self.handle_creation(id, response),
                None => self.broadcast(None),
            }
        } else if response.watch_id == ALL_WATCHES {
            self.reports_progress = true;
            self.broadcast(Some(&response))
        } else {
            self.own_ids.get(&response.watch_id).copied().map_or(Ok(()), |id| self.pass_on(id, response))
        }
    }

    fn next(&mut self) -> Option<Infallible> {
        None
    }
}

#[cfg(test)]
mod tests {
    use tenure_proto::mvccpb;

    use super::*;

    type Updates = mpsc::UnboundedReceiver<Result<Update, ClientError>>;

    /// A stream that has answered its first ping, with the watches 1, 2 and 3 from revision 5.
    fn three_watches() -> (Watches, [Updates; 3]) {
        let mut watches = Watches::default();
        let updates = [1, 2, 3].map(|id| {
            let (inbox, updates) = Inbox::new();
            watches.add(id, Watch::key("k").start_revision(5), Sink::Queue(inbox));
            updates
        });
        watches.restart();
        watches.handle_response(refusal()).expect("the answer to the ping");
        (watches, updates)
    }

    fn refusal() -> pb::WatchResponse {
        pb::WatchResponse { canceled: true, ..created(ALL_WATCHES) }
    }

    fn created(watch_id: i64) -> pb::WatchResponse {
        pb::WatchResponse { watch_id, created: true, ..Default::default() }
    }

    fn event(watch_id: i64, mod_revision: i64) -> pb::WatchResponse {
        let kv = Some(mvccpb::KeyValue { mod_revision, ..Default::default() });
        pb::WatchResponse {
            watch_id,
            events: vec![mvccpb::Event { kv, ..Default::default() }],
            ..Default::default()
        }
    }

    /// The ID and the start of each new watch.
    fn creations(watches: &mut Watches) -> Vec<(i64, i64)> {
        let creation = |request: pb::WatchRequest| match request.request_union? {
            RequestUnion::CreateRequest(create) => Some((create.watch_id, create.start_revision)),
            _ => None,
        };
        watches.take_requests().into_iter().filter_map(creation).collect()
    }

    fn next_revisions(updates: &mut Updates) -> Vec<Option<i64>> {
        std::iter::from_fn(|| Some(updates.try_recv().ok()?.ok().map(|update| update.next_revision)))
            .collect()
    }

    #[test]
    fn a_proxy_that_chooses_the_ids_gets_one_request_at_a_time() {
        let (mut watches, mut updates) = three_watches();
        for id in 1..=3 {
            assert_eq!(creations(&mut watches), [(id, 5)]);
            assert_eq!(creations(&mut watches), []);
            watches.handle_response(created(id - 1)).expect("created");
        }
        watches.handle_response(event(1, 7)).expect("an event");
        assert_eq!(
            updates.each_mut().map(next_revisions),
            [vec![Some(5)], vec![Some(5), Some(8)], vec![Some(5)]]
        );
    }

    #[test]
    fn a_refusal_ends_only_its_watch_and_the_others_resume_at_their_own_revisions() {
        let (mut watches, mut updates) = three_watches();
        assert_eq!(creations(&mut watches), [(1, 5)]);
        watches.handle_response(created(1)).expect("created");
        assert_eq!(creations(&mut watches), [(2, 5), (3, 5)]);
        for response in [refusal(), created(3), event(3, 9)] {
            watches.handle_response(response).expect("the stream goes on");
        }
        assert_eq!(next_revisions(&mut updates[1]), [None]);

        watches.restart();
        watches.handle_response(refusal()).expect("the answer to the ping");
        assert_eq!(creations(&mut watches), [(1, 5)]);
        watches.handle_response(created(1)).expect("created");
        assert_eq!(creations(&mut watches), [(3, 10)]);
    }

    #[test]
    fn a_heartbeat_takes_the_shortcut_only_if_it_overtakes_nothing() {
        let (inbox, mut updates) = Inbox::new();
        let (sender, mut shortcuts) = mpsc::unbounded_channel();
        inbox.set_shortcut(Some(Box::new(move |update| _ = sender.send(Ok(update)))));
        let send = |next_revision, confirmed_at| {
            inbox.send(Ok(Update { events: Vec::new(), next_revision, start_count: 1, confirmed_at }));
        };
        let heartbeat = Some(crate::clock::Moment::FIRST);
        for (next_revision, confirmed_at) in [(1, heartbeat), (2, None), (3, heartbeat)] {
            send(next_revision, confirmed_at);
        }
        (0..2).for_each(|_| inbox.note_handled());
        send(4, heartbeat);
        assert_eq!(next_revisions(&mut updates), [Some(2), Some(3)]);
        assert_eq!(next_revisions(&mut shortcuts), [Some(1), Some(4)]);
    }

    #[test]
    fn a_heartbeat_says_nothing_about_a_watch_that_is_not_created_yet() {
        let (mut watches, mut updates) = three_watches();
        creations(&mut watches);
        watches.handle_response(created(1)).expect("created");
        creations(&mut watches);
        let header = Some(pb::ResponseHeader { revision: 20, ..Default::default() });
        let heartbeat = Some(pb::WatchHeartbeat::default());
        let response = pb::WatchResponse { header, watch_id: ALL_WATCHES, heartbeat, ..Default::default() };
        watches.handle_response(response).expect("a heartbeat");
        watches.handle_response(created(2)).expect("created");
        assert_eq!(updates.each_mut().map(next_revisions), [vec![Some(5), Some(21)], vec![Some(5)], vec![]]);
    }
}
