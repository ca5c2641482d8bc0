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

use crate::harness::{Endpoints, runtime, wait_for};

/// The lease of another client, which holds the locks that commands wait for or observe.
const RIVAL: LeaseId = LeaseId(1);
const HOUR: Duration = Duration::from_secs(3600);

/// The pause between requests. Otherwise, the checks of all commands together would overload a slow machine.
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub struct Store {
    admin: Client,
    /// Acts as the user of the commands, who does not see all leases of others.
    owner: Client,
    runtime: Arc<Mutex<Runtime>>,
}

impl Store {
    pub fn open(endpoint: &str, user: Option<&str>) -> Store {
        let options = Options::default();
        let (admin, owner) = match user {
            Some(user) => {
                (endpoint.user("root").client_with(options), endpoint.user(user).client_with(options))
            }
            None => (endpoint.admin().client_with(options), endpoint.client_with(options)),
        };
        let store = Store { admin, owner, runtime: Arc::new(Mutex::new(runtime())) };
        store.grant_by(&store.admin, RIVAL, HOUR);
        // Limited users may not read this key.
        store.claim_for_rival("private", "");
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
        self.grant_by(&self.owner, lease, ttl);
    }

    fn grant_by(&self, user: &Client, lease: LeaseId, ttl: Duration) {
        self.ask(async |client| {
            if client.leases().await?.contains(&lease) {
                client.revoke(lease).await?;
            }
            user.grant_as(lease, ttl).await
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
            let runtime = self.runtime.lock().expect("no panic while it is locked");
            thread::sleep(PAUSE);
            runtime.block_on(request(self.admin.clone()))
        })
    }
}
