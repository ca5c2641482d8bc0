//! The state that all requests to the agent share: its clients, its copies of the cluster's data, its registrations, and its limits on
//! memory and connections.

pub(crate) mod certificate;
pub(crate) mod logins;
pub(crate) mod metrics;

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::Duration,
};

use hyper::StatusCode;
use tenure_agent::services::Services;
use tenure_client::Client;
use tenure_reports::{clients::Sampler, locks::dated::Starts, problems::Checker, status::Connections};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::timeout,
};

use super::{
    consul_store::Store,
    copies::{
        catalog::Catalog, changes::Changes, leader_poll::LeaderPoll, problems::Problems, removals::Removals,
        sessions::Sessions, sets::Sets,
    },
    local::{Local, host_name},
    nodes::Nodes,
    problem::{Problem, Result},
    settings::{Settings, StartError},
};
use crate::{
    context::{certificate::Certificate, logins::Logins, metrics::Metrics},
    copies::servers::Servers,
    settings::{state_dir::StateDir, tokens::Tokens},
};

/// The memory for the bodies of all requests that have no response yet.
const BODIES_BYTES_MAX: usize = 64 << 20;

/// The memory for the JSON that is parsed from them. It has room for a patch that replaces all items of the most complex set.
const PARSED_BYTES_MAX: usize = 112 << 20;

/// Up to this size, parsed JSON does not count, so that reports of checks do not wait behind large bodies. Headers can take more.
const PARSED_BYTES_FREE: usize = 32 << 10;
const PARSE_WAIT_MAX: Duration = Duration::from_secs(10);

/// A few slow filters leave a thread for the others. The limit bounds their memory.
const FILTER_THREADS_MAX: usize = 4;

/// The list of members waits this long for one that hangs.
const STATUS_TIME_MAX: Duration = Duration::from_secs(1);

/// In an outage, the report of problems waits this long for each request.
const PROBLEMS_TIME_MAX: Duration = Duration::from_secs(3);

const OUTAGE_CHECK_PAUSE_MIN: Duration = Duration::from_millis(250);
const OUTAGE_CHECK_PAUSE_MAX: Duration = Duration::from_secs(3);

/// For how long members count the requests of their clients.
const CLIENTS_WINDOW: Duration = Duration::from_secs(1);

pub(super) struct Context {
    pub(super) client: Client,
    /// A client with a short timeout, so that a member that hangs does not delay the status of the others.
    pub(super) status_client: Client,
    pub(super) logins: Logins,
    pub(super) member_connections: Arc<Connections>,
    pub(super) client_sampler: Sampler,
    pub(super) lock_starts: Starts,
    pub(super) search_mutex: tokio::sync::Mutex<()>,
    pub(super) filter_threads: Arc<Semaphore>,
    pub(super) settings: Settings,
    pub(super) tokens: Tokens,
    /// For HTTPS.
    pub(super) certificate: Option<Arc<Certificate>>,
    /// The names that callers may use for this agent.
    pub(super) hosts: Vec<String>,
    pub(super) services: Services,
    pub(super) catalog: Arc<Catalog>,
    pub(super) problems: Problems,
    pub(super) removals: Removals,
    pub(super) local: Arc<Local>,
    pub(super) nodes: Arc<Nodes>,
    pub(super) servers: Arc<Servers>,
    pub(super) consul_store: Store,
    pub(super) sets: Sets,
    pub(super) changes: Changes,
    pub(super) sessions: Arc<Sessions>,
    pub(super) leader_poll: Arc<LeaderPoll>,
    pub(super) metrics: Metrics,
    pub(super) connections: Arc<Semaphore>,
    pub(super) is_stopping: watch::Sender<bool>,
    node_mutexes: [tokio::sync::Mutex<()>; 32],
    compute_mutex: Arc<tokio::sync::Mutex<()>>,
    waits: Arc<Semaphore>,
    body_bytes: Arc<Semaphore>,
    parsed_bytes: Arc<Semaphore>,
}

