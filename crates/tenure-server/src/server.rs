//! Starts and stops a server: opens the data directory, starts the main loop, and serves clients.

pub(crate) mod assembly;
pub(crate) mod publisher;
mod system_io;

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures_util::future::{OptionFuture, join_all};
use tenure_mailbox::{Sender, mailbox};
use tenure_replica::space_limit;
use tenure_state::ids::MemberId;
use tenure_storage::{
    Force, Fresh, OpenError, Phase, Progress, Storage, StorageOptions, Tell, Timings, owner_of,
};
use tokio::sync::watch;

use self::assembly::{Assembly, Parts};
use self::system_io::SystemIo;
use crate::auth::{Jwt, Passwords};
use crate::clock;
use crate::compat::etcd_lines;
use crate::config::{Config, ListenUrl};
use crate::driver::handle::Handle;
use crate::driver::to_loop::ToLoop;
use crate::edge::etcd::waiting_call::withdraw_abandoned_claims;
use crate::edge::tenure::balance_pools;
use crate::http::Router;
use crate::listen::{Bound, Serving};
use crate::peer::{self, Peers, join};
use crate::space::disk_room::DiskRoom;
use crate::space::{capacity, early_compaction};
use crate::telemetry::audit::{Audit, Run};
use crate::telemetry::metrics::Metrics;
use crate::tls::pem::InvalidKeys;

/// During a long start, the progress is logged at this interval.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// How often the metric for the size of the checkpoint is updated.
const SIZES_EVERY: Duration = Duration::from_secs(1);
/// Maximum time for running calls to finish when the server stops.
const DRAIN_MAX: Duration = Duration::from_millis(500);

/// A server that serves until it is stopped.
pub struct Server {
    to_loop: Sender<ToLoop>,
    stopping: watch::Sender<bool>,
    serving: Serving,
    audit: Arc<Audit>,
    /// `None` without an audit log.
    audit_run: Option<Run>,
    /// The main loop and the background tasks.
    threads: Vec<JoinHandle<()>>,
    client_urls: Vec<ListenUrl>,
    metrics_urls: Vec<ListenUrl>,
    peer_urls: Vec<ListenUrl>,
    halted: watch::Receiver<Option<String>>,
}

/// The member has stopped itself, and a restart would not help.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this member must stop: {0}")]
pub struct Halted(String);

impl Halted {
    /// etcd's words for the cause, if it has any. Other members send the cause only as text.
    pub fn in_etcd(&self) -> Option<&'static str> {
        self.0.contains(" was removed from ").then_some(etcd_lines::REMOVED)
    }
}

