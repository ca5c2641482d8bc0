//! Services, with real servers and processes: the Rust API of `tenure-agent`, and the `service` commands.
//!
//! If `TENURE_TEST_ETCD` is the path of etcd's server, `lists` and parts of `repairs` run against it.

mod checks;
mod lists;
mod repairs;
mod run;
mod urls;

use tenure_agent::services::{Instance, Services, State};

use crate::harness::eventually;

/// Waits until a service has exactly these instances, with these states.
async fn listed(services: &Services, service: &str, states: &[State]) -> Vec<Instance> {
    eventually(&format!("{service} is listed as {states:?}"), async || {
        let instances = services.list(Some(service)).await.expect("a list");
        let is_reached = instances.iter().map(|instance| &instance.state).eq(states);
        if is_reached { Ok(instances) } else { Err(format!("{instances:?}")) }
    })
    .await
}