impl Context {
    pub(super) async fn new(
        client: Client,
        settings: Settings,
        state_dir: StateDir,
        tokens: Tokens,
        certificate: Option<Arc<Certificate>>,
    ) -> Result<Context, StartError> {
        let renewals = client.for_renewals();
        for client in [&client, &renewals] {
            client.start_at_home();
            client.back_off_timeouts();
        }
        let group = renewals.lease_group().on_runtime(settings.renewal_runtime.clone());
        let services =
            Services::with_group(client.clone(), group).supervise_checks(settings.supervisor.clone());
        let local = Arc::new(Local::new(&client, services.clone(), &settings, state_dir).await?);
        let leader_poll = Arc::new(LeaderPoll::new(client.in_background()));
        let catalog = Arc::new(Catalog::new(
            services.clone(),
            Arc::clone(&local),
            Arc::clone(&leader_poll),
            settings.whole_copy_max,
        ));
        let status_client = client.with_request_timeout(STATUS_TIME_MAX);
        let member_connections = Arc::default();
        let checker = Checker::new(
            client.with_request_timeout(PROBLEMS_TIME_MAX),
            status_client.clone(),
            Arc::clone(&member_connections),
        );
        Ok(Context {
            tokens,
            certificate,
            logins: Logins::new(&client),
            hosts: settings.hosts.iter().cloned().chain([host_name()]).collect(),
            nodes: Arc::new(Nodes::new(&services, &local, &catalog, &settings)),
            catalog,
            problems: Problems::new(checker),
            removals: Removals::new(client.clone()),
            sessions: Arc::new(Sessions::new(client.clone(), &settings, &local.node.name)),
            local,
            consul_store: Store::new(client.clone()),
            services,
            sets: Sets::new(client.clone()),
            changes: Changes::new(client.clone()),
            leader_poll,
            metrics: Metrics::new(&settings),
            connections: Arc::new(Semaphore::new(settings.connection_count_max)),
            waits: Arc::new(Semaphore::new(wait_count_max(&settings))),
            body_bytes: Arc::new(Semaphore::new(BODIES_BYTES_MAX)),
            parsed_bytes: Arc::new(Semaphore::new(PARSED_BYTES_MAX)),
            is_stopping: watch::Sender::default(),
            status_client,
            node_mutexes: Default::default(),
            compute_mutex: Arc::default(),
            lock_starts: Starts::default(),
            search_mutex: tokio::sync::Mutex::default(),
            filter_threads: Arc::new(Semaphore::new(FILTER_THREADS_MAX)),
            servers: Arc::default(),
            member_connections,
            client_sampler: Sampler::new(&client.with_request_timeout(STATUS_TIME_MAX), CLIENTS_WINDOW),
            client,
            settings,
        })
    }

    pub(super) async fn reload(&self) -> Result<(), StartError> {
        let certificate = self.certificate.as_ref().map_or(Ok(()), |certificate| certificate.reload());
        self.local.load_files().await.and(certificate)
    }

    pub(super) fn until_stopping(&self) -> impl Future<Output = ()> + use<> {
        let mut is_stopping = self.is_stopping.subscribe();
        async move { drop(is_stopping.wait_for(|is_stopping| *is_stopping).await) }
    }

    /// Whether the agent has noticed an outage.
    pub(super) fn is_cut_off(&self) -> bool {
        self.leader_poll.is_unavailable() || self.catalog.is_outdated()
    }

    /// Returns when [`Context::is_cut_off`] may have become true, and at the latest after a few seconds.
    pub(super) async fn until_outage_is_possible(&self) {
        let pause = self.catalog.time_until_outdated().clamp(OUTAGE_CHECK_PAUSE_MIN, OUTAGE_CHECK_PAUSE_MAX);
        let _ = timeout(pause, self.leader_poll.until_change()).await;
    }

    pub(super) async fn correct_address(self: Arc<Self>) {
        self.leader_poll.until_success().await;
        self.local.correct_address().await;
    }

    /// Runs long work on another thread, because the agent's only thread also renews leases. One job runs at a time, which limits their
    /// memory.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let guard = Arc::clone(&self.compute_mutex).lock_owned().await;
        // The job keeps the mutex until it ends, even if its caller is cancelled.
        let done = tokio::task::spawn_blocking(move || (work(), guard)).await;
        done.map(|(result, _)| result).map_err(Problem::unavailable)
    }

    /// Writes to one external node take turns, because they would conflict in the cluster. Several nodes share a mutex.
    pub(super) fn node_mutex(&self, node: &str) -> &tokio::sync::Mutex<()> {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(node.to_lowercase());
        &self.node_mutexes[hash as usize % self.node_mutexes.len()]
    }

    /// Counts a blocked query or a stream until the result is dropped.
    pub(super) fn start_waiting(&self) -> Result<OwnedSemaphorePermit> {
        Arc::clone(&self.waits).try_acquire_owned().map_err(|_| {
            let max = wait_count_max(&self.settings);
            Problem::too_many(format!(
                "{max} requests wait for changes already; raise the agent's --max-connections"
            ))
        })
    }

    pub(super) fn reserve_body(&self, bytes: usize) -> Result<OwnedSemaphorePermit> {
        let reserved =
            Arc::clone(&self.body_bytes).try_acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX));
        reserved.map_err(|_| too_many_bodies())
    }

    /// Waits until other requests have released enough memory.
    pub(super) async fn reserve_parsed(&self, bytes: usize) -> Result<Option<OwnedSemaphorePermit>> {
        if bytes <= PARSED_BYTES_FREE {
            return Ok(None);
        }
        if bytes > PARSED_BYTES_MAX {
            let text = "the body has too many values; a set or a value can have 524288 bytes as JSON";
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        let reserved =
            timeout(PARSE_WAIT_MAX, Arc::clone(&self.parsed_bytes).acquire_many_owned(bytes as u32));
        Ok(Some(reserved.await.map_err(|_| too_many_bodies())?.expect("it is never closed")))
    }

    pub(super) fn connection_count(&self) -> usize {
        self.settings.connection_count_max - self.connections.available_permits()
    }

    pub(super) fn wait_count(&self) -> usize {
        wait_count_max(&self.settings) - self.waits.available_permits()
    }
}

fn too_many_bodies() -> Problem {
    Problem::too_many("the agent is receiving too many large bodies; try again")
}

/// The other connections remain for registrations and reports.
fn wait_count_max(settings: &Settings) -> usize {
    settings.connection_count_max * 4 / 5
}
