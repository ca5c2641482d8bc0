//! Resolves the host names of instances in the background, because xDS clients accept only IP addresses. A failed lookup keeps the last
//! addresses.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::future::BoxFuture;
use tokio::{
    net::lookup_host,
    sync::{Notify, Semaphore},
    task::JoinSet,
    time::sleep,
};

use crate::copies::catalog::ServiceQueue;

const REFRESH_EVERY: Duration = Duration::from_secs(30);

/// It doubles with each failure, up to [`REFRESH_EVERY`].
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Each lookup blocks one of the runtime's 512 threads, often for 10 s if the servers of its zone are down. Other names must get past those.
const URGENT_LOOKUPS_MAX: usize = 64;

/// Refreshes have their own limit, so that they do not delay new instances.
const REFRESHES_MAX: usize = 8;

type Ask = fn(String) -> BoxFuture<'static, io::Result<Vec<IpAddr>>>;

pub(super) struct Hosts {
    lookups: BTreeMap<String, (Arc<Lookup>, JoinSet<()>)>,
    resolver: Arc<Resolver>,
}

struct Resolver {
    ask: Ask,
    changed: Arc<ServiceQueue>,
    urgent: Arc<Semaphore>,
    refreshes: Arc<Semaphore>,
}

/// A host name is resolved regularly while a service holds this.
#[derive(Clone, Default)]
pub(super) struct Lookup {
    found: Arc<Mutex<Found>>,
    must_repeat: Arc<Notify>,
}

#[derive(Default)]
struct Found {
    addresses: Option<Vec<IpAddr>>,
    /// The services that have read `addresses` since they last changed.
    readers: BTreeSet<String>,
}

/// Uses the system's resolver, as health checks do.
pub(super) fn ask_system(host: String) -> BoxFuture<'static, io::Result<Vec<IpAddr>>> {
    Box::pin(async { Ok(lookup_host((host, 0)).await?.map(|found| found.ip().to_canonical()).collect()) })
}

impl Hosts {
    pub(super) fn new(changed: Arc<ServiceQueue>, ask: Ask) -> Hosts {
        let [urgent, refreshes] =
            [URGENT_LOOKUPS_MAX, REFRESHES_MAX].map(|count| Arc::new(Semaphore::new(count)));
        Hosts { lookups: BTreeMap::new(), resolver: Arc::new(Resolver { ask, changed, urgent, refreshes }) }
    }

    /// The service is queued at the next change of the addresses.
    pub(super) fn follow(&mut self, host: &str, service: &str) -> Arc<Lookup> {
        let (lookup, _) = self.lookups.entry(host.to_ascii_lowercase()).or_insert_with_key(|host| {
            let lookup = Lookup::default();
            let task = Arc::clone(&self.resolver).run(host.clone(), lookup.clone());
            (Arc::new(lookup), JoinSet::from_iter([task]))
        });
        lookup.found().readers.insert(service.to_owned());
        Arc::clone(lookup)
    }

    pub(super) fn forget_unused(&mut self) {
        self.lookups.retain(|_, (lookup, _)| Arc::strong_count(lookup) > 1);
    }
}

impl Resolver {
    async fn run(self: Arc<Self>, host: String, lookup: Lookup) {
        let mut retry_pause: Option<Duration> = None;
        let mut permit = Arc::clone(&self.urgent).acquire_owned().await;
        loop {
            let answer = (self.ask)(host.clone());
            // The thread cannot be cancelled, so the permit must outlive this task.
            let Ok((answer, _)) = tokio::spawn(async { (answer.await, permit) }).await else { return };
            if let (Err(error), None) = (&answer, retry_pause) {
                tracing::warn!(%error, host, "cannot resolve the host of an instance for xDS; retrying");
            }
            let longer = retry_pause.map_or(FIRST_RETRY_PAUSE, |pause| REFRESH_EVERY.min(pause * 2));
            retry_pause = answer.is_err().then_some(longer);
            self.store(&lookup, answer.unwrap_or_default());
            let refresh = async {
                sleep(retry_pause.unwrap_or(REFRESH_EVERY)).await;
                Arc::clone(&self.refreshes).acquire_owned().await
            };
            permit = tokio::select! {
                permit = refresh => permit,
                () = lookup.must_repeat.notified() => Arc::clone(&self.urgent).acquire_owned().await,
            };
        }
    }

    fn store(&self, lookup: &Lookup, mut addresses: Vec<IpAddr>) {
        addresses.sort();
        addresses.dedup();
        let mut found = lookup.found();
        if found.addresses.as_ref().is_none_or(|old| *old != addresses && !addresses.is_empty()) {
            found.addresses = Some(addresses);
            std::mem::take(&mut found.readers).iter().for_each(|service| self.changed.add(service));
        }
    }
}

impl Lookup {
    /// `None` until the first attempt has ended.
    pub(super) fn addresses(&self) -> Option<Vec<IpAddr>> {
        self.found().addresses.clone()
    }

    pub(super) fn repeat(&self) {
        self.must_repeat.notify_one();
    }

    fn found(&self) -> MutexGuard<'_, Found> {
        self.found.lock().expect("nothing panics while it is locked")
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::pending};

    use super::*;

    thread_local!(static ANSWER: Cell<&'static str> = const { Cell::new("") });

    fn ask(host: String) -> BoxFuture<'static, io::Result<Vec<IpAddr>>> {
        Box::pin(async move {
            if host.starts_with("hung") {
                pending::<()>().await;
            }
            ANSWER.get().split(' ').map(|text| text.parse().map_err(io::Error::other)).collect()
        })
    }

    #[tokio::test(start_paused = true)]
    async fn addresses_follow_dns_and_survive_its_failures() {
        let changed = Arc::default();
        let mut hosts = Hosts::new(Arc::clone(&changed), ask);
        let hung = hosts.follow("hung", "db");
        (0..40).for_each(|number| drop(hosts.follow(&format!("hung-{number}"), "db")));
        for (answer, is_repeated, seconds, expected, is_change) in [
            ("error", false, 0, "[]", true),
            ("::1 127.0.0.2 127.0.0.1", false, 1, "[127.0.0.1, 127.0.0.2, ::1]", true),
            ("127.0.0.1 ::1 127.0.0.2 ::1", false, 30, "[127.0.0.1, 127.0.0.2, ::1]", false),
            ("error", false, 3600, "[127.0.0.1, 127.0.0.2, ::1]", false),
            ("::1", false, 30, "[::1]", true),
            ("127.0.0.3", true, 0, "[127.0.0.3]", true),
        ] {
            ANSWER.set(answer);
            let lookup = hosts.follow("app", "web");
            if is_repeated {
                lookup.repeat();
            }
            sleep(Duration::from_millis(seconds * 1000 + 10)).await;
            assert_eq!(format!("{:?}", lookup.addresses().unwrap()), expected);
            assert_eq!(changed.take().contains("web"), is_change, "{answer}");
        }
        hosts.forget_unused();
        assert_eq!((hosts.lookups.len(), hung.addresses()), (1, None));
    }
}
