//! The gRPC APIs of the server, each in its own folder: [`etcd`] and [`tenure`]. This folder has what all APIs share: [`gate`] checks
//! the metadata of each call, [`errors`] has the texts of all errors, and [`decoding`] and [`large`] handle large messages.
//!
//! A service makes no decisions. It converts the request, asks the replica through [`Handle`], and converts the response. No task is
//! spawned for a request or a stream. The state of an open stream is a few fields, polled by the task that sends its responses. The
//! exceptions are [`reflection`], whose library spawns a task for each stream, multiplexed calls, which get no task from hyper, and
//! requests that use the [`decode_budget`](crate::calls::decode_budget).

mod admission;
mod capabilities;
mod claim_txns;
mod confirmations;
mod decoding;
mod encoded_body;
mod errors;
pub(crate) mod etcd;
#[cfg(test)]
mod fake;
mod gate;
mod health;
mod lag;
pub(crate) mod large;
mod leader;
mod logout;
mod long_scans;
mod permission;
mod reflection;
pub(crate) mod tenure;
mod values;
mod write_id;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::{Stream, stream};
use tenure_proto::etcdserverpb as pb;
use tenure_replica::Lag;
use tenure_replica::effect::{Header, Status as MemberStatus};
use tenure_replica::input::Consistency;
use tenure_state::ids::LeaseId;
use tenure_state::refusal::Refusal;
use tenure_storage::Storage;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tonic::codec::CompressionEncoding;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use self::confirmations::Confirmations;
use self::long_scans::LongScans;
use crate::auth::Auth;
use crate::calls::caller::Caller;
use crate::calls::response_memory::ResponseMemory;
use crate::calls::services::{Services, named};
use crate::config::identity::Identity;
use crate::driver::handle::{Handle, with_cache_wait};
use crate::driver::leaderless::Leaderless;
use crate::driver::members::Members;
use crate::renewals::idleness::{HostsAnswered, Idleness};
use crate::renewals::pacer::Pacer;
use crate::renewals::renewers::{Renewers, Renewing};
use crate::renewals::stream_delays::StreamDelays;
use crate::space::quota_warning::Forecast;
use crate::telemetry::audit::Subject;
use crate::telemetry::clients::Clients;
use crate::telemetry::consul_sessions::hide_ids;
use crate::telemetry::log_limiter::LogLimiter;
use crate::telemetry::metrics::StreamFailures;
use decoding::Decoding;
use gate::Gate;

/// Maximum size of a message beyond the maximum size of a request.
pub(crate) const MESSAGE_OVERHEAD_BYTES: usize = 512 * 1024;

/// The largest message that etcd sends (Go's `math.MaxInt32`).
pub(crate) const REPLY_BYTES_MAX: usize = i32::MAX as usize;

/// Each snapshot needs a thread, and keeps the checkpoint from reusing the space of what it reads.
pub(crate) const SNAPSHOTS_MAX: usize = 4;

/// Each list of clients has a copy of their counters while it waits.
const CLIENT_SAMPLES_MAX: usize = 64;

/// Limits the concurrent calls of `Clients.List`. Root has its own limit, so other users cannot keep it from seeing why the member is busy.
pub(crate) struct ClientSamples {
    of_root: Semaphore,
    of_others: Semaphore,
}

impl Default for ClientSamples {
    fn default() -> ClientSamples {
        let [of_root, of_others] = [CLIENT_SAMPLES_MAX; 2].map(Semaphore::new);
        ClientSamples { of_root, of_others }
    }
}

/// The state that all services share. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) handle: Handle,
    pub(crate) identity: Arc<Identity>,
    pub(crate) members: Members,
    /// Whether other members can connect to this one.
    pub(crate) is_joinable: bool,
    pub(crate) limits: Limits,
    /// Becomes true when the server stops. Then all open streams end.
    pub(crate) stopping: tokio::sync::watch::Receiver<bool>,
    pub(crate) leaderless: tokio::sync::watch::Receiver<Leaderless>,
    pub(crate) lag: tokio::sync::watch::Receiver<Lag>,
    /// `None` in tests without a data directory.
    pub(crate) storage: Option<Arc<Storage>>,
    pub(crate) forecast: Arc<Forecast>,
    pub(crate) slow_log: Arc<LogLimiter>,
    pub(crate) refusal_log: Arc<LogLimiter>,
    /// For large responses.
    pub(crate) response_memory: Arc<ResponseMemory>,
    pub(crate) stream_failures: StreamFailures,
    pub(crate) renewers: Arc<Renewers>,
    pub(crate) clients: Arc<Clients>,
    pub(crate) client_samples: Arc<ClientSamples>,
    pub(crate) hosts_answered: Arc<HostsAnswered>,
    pub(crate) auth: Arc<Auth>,
    /// Limits the snapshots that are sent to clients at the same time.
    pub(crate) snapshots: Arc<Semaphore>,
    pub(crate) confirmations: Arc<Confirmations>,
    pub(crate) long_scans: Arc<LongScans>,
    pub(crate) started_at: Instant,
}

