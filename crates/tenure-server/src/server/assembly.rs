//! Builds a member from its parts: the replica, the main loop that runs it, and the gRPC and HTTP services. It starts no thread and
//! opens no file or socket, so both the real server and the simulated one for tests use it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tenure_mailbox::Turns;
use tenure_replica::watch::WatchConfig;
use tenure_replica::{Lag, Replica, Start, formats, space_limit};
use tenure_state::ids::{MemberId, Nanos};
use tenure_storage::Storage;
use tokio::sync::{Semaphore, watch};

use super::publisher::Publisher;
use crate::auth::{Auth, Jwt, Passwords, Tokens};
use crate::calls::request_memory::RequestMemory;
use crate::calls::response_memory::{self, ResponseMemory};
use crate::client_memory::ClientMemory;
use crate::clock::Monotonic;
use crate::config::identity::Identity;
use crate::config::{Config, ListenUrl};
use crate::driver::auth_settings::SharedAuthSettings;
use crate::driver::handle::Handle;
use crate::driver::io::Io;
use crate::driver::memory_gauge::MemoryGauge;
use crate::driver::to_loop::ToLoop;
use crate::driver::{Driver, leaderless, members};
use crate::edge::{self, Context, Limits, REPLY_BYTES_MAX, SNAPSHOTS_MAX};
use crate::http::gateway::Gateway;
use crate::http::{Http, Router};
use crate::renewals::renewers::Renewers;
use crate::space::compactor::Compactor;
use crate::space::quota_warning::Forecast;
use crate::telemetry::audit::Audit;
use crate::telemetry::clients::Clients;
use crate::telemetry::log_limiter::LogLimiter;
use crate::telemetry::metrics::Metrics;
use crate::tls::Tls;

/// What the caller has opened or started for a member.
pub(crate) struct Parts<'a, I> {
    pub(crate) identity: Arc<Identity>,
    pub(crate) handle: Handle,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) audit: Arc<Audit>,
    pub(crate) start: Start,
    /// Distinguishes this process from earlier ones of the member.
    pub(crate) life: u64,
    pub(crate) holds_formats: bool,
    pub(crate) io: I,
    pub(crate) storage: Option<Arc<Storage>>,
    pub(crate) passwords: Passwords,
    pub(crate) jwt: Option<Jwt>,
    /// The TLS settings of all listeners.
    pub(crate) tls: Vec<Arc<Tls>>,
    /// Where this member listens for others.
    pub(crate) peer_urls: &'a [ListenUrl],
}

/// A member that is ready to run.
pub(crate) struct Assembly {
    pub(crate) main_loop: Box<dyn Turns<ToLoop>>,
    /// Serves everything that clients can ask for.
    pub(crate) router: Router,
    pub(crate) http: Arc<Http>,
    pub(crate) publisher: Publisher,
    pub(crate) compactor: Option<Arc<Compactor>>,
    pub(crate) forecast: Arc<Forecast>,
    /// All streams end when this is set or dropped.
    pub(crate) stopping: watch::Sender<bool>,
    /// Why this member halted; `None` while it runs.
    pub(crate) halted: watch::Receiver<Option<String>>,
}

