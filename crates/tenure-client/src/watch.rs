//! Watches that survive a lost connection. A watch remembers its position in the history and continues from there on the next connection. If that
//! part of the history has been compacted meanwhile, the watch fails, so that no events are skipped.

pub(crate) mod shared_stream;

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use tenure_proto::{
    etcdserverpb::{
        self as pb, watch_client::WatchClient, watch_create_request::FilterType, watch_request::RequestUnion,
    },
    mvccpb,
};
use tokio::sync::mpsc;
use tokio_stream::{Stream, wrappers::ReceiverStream};
use tonic::{Request, Status, Streaming};

use crate::{
    channel::{
        CallChannel, Client, MESSAGE_BYTES_MAX, require_leader,
        resumable_stream::{self, ResumableStream},
    },
    clock::Moment,
    error::{ClientError, Explanation, reason::message_of_cancellation},
    kv::KeyRange,
};

/// Size of the queue of requests: the creation of the watch, a progress request, and a ping.
const REQUEST_QUEUE_LEN_MAX: usize = 3;

/// The start and the end of the range of a ping. Every server refuses to watch an empty range, and keeps the stream open.
const PING: Bytes = Bytes::from_static(b"ping");

/// The watch ID in the answer to a progress request.
const ALL_WATCHES: i64 = -1;

pub use tenure_proto::etcdserverpb::watch_create_request::FilterType as Filter;

/// The keys to watch, the first revision, and options.
#[derive(Debug, Clone)]
#[must_use = "nothing is watched until it is passed to `Client::watch`"]
pub struct Watch {
    range: KeyRange,
    start_revision: i64,
    prev_kv: bool,
    progress_notify: bool,
    filters: Vec<FilterType>,
    is_paced: bool,
}

impl Watch {
    /// Watches all keys in the range. By default, it reports puts and deletes from now on, without the previous values.
    pub fn new(range: KeyRange) -> Watch {
        Watch {
            range,
            start_revision: 0,
            prev_kv: false,
            progress_notify: false,
            filters: Vec::new(),
            is_paced: false,
        }
    }

    /// Watches one key, which need not exist yet.
    pub fn key(key: impl Into<Bytes>) -> Watch {
        Watch::new(KeyRange::one(key))
    }

    /// Watches all keys that start with `prefix`. An empty prefix selects all keys.
    pub fn prefix(prefix: impl Into<Bytes>) -> Watch {
        Watch::new(KeyRange::prefix(prefix))
    }

    /// What this watch needs. The server cannot name it in a trailer, because the stream outlasts a denied watch.
    fn permission(&self) -> String {
        let KeyRange { key, range_end } = &self.range;
        let start = String::from_utf8_lossy(key);
        let keys = match (&key[..], &range_end[..]) {
            (_, []) => start.into_owned(),
            ([] | [0], [0]) => "all keys".to_owned(),
            (_, [0]) => format!("{start} --from-key"),
            _ if self.range == KeyRange::prefix(key.clone()) => format!("{start} --prefix"),
            (_, end) => format!("{start} {}", String::from_utf8_lossy(end)),
        };
        format!("read permission for {keys}")
    }

    /// The first revision to return. By default, only changes after the creation of the watch are returned.
    pub fn start_revision(mut self, revision: i64) -> Watch {
        self.start_revision = revision;
        self
    }

    /// Also return the previous values.
    pub fn prev_kv(mut self) -> Watch {
        self.prev_kv = true;
        self
    }

    /// Let the server report regularly how far the watch has got; see [`Notice::Progress`].
    pub fn progress_notify(mut self) -> Watch {
        self.progress_notify = true;
        self
    }

    /// On a shared stream, events that follow others closely wait for the next heartbeat.
    #[doc(hidden)]
    pub fn paced(mut self) -> Watch {
        self.is_paced = true;
        self
    }

    /// Leave out this kind of event.
    pub fn without(mut self, filter: Filter) -> Watch {
        self.filters.push(filter);
        self
    }
}

