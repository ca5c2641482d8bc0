//! The server of `tenure agent`: services, configuration and web sessions over HTTP and DNS, for programs in any language.
//!
//! The agent is an ordinary client of the cluster, and uses the same keys as the rest of this crate. It checks health where the service
//! runs, renews its lease, and answers reads from copies that watches keep up to date.
//!
//! ```no_run
//! # async fn demo(client: tenure_client::Client) -> Result<(), tenure_agent::serve::StartError> {
//! use tenure_agent::serve::{Agent, Settings};
//!
//! let agent = Agent::start(client, Settings::new("/var/lib/tenure-agent")).await?;
//! println!("listening on {}", agent.urls()[0]);
//! agent.stop().await;
//! # Ok(()) }
//! ```

mod api;
mod certificate;
mod console;
mod consul;
mod consul_store;
mod context;
mod copies;
mod dns;
mod failures;
mod fields;
mod http;
mod instance;
mod json_memory;
mod listen;
mod local;
mod metrics;
mod nodes;
mod ports;
mod problem;
mod routes;
mod settings;
mod state_dir;
mod tokens;

use std::{net::SocketAddr, sync::Arc};

use tenure_client::Client;
use tokio::task::JoinSet;

use self::{certificate::Certificate, context::Context, state_dir::StateDir, tokens::Tokens};
pub use self::{
    consul_store::keys::CONSUL_PREFIX,
    settings::{Listen, Settings, StartError},
    tokens::Role,
};

/// A running agent.
#[must_use = "call `stop` to end it and leave its instances in the list"]
pub struct Agent {
    context: Arc<Context>,
    urls: Vec<String>,
    dns_address: Option<SocketAddr>,
    needs_tokens: bool,
    tasks: JoinSet<()>,
}

impl Agent {
    /// Opens the sockets, and resumes the saved registrations. The cluster need not be reachable.
    pub async fn start(client: Client, settings: Settings) -> Result<Agent, StartError> {
        settings.validate()?;
        let state_dir = StateDir::open(&settings.state_dir).map_err(StartError::System)?;
        let tokens = Tokens::load(&state_dir, &settings.token_files).map_err(StartError::Invalid)?;
        let certificate = settings.tls.clone().map(Certificate::load).transpose()?;
        let listeners = listen::bind(&settings, certificate.as_ref()).await?;
        let dns = dns::bind(&settings)?;
        let context = Arc::new(Context::new(client, settings, state_dir, tokens, certificate).await?);
        context.local.start().await?;

        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&context.catalog).follow_all());
        tasks.spawn(Arc::clone(&context.catalog).keep_dropping_responses());
        tasks.spawn(Arc::clone(&context.leader_poll).run());
        tasks.spawn(Arc::clone(&context.nodes).run());
        tasks.spawn(Arc::clone(&context.consul_store.watches).end_idle());
        tasks.spawn(Arc::clone(&context.local).note_running());
        tasks.spawn(Arc::clone(&context.local).follow_stages());
        tasks.spawn(Arc::clone(&context.sessions).keep_evicting());
        tasks.spawn(failures::run(Arc::clone(&context)));
        tasks.spawn(consul::session_invalidation::run(Arc::clone(&context)));
        if let Some(certificate) = &context.certificate {
            tasks.spawn(Arc::clone(certificate).follow());
        }
        if context.settings.strict_sessions {
            tasks.spawn(Arc::clone(&context.sessions).start_early(context.client.clone()));
        }
        let urls = listeners.iter().map(|listener| listener.url.clone()).collect();
        let needs_tokens = listeners.iter().any(|listener| !listener.policy.is_open);
        for listener in listeners {
            tasks.spawn(listener.serve(Arc::clone(&context)));
        }
        let dns_address = dns.as_ref().map(|sockets| sockets.address);
        if let Some(sockets) = dns {
            tasks.spawn(sockets.serve(Arc::clone(&context)));
        }
        Ok(Agent { context, urls, dns_address, needs_tokens, tasks })
    }

    /// Where it serves HTTP, in the order of [`Settings::listen`].
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// The address on which the agent serves DNS, or `None` if DNS is disabled.
    pub fn dns_address(&self) -> Option<SocketAddr> {
        self.dns_address
    }

    /// The name of the agent's node. Its instances have the ID `ID@NODE` in the cluster.
    pub fn node(&self) -> &str {
        &self.context.local.node.name
    }

    /// Whether the callers on some address need a token.
    pub fn needs_tokens(&self) -> bool {
        self.needs_tokens
    }

    /// The secret token with which HTTP callers get this role.
    pub fn token(&self, role: Role) -> &str {
        self.context.tokens.text(role)
    }

    /// Reads the certificate and [`Settings::service_files`] again. If one of them is invalid, its old content remains in effect.
    pub async fn reload(&self) -> Result<(), StartError> {
        let certificate = match &self.context.certificate {
            Some(certificate) => certificate.reload(),
            None => Ok(()),
        };
        self.context.local.load_files().await.and(certificate)
    }

    /// Closes the sockets, and sends pending touches of web sessions. The instances stay in the list until their leases expire, so that a
    /// new process can resume them.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
        self.context.local.detach().await;
        self.context.sessions.close().await;
    }
}
