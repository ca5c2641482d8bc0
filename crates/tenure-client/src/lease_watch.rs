//! Watches the lease table: which leases are granted, wait, hold their resource, are late or end.

use std::{collections::VecDeque, mem};

use tenure_proto::{
    etcdserverpb::ResponseHeader,
    leases::{Lease, WatchRequest, WatchResponse},
};
use tonic::{Request, Status, Streaming};

use crate::{
    channel::{
        Client, ClientChannel, require_leader,
        subscription::{Position, Subscription},
    },
    error::ClientError,
    leases::leases,
};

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
pub struct LeaseWatcher(Subscription<LeasePosition>);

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
        Subscription::start(self, position).await.map(LeaseWatcher)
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
    type Requests = ();

    async fn open(&mut self, channel: ClientChannel) -> Result<((), Streaming<WatchResponse>), Status> {
        self.reconnected = self.has_begun;
        let mut request = Request::new(self.request.clone());
        require_leader(&mut request);
        Ok(((), leases(channel).watch(request).await?.into_inner()))
    }

    fn header(answer: &WatchResponse) -> Option<&ResponseHeader> {
        answer.header.as_ref()
    }

    fn begins(_: &WatchResponse) -> bool {
        true
    }

    fn take_in(&mut self, answer: WatchResponse) -> Result<(), ClientError> {
        let WatchResponse { leases, position, history_lost, .. } = answer;
        self.request.after = position;
        self.has_begun = true;
        let reconnected = mem::take(&mut self.reconnected);
        self.ready.push_back(LeaseChanges { leases, position, history_lost, reconnected });
        Ok(())
    }

    fn next(&mut self) -> Option<LeaseChanges> {
        self.ready.pop_front()
    }
}
