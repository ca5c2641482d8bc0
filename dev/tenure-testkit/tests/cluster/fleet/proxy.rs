//! The proxy on a machine of the fleet. It follows one service over xDS, and keeps its endpoints while it reconnects.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::SocketAddr;

use tenure_xds::Kind;

use crate::agent::xds::client::Ads;

#[derive(Default)]
pub(super) struct Proxy {
    /// The hosts of the healthy endpoints. `None` until there was one.
    pub(super) listed: RefCell<Option<BTreeSet<String>>>,
    /// Whether the current stream has had a response.
    pub(super) is_served: Cell<bool>,
}

impl Proxy {
    /// Runs forever. Panics if the list becomes empty, because the faults leave some instances of each service healthy (V7).
    pub(super) async fn follow(&self, address: SocketAddr, service: &str) {
        let host = |line: &String| {
            Some(format!("a{}", line.strip_prefix("127.0.1.")?.strip_suffix(":80 HEALTHY 1")?))
        };
        let mut ads = Ads::connect(address).await;
        ads.subscribe(Kind::Endpoints, &[service]);
        loop {
            while let Some(update) = ads.try_next().await {
                let hosts: BTreeSet<_> = update.endpoints(service).iter().filter_map(host).collect();
                assert!(
                    !hosts.is_empty() || self.listed.borrow().is_none(),
                    "{address} has emptied {service}"
                );
                self.listed.replace(Some(hosts).filter(|hosts| !hosts.is_empty()));
                self.is_served.set(true);
            }
            self.is_served.set(false);
            ads.reconnect().await;
        }
    }
}
