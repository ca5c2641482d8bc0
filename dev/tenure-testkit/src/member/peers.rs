//! The connections of a member to the others. As in the server, each carries messages in one direction and in order, and is lost after an
//! election timeout of silence.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tenure_replica::Input;
use tenure_replica::message::Message;
use tenure_server::Config;
use tenure_server::simulation::SimulatedServer;
use tenure_state::ids::MemberId;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::network::Network;
use crate::network::links::{FromPeer, Links, Route, until};

const DIAL_PAUSE_MS_MAX: u64 = 200;

pub(super) struct Peers {
    me: MemberId,
    others: BTreeMap<MemberId, Rc<Peer>>,
}

struct Peer {
    id: MemberId,
    route: Route,
    server: Rc<SimulatedServer>,
    links: watch::Receiver<Links>,
    /// The messages of the last connection, with the times of their arrival.
    in_flight: RefCell<Option<mpsc::UnboundedSender<(Instant, FromPeer)>>>,
}

impl Peers {
    pub(super) fn start(config: &Config, server: &Rc<SimulatedServer>, network: &Network) -> Peers {
        let me = config.identity().member;
        let mut others = BTreeMap::new();
        for other in config.new_cluster().members.iter().filter(|member| member.id != me) {
            let peer = Rc::new(Peer {
                id: other.id,
                route: Route::new(&config.name, &other.name),
                server: Rc::clone(server),
                links: network.links(),
                in_flight: RefCell::default(),
            });
            spawn_local(Rc::clone(&peer).keep_connected(config.clone()));
            others.insert(other.id, peer);
        }
        Peers { me, others }
    }

    pub(super) fn count(&self) -> usize {
        self.others.len()
    }

    pub(super) fn send(&self, to: MemberId, message: Message) {
        self.others[&to].send(FromPeer::Message(Input::Peer { from: self.me, message }));
    }

    pub(super) fn send_snapshot(&self, to: MemberId, snapshot: impl Future<Output = FromPeer> + 'static) {
        let peer = Rc::clone(&self.others[&to]);
        spawn_local(async move {
            let ok = peer.send(snapshot.await);
            peer.server.tell(Input::SnapshotSent { to, ok });
        });
    }
}

impl Peer {
    /// Returns whether there is a connection.
    fn send(&self, message: FromPeer) -> bool {
        let arrival = Instant::now() + self.links.borrow().latency(&self.route.to);
        self.in_flight.borrow().as_ref().is_some_and(|queue| queue.send((arrival, message)).is_ok())
    }

    /// All members have the same flags, so `config` also describes the other one.
    async fn keep_connected(self: Rc<Self>, config: Config) {
        let Config { entry_format, holds_formats, election_timeout, .. } = config;
        let Peer { route, links, .. } = &*self;
        loop {
            until(links, |links| links.is_open(route) && !links.refuses(route)).await;
            let port = links.borrow().ports[&route.to].peers.clone();
            let disconnect_count = links.borrow().disconnect_count(route);
            self.server.tell(Input::PeerConnected { member: self.id, entry_format, holds_formats });
            let is_closed = |links: &Links| {
                links.disconnect_count(route) != disconnect_count
                    || (port.is_closed() && links.is_open(route))
            };
            tokio::select! {
                () = self.deliver(&port) => {}
                () = self.until_silent_for(election_timeout) => {}
                () = until(links, is_closed) => {}
            }
            self.server.tell(Input::PeerLost { member: self.id, refused: links.borrow().refuses(route) });
            sleep(Duration::from_millis(rand::random_range(1..DIAL_PAUSE_MS_MAX))).await;
        }
    }

    async fn deliver(&self, port: &mpsc::UnboundedSender<FromPeer>) {
        let (sender, mut in_flight) = mpsc::unbounded_channel();
        self.in_flight.replace(Some(sender));
        while let Some((arrival, message)) = in_flight.recv().await {
            sleep_until(arrival).await;
            until(&self.links, |links| links.is_open(&self.route)).await;
            if port.send(message).is_err() {
                return;
            }
        }
    }

    async fn until_silent_for(&self, time: Duration) {
        loop {
            until(&self.links, |links| !links.is_open(&self.route)).await;
            if timeout(time, until(&self.links, |links| links.is_open(&self.route))).await.is_err() {
                return;
            }
        }
    }
}