/// Limits and thresholds. Nearly all of them are settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) max_request_bytes: usize,
    pub(crate) max_txn_ops: usize,
    /// Maximum memory for the keys and values of one response. It is not a setting, because etcd has none.
    pub(crate) reply_bytes_max: usize,
    /// Maximum memory that one call needs to collect its records, or to sort evicted values.
    pub(crate) gathered_bytes_max: usize,
    /// Unary requests that take longer are logged.
    pub(crate) warning_unary: Duration,
    /// The replica enforces it.
    pub(crate) request_timeout: Duration,
    /// The quota, for the response to `Status`. The replica enforces it.
    pub(crate) quota_bytes: u64,
    pub(crate) max_learners: u32,
    pub(crate) max_concurrent_streams: u32,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            max_request_bytes: 1_572_864,
            max_txn_ops: 128,
            reply_bytes_max: REPLY_BYTES_MAX,
            gathered_bytes_max: usize::MAX,
            warning_unary: Duration::from_millis(300),
            request_timeout: Duration::from_secs(7),
            quota_bytes: 2 << 30,
            max_learners: 1,
            max_concurrent_streams: u32::MAX,
        }
    }
}

impl Context {
    /// Resolves when the server stops, or when the sender of `stopping` was dropped.
    pub(crate) fn stopped(&self) -> Pin<Box<dyn Future<Output = ()> + Send + Sync>> {
        let mut stopping = self.stopping.clone();
        Box::pin(async move {
            let _ = stopping.wait_for(|stopping| *stopping).await;
        })
    }

    /// The same stream, but it ends with an error when the server stops.
    fn until_stopped<M: Send + 'static>(
        &self,
        responses: impl Stream<Item = Result<M, Status>> + Send + 'static,
    ) -> BoxStream<M> {
        let mut responses = Box::pin(responses);
        let mut stopped = self.stopped();
        Box::pin(stream::poll_fn(move |cx| match responses.as_mut().poll_next(cx) {
            Poll::Pending => stopped.as_mut().poll(cx).map(|()| Some(Err(errors::stopped()))),
            ready => ready,
        }))
    }

    /// Starts to track a new stream of renewals: which leases it renews, and at what pace.
    fn observe_renewals<T>(&self, request: &Request<T>) -> Result<(Renewing, Pacer), Status> {
        let pacer = match StreamDelays::of(request.metadata())? {
            Some(delays) => Pacer::with_delays(delays),
            None => Pacer::new(Idleness::of(&self.hosts_answered, request)),
        };
        let renewing = self.renewers.stream(request.extensions().get());
        Ok((renewing.of_caller(Caller::of(request.extensions()), Arc::clone(&self.clients)), pacer))
    }

    /// Counts leases for the client that has granted them.
    fn granted(&self, caller: &Caller, leases: impl IntoIterator<Item = LeaseId>) {
        if let Some(client) = caller.client() {
            self.clients.new_leases.add(client, leases);
        }
    }

    fn storage(&self) -> Result<&Storage, Status> {
        self.storage.as_deref().ok_or_else(|| Status::unimplemented("this member has no data directory"))
    }

    /// The status of this member, as it knows it.
    async fn member_status(&self) -> Result<(Header, Box<MemberStatus>), Status> {
        self.handle.status().await.map_err(errors::failure)
    }

    /// Returns once this member has confirmed that it can serve.
    async fn barrier(&self) -> Result<Header, Status> {
        let answered = self.handle.barrier(Consistency::Linearizable).await;
        answered.map(|(header, ())| header).map_err(errors::failure)
    }

    /// Runs a unary request and logs it if it took long. The log line has the client and the first key or range, but no values. If there are many
    /// slow requests, not all are logged. The caller pins the work, because moving it would take as long as looking up a key.
    async fn timed<M: prost::Message, R: Into<Response<M>>>(
        &self,
        request: &'static str,
        caller: &Caller,
        request_bytes: usize,
        work: Pin<&mut impl Future<Output = Result<R, Status>>>,
    ) -> Result<Response<M>, Status> {
        let started = Instant::now();
        let (result, cache_wait) = with_cache_wait(work).await;
        let result = result.map(R::into);
        let took = started.elapsed();
        // The wait for strict caches does not count. It has its own metric and log line.
        if took.saturating_sub(cache_wait) > self.limits.warning_unary
            && let Some(left_out) = self.slow_log.should_log(request)
        {
            let took_ms = took.as_millis() as u64;
            let client = caller.address().map(tracing::field::display);
            let user = self.handle.user_name();
            let program = caller.client().map(|client| client.program.as_str());
            let keys = caller.subject().first_range().map(|range| hide_ids(range.to_string()));
            match &result {
                Ok(response) => {
                    let response_bytes = large::message_len(response);
                    tracing::warn!(
                        request,
                        took_ms,
                        request_bytes,
                        response_bytes,
                        left_out,
                        client,
                        user,
                        program,
                        keys,
                        "slow request"
                    );
                }
                Err(status) => {
                    let error = status.message();
                    tracing::warn!(
                        request,
                        took_ms,
                        request_bytes,
                        error,
                        left_out,
                        client,
                        user,
                        program,
                        keys,
                        "slow request failed"
                    );
                }
            }
        }
        result
    }
}