/// A message of a watch.
#[derive(Debug, Clone, PartialEq)]
pub enum Notice {
    /// The server has created the watch: all changes after this revision will be returned. This message comes once.
    Created {
        /// The revision of the store when the watch was created.
        revision: i64,
    },
    /// Events in order. All events of a revision are in the same message.
    Events {
        /// The revision in the response header. It can be ahead of the events, so resume from [`Watcher::next_revision`] instead.
        revision: i64,
        /// The puts and deletes, the oldest first.
        events: Vec<mvccpb::Event>,
    },
    /// There are no more events up to this revision.
    Progress {
        /// The revision that the watch has reached.
        revision: i64,
    },
}

/// A running watch. Dropping it cancels the watch.
#[derive(Debug)]
#[must_use = "dropping it cancels the watch"]
pub struct Watcher(ResumableStream<Position>);

/// What one answer of the server means for a copy of the keys.
#[doc(hidden)]
#[derive(Debug)]
pub struct Update {
    pub events: Vec<mvccpb::Event>,
    /// See [`Watcher::next_revision`].
    pub next_revision: i64,
    /// How often a server has created the watch.
    pub start_count: u64,
    /// Only in a heartbeat: the watch has had all changes that were acknowledged before this time.
    pub(crate) confirmed_at: Option<Moment>,
}

/// The position of a watch.
#[derive(Debug)]
pub(crate) struct Position {
    watch: Watch,
    /// The first revision that has not been returned yet; 0 until the server has reported the current revision.
    pub(crate) next_revision: i64,
    /// How often a server has created the watch.
    start_count: u64,
    /// Whether the program has requested the progress. If not, it does not get the answers to the client's own requests.
    wants_progress: AtomicBool,
    /// Whether the current stream has answered a progress request.
    reports_progress: bool,
    /// See [`Update::confirmed_at`].
    confirmed_at: Option<Moment>,
    pub(crate) ready: VecDeque<Notice>,
}

impl Client {
    /// Starts a watch. It returns when the server has created the watch, so no later change is missed. An invalid request or an
    /// unreachable cluster is an error.
    pub async fn watch(&self, watch: Watch) -> Result<Watcher, ClientError> {
        ResumableStream::start(self, Position::new(watch)).await.map(Watcher)
    }
}

impl Watcher {
    /// The next message. It waits as long as necessary, also during leader changes and lost connections. An error is final: for
    /// example, if all endpoints that answer now belong to another cluster.
    ///
    /// This method is cancel safe: if the future is dropped, no message is lost.
    pub async fn next(&mut self) -> Result<Notice, ClientError> {
        self.0.next().await
    }

    /// The first revision that has not been returned yet. A new watch can continue there.
    pub fn next_revision(&self) -> i64 {
        self.0.position.next_revision
    }

    /// Like [`Watcher::next`], but it also returns for an answer that only shows that the watch works, or has resumed.
    pub(crate) async fn next_update(&mut self) -> Result<Update, ClientError> {
        let notice = self.0.next_answer().await?;
        Ok(self.0.position.update(notice))
    }

    /// Makes [`Watcher::next_update`] return soon, with the progress if the server reports it.
    pub(crate) fn demand_answer(&mut self) {
        self.0.demand_answer(!self.0.position.reports_progress);
    }

    /// Whether a part of the next message has just arrived. On a slow link, a large one takes long.
    pub(crate) fn is_receiving(&self) -> bool {
        self.0.is_receiving()
    }

    /// The reason while the connection is lost; `None` while it works. This is only information for users: the watch continues
    /// without a gap.
    pub fn outage(&self) -> tokio::sync::watch::Receiver<Option<String>> {
        self.0.outage()
    }

    /// Requests the progress. The answer is a [`Notice::Progress`]. There is no answer while the watch lags behind.
    ///
    /// A quiet watch also learns its progress every few seconds, so that it can resume after a compaction. It reports that only after the
    /// first call of this method.
    pub fn request_progress(&self) {
        self.0.position.wants_progress.store(true, Ordering::Relaxed);
        if let Some(requests) = self.0.requests() {
            <Position as resumable_stream::Position>::request_progress(requests);
        }
    }
}

impl Position {
    pub(crate) fn new(watch: Watch) -> Position {
        let next_revision = watch.start_revision;
        Position {
            watch,
            next_revision,
            start_count: 0,
            wants_progress: AtomicBool::new(false),
            reports_progress: false,
            confirmed_at: None,
            ready: VecDeque::new(),
        }
    }

