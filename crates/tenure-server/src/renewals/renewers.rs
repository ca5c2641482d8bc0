//! Remembers which connection renews each lease. `tenure lease explain` uses this to show whether a client stopped renewing or lost its
//! connection. [`super::pacer`] uses it to recognize returning clients.
//!
//! The table is local to this member, and is lost on restart. It does not decide whether a lease expires.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasherDefault;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use rustc_hash::FxHasher;
use tenure_state::ids::{LeaseId, Nanos};

use crate::calls::caller::Caller;
use crate::calls::disconnect::DisconnectTime;
use crate::driver::published_status::PublishedStatus;
use crate::telemetry::clients::Clients;

/// For how many leases connections are remembered. They take about 50 bytes each.
const LEASES_MAX: usize = 100_000;
/// A cleanup scans the whole table, so it runs only if it can remove about this many leases.
const ROOM_MIN: usize = LEASES_MAX / 4;

/// The client's address, as an extension of the requests that renew leases.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientAddress(pub(crate) SocketAddr);

#[derive(Debug, Default)]
pub(crate) struct Renewers {
    known: Mutex<Known>,
    published_status: Arc<PublishedStatus>,
}

#[derive(Debug, Default)]
struct Known {
    /// The stream that last started to renew each lease.
    by_lease: HashMap<LeaseId, Arc<Renewer>, BuildHasherDefault<FxHasher>>,
    /// How many leases the closed streams renewed, since room was made.
    closed: usize,
}

/// A stream of renewals.
#[derive(Debug)]
pub(crate) struct Renewer {
    pub(crate) address: SocketAddr,
    closed: OnceLock<Nanos>,
    disconnect_time: OnceLock<DisconnectTime>,
}

impl Renewer {
    /// When the stream was closed, on the lease clock. `None` if it is open.
    pub(crate) fn closed_at(&self) -> Option<Nanos> {
        self.closed.get().copied()
    }

    /// When its connection was closed. If the connection is unknown, the end of the stream counts.
    pub(crate) fn disconnected_at(&self) -> Option<Nanos> {
        self.disconnect_time.get().map_or(self.closed_at(), |time| time.get().copied())
    }
}

/// Notes the leases that a stream renews. Renewals of leases that it has noted cost no lock.
pub(crate) struct Renewing {
    renewers: Arc<Renewers>,
    /// `None` if the address is unknown, as on a Unix socket.
    stream: Option<Arc<Renewer>>,
    /// The leases count for its client.
    caller: Option<(Arc<Caller>, Arc<Clients>)>,
    /// Nearly all streams renew one lease.
    first: LeaseId,
    others: HashSet<LeaseId, BuildHasherDefault<FxHasher>>,
}

impl Renewers {
    pub(crate) fn new(published_status: Arc<PublishedStatus>) -> Renewers {
        Renewers { known: Mutex::default(), published_status }
    }

    /// A client starts to renew leases.
    pub(crate) fn stream(self: &Arc<Renewers>, address: Option<&ClientAddress>) -> Renewing {
        let stream = |ClientAddress(address): &ClientAddress| {
            Arc::new(Renewer { address: *address, closed: OnceLock::new(), disconnect_time: OnceLock::new() })
        };
        Renewing {
            renewers: Arc::clone(self),
            stream: address.map(stream),
            caller: None,
            first: LeaseId::NONE,
            others: HashSet::default(),
        }
    }

    /// The stream that last started to renew this lease.
    pub(crate) fn of(&self, lease: LeaseId) -> Option<Arc<Renewer>> {
        self.lock().by_lease.get(&lease).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        // Each change of the map is complete, even if a thread panicked.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Known {
    /// Forgets closed streams if there is no room. If there still is none, the lease is not noted. Returns the earlier stream.
    fn note(&mut self, lease: LeaseId, stream: &Arc<Renewer>) -> Option<Arc<Renewer>> {
        if self.by_lease.len() >= LEASES_MAX && self.closed >= ROOM_MIN {
            self.by_lease.retain(|_, stream| stream.closed.get().is_none());
            self.closed = 0;
        }
        let has_room = self.by_lease.len() < LEASES_MAX || self.by_lease.contains_key(&lease);
        has_room.then(|| self.by_lease.insert(lease, Arc::clone(stream))).flatten()
    }
}

/// Who has renewed a lease last. The variants are ordered from unrelated to this very stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RenewedBy {
    Unknown,
    /// Another connection from the same IP address.
    Host,
    /// Another stream of the same connection.
    Connection,
    Stream,
}

