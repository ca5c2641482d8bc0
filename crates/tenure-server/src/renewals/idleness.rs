//! Remembers when each connection and each host last got the response to a lease renewal. With this, [`super::pacer`] recognizes a
//! client that renews on a timer, even if it opens a new stream or connection each time.

use std::collections::HashMap;
use std::mem;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_state::ids::Nanos;
use tonic::Request;

use super::renewers::{ClientAddress, RenewedBy};
use crate::calls::deadline::Deadline;
use crate::clock::Monotonic;

/// At least this many hosts are remembered, and at most twice as many. They take about 40 bytes each.
const HOSTS_MAX: usize = 50_000;
/// Caps the idle time, in percent of the request's timeout. To batch renewals, the replica delays each by at most a tenth of the idle
/// time. So the delay is at most a quarter of the timeout.
const IDLE_PERCENT_OF_TIMEOUT: u64 = 250;

/// When a connection last got the response to a renewal, or 0. It is an extension of the requests that renew leases.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConnectionAnswered(Arc<AtomicU64>);

/// When each host last got the response to a renewal.
#[derive(Debug)]
pub(crate) struct HostsAnswered {
    clock: Monotonic,
    hosts: Mutex<Hosts>,
}

#[derive(Debug, Default)]
struct Hosts {
    recent: HashMap<IpAddr, Nanos>,
    /// What `recent` was when it was last full.
    older: HashMap<IpAddr, Nanos>,
}

/// Finds out how long the client of a new stream of renewals has been idle.
#[derive(Debug)]
pub(crate) struct Idleness {
    hosts: Arc<HostsAnswered>,
    host: IpAddr,
    connection: ConnectionAnswered,
    idle_max: Nanos,
}

impl Default for HostsAnswered {
    fn default() -> HostsAnswered {
        HostsAnswered { clock: Monotonic::start(), hosts: Mutex::default() }
    }
}

impl HostsAnswered {
    fn lock(&self) -> MutexGuard<'_, Hosts> {
        // Each change of the maps is complete, even if a thread panicked.
        self.hosts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Hosts {
    fn get(&self, host: IpAddr) -> Option<Nanos> {
        self.recent.get(&host).or_else(|| self.older.get(&host)).copied()
    }

    fn set(&mut self, host: IpAddr, at: Nanos) {
        if self.recent.len() >= HOSTS_MAX {
            self.older = mem::take(&mut self.recent);
        }
        self.recent.insert(host, at);
    }
}

impl Idleness {
    /// `None` if the address is unknown, as on a Unix socket.
    pub(crate) fn of<T>(hosts: &Arc<HostsAnswered>, request: &Request<T>) -> Option<Idleness> {
        let timeout = Deadline::of(request.metadata().as_ref()).ok().and_then(|deadline| deadline.timeout());
        let timeout = timeout.and_then(|timeout| u64::try_from(timeout.as_nanos()).ok());
        Some(Idleness {
            hosts: Arc::clone(hosts),
            host: request.extensions().get::<ClientAddress>()?.0.ip(),
            connection: request.extensions().get::<ConnectionAnswered>()?.clone(),
            idle_max: timeout
                .map_or(Nanos::MAX, |timeout| Nanos(timeout / 100).saturating_mul(IDLE_PERCENT_OF_TIMEOUT)),
        })
    }

    /// The clock of all times here.
    pub(crate) fn clock(&self) -> Monotonic {
        self.hosts.clock
    }

    /// For how long the client of a new stream was idle, if it has renewed the leases before. The client is the connection, or the host if
    /// the connection is new. So a client that renews leases one by one is not idle, however many connections it uses in turn.
    pub(crate) fn idle(&self, now: Nanos, renewed_by: RenewedBy) -> Option<Nanos> {
        let answered_at = match (self.connection.0.load(Ordering::Relaxed), renewed_by) {
            (0, RenewedBy::Host | RenewedBy::Connection) => self.hosts.lock().get(self.host)?,
            (at, RenewedBy::Connection) => Nanos(at),
            _ => return None,
        };
        Some(now.saturating_sub(answered_at).min(self.idle_max))
    }

    pub(crate) fn answered(&self, now: Nanos) {
        self.connection.0.store(now.0, Ordering::Relaxed);
        self.hosts.lock().set(self.host, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(hosts: &Arc<HostsAnswered>, address: &str, timeout: Option<&str>) -> Idleness {
        let mut request = Request::new(());
        request.extensions_mut().insert(ClientAddress(address.parse().unwrap()));
        request.extensions_mut().insert(ConnectionAnswered::default());
        if let Some(timeout) = timeout {
            request.metadata_mut().insert("grpc-timeout", timeout.parse().unwrap());
        }
        Idleness::of(hosts, &request).unwrap()
    }

    #[test]
    fn a_new_connection_is_judged_by_its_host_and_a_used_one_by_itself() {
        let hosts = Arc::default();
        let first = client(&hosts, "10.0.0.1:1", None);
        assert_eq!(first.idle(Nanos(9), RenewedBy::Host), None);
        first.answered(Nanos(2));
        assert_eq!(first.idle(Nanos(9), RenewedBy::Connection), Some(Nanos(7)));
        assert_eq!(first.idle(Nanos(9), RenewedBy::Host), None, "it is one of a pool");
        assert!(client(&hosts, "10.0.0.1:2", None).idle(Nanos(9), RenewedBy::Host).is_some());
        assert_eq!(client(&hosts, "10.0.0.1:2", None).idle(Nanos(9), RenewedBy::Unknown), None);
        assert_eq!(client(&hosts, "10.0.0.2:1", None).idle(Nanos(9), RenewedBy::Host), None);
    }

    #[test]
    fn a_short_timeout_limits_the_idle_time() {
        assert_eq!(client(&Arc::default(), "10.0.0.1:1", Some("40m")).idle_max, Nanos::from_millis(100));
    }

    #[test]
    fn the_table_of_hosts_is_bounded_and_keeps_the_recent_ones() {
        let mut hosts = Hosts::default();
        let host = |number: usize| IpAddr::from((number as u32).to_be_bytes());
        (0..3 * HOSTS_MAX).for_each(|number| hosts.set(host(number), Nanos(1)));
        assert_eq!(hosts.recent.len() + hosts.older.len(), 2 * HOSTS_MAX);
        assert_eq!((hosts.get(host(0)), hosts.get(host(HOSTS_MAX))), (None, Some(Nanos(1))));
    }
}
