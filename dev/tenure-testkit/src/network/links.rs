//! The state of the network: which members listen, and which hosts reach each other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tenure_replica::Input;
use tenure_replica::disk::wal::Origin;
use tenure_sim::disk::Rows;
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, watch};

#[derive(Default)]
pub(crate) struct Links {
    /// The members that run.
    pub(crate) ports: BTreeMap<String, Ports>,
    pub(crate) faults: BTreeMap<String, LinkFaults>,
    /// How often the connections of each host were closed.
    pub(crate) disconnect_counts: BTreeMap<String, u64>,
    /// Each time that the connections from a host were forgotten.
    pub(crate) forgotten: Vec<(String, Firewall)>,
}

/// What a firewall does with data on a connection that it has forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Firewall {
    Drops,
    Resets,
}

/// What is wrong with the links of a host.
#[derive(Default)]
pub(crate) struct LinkFaults {
    pub(crate) is_isolated: bool,
    pub(crate) cut_from: BTreeSet<String>,
    pub(crate) is_refused: bool,
    /// Delays all that is sent to the host.
    pub(crate) delay: Duration,
    /// Limits each direction of each client connection.
    pub(crate) bytes_per_second: Option<u32>,
}

/// Where a member listens. The length of a test limits the queues.
#[derive(Clone)]
pub(crate) struct Ports {
    /// New connections, with the host of the client.
    pub(crate) clients: mpsc::UnboundedSender<(String, DuplexStream)>,
    pub(crate) peers: mpsc::UnboundedSender<FromPeer>,
}

pub(crate) enum FromPeer {
    Message(Input),
    Snapshot { sender: Origin, rows: Rows },
}

/// From a host that connects, to a member.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    pub(crate) from: String,
    pub(crate) to: String,
}

impl Route {
    pub(crate) fn new(from: &str, to: &str) -> Route {
        Route { from: from.to_owned(), to: to.to_owned() }
    }
}

impl Links {
    /// Whether packets arrive, in both directions.
    pub(crate) fn is_open(&self, Route { from, to }: &Route) -> bool {
        let blocks = |host: &str, other: &str| {
            self.faults.get(host).is_some_and(|faults| faults.is_isolated || faults.cut_from.contains(other))
        };
        !blocks(from, to) && !blocks(to, from)
    }

    /// Whether new connections fail at once. Across a partition, they are silent instead.
    pub(crate) fn refuses(&self, route: &Route) -> bool {
        let is_refused = |host| self.faults.get(host).is_some_and(|faults| faults.is_refused);
        self.is_open(route)
            && (is_refused(&route.from) || is_refused(&route.to) || !self.ports.contains_key(&route.to))
    }

    /// A connection is closed when this changes.
    pub(crate) fn disconnect_count(&self, route: &Route) -> u64 {
        [&route.from, &route.to].into_iter().filter_map(|host| self.disconnect_counts.get(host)).sum()
    }

    pub(crate) fn bytes_per_second(&self, route: &Route) -> Option<u32> {
        [&route.from, &route.to].into_iter().filter_map(|host| self.faults.get(host)?.bytes_per_second).min()
    }

    /// How long the next packet to this host takes. Timers round it up to whole milliseconds.
    pub(crate) fn latency(&self, to: &str) -> Duration {
        let delay = self.faults.get(to).map_or(Duration::ZERO, |faults| faults.delay);
        delay + Duration::from_micros(rand::random_range(100..1000))
    }
}

/// Waits until the links meet a condition.
pub(crate) async fn until(links: &watch::Receiver<Links>, condition: impl Fn(&Links) -> bool) {
    if !condition(&links.borrow()) {
        drop(links.clone().wait_for(condition).await.expect("the network outlives its users"));
    }
}
