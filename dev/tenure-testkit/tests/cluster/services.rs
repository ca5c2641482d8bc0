//! Registrations and their readers.

mod checks;
mod outages;
mod recovery;
mod repairs;

use tenure_agent::services::{Instance, Services, State};
use tenure_testkit::eventually;

/// Waits until a service has exactly these instances, with these states.
async fn listed(services: &Services, service: &str, states: &[State]) -> Vec<Instance> {
    eventually(&format!("{service} is listed as {states:?}"), async || {
        let instances = services.list(Some(service)).await.expect("a list");
        let is_reached = instances.iter().map(|instance| &instance.state).eq(states);
        if is_reached { Ok(instances) } else { Err(format!("{instances:?}")) }
    })
    .await
}