impl Server {
    /// Starts a server. Returns when it serves clients. The error text is for users. [`OpenError::is_damage`] of the cause identifies a
    /// damaged directory, and [`Halted`] a member that must not run.
    pub fn start(given: &Config) -> anyhow::Result<Server> {
        // Binds the sockets first. A port that is in use is the most frequent error, and the cheapest to detect.
        let mut bound = Bound::bind(given)?;
        let client_urls = bound.client_urls().to_vec();
        let metrics_urls = bound.metrics_urls().to_vec();
        let jwt = given.auth.jwt.as_ref().map(Jwt::new).transpose().context(InvalidKeys)?;
        let (peer_listeners, peer_urls) = bound.take_peers();
        let peer_tls = bound.peer_tls();
        // As on etcd, the flags for a new cluster are ignored if the directory is not empty.
        let (config, origin, fresh) = match owner_of(&given.data_dir).map_err(OpenError::from)? {
            Some(origin) => (given.clone(), origin, None),
            None => {
                let (config, fresh) = join::first_start(given, peer_tls.as_deref())?;
                (config, fresh.origin, Some(fresh))
            }
        };
        let config = &capacity::fit(config);
        let identity = Arc::new(config.identity_in(origin.cluster, MemberId(origin.member)));
        let metrics = Arc::new(Metrics::new(identity.member, config.quota_bytes, config.metrics_extensive));
        let audit = Arc::new(Audit::start(config.audit.as_ref(), metrics.audit_dropped.clone())?);
        let (to_loop, inbox) = mailbox();
        let handle = Handle::new(to_loop.clone());

        let is_first_start = fresh.is_some();
        let (start, storage, boot) = open(config, fresh, &handle, &metrics)?;
        if !is_first_start && join::starts_over(config, &identity, &start, peer_tls.as_deref()) {
            storage.disown()?;
            drop((bound, peer_listeners));
            return Server::start(given);
        }
        join::check_members(config, &identity, &start)?;
        // A new cluster has no previous version to go back to.
        let holds_formats = config.holds_formats && !start.is_unformed();
        if holds_formats {
            tracing::info!("--hold-formats is set, so newer formats stay off until `tenure upgrade finish`");
        }
        let is_alone = start.voters_at_end().map_err(anyhow::Error::msg)? == [identity.member];
        // The flag only counts at the first start, and may be outdated.
        let known = start.state.membership().get(identity.member).map(|member| member.peer_urls.clone());
        let reached_at = known.unwrap_or_else(|| identity.peer_urls.clone());
        let life = rand::random();
        let storage = Arc::new(storage);
        let audit_run =
            config.audit.as_ref().map(|config| audit.new_run(config, Arc::clone(&storage), is_first_start));
        let me = peer::Me {
            cluster: identity.cluster,
            member: identity.member,
            incarnation: boot,
            life,
            peer_urls: reached_at,
            seed_urls: join::others(config),
            heartbeat: config.heartbeat,
            election_timeout: config.election_timeout,
            snapshot_stall_max: peer::SNAPSHOT_STALL_MAX,
            round_trip_every: peer::ROUND_TRIP_EVERY,
            entry_format: config.entry_format,
            holds_formats,
            tls: peer_tls,
        };
        let peers =
            Peers::start(me, peer_listeners, to_loop.clone(), storage.incoming(), Arc::clone(&metrics))
                .context("cannot start the thread for peer connections")?;
        let parts = Parts {
            identity,
            handle: handle.clone(),
            metrics: Arc::clone(&metrics),
            audit: Arc::clone(&audit),
            start,
            life,
            holds_formats,
            io: SystemIo { storage: Arc::clone(&storage), peers },
            storage: Some(Arc::clone(&storage)),
            passwords: Passwords::start(config.auth.bcrypt_cost)
                .context("cannot start the thread for passwords")?,
            jwt,
            tls: bound.all_tls(),
            peer_urls: &peer_urls,
        };
        let Assembly { main_loop, router, http, publisher, compactor, forecast, stopping, mut halted } =
            parts.assemble(config);
        let loop_thread = thread::Builder::new()
            .name("replica".into())
            .spawn(|| inbox.run(main_loop))
            .context("cannot start the thread of the replica")?;

        let served = runtime()?
            .block_on(publisher.wait_to_serve(is_alone))
            .map_err(|error| halted.borrow_and_update().clone().map_or(error, |why| Halted(why).into()))?;
        let tasks = {
            let compaction =
                OptionFuture::from(compactor.map(|it| it.run(handle.clone(), storage.retention())));
            let disk = DiskRoom {
                storage: Arc::clone(&storage),
                reserved_bytes: capacity::reserved_disk_bytes(config),
            };
            let early = OptionFuture::from(
                config
                    .compacts_when_full
                    .then(|| early_compaction::run(handle.clone(), Arc::clone(&forecast), disk)),
            );
            let sizes = show_sizes(storage, Arc::clone(&metrics));
            let claims = withdraw_abandoned_claims(handle.clone());
            let pools = balance_pools(handle.clone());
            let quota = forecast.run(handle.clone(), Arc::clone(&metrics));
            let tls = bound.all_tls();
            async move {
                let revocations = join_all(tls.iter().map(|tls| tls.revoke_connections()));
                tokio::join!(
                    compaction,
                    early,
                    sizes,
                    claims,
                    pools,
                    quota,
                    revocations,
                    publisher.publish_and_log()
                );
            }
        };
        if let Some(run) = &audit_run {
            audit.begin(run)?;
        }
        let background = background(tasks, stopping.subscribe())?;
        let serving = bound.serve(config, metrics, router, Router::metrics_only(http))?;
        for url in &client_urls {
            let revision = served.revision.0;
            let leases = served.stats.leases;
            tracing::info!(%url, revision, leases, "ready to serve client requests");
        }
        if handle.published_status().do_locks_wait() {
            tracing::warn!(
                "new locks wait for up to a minute, because holders from before the restore may still be working"
            );
        }
        etcd_lines::serving(&client_urls, &peer_urls, &metrics_urls);
        Ok(Server {
            to_loop,
            stopping,
            serving,
            audit,
            audit_run,
            threads: vec![loop_thread, background],
            client_urls,
            metrics_urls,
            peer_urls,
            halted,
        })
    }

