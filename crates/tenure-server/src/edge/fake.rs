//! For tests: a thread that takes the place of the main loop and answers as the test says, with the real services on a real socket.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tenure_mailbox::mailbox;
use tenure_replica::Input;
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::{Answer, AuthAnswer, Failure, Header};
use tenure_replica::input::{AuthRead, Read};
use tenure_state::ids::{MemberId, Nanos, Revision};
use tenure_state::members::Member;
use tenure_storage::{Fresh, Storage, StorageOptions, Timings};
use tokio::sync::{Semaphore, watch};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};

use super::{Context, Limits, services};
use crate::auth::{Auth, Passwords, Tokens};
use crate::calls::response_memory::ResponseMemory;
use crate::config::identity::Identity;
use crate::driver::auth_settings::SharedAuthSettings;
use crate::driver::handle::Handle;
use crate::driver::leaderless::Leaderless;
use crate::driver::members::{self, MembersSender};
use crate::driver::to_loop::{Answered, ToLoop};
use crate::telemetry::log_limiter::LogLimiter;
use crate::telemetry::metrics::{Metrics, StreamFailures};

pub(super) const CLUSTER: u64 = 77;
pub(super) const MEMBER: u64 = 5;

/// Services on top of a fake loop. If `answer` returns `None`, the request waits until the end of the test.
pub(super) struct Fake {
    pub(super) ctx: Context,
    stop: watch::Sender<bool>,
    tell: MembersSender,
    lose_leader: watch::Sender<Leaderless>,
}

pub(super) fn header(revision: i64) -> Header {
    Header { revision: Revision(revision), term: 3 }
}

pub(super) fn response_memory() -> Arc<ResponseMemory> {
    Arc::new(ResponseMemory::new(1 << 30, &Metrics::new(MemberId(MEMBER), CLUSTER, false)))
}

pub(super) fn stream_failures() -> StreamFailures {
    Metrics::new(MemberId(MEMBER), CLUSTER, false).stream_failures
}

pub(super) fn auth() -> Arc<Auth> {
    let passwords = Passwords::start(4).expect("a thread");
    let tokens = Tokens::new(Nanos::from_secs(300));
    Arc::new(Auth::new(SharedAuthSettings::default(), passwords, tokens, None, Path::new("/nonexistent")))
}

/// An empty storage. Its directory is already deleted, so nothing is left behind; open files remain usable.
fn storage() -> Arc<Storage> {
    let root = tempfile::tempdir().expect("a temporary directory");
    let options = StorageOptions { unsafe_no_fsync: true, ..StorageOptions::small() };
    let origin = Origin { cluster: CLUSTER, member: MEMBER };
    let fresh = Fresh { origin, members: Vec::new() };
    let tell = Arc::new(|_| {});
    let timings = Timings::default();
    let opened = Storage::open(root.path(), &options, Some(fresh), tell, timings, &mut |_| {});
    Arc::new(opened.expect("an empty directory opens").1)
}

impl Fake {
    pub(super) fn new(answer: impl FnMut(Input) -> Option<Answered<Answer>> + Send + 'static) -> Fake {
        Fake::limited(Limits::default(), answer)
    }

    pub(super) fn limited(
        limits: Limits,
        mut answer: impl FnMut(Input) -> Option<Answered<Answer>> + Send + 'static,
    ) -> Fake {
        let (to_loop, inbox) = mailbox();
        std::thread::spawn(move || {
            let mut unanswered = Vec::new();
            for message in inbox {
                match message {
                    // Nobody must log in.
                    ToLoop::Ask {
                        input: Input::Read { read: Read::Auth(AuthRead::Permission(_)), .. },
                        answer: reply,
                        ..
                    } => drop(reply.send(Ok((header(9), Answer::Auth(AuthAnswer::Permitted))).into())),
                    ToLoop::Ask { input, answer: reply, .. } => match answer(input) {
                        Some(answered) => drop(reply.send(answered.into())),
                        None => unanswered.push(reply),
                    },
                    ToLoop::Tell(input) => drop(answer(input)),
                    ToLoop::OpenWatch { .. } | ToLoop::Credit { .. } | ToLoop::Stop => {}
                    ToLoop::FromPeer { .. } | ToLoop::PeerConnected { .. } | ToLoop::Halt { .. } => {
                        unreachable!("there is no other member")
                    }
                }
            }
        });
        let (stop, stopping) = watch::channel(false);
        let (tell, members) = members::channel(MemberId(MEMBER));
        let (lose_leader, leaderless) = watch::channel(Leaderless::default());
        let identity = Identity {
            cluster: CLUSTER,
            member: MemberId(MEMBER),
            name: "default".to_owned(),
            peer_urls: vec!["http://localhost:2380".to_owned()],
            client_urls: vec!["http://localhost:2379".to_owned()],
        };
        let ctx = Context {
            handle: Handle::new(to_loop),
            identity: Arc::new(identity),
            members,
            is_joinable: true,
            forecast: Arc::default(),
            leaderless,
            lag: watch::channel(tenure_replica::Lag::None).1,
            limits,
            stopping,
            storage: Some(storage()),
            slow_log: Arc::new(LogLimiter::per_second()),
            refusal_log: Arc::new(LogLimiter::per_minute()),
            response_memory: response_memory(),
            stream_failures: stream_failures(),
            renewers: Arc::default(),
            clients: Arc::default(),
            client_samples: Arc::default(),
            hosts_answered: Arc::default(),
            auth: auth(),
            snapshots: Arc::new(Semaphore::new(4)),
            confirmations: Arc::default(),
            long_scans: Arc::default(),
            started_at: tokio::time::Instant::now(),
        };
        Fake { ctx, stop, tell, lose_leader }
    }

    /// Fails if any request reaches the loop.
    pub(super) fn unreachable() -> Fake {
        Fake::new(|input| panic!("nothing should reach the loop, but {input:?} did"))
    }

    /// Like a server that does not listen on a peer URL.
    pub(super) fn not_joinable(mut self) -> Fake {
        self.ctx.is_joinable = false;
        self
    }

    pub(super) fn failing(failure: Failure) -> Fake {
        Fake::new(move |_| Some(Err(failure)))
    }

    /// Sets all members.
    pub(super) fn members(&self, members: Vec<Member>) {
        self.tell.tell(members);
    }

    /// Sets for how long there has been no leader.
    pub(super) fn lose_leader(&self, leaderless: Leaderless) {
        self.lose_leader.send_replace(leaderless);
    }

    pub(super) fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Serves all services on a local socket, and connects to it.
    pub(super) async fn serve(&self) -> Channel {
        let local = SocketAddr::from(([127, 0, 0, 1], 0));
        let incoming = TcpIncoming::bind(local).expect("a free port");
        let address = incoming.local_addr().expect("a bound socket has an address");
        tokio::spawn(
            Server::builder().add_routes(services(self.ctx.clone()).into()).serve_with_incoming(incoming),
        );
        Channel::from_shared(format!("http://{address}"))
            .expect("an address is a URL")
            .connect()
            .await
            .expect("the server listens")
    }
}

/// The deadline of every wait. Only a test that fails waits so long.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, future).await.expect("the wait ends before its deadline")
}