impl Renewing {
    pub(crate) fn of_caller(mut self, caller: Arc<Caller>, clients: Arc<Clients>) -> Renewing {
        if let Some(stream) = &self.stream {
            stream.disconnect_time.get_or_init(|| caller.disconnect_time(&self.renewers.published_status));
        }
        self.caller = Some((caller, clients));
        self
    }

    pub(crate) fn caller(&self) -> Option<&Arc<Caller>> {
        self.caller.as_ref().map(|(caller, _)| caller)
    }

    /// Records that this stream renews these leases. Returns who has renewed all of them before.
    pub(crate) fn renews(&mut self, leases: &[LeaseId]) -> RenewedBy {
        let mut by = RenewedBy::Stream;
        for lease in leases {
            if *lease == self.first || self.others.contains(lease) {
                continue;
            }
            if self.others.len() == LEASES_MAX {
                by = RenewedBy::Unknown;
                continue;
            }
            by = by.min(self.note(*lease));
            if self.first.is_none() {
                self.first = *lease;
            } else {
                self.others.insert(*lease);
            }
        }
        by
    }

    fn note(&self, lease: LeaseId) -> RenewedBy {
        if let Some((caller, clients)) = &self.caller
            && let Some(client) = caller.client()
        {
            clients.new_leases.add(client, [lease]);
        }
        let Some(stream) = &self.stream else { return RenewedBy::Unknown };
        match self.renewers.lock().note(lease, stream) {
            Some(earlier) if earlier.address == stream.address => RenewedBy::Connection,
            Some(earlier) if earlier.address.ip() == stream.address.ip() => RenewedBy::Host,
            _ => RenewedBy::Unknown,
        }
    }
}

impl Drop for Renewing {
    fn drop(&mut self) {
        if let Some(stream) = &self.stream {
            let _ = stream.closed.set(self.renewers.published_status.lease_clock());
            self.renewers.lock().closed += self.others.len() + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> ClientAddress {
        ClientAddress(SocketAddr::from(([10, 0, 3, 9], port)))
    }

    #[test]
    fn the_last_stream_of_a_lease_is_known_even_after_its_end() {
        let renewers = Arc::new(Renewers::default());
        let port = |lease| {
            renewers.of(LeaseId(lease)).map(|stream| (stream.address.port(), stream.closed_at().is_some()))
        };
        let mut one = renewers.stream(Some(&address(1)));
        one.renews(&[LeaseId(7), LeaseId(8)]);
        let mut two = renewers.stream(Some(&address(2)));
        two.renews(&[LeaseId(8)]);
        assert_eq!(one.renews(&[LeaseId(8), LeaseId(9)]), RenewedBy::Unknown);
        assert_eq!(one.renews(&[LeaseId(7), LeaseId(9)]), RenewedBy::Stream);
        assert_eq!([7, 8, 9, 10].map(port), [Some((1, false)), Some((2, false)), Some((1, false)), None]);
        drop(one);
        assert_eq!([7, 8].map(port), [Some((1, true)), Some((2, false))]);
        renewers.stream(None).renews(&[LeaseId(11)]);
        assert_eq!(port(11), None);
    }

    #[test]
    fn closed_streams_make_room_once_they_make_much() {
        let renewers = Arc::new(Renewers::default());
        let is_known = |lease| renewers.of(LeaseId(lease)).is_some();
        let leases = |from: usize, to: usize| (from..to).map(|id| LeaseId(id as i64)).collect::<Vec<_>>();
        let [mut few, mut many, mut next] = [1, 2, 3].map(|port| renewers.stream(Some(&address(port))));
        few.renews(&leases(1, ROOM_MIN));
        many.renews(&leases(ROOM_MIN, LEASES_MAX + 1));
        drop(few);
        next.renews(&[LeaseId(-1), LeaseId(1)]);
        assert!(!is_known(-1), "there is no room");
        assert_eq!(renewers.of(LeaseId(1)).map(|stream| stream.address.port()), Some(3), "it has a place");
        renewers.stream(Some(&address(4))).renews(&[LeaseId(-2)]);
        next.renews(&[LeaseId(-3)]);
        assert!(is_known(-3) && is_known(1) && is_known(LEASES_MAX as i64) && !is_known(2));
    }
}
