//! Runs the real agent on a host of a test cluster. Tests reach it through a Unix socket, as local applications would. So a partition cuts
//! the agent off from the members, but not from the test.

pub(crate) mod http;

use std::path::PathBuf;
use std::rc::Rc;

use serde_json::Value;
use tenure_client::{Client, Login, Options};
use tenure_daemon::{Agent, Listen, Settings};
use tokio::sync::Notify;

use self::http::{Events, Pending, Reply, Request};
use crate::cluster::TestCluster;
use crate::metrics;
use crate::wait::eventually;

/// Sends requests to the agent of a host, also after a restart.
#[derive(Clone)]
pub struct TestAgent {
    socket: String,
    state_dir: PathBuf,
    must_stop: Rc<Notify>,
    has_stopped: Rc<Notify>,
}

impl TestCluster {
    /// Starts an agent whose node has the name of the host, and waits until it is healthy.
    pub async fn agent(&self, host: &str) -> TestAgent {
        self.agent_with(host, |_| {}).await
    }

    /// Like [`TestCluster::agent`], with other settings.
    pub async fn agent_with(&self, host: &str, configure: impl FnOnce(&mut Settings)) -> TestAgent {
        let endpoints = self.endpoints(host, self.members());
        let client = move || Client::new(&endpoints, Options::default()).expect("the endpoints are valid");
        let agent = self.launch_agent(host, client, configure);
        agent.wait_until_healthy().await;
        agent
    }

    /// Like [`TestCluster::agent_with`], for an agent that logs in. Unlike `tenure agent`, it still requires no tokens.
    pub async fn agent_as(
        &self,
        host: &str,
        login: Login,
        configure: impl FnOnce(&mut Settings),
    ) -> TestAgent {
        let endpoints = self.endpoints(host, self.members());
        let client = move || {
            let client = Client::new(&endpoints, Options::default()).expect("the endpoints are valid");
            client.with_login(login.clone()).expect("the login is valid")
        };
        let agent = self.launch_agent(host, client, configure);
        agent.wait_until_healthy().await;
        agent
    }

    /// Starts an agent without waiting for it. Each of its processes calls `new_client`, which must not return a clone.
    pub fn launch_agent(
        &self,
        host: &str,
        new_client: impl Fn() -> Client + 'static,
        configure: impl FnOnce(&mut Settings),
    ) -> TestAgent {
        let agent = TestAgent {
            socket: format!("{host}.socket"),
            state_dir: format!("{host}.agent").into(),
            must_stop: Rc::default(),
            has_stopped: Rc::default(),
        };
        let mut settings = Settings::new(&agent.state_dir);
        settings.listen = vec![Listen::Unix(agent.socket.clone().into())];
        settings.dns = None;
        settings.node = Some(host.to_owned());
        settings.address = Some("127.0.0.1".to_owned());
        configure(&mut settings);
        let own = agent.clone();
        self.run(host, move || own.clone().run(new_client(), settings.clone()));
        agent
    }
}

impl TestAgent {
    async fn run(self, client: Client, settings: Settings) {
        let agent = Agent::start(client, settings).await.expect("the agent starts");
        let was_asked = tokio::select! {
            () = self.must_stop.notified() => true,
            _ = agent.ended() => false,
        };
        agent.stop().await;
        if was_asked {
            self.has_stopped.notify_one();
        }
    }

    /// Stops the agent as SIGTERM does. Then kill or restart its host.
    pub async fn stop(&self) {
        self.must_stop.notify_one();
        self.has_stopped.notified().await;
    }

    pub async fn wait_until_listening(&self) {
        eventually("the agent listens", async || self.request("GET", "/health").try_send().await).await;
    }

    pub async fn wait_until_healthy(&self) {
        self.wait_until_listening().await;
        eventually("the agent is healthy", async || self.get("/health").await.status == 200).await;
    }

    /// A path in its default state directory.
    pub fn state_file(&self, name: &str) -> PathBuf {
        self.state_dir.join(name)
    }

    pub fn request(&self, method: &str, path: &str) -> Request {
        Request::new(&self.socket, method, path)
    }

    pub async fn get(&self, path: &str) -> Reply {
        self.request("GET", path).send().await
    }

    pub async fn put(&self, path: &str, body: Value) -> Reply {
        self.request("PUT", path).json(&body).send().await
    }

    pub async fn delete(&self, path: &str) -> Reply {
        self.request("DELETE", path).send().await
    }

    /// Sends a blocking query for newer data than the path has now, and waits until the agent has blocked it.
    pub async fn block(&self, path: &str) -> Pending {
        let index = self.get(path).await.index();
        let count = self.metric("waiting_requests").await;
        let separator = if path.contains('?') { '&' } else { '?' };
        let pending = self.request("GET", &format!("{path}{separator}index={index}")).start();
        eventually("the query is blocked", async || self.metric("waiting_requests").await > count).await;
        pending
    }

    pub async fn events(&self, path: &str) -> Events {
        self.request("GET", path).events().await
    }

    /// The name omits `tenure_agent_`.
    pub async fn metric(&self, name: &str) -> f64 {
        metrics::sum(&self.get("/metrics?problems=false").await.ok().text(), &format!("tenure_agent_{name} "))
    }
}
