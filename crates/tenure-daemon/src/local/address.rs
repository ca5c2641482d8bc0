//! The address of an agent without `--address`: the one from which it reaches the cluster. The state directory keeps it for a start
//! without a route to the cluster, or without DNS. The agent corrects it once, when it has reached the cluster.

use std::{
    net::IpAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{StreamExt, stream};
use tenure_agent::services::local_address;
use tenure_client::Client;
use tokio::{sync::watch, time::sleep};

use super::Local;
use crate::settings::state_dir::StateDir;

const FILE: &str = "address";

/// It doubles after each attempt, because endpoints that are Unix sockets never have a route.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How many instances get the corrected address at a time.
const MOVES_MAX: usize = 16;

pub(crate) struct Address {
    first: String,
    corrected: OnceLock<String>,
    changes: watch::Sender<()>,
}

impl Address {
    pub(super) fn new(first: String) -> Address {
        Address { first, corrected: OnceLock::new(), changes: watch::Sender::default() }
    }

    pub(crate) fn get(&self) -> &str {
        self.corrected.get().unwrap_or(&self.first)
    }

    pub(crate) fn is_or_was(&self, address: &str) -> bool {
        address == self.first || address == self.get()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }
}

impl Local {
    /// Call it once, when the agent has reached the cluster.
    pub(crate) async fn correct_address(self: &Arc<Self>) {
        let address = &self.node.address;
        let found = until_found(&self.client).await;
        if found == address.first {
            return;
        }
        tracing::info!(address = %found, "the agent has reached the cluster from another address, and uses it now");
        address.corrected.get_or_init(|| found.clone());
        address.changes.send_replace(());
        stream::iter(self.keys(None)).for_each_concurrent(MOVES_MAX, |key| self.move_instance(key)).await;
        // An error means that the runtime is shutting down.
        let _ = self.on_disk(FILE, |dir, _| Ok(choose(found, dir))).await;
    }

    async fn move_instance(self: &Arc<Self>, key: String) {
        let _guard = self.lock_id(&key).await;
        let Some((definition, mut progress)) = self.current(&key) else { return };
        let address = self.node.address.get();
        if definition.instance.record.address != address {
            return;
        }
        // Their probes may still connect to the first address, so they start again.
        for check in definition.checks.iter().filter(|check| check.connects_to(address)) {
            progress.remove(&check.id);
        }
        if let Err(error) = self.edit(&definition, &progress).await {
            tracing::warn!(%error, id = key, "cannot change the address of an instance");
        }
    }
}

async fn until_found(client: &Client) -> String {
    let mut pause = FIRST_RETRY_PAUSE;
    loop {
        let found = local_address(client).await;
        if found.parse::<IpAddr>().is_ok() {
            return found;
        }
        sleep(pause).await;
        pause *= 2;
    }
}

pub(super) async fn find(client: &Client, dir: &StateDir) -> String {
    choose(local_address(client).await, dir)
}

/// `found` is the host name if there is no route. The last address counts only if the machine still has it.
fn choose(found: String, dir: &StateDir) -> String {
    let read = || String::from_utf8(dir.read(FILE).ok()??).ok()?.parse::<IpAddr>().ok();
    let is_own =
        |address| if_addrs::get_if_addrs().is_ok_and(|all| all.iter().any(|one| one.ip() == address));
    match (found.parse::<IpAddr>(), read()) {
        (Ok(address), last) if last == Some(address) => {}
        (Ok(_), _) => {
            if let Err(error) = dir.write(FILE, found.as_bytes()) {
                tracing::warn!(%error, "the agent's address was not saved");
            }
        }
        (Err(_), Some(last)) if is_own(last) => return last.to_string(),
        (Err(_), Some(last)) => {
            tracing::warn!(%last, "there is no route to the cluster, and the last address is gone; using the host name for now; set --address");
        }
        (Err(_), None) => {}
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_route_the_last_address_counts_while_the_machine_has_it() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = StateDir::open(temporary.path()).unwrap();
        let chosen =
            ["host", "127.0.0.1", "host", "203.0.113.77", "host"].map(|found| choose(found.into(), &dir));
        assert_eq!(chosen, ["host", "127.0.0.1", "127.0.0.1", "203.0.113.77", "host"]);
    }
}
