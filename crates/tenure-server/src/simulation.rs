//! A member without threads, files and sockets, for the test cluster. It has the real main loop and the real services, as tasks of the
//! current runtime. The caller provides the disk and the network.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt as _};
use hyper::body::Incoming;
use hyper::service::Service as _;
use hyper::{Request, Response};
use hyper_util::rt::TokioExecutor;
use hyper_util::server::conn::auto::Builder;
use tenure_mailbox::mailbox;
use tenure_replica::effect::{Append, Checkpoint, HardState};
use tenure_replica::ids::Fetcher;
use tenure_replica::message::Message;
use tenure_replica::{Effect, Input, Start};
use tenure_state::ids::MemberId;
use tenure_state::members::Member;
use tenure_state::record::Record;
use tenure_state::{Departed, State};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::sync::{mpsc, watch};
use tonic::body::Body;

use crate::auth::{Jwt, Passwords};
use crate::config::Config;
use crate::driver::handle::Handle;
use crate::driver::io::Io;
use crate::driver::outgoing::Outgoing;
use crate::edge::etcd::waiting_call::withdraw_abandoned_claims;
use crate::edge::tenure::balance_pools;
use crate::http::Router;
use crate::listen;
use crate::listen::direct;
use crate::server::assembly::{Assembly, Parts};
use crate::server::publisher::Publisher;
use crate::telemetry::audit::Audit;
use crate::telemetry::metrics::Metrics;

/// Runs until its runtime is dropped. Its task panics if the member halts.
pub struct SimulatedServer {
    handle: Handle,
    router: Router,
    http: Builder<TokioExecutor>,
    metrics: Arc<Metrics>,
    publisher: Arc<Publisher>,
    _stopping: watch::Sender<bool>,
}

impl SimulatedServer {
    /// The caller must carry out the effects, which concern the disk and other members.
    pub fn start(
        config: &Config,
        start: Start,
        effects: mpsc::UnboundedSender<Effect>,
    ) -> anyhow::Result<SimulatedServer> {
        anyhow::ensure!(config.audit.is_none(), "a simulated member has no audit log");
        // Neither does it compact when it is nearly full.
        anyhow::ensure!(config.auto_compaction.is_none(), "a simulated member has no automatic compaction");
        let identity = Arc::new(config.identity());
        let metrics = Arc::new(Metrics::new(identity.member, config.quota_bytes, config.metrics_extensive));
        let (to_loop, inbox) = mailbox();
        let handle = Handle::new(to_loop);
        let parts = Parts {
            identity,
            handle: handle.clone(),
            metrics: Arc::clone(&metrics),
            audit: Arc::new(Audit::start(None, metrics.audit_dropped.clone())?),
            start,
            life: rand::random(),
            holds_formats: config.holds_formats,
            io: SimulatedIo(effects),
            storage: None,
            tls: Vec::new(),
            passwords: Passwords::start_as_task(config.auth.bcrypt_cost),
            jwt: config.auth.jwt.as_ref().map(Jwt::new).transpose()?,
            peer_urls: &config.listen_peer_urls,
        };
        let Assembly { main_loop, router, publisher, forecast, stopping, halted, .. } =
            parts.assemble(config);
        tokio::spawn(async move {
            inbox.run_as_task(main_loop, |until| tokio::time::sleep_until(until.into())).await;
            panic!("the member has halted: {}", halted.borrow().as_deref().unwrap_or_default());
        });
        tokio::spawn(forecast.run(handle.clone(), Arc::clone(&metrics)));
        tokio::spawn(withdraw_abandoned_claims(handle.clone()));
        tokio::spawn(balance_pools(handle.clone()));
        let http = listen::settings(config);
        Ok(SimulatedServer {
            handle,
            router,
            http,
            metrics,
            publisher: Arc::new(publisher),
            _stopping: stopping,
        })
    }

    /// Returns when a real server would begin to accept connections.
    pub async fn wait_to_serve(&self, is_alone: bool) -> anyhow::Result<()> {
        self.publisher.wait_to_serve(is_alone).await?;
        let publisher = Arc::clone(&self.publisher);
        tokio::spawn(async move { publisher.publish_and_log().await });
        Ok(())
    }

    /// Passes on news from the disk or from another member.
    pub fn tell(&self, input: Input) {
        self.handle.tell(input);
    }

    /// The settings for the connections of clients.
    pub fn http(&self) -> &Builder<TokioExecutor> {
        &self.http
    }

    /// Returns the socket to serve, and a function that answers its requests.
    pub fn accept(
        &self,
        socket: DuplexStream,
        client: SocketAddr,
    ) -> (
        impl AsyncRead + AsyncWrite + Unpin + use<>,
        impl Fn(Request<Incoming>) -> BoxFuture<'static, Response<Body>> + use<>,
    ) {
        let router = self.router.on(Arc::default(), Some(client), None);
        let socket = direct::detect(socket, &router);
        (socket, move |request| router.call(request).map(|Ok(response)| response.map(Body::new)).boxed())
    }

    /// The page `/metrics`.
    pub async fn metrics(&self) -> String {
        let status = self.handle.status().await.ok().map(|(_, status)| status);
        self.metrics.render(status.as_deref(), &[])
    }
}

/// The queue needs no limit, because its receiver runs after each turn.
struct SimulatedIo(mpsc::UnboundedSender<Effect>);

impl SimulatedIo {
    fn pass_on(&self, effect: Effect) {
        self.0.send(effect).expect("the receiver lives as long as the member");
    }
}

impl Io for SimulatedIo {
    fn append(&mut self, append: Append) {
        self.pass_on(Effect::Append(append));
    }

    fn checkpoint(&mut self, checkpoint: Checkpoint) {
        self.pass_on(Effect::Checkpoint(checkpoint));
    }

    fn flush_checkpoint(&mut self) {
        self.pass_on(Effect::FlushCheckpoint);
    }

    fn cut_log(&mut self, through: u64) {
        self.pass_on(Effect::CutLog { through });
    }

    fn install_snapshot(&mut self, applied: u64, hard_state: HardState) {
        self.pass_on(Effect::InstallSnapshot { applied, hard_state });
    }

    fn drop_snapshot(&mut self) {
        self.pass_on(Effect::DropSnapshot);
    }

    fn send(&mut self, to: MemberId, message: Message) {
        self.pass_on(Effect::Send { to, message });
    }

    fn send_snapshot(&mut self, to: MemberId) {
        self.pass_on(Effect::SendSnapshot { to });
    }

    fn set_members(&mut self, members: Vec<Member>) {
        self.pass_on(Effect::Members(members));
    }

    fn is_checkpoint_behind(&self) -> bool {
        false
    }

    fn is_checkpoint_full(&self) -> bool {
        false
    }

    fn is_snapshot_hollow(&self) -> bool {
        false
    }

    fn complete_snapshot(&mut self, state: State) -> State {
        state
    }

    fn fetch_values(&mut self, _: Fetcher, _: Vec<Arc<Record>>) {
        unreachable!("the test cluster sets no budget, so it evicts nothing")
    }

    // Only real files and sockets need the rest.
    fn keep_values(&mut self, _: Vec<Departed>) {}
    fn set_spare_memory(&mut self, _: u64) {}
    fn take_back_start(&mut self) {}
    fn connected(&mut self, _: MemberId, _: Outgoing) {}
    fn reject_removed(&mut self, _: MemberId) {}
    fn flush_messages(&mut self) {}
    fn stop(self) {}
}
