//! Spreads clients over the members. Each client picks a random endpoint as its *home*. While it renews leases or watches keys, it looks
//! about once a minute whether it is there, and moves if it is not. So clients also spread again after a member has restarted.
//!
//! If its home fails, it tries the other endpoints in a random order of its own, so that the remaining members share the clients evenly.
//!
//! A new client starts with its first endpoint, so commands and short programs use the member that their user has named first.

use std::{
    ops::Range,
    sync::{Arc, Weak},
    time::Duration,
};

use rand::seq::SliceRandom;
use tenure_proto::leases::{ListRequest, leases_client::LeasesClient};
use tokio::time::{self, Instant};

use super::{
    Client, Slot, environment,
    link::{Connection, Link},
};
use crate::panics::log;

/// The pause between two attempts to move. It is random, so that a member that has just started gets its clients back gradually.
const MOVE_PAUSE: Range<Duration> = Duration::from_secs(30)..Duration::from_secs(90);

/// A member that needs longer for a small read is too busy for more clients.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) struct Home {
    /// All endpoints. The first one is the home.
    order: Vec<usize>,
    /// Whether the client has left the order that its user has given.
    has_spread: bool,
    move_at: Instant,
    /// The connection on which the client has last arrived there.
    connection: Weak<Connection>,
}

impl Home {
    /// `None` if the client stays wherever it is.
    pub(super) fn choose(endpoint_count: usize) -> Option<Home> {
        (endpoint_count > 1 && environment::allows_spreading()).then(|| {
            let mut order = Vec::from_iter(0..endpoint_count);
            order.shuffle(&mut rand::rng());
            let move_at = Instant::now() + rand::random_range(MOVE_PAUSE);
            Home { order, has_spread: false, move_at, connection: Weak::new() }
        })
    }

    fn index(&self) -> usize {
        self.order[0]
    }

    fn arrive(&mut self, link: &Link) {
        self.has_spread = true;
        self.connection = Arc::downgrade(&link.connection);
    }
}

impl Slot {
    /// The endpoint to try after this one. Successive calls pass all endpoints.
    pub(super) fn after(&self, index: usize, endpoint_count: usize) -> usize {
        let Some(Home { order, has_spread: true, .. }) = &self.home else {
            return (index + 1) % endpoint_count;
        };
        let place = order.iter().position(|one| *one == index).expect("it has all endpoints");
        order[(place + 1) % endpoint_count]
    }
}

impl Client {
    /// Makes the first connection go to the home. This is for the agent, which reads much when it starts.
    #[doc(hidden)]
    pub fn start_at_home(&self) {
        let slot = &mut *self.slot();
        if let Some(home) = &mut slot.home {
            home.has_spread = true;
            slot.next = home.index();
        }
    }

    /// Whether a stream on this link should be opened again, because the client has moved home. Streams ask regularly, which also starts
    /// the move.
    pub(super) fn has_moved_home_from(&self, link: &Link) -> bool {
        let Slot { current: Some(current), home: Some(home), .. } = &mut *self.slot() else { return false };
        if home.move_at <= Instant::now() {
            home.move_at = Instant::now() + rand::random_range(MOVE_PAUSE);
            if current.connection.index == home.index() {
                home.arrive(current);
            } else if !self.shared.timeout_backoff.is_recovering() {
                tokio::spawn(self.clone().move_home(current.clone(), home.index()));
            }
        }
        home.connection.as_ptr() == Arc::as_ptr(&current.connection) && link.connection.index != home.index()
    }

    async fn move_home(self, current: Link, index: usize) {
        let Ok(link) = self.reach(index).await else { return };
        let (Some(own), Some(other)) = tokio::join!(self.cluster_at(current), self.cluster_at(link.clone()))
        else {
            return;
        };
        if own == other {
            log!(debug, endpoint = link.endpoint, "moving to another member, to spread the clients");
            let slot = &mut *self.slot();
            slot.home.as_mut().expect("it never changes").arrive(&link);
            slot.current = Some(link);
        }
    }

    /// The ID of a member's cluster, if it soon answers a linearizable read. This one needs no permission.
    async fn cluster_at(&self, link: Link) -> Option<u64> {
        let mut leases = LeasesClient::new(self.logged_in(link).await.ok()?.channel);
        let read = leases.list(ListRequest { ids: vec![i64::MAX], ..ListRequest::default() });
        Some(time::timeout(ANSWER_TIME_MAX, read).await.ok()?.ok()?.into_inner().header?.cluster_id)
    }
}
