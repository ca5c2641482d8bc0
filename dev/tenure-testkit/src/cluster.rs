//! Starts members, clients and other programs. Each runs on a *host*, whose name a test passes to the faults.

pub(crate) mod admin;
mod faults;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use tenure_client::{Client, Options};
use tenure_server::Config;
use tenure_server::config::Asked;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::logs;
use crate::member::Member;
use crate::network::Network;
use crate::network::grpc_proxy::{GrpcProxy, MultiplexRoute};
use crate::network::links::Ports;
use crate::scheduler::Process;
use crate::wait::eventually;

/// The request timeout of [`TestCluster::patient_client`].
pub const LONG_TIMEOUT: Duration = Duration::from_secs(60);
const MEMBERS: [&str; 7] = ["m1", "m2", "m3", "m4", "m5", "m6", "m7"];

/// A cluster with the members `m1`, `m2` and so on. It works only within [`simulate`](crate::simulate).
pub struct TestCluster {
    /// Dropped first, because their tasks use the network.
    hosts: RefCell<BTreeMap<String, Host>>,
    members: BTreeMap<&'static str, Rc<Member>>,
    network: Rc<Network>,
}

#[derive(Default)]
struct Host {
    process: Option<Rc<Process>>,
    /// What a restart runs.
    programs: Vec<Rc<dyn Fn() -> LocalBoxFuture<'static, ()>>>,
}

impl TestCluster {
    /// Returns when all members serve.
    pub async fn start(size: usize) -> TestCluster {
        TestCluster::start_with(size, &[]).await
    }

    /// Like [`TestCluster::start`], with flags of `tenure serve`.
    pub async fn start_with(size: usize, flags: &[&str]) -> TestCluster {
        assert!((1..=MEMBERS.len()).contains(&size), "a test cluster has 1 to {} members", MEMBERS.len());
        assert!(crate::os::is_simulated(), "a test cluster works only within `simulate`");
        let names = &MEMBERS[..size];
        let network = Rc::new(Network::start());
        let member = |name| Rc::new(Member::new(config(name, names, flags, &network), Rc::clone(&network)));
        let members = names.iter().map(|name| (*name, member(name))).collect();
        let cluster = TestCluster { hosts: RefCell::default(), members, network };
        for (name, member) in cluster.members.clone() {
            cluster.run(name, move || Rc::clone(&member).run());
        }
        cluster.wait_until_serving().await;
        cluster
    }

    /// Waits until all members serve, for example after a restart.
    pub async fn wait_until_serving(&self) {
        for client in self.admin().each() {
            eventually("the cluster has formed", async || client.member_list(true).await).await;
        }
    }