    /// Where clients connect. If a port was 0, the URL has the port that the system chose.
    pub fn client_urls(&self) -> &[ListenUrl] {
        &self.client_urls
    }

    pub fn metrics_urls(&self) -> &[ListenUrl] {
        &self.metrics_urls
    }

    /// Where members connect. Empty if they cannot.
    pub fn peer_urls(&self) -> &[ListenUrl] {
        &self.peer_urls
    }

    /// Resolves if this member has halted because it must not continue. It no longer answers requests, and should be stopped.
    pub fn halted(&self) -> impl Future<Output = Halted> + Send + 'static {
        let mut halted = self.halted.clone();
        async move {
            let why = halted.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
            match why {
                Some(why) => Halted(why),
                // The loop has ended normally.
                None => std::future::pending().await,
            }
        }
    }

    /// Stops gracefully: open streams end with `server stopped`, running calls have a moment to finish, and the loop makes everything
    /// durable. Takes less than a second, unless the disk is slow.
    pub fn stop(mut self) {
        tracing::info!("stopping");
        self.serving.drain();
        self.stopping.send_replace(true);
        self.serving.finish(DRAIN_MAX);
        drop(self);
        etcd_lines::closed();
        tracing::info!("stopped");
    }
}

/// Closes all connections at once, and waits until the loop has made everything durable.
impl Drop for Server {
    fn drop(&mut self) {
        self.stopping.send_replace(true);
        self.serving.finish(Duration::ZERO);
        // Fails if the loop has halted.
        let _ = self.to_loop.send(ToLoop::Stop);
        if let Some(run) = &self.audit_run {
            self.audit.close(run);
        }
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the server panicked");
            }
        }
    }
}

/// Opens the data directory and recovers its state.
fn open(
    config: &Config,
    fresh: Option<Fresh>,
    handle: &Handle,
    metrics: &Arc<Metrics>,
) -> anyhow::Result<(tenure_replica::Start, Storage, u64)> {
    // Before the data is loaded, in case it does not fit.
    if let Some(warning) = capacity::memory_warning(config.quota_bytes, config.memory_bytes.unwrap_or(0)) {
        tracing::warn!("{warning}");
    }
    let told = handle.clone();
    let tell: Tell = Arc::new(move |input| told.tell(input));
    let mut progress_log = ProgressLog::new();
    let (recovered, storage) = Storage::open(
        &config.data_dir,
        &storage_options(config),
        fresh,
        tell,
        timings(metrics),
        &mut |progress| progress_log.at(progress),
    )?;
    if let Some(warning) = storage.disk_bytes().ok().and_then(|bytes| capacity::disk_warning(config, bytes)) {
        tracing::warn!("{warning}");
    }
    let start = recovered.into_start();
    tracing::info!(
        checkpoint_revision = start.state.revision().0,
        checkpoint_leases = start.state.lease_count(),
        entries_to_replay = start.entries.len(),
        "opened {}",
        config.data_dir.display()
    );
    let boot = storage.identity().boot;
    Ok((start, storage, boot))
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_time().build()
}

