//! Watches leases through `tenure.v1`. The watch reports each change of a lease's state, such as its grant, getting a lock, or its end.

use std::{collections::VecDeque, mem};

use tenure_proto::{
    etcdserverpb::ResponseHeader,
    leases::{Lease, WatchRequest, WatchResponse},
};
use tonic::{Request, Status, Streaming, metadata::MetadataValue};

use crate::{
    channel::{
        CallChannel, Client, require_leader,
        resumable_stream::{Position, ResumableStream},
    },
    error::ClientError,
    leases::leases,
};

/// With this metadata, a quiet stream gets an empty response every 5 s. A server that does so sends the metadata back.
const HEARTBEATS: &str = "tenure-heartbeats";

/// Leases whose state has changed.
#[derive(Debug, Clone, PartialEq)]
pub struct LeaseChanges {
    /// With their new values. The first message has none if nothing has changed since the position where the watch started.
    pub leases: Vec<Lease>,
    /// Where a later watch can continue.
    pub position: u64,
    /// Changes are missing, also of leases that have ended. [`Client::list_leases`] returns the current state.
    pub history_lost: bool,
    /// The connection was lost before. The leases that ended meanwhile are in this message and the next ones. Other changes, such as
    /// grants, may be missing.
    pub reconnected: bool,
}

/// A running watch of the lease table. Dropping it cancels the watch.
#[derive(Debug)]
#[must_use = "dropping it cancels the watch"]
pub struct LeaseWatcher(ResumableStream<LeasePosition>);

#[derive(Debug)]
struct LeasePosition {
    /// With the position that was reached.
    request: WatchRequest,
    has_begun: bool,
    /// The next answer is the first one after a lost connection.
    reconnected: bool,
    ready: VecDeque<LeaseChanges>,
}

impl Client {
    /// Watches leases through `tenure.v1`. It returns when the server has begun, so no later change is missed. If the connection is lost, the
    /// watch continues on another one.
    pub async fn watch_leases(&self, request: WatchRequest) -> Result<LeaseWatcher, ClientError> {
        let position =
            LeasePosition { request, has_begun: false, reconnected: false, ready: VecDeque::new() };
        ResumableStream::start(self, position).await.map(LeaseWatcher)
    }
}

impl LeaseWatcher {
    /// The next changes. It waits as long as necessary. An error is final. If the future is dropped, no changes are lost.
    pub async fn next(&mut self) -> Result<LeaseChanges, ClientError> {
        self.0.next().await
    }

    /// The reason while the connection is lost; `None` while it works.
    pub fn outage(&self) -> tokio::sync::watch::Receiver<Option<String>> {
        self.0.outage()
    }
}

impl Position for LeasePosition {
    type Answer = WatchResponse;
    type Notice = LeaseChanges;
    type Request = WatchRequest;
    /// Whether the server sends heartbeats.
    type Requests = bool;

    fn request(&self) -> WatchRequest {
        self.request.clone()
    }

    async fn open(
        request: WatchRequest,
        channel: CallChannel,
    ) -> Result<(bool, Streaming<WatchResponse>), Status> {
        let mut request = Request::new(request);
        require_leader(&mut request);
        request.metadata_mut().insert(HEARTBEATS, MetadataValue::from_static("true"));
        let response = leases(channel).watch(request).await?;
        Ok((response.metadata().contains_key(HEARTBEATS), response.into_inner()))
    }

    fn is_staggered(&self) -> bool {
        !self.request.late_key_prefixes.is_empty()
    }

    fn shows_life(has_heartbeats: &bool) -> bool {
        *has_heartbeats
    }

    fn is_empty(answer: &WatchResponse) -> bool {
        answer.leases.is_empty() && !answer.history_lost
    }

    /// A watcher of late leases lists them after a reconnect.
    fn resumes_without_loss(&self) -> bool {
        !self.request.late_key_prefixes.is_empty()
    }

    fn restart(&mut self) {
        self.reconnected = self.has_begun;
    }

    fn header(answer: &WatchResponse) -> Option<&ResponseHeader> {
        answer.header.as_ref()
    }

    fn begins(_: &WatchResponse) -> bool {
        true
    }

    fn handle_response(&mut self, answer: WatchResponse) -> Result<(), ClientError> {
        let WatchResponse { leases, position, history_lost, .. } = answer;
        // A watch of late leases has no history, and the server would refuse the position.
        if self.request.late_key_prefixes.is_empty() {
            self.request.after = position;
        }
        self.has_begun = true;
        let reconnected = mem::take(&mut self.reconnected);
        self.ready.push_back(LeaseChanges { leases, position, history_lost, reconnected });
        Ok(())
    }

    fn next(&mut self) -> Option<LeaseChanges> {
        self.ready.pop_front()
    }
}