    /// `notice` is that of the last answer.
    fn update(&mut self, notice: Option<Notice>) -> Update {
        let events = if let Some(Notice::Events { events, .. }) = notice { events } else { Vec::new() };
        let Position { next_revision, start_count, .. } = *self;
        Update { events, next_revision, start_count, confirmed_at: self.confirmed_at.take() }
    }
}

/// Each request has the time, and so asks for heartbeats.
fn request(union: RequestUnion) -> pb::WatchRequest {
    pb::WatchRequest { request_union: Some(union), client_clock_ms: Moment::now().ms().max(1) }
}

fn progress_request() -> pb::WatchRequest {
    request(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}))
}

fn ping_request() -> pb::WatchRequest {
    request(RequestUnion::CreateRequest(pb::WatchCreateRequest {
        key: PING,
        range_end: PING,
        ..Default::default()
    }))
}

async fn open_stream(
    channel: CallChannel,
    requests: impl Stream<Item = pb::WatchRequest> + Send + 'static,
) -> Result<Streaming<pb::WatchResponse>, Status> {
    let mut request = Request::new(requests);
    require_leader(&mut request);
    let mut watch = WatchClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    Ok(watch.watch(request).await?.into_inner())
}

impl resumable_stream::Position for Position {
    type Request = pb::WatchCreateRequest;
    type Answer = pb::WatchResponse;
    type Notice = Notice;
    type Requests = mpsc::Sender<pb::WatchRequest>;

    fn request(&self) -> pb::WatchCreateRequest {
        pb::WatchCreateRequest {
            key: self.watch.range.key.clone(),
            range_end: self.watch.range.range_end.clone(),
            start_revision: self.next_revision,
            progress_notify: self.watch.progress_notify,
            filters: self.watch.filters.iter().map(|filter| (*filter).into()).collect(),
            prev_kv: self.watch.prev_kv,
            paced: self.watch.is_paced,
            ..Default::default()
        }
    }

    async fn open(
        create: pb::WatchCreateRequest,
        channel: CallChannel,
    ) -> Result<(mpsc::Sender<pb::WatchRequest>, Streaming<pb::WatchResponse>), Status> {
        let (requests, queue) = mpsc::channel(REQUEST_QUEUE_LEN_MAX);
        requests
            .try_send(request(RequestUnion::CreateRequest(create)))
            .expect("the queue is new and has room");
        Ok((requests, open_stream(channel, ReceiverStream::new(queue)).await?))
    }

    fn request_progress(requests: &mpsc::Sender<pb::WatchRequest>) {
        // If the queue is full, it has such a request already.
        let _ = requests.try_send(progress_request());
    }

    fn ping(&mut self, requests: &mpsc::Sender<pb::WatchRequest>) {
        // If the queue is full, the stream is stuck.
        let _ = requests.try_send(ping_request());
    }

    fn is_empty(answer: &pb::WatchResponse) -> bool {
        answer.created && answer.canceled
    }

    fn heartbeat(answer: &pb::WatchResponse) -> Option<&pb::WatchHeartbeat> {
        answer.heartbeat.as_ref()
    }

    fn restart(&mut self) {
        self.reports_progress = false;
    }

    fn header(answer: &pb::WatchResponse) -> Option<&pb::ResponseHeader> {
        answer.header.as_ref()
    }

    fn begins(answer: &pb::WatchResponse) -> bool {
        answer.created && !answer.canceled
    }

    fn next(&mut self) -> Option<Notice> {
        self.ready.pop_front()
    }