/// Runs `tasks` until the server stops.
fn background(
    tasks: impl Future<Output = ()> + Send + 'static,
    mut stopping: watch::Receiver<bool>,
) -> anyhow::Result<JoinHandle<()>> {
    let runtime = runtime()?;
    let run = move || {
        runtime.block_on(async {
            tokio::select! {
                () = tasks => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        });
    };
    Ok(thread::Builder::new().name("background".into()).spawn(run)?)
}

/// Keeps the metric of the checkpoint's size up to date.
async fn show_sizes(storage: Arc<Storage>, metrics: Arc<Metrics>) {
    let mut every = tokio::time::interval(SIZES_EVERY);
    loop {
        every.tick().await;
        metrics.store_bytes.set(i64::try_from(storage.sizes().db_bytes()).unwrap_or(i64::MAX));
    }
}

fn storage_options(config: &Config) -> StorageOptions {
    let default = StorageOptions::default();
    StorageOptions {
        segment_bytes: config.wal_segment_bytes,
        spare_count: config.wal_spare_segments,
        ballast_bytes: config.ballast_bytes,
        checkpoint_interval: config.checkpoint_interval,
        memory_budget: config.store_memory_bytes,
        // Up to 16 commits can wait, each with its log entries.
        checkpoint_bytes: default
            .checkpoint_bytes
            .min(space_limit::share(config.memory_bytes.unwrap_or(0), 128)),
        unsafe_no_fsync: config.no_fsync,
        peer_urls: config.advertise_peer_urls.clone(),
        listen_peer_urls: config.listen_peer_urls.iter().map(ToString::to_string).collect(),
        force_new_cluster: config
            .force_new_cluster
            .then(|| Force { none_lives: join::check_others_stopped, unix_ms: clock::unix_ms() }),
        ..default
    }
}

fn timings(metrics: &Arc<Metrics>) -> Timings {
    let observe = |pick: fn(&Metrics) -> &prometheus::Histogram| -> Box<dyn Fn(Duration) + Send + Sync> {
        let metrics = Arc::clone(metrics);
        Box::new(move |took| pick(&metrics).observe(took.as_secs_f64()))
    };
    let counted = Arc::clone(metrics);
    Timings {
        wal_write: observe(|metrics| &metrics.wal_write),
        wal_written: Box::new(move |bytes| counted.wal_written_bytes.add(bytes.cast_signed())),
        wal_fsync: observe(|metrics| &metrics.wal_fsync),
        commit: observe(|metrics| &metrics.commit),
        defragment: observe(|metrics| &metrics.defrag),
        snapshot: observe(|metrics| &metrics.snapshot_send),
    }
}

/// Logs the progress of a long start.
struct ProgressLog {
    last: Instant,
}

impl ProgressLog {
    fn new() -> ProgressLog {
        ProgressLog { last: Instant::now() }
    }

    fn at(&mut self, progress: Progress) {
        if self.last.elapsed() < PROGRESS_EVERY {
            return;
        }
        self.last = Instant::now();
        let what = match progress.phase {
            Phase::Checkpoint => "reading the checkpoint",
            Phase::Log => "reading the log",
        };
        let percent = (progress.done * 100).checked_div(progress.total).unwrap_or(100);
        tracing::info!(done = progress.done, total = progress.total, "{what}: {percent} %");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Asked;

    #[test]
    fn a_member_that_must_not_go_on_answers_nothing_more_and_says_why() {
        let dir = tempfile::tempdir().expect("a directory");
        let args = [
            "--data-dir",
            dir.path().to_str().expect("a plain path"),
            "--listen-client-urls=http://127.0.0.1:0",
            "--listen-peer-urls=http://127.0.0.1:0",
            "--ballast-bytes=0",
        ];
        let Ok(Asked::Serve(config, _)) = Config::read(args.map(str::to_owned), []) else { panic!("flags") };
        let server = Server::start(&config).expect("a server");
        let handle = Handle::new(server.to_loop.clone());
        server
            .to_loop
            .send(ToLoop::Halt { why: "it was removed".to_owned(), unless_led: false, is_counted: true })
            .expect("a loop");
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let halted = runtime.block_on(server.halted());
        assert_eq!(halted.to_string(), "this member must stop: it was removed");
        let answer = runtime.block_on(handle.status());
        assert!(matches!(answer, Err(tenure_replica::effect::Failure::Stopped)), "{answer:?}");
        server.stop();
    }
}
