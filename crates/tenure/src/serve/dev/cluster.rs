//! `tenure dev --members`: runs each member as a process, reports when one exits or returns, and stops them all at the end.

use std::{convert::Infallible, time::Duration};

use anyhow::{Result, bail, ensure};
use rustix::process::Signal;
use tenure_client::{Client, Options};
use tenure_server::{Config, config::ListenUrl};
use tokio::time::{sleep, timeout};

use super::{
    Clients, Dev,
    directory::Directory,
    member::{self, Member},
    ports,
};
use crate::{
    notify, print,
    serve::{self, Signals},
};

/// A restarted member is not a child of `dev`, so its start and its end must be polled.
const POLL_PAUSE: Duration = Duration::from_millis(250);
/// The same while the user waits for the start or the end.
const SHORT_PAUSE: Duration = Duration::from_millis(25);

/// After this time, `dev` continues without a leader.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(30);
/// After this time, members that ignore SIGTERM are killed.
const STOP_WAIT_MAX: Duration = Duration::from_secs(10);

/// Runs the cluster until `dev` gets a signal.
pub fn run(dev: &Dev, config: &Config) -> Result<()> {
    let mut dir = Directory::open(&config.data_dir, dev.member_count)?;
    let names: Vec<_> = (0..dev.member_count).map(member::name).collect();
    for name in &names {
        if let Some(process) = member::server_in(&dir.path.join(name)) {
            bail!("the member {name} is still running; stop it with `kill {}`", process.id);
        }
    }
    let (ports, _reservation) =
        ports::choose(dev.port.unwrap_or(super::DEFAULT_PORT), dev.member_count, &dir.peer_ports)?;
    dir.keep_peer_ports(ports.iter().map(|ports| ports.peer))?;
    let members = names.into_iter().zip(ports).map(|(name, ports)| Member::new(&dir.path, name, ports));
    let mut cluster = Cluster(members.collect());

    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut signals = Signals::new()?;
        let mut clients = Clients::default();
        let outcome = tokio::select! {
            Err(error) = cluster.serve(dev, config, &mut clients) => Err(error),
            _ = signals.next() => Ok(()),
        };
        notify::stopping();
        let orderly = async {
            cluster.refresh();
            clients.stop(cluster.has_quorum()).await;
            cluster.stop(Signal::TERM).await;
        };
        tokio::select! {
            () = orderly => {}
            _ = signals.second() => {}
        }
        cluster.stop(Signal::KILL).await;
        outcome
    })
}

struct Cluster(Vec<Member>);

impl Cluster {
    async fn serve(&mut self, dev: &Dev, config: &Config, clients: &mut Clients) -> Result<Infallible> {
        let initial_cluster = self.0.iter().map(Member::initial).collect::<Vec<_>>().join(",");
        for member in &mut self.0 {
            member.start(&dev.shared, &initial_cluster)?;
        }
        match timeout(ELECTION_WAIT_MAX, self.wait_for_a_leader()).await {
            Ok(ready) => ready?,
            Err(_) => tracing::warn!("the cluster has no leader yet; see the logs of the members"),
        }
        let urls: Vec<_> = self.0.iter().map(Member::client_url).collect();
        *clients = dev.start_clients(&urls).await;
        notify::ready();
        // A closed standard output must not stop the cluster.
        let _ = serve::print(&dev.welcome(config, &urls, clients, &self.instructions()));
        loop {
            sleep(POLL_PAUSE).await;
            self.report_changes();
        }
    }

    /// A majority is enough, because the user may have removed or damaged a member in a directory that is kept.
    async fn wait_for_a_leader(&mut self) -> Result<()> {
        loop {
            sleep(SHORT_PAUSE).await;
            self.report_changes();
            ensure!(self.has_quorum(), "the cluster cannot start, because too many members have exited");
            let urls: Vec<_> = self.running().map(Member::client_url).collect();
            if all_have_a_leader(&urls).await? {
                return Ok(());
            }
        }
    }

    fn running(&self) -> impl Iterator<Item = &Member> {
        self.0.iter().filter(|member| member.process.is_some())
    }

    fn has_quorum(&self) -> bool {
        self.running().count() > self.0.len() / 2
    }

    /// A member may have exited, and then have been restarted, since the last poll.
    fn refresh(&mut self) {
        self.0.iter_mut().for_each(|member| while member.poll().is_some() {});
    }

    fn report_changes(&mut self) {
        self.0.iter_mut().filter_map(Member::poll).for_each(|report| print::note(&report));
    }

    fn instructions(&self) -> String {
        let row = |name: &str, url: &str, kill: &str, restart: &str| {
            format!("  {name:<6}  {url:<22}  {kill:<15}  {restart}\n")
        };
        let mut text = format!(
            "\nThe cluster has {} members. Each is a process, with its log in the data directory:\n{}",
            self.0.len(),
            row("MEMBER", "ENDPOINT", "TO KILL IT", "TO RESTART IT")
        );
        for member in &self.0 {
            let kill = member
                .process
                .as_ref()
                .map_or_else(|| "-".to_owned(), |found| format!("kill -9 {}", found.id));
            text += &row(&member.name, &member.client_url().to_string(), &kill, &member.restart_command());
        }
        text
    }

    /// Sends the signal to all members, and waits for a limited time until they have exited.
    async fn stop(&mut self, signal: Signal) {
        self.refresh();
        for member in &mut self.0 {
            member.signal(signal);
            // A paused member cannot handle SIGTERM.
            member.signal(Signal::CONT);
        }
        let exited = async {
            while self.running().next().is_some() {
                sleep(SHORT_PAUSE).await;
                self.0.iter_mut().for_each(|member| drop(member.poll()));
            }
        };
        let _ = timeout(STOP_WAIT_MAX, exited).await;
    }
}

/// A refusal counts as a yes: with authentication, the status needs a login.
async fn all_have_a_leader(urls: &[ListenUrl]) -> Result<bool> {
    let options = Options { request_timeout: Duration::from_millis(500), ..Options::default() };
    let statuses = Client::new(urls.iter().map(ToString::to_string), options)?.status_of_each().await;
    Ok(statuses
        .into_iter()
        .all(|(_, status)| status.map_or_else(|error| !error.is_transient(), |status| status.leader != 0)))
}
