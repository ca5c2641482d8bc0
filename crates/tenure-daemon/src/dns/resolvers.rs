//! Asks the servers of `--dns-resolver` for the addresses of instances' host names. Names from queries never reach them.

use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use futures_util::future::select_ok;
use hickory_proto::rr::{Name, RecordType};
use hickory_resolver::{
    TokioResolver,
    config::{NameServerConfig, ResolveHosts, ResolverConfig},
    net::{NetError, runtime::TokioRuntimeProvider},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Each lookup needs a socket for each server. Further ones wait until their query gives up.
const LOOKUPS_MAX: usize = 64;

/// How long a result is reused. The minimum limits the load on the servers. The maximum is short because Docker gives its records 10 minutes,
/// although a container can get another address at any restart.
const REUSE_MIN: Duration = Duration::from_secs(1);
const REUSE_MAX: Duration = Duration::from_secs(5);

/// For each server.
const RESULTS_MAX: u64 = 8192;

pub(super) struct Resolvers {
    /// The library would stop at the first server that refuses a name, so each server has a resolver of its own.
    servers: Vec<TokioResolver>,
    permits: Arc<Semaphore>,
    /// The library merges equal lookups, so they share a permit. A popular host that gets no answer then leaves room for others.
    running: Mutex<HashMap<(Name, RecordType), Weak<OwnedSemaphorePermit>>>,
}

impl Resolvers {
    pub(super) fn new(addresses: &[SocketAddr]) -> Resolvers {
        let servers = addresses.iter().map(resolver).collect();
        let permits = Semaphore::new(LOOKUPS_MAX);
        Resolvers { servers, permits: Arc::new(permits), running: Mutex::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.servers.is_empty()
    }

    /// The addresses from the first server that knows the host. There must be a server, and the caller must limit the time.
    pub(super) async fn addresses(&self, host: &Name, kind: RecordType) -> Option<Vec<IpAddr>> {
        let _permit = self.permit((host.clone(), kind)).await;
        let found = select_ok(self.servers.iter().map(|server| Box::pin(ask(server, host, kind)))).await;
        let found = found.inspect_err(|error| tracing::debug!(%host, %error, "cannot resolve a host name"));
        found.ok().map(|(addresses, _)| addresses)
    }

    async fn permit(&self, lookup: (Name, RecordType)) -> Arc<OwnedSemaphorePermit> {
        let running = || self.running.lock().expect("nothing panics while it is locked");
        if let Some(permit) = running().get(&lookup).and_then(Weak::upgrade) {
            return permit;
        }
        let permit = Arc::new(Arc::clone(&self.permits).acquire_owned().await.expect("it is never closed"));
        let mut running = running();
        running.retain(|_, permit| permit.strong_count() > 0);
        running.insert(lookup, Arc::downgrade(&permit));
        permit
    }
}

async fn ask(server: &TokioResolver, host: &Name, kind: RecordType) -> Result<Vec<IpAddr>, NetError> {
    match server.lookup(host.clone(), kind).await {
        Ok(found) => {
            let records = found.answers().iter().filter(|record| record.record_type() == kind);
            Ok(records.filter_map(|record| record.data.ip_addr()).collect())
        }
        Err(error) if error.is_no_records_found() && !error.is_nx_domain() => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

fn resolver(address: &SocketAddr) -> TokioResolver {
    let mut server = NameServerConfig::udp_and_tcp(address.ip());
    server.connections.iter_mut().for_each(|connection| connection.port = address.port());
    let config = ResolverConfig::from_name_servers(vec![server]);
    let mut builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    let options = builder.options_mut();
    options.use_hosts_file = ResolveHosts::Never;
    options.cache_size = RESULTS_MAX;
    options.positive_min_ttl = Some(REUSE_MIN);
    options.positive_max_ttl = Some(REUSE_MAX);
    options.negative_min_ttl = Some(REUSE_MIN);
    options.negative_max_ttl = Some(REUSE_MAX);
    builder.build().expect("only TLS can fail")
}
