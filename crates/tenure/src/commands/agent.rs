//! `agent`: runs the server of [`tenure_daemon`] until it gets a signal, leaves, or is refused.

use anyhow::Result;
use rustix::process::Signal;
use tenure_client::{Client, witness};
use tenure_daemon::{Agent, Ending, Role, Settings};
use tenure_server::{
    config::{LogConfig, LogFormat, LogOutput},
    logging,
};

use crate::{agent::start, child::Signals, cli, exit::Failure, memory, notify};

pub async fn agent(client: &Client, user: Option<String>, args: cli::Agent) -> Result<()> {
    crate::os::disable_huge_pages();
    let mut signals = Signals::catch()?;
    let format = match args.log_format {
        cli::LogFormat::Text => LogFormat::Text,
        cli::LogFormat::Json => LogFormat::Json,
    };
    let _logs = logging::start(&LogConfig {
        level: args.log_level,
        format,
        outputs: vec![LogOutput::Stderr],
        has_etcd_lines: false,
    })?;
    let leaves_on_terminate = args.leave_on_terminate;
    let mut settings = settings(args)?;
    settings.user = user;
    let tokens = settings.state_dir.join("tokens");
    let agent = start(client.clone(), settings).await?;
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        node = agent.node(),
        http = agent.urls().join(","),
        xds = agent.xds_address().map(|address| address.to_string()),
        dns = agent.dns_address().map_or("off".to_owned(), |address| address.to_string()),
        socket = agent.witness_socket().map(|path| path.display().to_string()),
        "the agent is listening"
    );
    if agent.needs_tokens() {
        tracing::info!(directory = %tokens.display(), "callers need tokens");
    }
    notify::ready();
    tokio::spawn(memory::keep_returning());
    let ending = tokio::select! {
        () = reload_until_stopped(&agent, &mut signals) => None,
        ending = agent.ended() => Some(ending),
    };
    notify::stopping();
    match &ending {
        None if leaves_on_terminate => match agent.leave().await {
            Ok(()) => tracing::info!("stopping; the node has left"),
            Err(error) => tracing::warn!(%error, "stopping; the node will count as failed"),
        },
        None => tracing::info!("stopping; the instances stay in the list until their leases expire"),
        Some(_) => tracing::info!("stopping"),
    }
    agent.stop().await;
    match ending {
        None | Some(Ending::Left) => Ok(()),
        Some(refusal) => Err(Failure::Usage(refusal.to_string()).into()),
    }
}

async fn reload_until_stopped(agent: &Agent, signals: &mut Signals) {
    while signals.next_or_hangup().await == Signal::HUP {
        match agent.reload().await {
            Ok(()) => tracing::info!("reloaded the files"),
            Err(error) => tracing::error!(%error, "cannot reload the files"),
        }
    }
}

fn settings(args: cli::Agent) -> Result<Settings> {
    let cli::Agent { state_dir, listen, dns, dns_resolver, access, services, limits, .. } = args;
    let mut settings = Settings::new(state_dir);
    settings.listen = listen;
    settings.requires_witness = args.socket.is_some();
    settings.witness_sockets = match args.socket {
        Some(path) if path.as_os_str() == "off" => Vec::new(),
        Some(path) => vec![path],
        // That of the system serves all users.
        None => witness::sockets().into_iter().rev().collect(),
    };
    settings.dns = dns.0;
    settings.dns_resolvers = dns_resolver;
    settings.xds = args.xds.0;
    settings.max_stale = args.max_stale;

    settings.tls = access.tls_cert.zip(access.tls_key);
    settings.allows_plain_http = access.allow_plain_http;
    settings.allows_remote_dns = access.allow_remote_dns;
    settings.hosts = access.allow_host;
    settings.requires_tokens = access.require_tokens;
    let files = [
        (Role::Read, access.read_token_file),
        (Role::App, access.app_token_file),
        (Role::Sessions, access.sessions_token_file),
        (Role::Kv, access.kv_token_file),
        (Role::Admin, access.admin_token_file),
    ];
    settings.token_files = files.into_iter().filter_map(|(role, file)| Some((role, file?))).collect();

    settings.service_files = services.files;
    settings.node = services.node;
    settings.node_meta = services.node_meta.into_iter().collect();
    settings.address = services.address;
    settings.datacenter = services.datacenter;
    settings.ttl = services.ttl;
    settings.grace = services.grace;
    settings.critical_after = services.critical_after;
    settings.check_networks = services.allow_check_network;
    settings.check_tls = services.check_tls.settings().map_err(|error| Failure::Usage(error.to_string()))?;

    settings.session_cookie = limits.session_cookie;
    settings.session_max_stale = limits.session_max_stale;
    settings.strict_sessions = limits.strict_sessions;
    settings.session_cache_bytes_max = limits.session_cache_bytes;
    settings.connection_count_max = limits.max_connections as usize;
    settings.instance_count_max = limits.max_instances;
    settings.whole_copy_max = limits.whole_copy_max;
    Ok(settings)
}
