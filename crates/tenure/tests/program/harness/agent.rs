//! A process of `tenure agent`, and requests to it.

use std::{fs, path::PathBuf, process::Command};

use serde_json::Value;
use tempfile::TempDir;

use super::{
    endpoints::Endpoints,
    http::{Pending, Reply, Request},
    ports::free_address,
    process::Process,
    wait::wait_for,
};

pub struct Agent {
    pub address: String,
    pub dns: String,
    pub process: Process,
    command: Command,
    dir: TempDir,
}

impl Agent {
    /// Its node is `a`, unless the flags name another. It waits until the agent is healthy.
    pub fn start(cluster: &(impl Endpoints + ?Sized), flags: &[&str]) -> Agent {
        let agent = Agent::launch(cluster, flags);
        agent.wait_until_healthy();
        agent
    }

    /// Waits only until it listens.
    pub fn launch(cluster: &(impl Endpoints + ?Sized), flags: &[&str]) -> Agent {
        let (address, dir) = (free_address(), tempfile::tempdir().expect("a directory"));
        let mut command =
            cluster.command(&["agent", "--listen", &address, "--dns=0", "--command-timeout=20s"]);
        command.args(flags).env("TENURE_AGENT_NODE", "a").current_dir(&dir);
        let (process, dns) = listening(&mut command);
        Agent { address, dns, process, command, dir }
    }

    /// Kills it if it runs, and starts it with the same state directory.
    pub fn restart(&mut self) {
        self.process.kill();
        (self.process, self.dns) = listening(&mut self.command);
    }

    pub fn wait_until_healthy(&self) {
        wait_for("the agent is healthy", || self.get("/health").status == 200);
    }

    pub fn state_file(&self, name: &str) -> PathBuf {
        self.dir.path().join("agent.tenure").join(name)
    }

    pub fn token(&self, role: &str) -> String {
        let token = fs::read_to_string(self.state_file(&format!("tokens/{role}")));
        token.unwrap_or_default().trim().to_owned()
    }

    /// A request without a token.
    pub fn anonymous(&self, method: &str, path: &str) -> Request {
        Request::new(&self.address, method, path)
    }

    /// A request with the admin token.
    pub fn request(&self, method: &str, path: &str) -> Request {
        self.anonymous(method, path).header("Tenure-Token", &self.token("admin"))
    }

    pub fn get(&self, path: &str) -> Reply {
        self.request("GET", path).send()
    }

    pub fn put(&self, path: &str, body: Value) -> Reply {
        self.request("PUT", path).json(&body).send()
    }

    pub fn delete(&self, path: &str) -> Reply {
        self.request("DELETE", path).send()
    }

    /// Sends a blocking query for newer data than the path has now, and waits until the agent has blocked it.
    pub fn block(&self, path: &str) -> Pending {
        let (index, count) = (self.get(path).index(), self.metric("waiting_requests"));
        let separator = if path.contains('?') { '&' } else { '?' };
        let pending = self.request("GET", &format!("{path}{separator}index={index}")).start();
        wait_for("the query is blocked", || self.metric("waiting_requests") > count);
        pending
    }

    pub fn events(&self, path: &str) -> Pending {
        self.request("GET", path).header("Accept", "text/event-stream").start()
    }

    pub fn metric(&self, name: &str) -> f64 {
        let page = self.get("/metrics?problems=false").ok().text();
        let sample = page.lines().find_map(|line| line.strip_prefix(&format!("tenure_agent_{name} ")));
        sample.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no metric {name} in {page}"))
    }
}

/// Starts an agent, and returns it with its address for DNS.
fn listening(command: &mut Command) -> (Process, String) {
    let process = Process::start(command);
    let line = process.stderr.wait_for("the agent is listening");
    let dns = line.split_once("dns=").expect("an address").1.trim_matches('"').to_owned();
    (process, dns)
}
