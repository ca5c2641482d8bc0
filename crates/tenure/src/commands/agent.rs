//! `agent`: runs the server of [`tenure_agent::serve`] until it gets a signal.

use anyhow::{Error, Result};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use tenure_agent::serve::{Agent, Role, Settings, StartError};
use tenure_client::Client;
use tenure_server::{
    config::{LogConfig, LogFormat, LogOutput},
    logging,
};

use crate::{
    child::{self, Signals},
    cli,
    exit::Failure,
    notify,
};

/// Checks, the state directory and the connection to the cluster get a quarter of the file descriptors.
const CONNECTIONS_PER_4_DESCRIPTORS: u64 = 3;

pub async fn agent(client: &Client, args: cli::Agent) -> Result<()> {
    let mut signals = Signals::catch()?;
    let format = match args.log_format {
        cli::LogFormat::Text => LogFormat::Text,
        cli::LogFormat::Json => LogFormat::Json,
    };
    let _logs =
        logging::start(&LogConfig { level: args.log_level, format, outputs: vec![LogOutput::Stderr] })?;
    let mut settings = settings(args)?;
    settings.requires_tokens |= client.has_credentials();
    let tokens = settings.state_dir.join("tokens");
    let agent = start(client.clone(), settings).await?;
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        node = agent.node(),
        http = agent.urls().join(","),
        dns = agent.dns_address().map_or("off".to_owned(), |address| address.to_string()),
        "the agent is listening"
    );
    if agent.needs_tokens() {
        tracing::info!(directory = %tokens.display(), "callers need tokens");
    }
    notify::ready();
    while signals.next_or_hangup().await == Signal::HUP {
        match agent.reload().await {
            Ok(()) => tracing::info!("reloaded the files"),
            Err(error) => tracing::error!(%error, "cannot reload the files"),
        }
    }
    notify::stopping();
    tracing::info!("stopping; the instances stay in the list until their leases expire");
    agent.stop().await;
    Ok(())
}

/// Starts an agent in this process.
pub async fn start(client: Client, mut settings: Settings) -> Result<Agent> {
    settings.supervisor = child::supervisor_of_checks();
    let possible = descriptor_limit().saturating_mul(CONNECTIONS_PER_4_DESCRIPTORS) / 4;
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

/// Raises the limit as far as this process may.
fn descriptor_limit() -> u64 {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If it fails, the old limit remains.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

fn settings(
    cli::Agent { state_dir, listen, dns, access, services, limits, .. }: cli::Agent,
) -> Result<Settings> {
    let mut settings = Settings::new(state_dir);
    (settings.listen, settings.dns) = (listen, dns.0);

    settings.tls = access.tls_cert.zip(access.tls_key);
    settings.allows_plain_http = access.allow_plain_http;
    settings.allows_remote_dns = access.allow_remote_dns;
    settings.hosts = access.allow_host;
    settings.requires_tokens = access.require_tokens;
    let files = [
        (Role::Read, access.read_token_file),
        (Role::App, access.app_token_file),
        (Role::Sessions, access.sessions_token_file),
        (Role::Admin, access.admin_token_file),
    ];
    settings.token_files = files.into_iter().filter_map(|(role, file)| Some((role, file?))).collect();

    settings.service_files = services.files;
    (settings.node, settings.address, settings.datacenter) =
        (services.node, services.address, services.datacenter);
    (settings.ttl, settings.grace) = (services.ttl, services.grace);
    settings.check_networks = services.allow_check_network;
    settings.check_tls = services.check_tls.settings().map_err(|error| Failure::Usage(error.to_string()))?;

    settings.session_cookie = limits.session_cookie;
    settings.session_max_stale = limits.session_max_stale;
    settings.session_cache_bytes_max = limits.session_cache_bytes;
    settings.connection_count_max = limits.max_connections as usize;
    settings.instance_count_max = limits.max_instances;
    Ok(settings)
}
