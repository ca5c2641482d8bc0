//! The server of `tenure agent`: locks, services, configuration and web sessions over HTTP, DNS and xDS, for programs in any language.
//!
//! The agent is an ordinary client of the cluster, and uses the same keys as `tenure-agent`. It checks health where the service
//! runs, renews its lease, and answers reads from copies that watches keep up to date.
//!
//! ```no_run
//! # async fn demo(client: tenure_client::Client) -> Result<(), tenure_daemon::StartError> {
//! use tenure_daemon::{Agent, Settings};
//!
//! let agent = Agent::start(client, Settings::new("/var/lib/tenure-agent")).await?;
//! println!("listening on {}", agent.urls()[0]);
//! agent.stop().await;
//! # Ok(()) }
//! ```

mod api;
mod console;
mod consul;
mod consul_store;
mod context;
mod copies;
mod dns;
mod fields;
mod holds;
mod http;
mod listen;
mod local;
mod nodes;
mod os;
mod problem;
mod records;
mod routes;
mod settings;
mod tasks;
mod uuid;
mod witness;
mod xds;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures_util::future::BoxFuture;
use tenure_client::Client;
use tokio::{task::JoinSet, time::timeout};

pub use self::{
    consul_store::keys::CONSUL_PREFIX,
    nodes::Ending,
    settings::{
        Listen, Settings, StartError,
        tokens::{Role, read_token},
    },
};
use self::{
    context::{Context, certificate::Certificate},
    copies::catalog::{RETRY_PAUSE, Scope},
    settings::{state_dir::StateDir, tokens::Tokens},
    tasks::saved_copy::SavedCopy,
};

/// The time in which a response is sent, before the sockets close.
const LAST_RESPONSE_WAIT: Duration = Duration::from_millis(250);

/// A running agent.
#[must_use = "call `stop` to end it and leave its instances in the list"]
pub struct Agent {
    context: Arc<Context>,
    saved_copy: Arc<SavedCopy>,
    urls: Vec<String>,
    needs_tokens: bool,
    tasks: JoinSet<()>,
    /// They end when their requests have been answered.
    http_tasks: JoinSet<()>,
}

impl Agent {
    /// Opens the sockets, and resumes the saved registrations. The cluster need not be reachable.
    pub async fn start(client: Client, settings: Settings) -> Result<Agent, StartError> {
        Agent::start_boxed(client, settings).await
    }