impl<I: Io> Parts<'_, I> {
    pub(crate) fn assemble(self, config: &Config) -> Assembly {
        let Parts { identity, handle, metrics, peer_urls, .. } = self;
        let clock = Monotonic::start();
        let settings = replica_config(config, identity.member, self.life, self.holds_formats);
        let clients =
            Arc::new(Clients::new(config.max_client_request_rate, metrics.requests_limited.clone()));
        let (halt, halted) = watch::channel(None);
        let (members_sender, members) = members::channel(identity.member);
        let (lag_sender, lag) = watch::channel(Lag::None);
        let (leaderless_sender, leaderless) = leaderless::channel(nanos(config.election_timeout));
        let auth_settings = SharedAuthSettings::default();
        let refusal_log = Arc::new(LogLimiter::per_minute());
        let tokens = Tokens::new(nanos(config.auth.token_ttl));
        let auth = Auth::new(auth_settings.clone(), self.passwords, tokens, self.jwt, &config.data_dir);
        let memory_bytes = config.memory_bytes.unwrap_or(0);
        let client_memory = ClientMemory::new(memory_bytes, &metrics);
        let driver = Driver {
            gauge: MemoryGauge::new(memory_bytes),
            published_status: Arc::clone(handle.published_status()),
            auth: auth_settings,
            logins: Arc::clone(&auth.logins),
            client_memory: Arc::clone(&client_memory),
            clients: Arc::clone(&clients),
            refusal_log: Arc::clone(&refusal_log),
            is_open_to_peers: peer_urls.iter().any(|url| !url.is_local() && !url.is_tls()),
            replica: Replica::new(settings, self.start, clock.now()),
            io: self.io,
            members: members_sender,
            leaderless: leaderless_sender,
            lag: lag_sender,
            halted: halt,
            clock,
            metrics: Arc::clone(&metrics),
            warning_apply: config.warning_apply,
            quota_bytes: config.quota_bytes,
            is_out_of_space: false,
            is_checkpoint_behind: false,
            is_checkpoint_full: false,
        };

        let (stopping, stopped) = watch::channel(false);
        let compactor = config.auto_compaction.map(|rule| Arc::new(Compactor::new(rule)));
        let forecast = Arc::new(
            Forecast::new(config.quota_bytes, compactor.clone())
                .compacting_when_full(config.compacts_when_full),
        );
        let context = Context {
            handle: handle.clone(),
            identity: Arc::clone(&identity),
            members: members.clone(),
            is_joinable: !peer_urls.is_empty(),
            leaderless,
            lag,
            limits: Limits {
                max_request_bytes: config.max_request_bytes,
                max_txn_ops: config.max_txn_ops,
                reply_bytes_max: REPLY_BYTES_MAX,
                gathered_bytes_max: space_limit::share(memory_bytes, 16) as usize,
                warning_unary: config.warning_unary,
                request_timeout: config.request_timeout(),
                quota_bytes: config.quota_bytes,
                max_learners: config.max_learners,
                max_concurrent_streams: config.max_concurrent_streams,
            },
            stopping: stopped,
            storage: self.storage,
            forecast: Arc::clone(&forecast),
            slow_log: Arc::new(LogLimiter::per_second()),
            refusal_log: Arc::clone(&refusal_log),
            response_memory: Arc::new(ResponseMemory::new(config.response_memory_bytes, &metrics)),
            stream_failures: metrics.stream_failures.clone(),
            renewers: Arc::new(Renewers::new(Arc::clone(handle.published_status()))),
            clients,
            client_samples: Arc::default(),
            hosts_answered: Arc::default(),
            auth: Arc::new(auth),
            snapshots: Arc::new(Semaphore::new(SNAPSHOTS_MAX)),
            confirmations: Arc::default(),
            long_scans: Arc::default(),
            started_at: tokio::time::Instant::now(),
        };
        let http = Arc::new(Http {
            handle: handle.clone(),
            audit: self.audit,
            tls: self.tls,
            client_memory,
            metrics: Arc::clone(&metrics),
            response_memory: Arc::clone(&context.response_memory),
            request_memory: Arc::new(RequestMemory::new(request_memory_bytes(config), &metrics)),
            request_timeout: config.request_timeout(),
            cors: config.cors.clone(),
            host_whitelist: config.host_whitelist.clone(),
            started: Instant::now(),
        });
        let publisher = Publisher { handle, identity, members };
        let gateway = config.has_gateway.then(|| Gateway::new(config.max_request_bytes));
        let router = Router::new(edge::services(context), gateway, Arc::clone(&http));
        Assembly {
            main_loop: driver.into_turns(),
            router,
            http,
            publisher,
            compactor,
            forecast,
            stopping,
            halted,
        }
    }
}

fn replica_config(
    config: &Config,
    member: MemberId,
    life: u64,
    holds_formats: bool,
) -> tenure_replica::Config {
    tenure_replica::Config {
        member,
        life,
        seed: rand::random(),
        election_timeout: nanos(config.election_timeout),
        heartbeat: nanos(config.heartbeat),
        strict_reconfig: config.strict_reconfig,
        request_timeout: nanos(config.request_timeout()),
        grace: nanos(config.lease_grace),
        quota_bytes: config.quota_bytes,
        memory_bytes: config.memory_bytes.unwrap_or(0),
        entry_format: config.entry_format,
        peer_format_min: formats::PEER_MIN,
        forms_with_majority: config.forms_with_majority,
        holds_formats,
        watch: WatchConfig {
            progress_interval: nanos(config.watch_progress_interval),
            credit_total: WatchConfig::default()
                .credit_total
                .min(response_memory::for_queued_events(config.response_memory_bytes)),
            ..WatchConfig::default()
        },
    }
}

fn nanos(duration: Duration) -> Nanos {
    Nanos(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX))
}

/// The limit must allow at least one request of the maximum size.
fn request_memory_bytes(config: &Config) -> u64 {
    config.request_memory_bytes.max(config.max_request_bytes as u64 / 3 * 4 + (1 << 20))
}