    fn handle_response(&mut self, response: pb::WatchResponse) -> Result<(), ClientError> {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        // Events that were found before the end still count.
        if let Some(last) = response.events.last() {
            let last_revision = last.kv.as_ref().map_or(revision, |kv| kv.mod_revision);
            // While history is replayed the header is ahead of the events, so only the events say how far the watch has come.
            self.next_revision = self.next_revision.max(last_revision.saturating_add(1));
            self.ready.push_back(Notice::Events { revision, events: response.events });
        } else if response.created && !response.canceled {
            // Pin the start revision now. Otherwise, a reconnect would skip the changes that happened while the watch was disconnected.
            if self.next_revision == 0 {
                self.next_revision = revision.saturating_add(1);
            }
            self.start_count += 1;
            if self.start_count == 1 {
                self.ready.push_back(Notice::Created { revision });
            }
        } else if !response.canceled {
            self.next_revision = self.next_revision.max(revision.saturating_add(1));
            self.reports_progress |= response.watch_id == ALL_WATCHES;
            self.confirmed_at =
                response.heartbeat.map(|beat| Moment::from_ms(beat.confirmed_at_ms).min(Moment::now()));
            if response.watch_id != ALL_WATCHES || *self.wants_progress.get_mut() {
                self.ready.push_back(Notice::Progress { revision });
            }
        }
        if response.compact_revision != 0 {
            return Err(ClientError::Compacted { compact_revision: response.compact_revision });
        }
        if response.canceled {
            let reason = Explanation::of_message(message_of_cancellation(&response.cancel_reason));
            return Err(ClientError::WatchEnded { reason }.needing(self.watch.permission()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::channel::resumable_stream::Position as _;

    fn header(revision: i64) -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader { revision, ..Default::default() })
    }

    fn event(mod_revision: i64) -> mvccpb::Event {
        let kv = mvccpb::KeyValue { key: "k".into(), mod_revision, ..Default::default() };
        mvccpb::Event { kv: Some(kv), ..Default::default() }
    }

    #[test]
    fn a_watch_from_now_on_is_bound_to_the_revision_of_its_creation() {
        let mut position = Position::new(Watch::key("k"));
        assert_eq!(position.request().start_revision, 0);
        let created = pb::WatchResponse { header: header(7), created: true, ..Default::default() };
        position.handle_response(created.clone()).expect("created");
        assert_eq!(position.request().start_revision, 8);
        assert_eq!(position.ready.pop_front(), Some(Notice::Created { revision: 7 }));

        // A second connection creates the watch again, at a later revision: nothing may be skipped, nothing told twice.
        let again = pb::WatchResponse { header: header(9), ..created };
        position.handle_response(again).expect("created again");
        assert_eq!(position.request().start_revision, 8);
        assert_eq!(position.ready, []);
    }

    #[test]
    fn events_move_the_position_by_their_own_revision_and_progress_by_the_headers() {
        let mut position = Position::new(Watch::key("k").start_revision(2));
        let replay =
            pb::WatchResponse { header: header(90), events: vec![event(2), event(5)], ..Default::default() };
        position.handle_response(replay).expect("events");
        assert_eq!(position.next_revision, 6);
        position
            .handle_response(pb::WatchResponse { header: header(90), ..Default::default() })
            .expect("progress");
        assert_eq!(position.next_revision, 91);
        position
            .handle_response(pb::WatchResponse { header: header(3), ..Default::default() })
            .expect("late progress");
        assert_eq!(position.next_revision, 91);
    }

    #[test]
    fn progress_that_the_program_has_not_requested_only_moves_the_position() {
        let mut position = Position::new(Watch::key("k").start_revision(2));
        let progress = pb::WatchResponse { header: header(9), watch_id: ALL_WATCHES, ..Default::default() };
        position.handle_response(progress.clone()).expect("progress");
        assert_eq!((position.next_revision, position.next()), (10, None));
        *position.wants_progress.get_mut() = true;
        position.handle_response(progress).expect("progress");
        assert_eq!(position.next(), Some(Notice::Progress { revision: 9 }));
    }

    #[test]
    fn compaction_and_other_ends_are_told_apart() {
        let mut position = Position::new(Watch::key("k").start_revision(2));
        let compacted = pb::WatchResponse { canceled: true, compact_revision: 5, ..Default::default() };
        let error = position.handle_response(compacted).expect_err("the history is gone");
        assert!(matches!(error, ClientError::Compacted { compact_revision: 5 }));
        let denied = pb::WatchResponse {
            created: true,
            canceled: true,
            cancel_reason: "rpc error: code = PermissionDenied desc = etcdserver: permission denied".into(),
            ..Default::default()
        };
        let error = position.handle_response(denied).expect_err("refused");
        assert!(
            error
                .to_string()
                .starts_with("the server ended the watch: etcdserver: permission denied; you need read")
        );
    }
}
