//! The cluster and the hosts of a run, and what all recipes share.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join, join_all};
use rand::seq::{IndexedRandom, SliceRandom};
use tenure_client::{Client, KeyRange, LeaseId, Login, Options};
use tokio::time::{Instant, sleep};

use crate::agent::TestAgent;
use crate::agent::http::{Reply, Request};
use crate::cluster::TestCluster;
use crate::network::grpc_proxy::MultiplexRoute;
use crate::wait::{Checked, eventually_within};

/// While a quorum works, each recipe makes progress within its TTL and this time. It covers an election, a request that times out on a
/// failed member, and the turns of other holders.
const PROGRESS_TIME_MAX: Duration = Duration::from_secs(15);
const HOSTS: [Host; 3] = ["a", "b", "c"];

pub(super) type Host = &'static str;

pub(super) trait Recipe {
    /// Whether it makes progress in time behind a proxy that keeps sending calls to failed members.
    const TOLERATES_PROXY: bool = false;

    /// What its user may read and write.
    fn keys() -> Vec<KeyRange>;

    /// Starts a program on each host. The programs panic if they see a violation.
    async fn start(world: &World) -> Self;

    /// A quorum works, and the faults do not change during this call. The other hosts are down, paused or cut off.
    async fn check_progress(&self, world: &World, healthy: &[Host]);
}

#[derive(Debug)]
pub(super) struct Shape {
    member_count: usize,
    host_count: usize,
    ttl: Duration,
    has_login: bool,
    is_busy: bool,
}

impl Shape {
    /// The smallest setup in which hosts compete.
    pub(super) const SMALL: Shape = Shape {
        member_count: 1,
        host_count: 2,
        ttl: Duration::from_secs(4),
        has_login: false,
        is_busy: false,
    };

    pub(super) fn random() -> Shape {
        Shape {
            member_count: pick(&[1, 3, 3, 3, 3, 5]),
            host_count: pick(&[1, 2, 3, 3]),
            ttl: Duration::from_secs(pick(&[4, 10])),
            has_login: rand::random_bool(0.3),
            is_busy: rand::random(),
        }
    }
}

pub(super) struct World {
    pub(super) cluster: TestCluster,
    /// The hosts of clients and agents.
    pub(super) hosts: &'static [Host],
    /// The TTL of sessions, instances and nodes.
    pub(super) ttl: Duration,
    /// Semaphores get this many more permits than the checks allow. Only a sabotage sets it.
    pub(super) extra_permits: usize,
    /// Clients make further calls, so that they multiplex. Those could also reveal a failure that a recipe must find, so some runs have none.
    pub(super) is_busy: bool,
    login: Option<Login>,
    /// What clients connect to.
    servers: &'static [Host],
}

impl World {
    pub(super) async fn start(shape: Shape, keys: Vec<KeyRange>) -> World {
        let cluster = TestCluster::start(shape.member_count).await;
        let login = if shape.has_login { Some(cluster.add_user("app", keys).await) } else { None };
        tracing::info!(?shape, "the cluster runs");
        World {
            servers: cluster.members(),
            cluster,
            hosts: &HOSTS[..shape.host_count],
            ttl: shape.ttl,
            extra_permits: 0,
            is_busy: shape.is_busy,
            login,
        }
    }

    /// Later clients know only a proxy, which removes these headers.
    pub(super) fn use_proxy(&mut self, dropped_headers: &'static [&'static str], route: MultiplexRoute) {
        tracing::info!(?route, "the clients use a proxy");
        self.servers = &["proxy"];
        self.cluster.proxy_with(self.servers[0], dropped_headers, route);
    }

    /// Runs a program on a host. Each start has a new client.
    pub(super) fn run<F: Future<Output = ()> + 'static>(
        &self,
        host: Host,
        program: impl Fn(Client) -> F + 'static,
    ) {
        let new_client = self.client_factory(host);
        let is_busy = self.is_busy;
        self.cluster.run(host, move || {
            let client = new_client();
            if is_busy {
                join(program(client.clone()), keep_busy(client)).map(drop).left_future()
            } else {
                program(client).right_future()
            }
        });
    }

    pub(super) async fn agent(&self, host: Host) -> TestAgent {
        let agent =
            self.cluster.launch_agent(host, self.client_factory(host), |settings| settings.ttl = self.ttl);
        agent.wait_until_healthy().await;
        agent
    }

    /// Each client tries the members in another order.
    fn client_factory(&self, host: Host) -> impl Fn() -> Client + use<> {
        let endpoints = self.cluster.endpoints(host, self.servers);
        let login = self.login.clone();
        move || {
            let mut endpoints = endpoints.clone();
            endpoints.shuffle(&mut rand::rng());
            let client = Client::new(endpoints, Options::default()).expect("the endpoints are valid");
            match login.clone() {
                Some(login) => client.with_login(login).expect("the login is valid"),
                None => client,
            }
        }
    }

    pub(super) fn progress_time_max(&self) -> Duration {
        self.ttl + PROGRESS_TIME_MAX
    }

    /// Fails unless the condition holds within the time for progress.
    pub(super) async fn expect<C: Checked>(&self, what: &str, check: impl AsyncFnMut() -> C) {
        self.expect_within(self.progress_time_max(), what, check).await;
    }

    pub(super) async fn expect_within<C: Checked>(
        &self,
        time: Duration,
        what: &str,
        check: impl AsyncFnMut() -> C,
    ) {
        let started = Instant::now();
        tracing::info!("waiting until {what}");
        eventually_within(time, what, check).await;
        tracing::info!(took = ?started.elapsed(), "{what}");
    }
}

/// Bursts open a stream of calls, and single calls keep it open.
async fn keep_busy(client: Client) {
    loop {
        join_all((0..pick(&[1, 1, 8])).map(|_| client.time_to_live(LeaseId(1), false))).await;
        sleep_ms(500..2100).await;
    }
}

/// Something that each healthy host must achieve again and again, such as getting a lock.
#[derive(Default)]
pub(super) struct Goal(RefCell<BTreeSet<Host>>);

impl Goal {
    pub(super) fn reach(&self, host: Host) {
        self.0.borrow_mut().remove(host);
    }

    /// Fails unless each of the hosts reaches it once more.
    pub(super) async fn expect(&self, world: &World, hosts: &[Host], what: &str) {
        self.0.replace(hosts.iter().copied().collect());
        let is_reached = async || {
            let missing = self.0.borrow();
            missing.is_empty().then_some(()).ok_or_else(|| format!("missing: {missing:?}"))
        };
        world.expect(what, is_reached).await;
    }
}

pub(super) fn pick<T: Copy>(choices: &[T]) -> T {
    *choices.choose(&mut rand::rng()).expect("there is a choice")
}

pub(super) fn random_ms(range: Range<u64>) -> Duration {
    Duration::from_millis(rand::random_range(range))
}

pub(super) async fn sleep_ms(range: Range<u64>) {
    sleep(random_ms(range)).await;
}

/// Repeats a call until it succeeds, as a program does at its start.
pub(super) async fn retry<T, E: std::fmt::Display>(mut call: impl AsyncFnMut() -> Result<T, E>) -> T {
    loop {
        match call().await {
            Ok(value) => return value,
            Err(error) => tracing::debug!(%error, "retrying"),
        }
        sleep_ms(200..800).await;
    }
}

/// Sends a request to an agent. It fails unless the status is 200 or 404.
pub(super) async fn call(request: Request) -> Result<Reply, String> {
    let reply = request.try_send().await.map_err(|error| error.to_string())?;
    if matches!(reply.status, 200 | 404) { Ok(reply) } else { Err(reply.text()) }
}