    pub fn members(&self) -> &'static [&'static str] {
        &MEMBERS[..self.members.len()]
    }

    /// A client on this host that knows all members, with the default options. The test can use it directly. To pause or kill the client,
    /// use it only in [`TestCluster::spawn`] or [`TestCluster::run`].
    pub fn client(&self, host: &str) -> Client {
        self.client_with(host, self.members(), Options::default())
    }

    /// Like [`TestCluster::client`], but its requests outlast most faults.
    pub fn patient_client(&self, host: &str) -> Client {
        self.client_with(
            host,
            self.members(),
            Options { request_timeout: LONG_TIMEOUT, ..Options::default() },
        )
    }

    /// A client that knows these members or proxies, and tries them in this order.
    pub fn client_with(&self, host: &str, members: &[&str], options: Options) -> Client {
        Client::new(self.endpoints(host, members), options).expect("a client has at least one member")
    }

    /// The URLs at which a host reaches these members or proxies.
    pub fn endpoints(&self, host: &str, members: &[&str]) -> Vec<String> {
        self.hosts.borrow_mut().entry(host.to_owned()).or_default();
        members.iter().map(|member| self.with_host(member, |_| self.network.endpoint(host, member))).collect()
    }

    /// Starts a gRPC proxy that sends each call to the next member, even to a failed one. It removes these headers from requests.
    pub fn proxy(&self, host: &str, dropped_headers: &'static [&'static str]) {
        self.proxy_with(host, dropped_headers, MultiplexRoute::Passes);
    }

    /// Like [`TestCluster::proxy`], with a choice of what happens to streams of calls.
    pub fn proxy_with(&self, host: &str, dropped_headers: &'static [&'static str], route: MultiplexRoute) {
        let proxy = GrpcProxy::new(self.endpoints(host, self.members()), dropped_headers, route);
        let (clients, connections) = mpsc::unbounded_channel();
        let ports = Ports { clients, peers: mpsc::unbounded_channel().0 };
        self.network.change(|links| drop(links.ports.insert(host.to_owned(), ports)));
        self.spawn(host, proxy.serve(connections));
    }

    /// Runs a task in the process of a host. So do all tasks that it spawns, such as renewals.
    pub fn spawn<T: 'static>(&self, host: &str, task: impl Future<Output = T> + 'static) -> JoinHandle<T> {
        let mut hosts = self.hosts.borrow_mut();
        let process = &mut hosts.entry(host.to_owned()).or_default().process;
        process.get_or_insert_with(|| Process::start(host)).spawn(task)
    }

    /// Runs a program in the process of a host, now and after each [restart](TestCluster::restart).
    pub fn run<F: Future<Output = ()> + 'static>(&self, host: &str, program: impl Fn() -> F + 'static) {
        self.spawn(host, program());
        self.with_host(host, |host| host.programs.push(Rc::new(move || program().boxed_local())));
    }

    /// What the processes of a host have logged. The test's own process is `test`.
    pub fn log(&self, host: &str) -> String {
        logs::of(host)
    }

    /// The sum of the samples of a member whose name and labels contain the text.
    pub async fn metric(&self, member: &str, text: &str) -> f64 {
        let server = eventually("the member runs", async || self.member(member).server()).await;
        crate::metrics::sum(&server.metrics().await, text)
    }

    /// How many connections of clients the members have accepted so far.
    pub fn connection_count(&self) -> usize {
        self.members.values().map(|member| member.connection_count.get()).sum()
    }

    /// How many streams of a host are open at the members, for a gRPC method that ends with this text.
    pub fn stream_count(&self, host: &str, method: &str) -> usize {
        self.with_host(host, |_| self.network.streams.count(host, method))
    }

    fn member(&self, name: &str) -> &Member {
        self.members
            .get(name)
            .unwrap_or_else(|| panic!("{name} is not one of the members {:?}", self.members()))
    }

    fn with_host<T>(&self, name: &str, work: impl FnOnce(&mut Host) -> T) -> T {
        work(self.hosts.borrow_mut().get_mut(name).unwrap_or_else(|| panic!("there is no host {name}")))
    }
}

fn config(name: &str, members: &[&str], flags: &[&str], network: &Network) -> Config {
    // Nothing connects to these URLs. They only determine the IDs.
    let peer_url = |name| format!("http://{name}.invalid:2380");
    let initial_cluster: Vec<_> = members.iter().map(|name| format!("{name}={}", peer_url(*name))).collect();
    let own = [
        format!("--name={name}"),
        format!("--initial-cluster={}", initial_cluster.join(",")),
        format!("--initial-advertise-peer-urls={}", peer_url(name)),
        format!("--advertise-client-urls={}", network.endpoint("anyone", name)),
        "--listen-peer-urls=http://0.0.0.0:2380".to_owned(),
        "--bcrypt-cost=4".to_owned(),
    ];
    match Config::read(own.into_iter().chain(flags.iter().map(|flag| (*flag).to_owned())), []) {
        Ok(Asked::Serve(config, _)) => *config,
        Ok(_) => panic!("the flags {flags:?} do not start a server"),
        Err(error) => panic!("{error}"),
    }
}