/// Writes the renewals that the user may not make to the audit log.
fn audit_refused_renewals(caller: Option<&Arc<Caller>>, leases: impl ExactSizeIterator<Item = LeaseId>) {
    if let Some(caller) = caller.filter(|_| leases.len() > 0) {
        let subject = Subject { leases: leases.collect(), ..Subject::default() };
        caller.refused(&subject, &errors::refusal(Refusal::PermissionDenied));
    }
}

/// An ID for a lease whose client did not choose one. It has no leading zeros, which the keys of claims would leave out. So people can build
/// such a key from the 16 digits that they see.
fn random_lease_id() -> LeaseId {
    LeaseId(rand::random_range(1 << 60..=i64::MAX))
}

/// All services.
pub(crate) fn services(ctx: Context) -> Services {
    let ctx = Arc::new(ctx);
    macro_rules! checked {
        ($server:ty, $service:path) => {{
            let make = |ctx: Context| {
                let message_bytes_max = ctx.limits.max_request_bytes + MESSAGE_OVERHEAD_BYTES;
                let server = <$server>::new($service(ctx))
                    .accept_compressed(CompressionEncoding::Gzip)
                    .max_decoding_message_size(message_bytes_max)
                    .max_encoding_message_size(usize::MAX);
                Decoding::new(server, message_bytes_max)
            };
            named(Gate::new(make, ctx.clone()))
        }};
    }
    let mut services = vec![
        checked!(pb::kv_server::KvServer<_>, etcd::kv::Kv::new),
        named(Gate::new(etcd::watch::WatchServer::new, ctx.clone())),
        checked!(pb::lease_server::LeaseServer<_>, etcd::lease::Lease::new),
        checked!(tenure_proto::leases::leases_server::LeasesServer<_>, tenure::Leases::new),
        named(Gate::new(tenure::Calls::server, ctx.clone())),
        named(Gate::new(tenure::Transactions::new, ctx.clone())),
        checked!(tenure_proto::leases::caches_server::CachesServer<_>, tenure::Caches::new),
        checked!(tenure_proto::leases::clients_server::ClientsServer<_>, tenure::Clients::new),
        checked!(tenure_proto::leases::events_server::EventsServer<_>, tenure::Events::new),
        checked!(tenure_proto::leases::pools_server::PoolsServer<_>, tenure::Pools::new),
        checked!(tenure_proto::leases::upgrades_server::UpgradesServer<_>, tenure::Upgrades::new),
        checked!(pb::cluster_server::ClusterServer<_>, etcd::cluster::Cluster::new),
        checked!(
            pb::maintenance_server::MaintenanceServer<etcd::maintenance::Maintenance>,
            etcd::maintenance::Maintenance::new
        ),
        checked!(pb::auth_server::AuthServer<_>, etcd::auth::Auth::new),
        checked!(tenure_proto::v3lockpb::lock_server::LockServer<_>, etcd::lock::Lock::new),
        checked!(
            tenure_proto::v3electionpb::election_server::ElectionServer<_>,
            etcd::election::Election::new
        ),
        checked!(tenure_proto::health::health_server::HealthServer<_>, health::Health::new),
    ];
    services.extend(reflection::services());
    Services::new(services)
}
