//! An ADS client that accepts each response at once, as Envoy does. The test reads the responses later.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::process;
use std::rc::Rc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use prost::Message;
use tenure_testkit::{eventually, in_time};
use tenure_xds::Kind;
use tenure_xds::proto::{
    Any, ClusterLoadAssignment, DiscoveryRequest, DiscoveryResponse, LbEndpoint, Listener,
};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::timeout;

use super::wire::{self, Requests, Responses};

/// For `Settings::xds`. Each simulation has its own loopback address, so the port stays free while an agent restarts.
pub(crate) fn free_address() -> SocketAddr {
    static NEXT_PORT: AtomicU16 = AtomicU16::new(8502);
    let ip = Ipv4Addr::from_bits(Ipv4Addr::new(127, 64, 0, 0).to_bits() + process::id());
    (ip, NEXT_PORT.fetch_add(1, Ordering::Relaxed)).into()
}

pub(crate) struct Ads {
    /// Where [`Ads::reconnect`] connects.
    pub(crate) address: SocketAddr,
    state: Rc<RefCell<State>>,
    updates: mpsc::UnboundedReceiver<Update>,
    reader: JoinHandle<()>,
}

struct State {
    requests: Requests,
    last: BTreeMap<Kind, DiscoveryRequest>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Update {
    pub(crate) kind: Kind,
    pub(crate) version: String,
    pub(crate) names: Vec<String>,
    resources: Vec<Any>,
}

impl Ads {
    /// Retries until the agent listens.
    pub(crate) async fn connect(address: SocketAddr) -> Ads {
        let (requests, responses) =
            eventually("the xDS port accepts a call", async || wire::call(address, wire::head()).await).await;
        let state = Rc::new(RefCell::new(State { requests, last: BTreeMap::new() }));
        let (sender, updates) = mpsc::unbounded_channel();
        Ads { address, reader: spawn_local(accept_all(responses, Rc::clone(&state), sender)), state, updates }
    }

    /// Repeats the subscriptions on a new stream, with the last versions. Unread updates are dropped.
    pub(crate) async fn reconnect(&mut self) {
        let last = self.state.borrow().last.clone();
        *self = Ads::connect(self.address).await;
        for (kind, old) in last {
            self.state
                .borrow_mut()
                .send(kind, |new| *new = DiscoveryRequest { response_nonce: String::new(), ..old });
        }
    }

    /// Replaces the names of this type.
    pub(crate) fn subscribe(&mut self, kind: Kind, names: &[&str]) {
        self.state
            .borrow_mut()
            .send(kind, |request| request.resource_names = wire::request(kind, names).resource_names);
    }

    pub(crate) async fn next(&mut self) -> Update {
        in_time("an update arrives", self.try_next()).await.expect("the stream is open")
    }

    pub(crate) async fn next_within(&mut self, limit: Duration) -> Option<Update> {
        Some(timeout(limit, self.try_next()).await.ok()?.expect("the stream is open"))
    }

    /// Returns `None` if the stream has ended.
    pub(crate) async fn try_next(&mut self) -> Option<Update> {
        self.updates.recv().await
    }
}

impl Drop for Ads {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl State {
    fn send(&mut self, kind: Kind, change: impl FnOnce(&mut DiscoveryRequest)) {
        let request = self.last.entry(kind).or_insert_with(|| wire::request(kind, &[]));
        change(request);
        self.requests.send(request);
    }
}

async fn accept_all(
    mut responses: Responses,
    state: Rc<RefCell<State>>,
    updates: mpsc::UnboundedSender<Update>,
) {
    while let Ok(DiscoveryResponse { version_info: version, resources, type_url, nonce }) =
        responses.next().await
    {
        let kind = Kind::from_type_url(&type_url).expect("a known type");
        state.borrow_mut().send(kind, |request| {
            request.version_info = version.clone();
            request.response_nonce = nonce;
        });
        // All types have their name in the same field.
        let names =
            resources.iter().map(|one| Listener::decode(&*one.value).expect("a resource").name).collect();
        updates.send(Update { kind, version, names, resources }).expect("this task ends with the client");
    }
}

impl Update {
    /// The address, health and weight of each endpoint, such as `127.0.0.1:8080 HEALTHY 1`. They are sorted.
    #[track_caller]
    pub(crate) fn endpoints(&self, service: &str) -> Vec<String> {
        assert_eq!(self.kind, Kind::Endpoints);
        let index = self.names.iter().position(|name| name == service).expect("the update has the service");
        let assignment = ClusterLoadAssignment::decode(&*self.resources[index].value).expect("an assignment");
        let endpoints = assignment.endpoints.into_iter().flat_map(|locality| locality.lb_endpoints);
        let mut lines: Vec<_> = endpoints.map(|one| describe(one).expect("a complete endpoint")).collect();
        lines.sort();
        lines
    }
}

fn describe(one: LbEndpoint) -> Option<String> {
    let health = one.health_status().as_str_name();
    let socket = one.endpoint?.address?.socket_address?;
    let address = SocketAddr::new(socket.address.parse().ok()?, socket.port_value.try_into().ok()?);
    Some(format!("{address} {health} {}", one.load_balancing_weight?.value))
}