    /// An `async fn` and the tasks that it spawns are compiled in the crate that awaits it. The box keeps them in this crate, which is
    /// optimized more than the program.
    fn start_boxed(client: Client, settings: Settings) -> BoxFuture<'static, Result<Agent, StartError>> {
        Box::pin(Agent::start_tasks(client, settings))
    }

    async fn start_tasks(client: Client, mut settings: Settings) -> Result<Agent, StartError> {
        settings.validate()?;
        let state_dir = StateDir::open(&settings.state_dir).map_err(StartError::System)?;
        let tokens = Tokens::load(&state_dir, &settings.token_files).map_err(StartError::Invalid)?;
        let certificate = settings.tls.clone().map(Certificate::load).transpose()?;
        let listeners = listen::bind(&settings, certificate.as_ref()).await?;
        let dns = dns::bind(&settings)?;
        settings.dns = dns.as_ref().map(|sockets| sockets.address);
        let xds = xds::bind(&settings)?;
        settings.xds = xds.as_ref().map(|port| port.address);
        let witness = witness::bind(&settings).await?;
        settings.witness_sockets = Vec::from_iter(witness.iter().map(|witness| witness.path.clone()));
        let context = Arc::new(Context::new(client, settings, state_dir, tokens, certificate).await?);
        let mut tasks = JoinSet::new();
        // The instances may wait for the node's name, and the node waits for the size of the catalog.
        tasks.spawn(Arc::clone(&context.catalog).follow_all());
        tasks.spawn(Arc::clone(&context.nodes).run());
        context.local.start().await?;
        let was_cut_off = tasks::own_instances::resume(&context);
        let saved_copy = Arc::new(SavedCopy::open(Arc::clone(&context)).await);
        context.catalog.allow_reading();

        tasks.spawn(Arc::clone(&context.catalog).keep_dropping_responses());
        tasks.spawn(Arc::clone(&context.catalog).keep_dropping_idle());
        tasks.spawn(Arc::clone(&context.leader_poll).run());
        tasks.spawn(Arc::clone(&context.consul_store.watches).end_idle());
        tasks.spawn(Arc::clone(&context.local).note_running());
        tasks.spawn(Arc::clone(&context.local).follow_statuses());
        tasks.spawn(Arc::clone(&context.sessions).keep_evicting());
        tasks.spawn(Arc::clone(&saved_copy).run(was_cut_off));
        tasks.spawn(tasks::own_instances::run(Arc::clone(&context), was_cut_off));
        tasks.spawn(tasks::missing_instances::run(Arc::clone(&context)));
        tasks.spawn(consul::session_invalidation::run(Arc::clone(&context)));
        tasks.spawn(consul::external_sessions::run(Arc::clone(&context)));
        if context.settings.address.is_none() {
            tasks.spawn(Arc::clone(&context).correct_address());
        }
        if let Some(certificate) = &context.certificate {
            tasks.spawn(Arc::clone(certificate).follow());
        }
        if context.settings.is_node() {
            let servers = Arc::clone(&context.servers);
            tasks.spawn(servers.run(context.client.clone(), Arc::clone(&context.catalog)));
            tasks.spawn(Arc::clone(&context.local).remove_leftovers());
            tasks.spawn(tasks::abandoned::run(Arc::clone(&context)));
        }
        let urls = listeners.iter().map(|listener| listener.url.clone()).collect();
        let needs_tokens = listeners.iter().any(|listener| !listener.policy.is_open)
            || xds.as_ref().is_some_and(|port| !port.policy.is_open);
        let http_tasks = listeners.into_iter().map(|listener| listener.serve(Arc::clone(&context))).collect();
        if let Some(sockets) = dns {
            tasks.spawn(sockets.serve(Arc::clone(&context)));
        }
        if let Some(port) = xds {
            tasks.spawn(port.serve(Arc::clone(&context)));
        }
        if let Some(witness) = witness {
            tasks.spawn(witness.serve(Arc::clone(&context)));
        }
        Ok(Agent { context, saved_copy, urls, needs_tokens, tasks, http_tasks })
    }

    /// Where it serves HTTP, in the order of [`Settings::listen`].
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// The address on which the agent serves DNS, or `None` if DNS is disabled.
    pub fn dns_address(&self) -> Option<SocketAddr> {
        self.context.settings.dns
    }

    /// The address on which the agent serves xDS, or `None` if xDS is disabled.
    pub fn xds_address(&self) -> Option<SocketAddr> {
        self.context.settings.xds
    }

    /// The socket on which the agent is the witness of local processes, if it is.
    pub fn witness_socket(&self) -> Option<&Path> {
        self.context.settings.witness_sockets.first().map(PathBuf::as_path)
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

    /// Whether the cluster lists all instances of this agent, for `tenure bench fleet`.
    #[doc(hidden)]
    pub fn has_registered_all(&self) -> bool {
        self.context.nodes.has_joined() && self.context.local.counts().1 == 0
    }

    /// Follows a service as blocking queries do, for `tenure bench fleet`. `answer` gets the newest revision among its instances.
    #[doc(hidden)]
    pub fn follow_service<A: FnMut(i64)>(
        &self,
        service: String,
        mut answer: A,
    ) -> impl Future<Output = ()> + use<A> {
        let agent = Arc::clone(&self.context);
        async move {
            let mut subscription = agent.catalog.subscribe(Scope::service(&service));
            let mut pause = RETRY_PAUSE;
            loop {
                subscription.index.mark_unchanged();
                if Box::pin(agent.catalog.ask(Some(&service))).await.is_err() {
                    pause.wait().await;
                    continue;
                }
                Box::pin(agent.nodes.read_for(Some(&service))).await;
                let instances = agent.catalog.list().shared(Some(&service));
                answer(instances.into_iter().map(|one| one.revisions.modify).max().unwrap_or(0));
                let _ = subscription.index.changed().await;
            }
        }
    }

    /// Reads the certificate and [`Settings::service_files`] again. If one of them is invalid, its old content remains in effect.
    pub async fn reload(&self) -> Result<(), StartError> {
        self.context.reload().await
    }

    /// Waits until the agent has ended its registrations by itself. Then call [`Agent::stop`]. The agent accepts `/v1/agent/leave` only
    /// while such a future exists.
    pub fn ended(&self) -> impl Future<Output = Ending> {
        let mut ending = self.context.nodes.ending.subscribe();
        async move {
            let ending = ending.wait_for(Option::is_some).await.ok().and_then(|ending| ending.clone());
            ending.expect("the agent has the sender")
        }
    }

    /// Removes the agent's instances and its node from the cluster, as `/v1/agent/leave` does. Then call [`Agent::stop`].
    pub async fn leave(&self) -> Result<(), StartError> {
        if self.context.settings.joins_lazily && !self.context.local.admission.is_granted() {
            return Ok(());
        }
        let _allows_leaving = self.ended();
        self.context.nodes.leave().await.map_err(|problem| StartError::system("leave", problem))
    }

    /// Answers the running requests, closes the sockets, and sends pending touches of web sessions. The instances stay in the list until
    /// their leases expire, so that a new process can resume them.
    pub async fn stop(mut self) {
        self.context.is_stopping.send_replace(true);
        let answered = async { while self.http_tasks.join_next().await.is_some() {} };
        // A request that waits for the cluster fails by itself within its timeout, and then needs a moment for the response.
        let _ = timeout(self.context.client.options().request_timeout + LAST_RESPONSE_WAIT, answered).await;
        self.http_tasks.shutdown().await;
        self.tasks.shutdown().await;
        self.context.local.detach().await;
        self.saved_copy.close().await;
        self.context.catalog.close();
        self.context.sessions.close().await;
    }
}
