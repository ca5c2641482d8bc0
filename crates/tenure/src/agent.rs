//! Starts an agent in this process, within the limit for open files.

use anyhow::{Error, Result};
use tenure_client::Client;
use tenure_daemon::{Agent, Settings, StartError};

use crate::{child, exit::Failure};

/// Checks, the state directory and the connection to the cluster get a quarter of the file descriptors.
const CONNECTIONS_PER_4_DESCRIPTORS: u64 = 3;

pub async fn start(client: Client, mut settings: Settings) -> Result<Agent> {
    // The permissions of a socket file keep other users of this machine out, as a login does.
    let has_socket =
        client.endpoints().any(|endpoint| endpoint.starts_with("unix:") || endpoint.starts_with("unixs:"));
    settings.requires_tokens |= client.has_credentials() || has_socket;
    settings.supervisor = child::supervisor_of_checks();
    let possible = tenure_server::raise_descriptor_limit().saturating_mul(CONNECTIONS_PER_4_DESCRIPTORS) / 4;
    if possible < settings.connection_count_max as u64 {
        tracing::info!(
            "the limit for open files allows only {possible} connections; raise it with `ulimit -n`"
        );
        settings.connection_count_max = possible as usize;
    }
    Agent::start(client, settings).await.map_err(|error| match error {
        StartError::Invalid(text) => Failure::Usage(text).into(),
        other => Error::from(other),
    })
}
