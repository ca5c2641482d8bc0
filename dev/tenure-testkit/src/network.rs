//! The network between hosts. A client reaches each member through a Unix socket of its own, so the client needs no code for tests. The
//! process `network` accepts these connections, and forwards their bytes as [`Links`] allows.

pub(crate) mod grpc_proxy;
pub(crate) mod links;
mod proxy;
pub(crate) mod streams;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixListener;
use std::rc::Rc;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::links::{Links, Route};
use self::streams::Streams;
use crate::scheduler::Process;

pub(crate) struct Network {
    process: Rc<Process>,
    links: watch::Sender<Links>,
    /// The task that accepts the connections of each route. `None` while they are refused.
    listeners: RefCell<BTreeMap<Route, Option<JoinHandle<()>>>>,
    addresses: RefCell<BTreeMap<String, SocketAddr>>,
    pub(crate) streams: Streams,
}

impl Network {
    pub(crate) fn start() -> Network {
        fs::create_dir("net").expect("a simulation has one cluster");
        Network {
            process: Process::start("network"),
            links: watch::Sender::default(),
            listeners: RefCell::default(),
            addresses: RefCell::default(),
            streams: Streams::default(),
        }
    }

    pub(crate) fn links(&self) -> watch::Receiver<Links> {
        self.links.subscribe()
    }

    /// The URL at which a host reaches a member.
    pub(crate) fn endpoint(&self, host: &str, member: &str) -> String {
        let route = Route::new(host, member);
        let url = format!("unix://{}", path(&route));
        self.listeners.borrow_mut().entry(route).or_insert_with_key(|route| self.listen(route));
        url
    }

    /// The address that members see of a host.
    pub(crate) fn address(&self, host: &str) -> SocketAddr {
        let mut addresses = self.addresses.borrow_mut();
        let next = Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + addresses.len() as u32);
        *addresses.entry(host.to_owned()).or_insert((next, 40_000).into())
    }

    /// The change applies to the very next connection.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Links)) {
        self.links.send_modify(change);
        for (route, listener) in self.listeners.borrow_mut().iter_mut() {
            if self.links.borrow().refuses(route) == listener.is_some()
                && let Some(old) = std::mem::replace(listener, self.listen(route))
            {
                old.abort();
            }
        }
    }

    /// Replaces the socket of a route. The file of a closed socket refuses connections.
    fn listen(&self, route: &Route) -> Option<JoinHandle<()>> {
        // It does not exist at first.
        let _ = fs::remove_file(path(route));
        let listener = UnixListener::bind(path(route)).expect("the name of a host can be that of a file");
        let accepts = !self.links.borrow().refuses(route);
        accepts.then(|| self.process.spawn(proxy::accept(listener, route.clone(), self.links())))
    }
}

fn path(route: &Route) -> String {
    format!("net/{}-{}", route.from, route.to)
}
