//! The program of a member: the real server, with a simulated disk and simulated connections to other members.

pub(crate) mod disk;
mod peers;

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::{Rc, Weak};

use futures_util::FutureExt;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tenure_replica::{Effect, Input};
use tenure_server::Config;
use tenure_server::simulation::SimulatedServer;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;

use self::disk::{Disk, Storage};
use self::peers::Peers;
use crate::network::Network;
use crate::network::links::{FromPeer, Ports};

/// What outlasts the processes of a member.
pub(crate) struct Member {
    pub(crate) config: Config,
    pub(crate) disk: Rc<Disk>,
    pub(crate) connection_count: Cell<usize>,
    network: Rc<Network>,
    server: RefCell<Weak<SimulatedServer>>,
}

impl Member {
    pub(crate) fn new(config: Config, network: Rc<Network>) -> Member {
        let disk = Rc::new(Disk::new(&config));
        Member { config, disk, connection_count: Cell::new(0), network, server: RefCell::default() }
    }

    /// `None` while the member does not run.
    pub(crate) fn server(&self) -> Option<Rc<SimulatedServer>> {
        self.server.borrow().upgrade()
    }

    /// Listens at once. As with a real server, connections wait until the member serves.
    pub(crate) fn run(self: Rc<Self>) -> impl Future<Output = ()> {
        let (clients, connections) = mpsc::unbounded_channel();
        let (peers, from_peers) = mpsc::unbounded_channel();
        self.network
            .change(|links| drop(links.ports.insert(self.config.name.clone(), Ports { clients, peers })));
        async move {
            let (storage, start) = Storage::open(Rc::clone(&self.disk)).await;
            let (sender, effects) = mpsc::unbounded_channel();
            let server =
                Rc::new(SimulatedServer::start(&self.config, start, sender).expect("the member starts"));
            self.server.replace(Rc::downgrade(&server));
            server.tell(Input::DiskSpace { full: false });
            storage.start_writing(&server, self.config.checkpoint_interval);
            tokio::task::spawn_local(receive(from_peers, Rc::clone(&server), Rc::clone(&storage)));
            let peers = Peers::start(&self.config, &server, &self.network);
            tokio::task::spawn_local(carry_out(effects, storage, peers));
            self.serve(&server, connections).await;
        }
    }

    async fn serve(
        &self,
        server: &SimulatedServer,
        mut connections: mpsc::UnboundedReceiver<(String, DuplexStream)>,
    ) {
        // A real server exits if its disk hangs at the start, and its supervisor starts it again.
        while server.wait_to_serve(self.config.initial_cluster.len() == 1).await.is_err() {}
        while let Some((host, connection)) = connections.recv().await {
            self.connection_count.set(self.connection_count.get() + 1);
            let (connection, answer) = server.accept(connection, self.network.address(&host));
            let streams = self.network.streams.clone();
            let service = service_fn(move |request| {
                let path = request.uri().path().to_owned();
                let host = host.clone();
                let streams = streams.clone();
                answer(request).map(move |response| {
                    Ok::<_, Infallible>(response.map(|body| streams.add(host, path, body)))
                })
            });
            tokio::spawn(server.http().serve_connection(TokioIo::new(connection), service).into_owned());
        }
    }
}

async fn receive(
    mut from_peers: mpsc::UnboundedReceiver<FromPeer>,
    server: Rc<SimulatedServer>,
    storage: Rc<Storage>,
) {
    while let Some(received) = from_peers.recv().await {
        server.tell(match received {
            FromPeer::Message(input) => input,
            FromPeer::Snapshot { sender, rows } => storage.receive_snapshot(sender, rows),
        });
    }
}

async fn carry_out(mut effects: mpsc::UnboundedReceiver<Effect>, storage: Rc<Storage>, peers: Peers) {
    while let Some(effect) = effects.recv().await {
        match effect {
            Effect::Append(append) => storage.append(append),
            Effect::Checkpoint(checkpoint) => storage.checkpoint(checkpoint),
            Effect::FlushCheckpoint => storage.flush(),
            Effect::CutLog { through } => storage.cut(through),
            Effect::InstallSnapshot { applied, hard_state } => storage.install(applied, hard_state).await,
            Effect::DropSnapshot => storage.drop_snapshot(),
            Effect::Send { to, message } => peers.send(to, message),
            Effect::SendSnapshot { to } => peers.send_snapshot(to, Rc::clone(&storage).snapshot()),
            Effect::Members(members) => {
                assert_eq!(members.len(), peers.count() + 1, "the test cluster cannot change its members");
            }
            other => unreachable!("the main loop carries out {other:?}"),
        }
    }
}
