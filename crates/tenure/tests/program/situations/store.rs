//! The test's own reads and writes. They are repeated until they succeed, because the cluster may be recovering.

use std::{
    fmt::Display,
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use tenure_agent::services::{Services, State};
use tenure_client::{Client, ClientError, Delete, Get, LeaseId, Options, Put, mvccpb::KeyValue};
use tokio::runtime::Runtime;

use crate::harness::{runtime, wait_for};

/// The lease of another client, which holds the locks that commands wait for or observe.
const RIVAL: LeaseId = LeaseId(1);
const HOUR: Duration = Duration::from_secs(3600);

/// The pause between requests. Otherwise, the checks of all commands together would overload a slow machine.
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub struct Store {
    connection: Arc<Mutex<(Client, Runtime)>>,
}

impl Store {
    pub fn open(endpoint: &str) -> Store {
        let client = Client::new([endpoint], Options::default()).expect("a URL");
        let store = Store { connection: Arc::new(Mutex::new((client, runtime()))) };
        store.grant(RIVAL, HOUR);
        store
    }

    pub fn put(&self, key: &str, value: &str) {
        self.ask(async |client| client.put(Put::new(key.to_owned(), value.to_owned())).await);
    }

    pub fn claim_for_rival(&self, lock: &str, value: &str) {
        let claim = || Put::new(format!("{lock}/{:x}", RIVAL.0), value.to_owned()).lease(RIVAL);
        self.ask(async |client| client.put(claim()).await);
    }

    /// The lease of each key with this prefix.
    pub fn leases_of(&self, prefix: &str) -> Vec<LeaseId> {
        self.keys(prefix).iter().map(|kv| LeaseId(kv.lease)).collect()
    }

    pub fn delete_all_but_rival(&self) {
        for kv in self.keys("").iter().filter(|kv| kv.lease != RIVAL.0) {
            self.ask(async |client| client.delete(Delete::key(kv.key.clone())).await);
        }
    }

    /// Writes twice, because a watch can still resume at the compacted revision.
    pub fn write_and_compact(&self) {
        self.put("other", "1");
        self.ask(async |client| {
            let header = client.put(Put::new("other", "2")).await?.header.expect("a header");
            client.compact(header.revision, true).await
        });
    }

    pub fn grant(&self, lease: LeaseId, ttl: Duration) {
        self.ask(async |client| {
            if client.leases().await?.contains(&lease) {
                client.revoke(lease).await?;
            }
            client.grant_as(lease, ttl).await
        });
    }

    /// Causes events even if the lease exists.
    pub fn grant_again(&self, lease: LeaseId) {
        self.grant(lease, HOUR);
    }

    pub fn has_lease(&self, lease: LeaseId) -> bool {
        self.ask(async |client| match client.time_to_live(lease, false).await {
            Err(ClientError::LeaseNotFound { .. }) => Ok(false),
            other => other.map(|_| true),
        })
    }

    pub fn is_healthy(&self, service: &str) -> bool {
        let instances = self.ask(async |client| Services::new(client).list(Some(service)).await);
        instances.iter().any(|instance| instance.state == State::Healthy)
    }

    fn keys(&self, prefix: &str) -> Vec<KeyValue> {
        self.ask(async |client| client.get(Get::prefix(prefix.to_owned())).await).kvs
    }

    fn ask<T, E: Display>(&self, request: impl AsyncFn(Client) -> Result<T, E>) -> T {
        wait_for("the cluster answers the test", || {
            let (client, runtime) = &*self.connection.lock().expect("no panic while it is locked");
            thread::sleep(PAUSE);
            runtime.block_on(request(client.clone()))
        })
    }
}
