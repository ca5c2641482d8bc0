//! Connects to a *target*, which is a server or cluster under test. Also finds its processes, and names and deletes the keys of a run.

use std::{
    cell::RefCell,
    iter,
    net::{SocketAddr, ToSocketAddrs},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use tenure_client::{Client, ClientChannel, ClientError, Delete, KeyRange, Login};
use tenure_proto::etcdserverpb::{kv_client::KvClient, lease_client::LeaseClient, watch_client::WatchClient};
use tenure_proto::leases::leases_client::LeasesClient;
use tenure_proto::v3lockpb::lock_client::LockClient;
use tenure_text::escape;
use tonic::Status;

use crate::{args::Shared, library::Library, os, process::Usage};

/// A range of 1,000 large values does not fit into tonic's default of 4 MiB.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// Long enough for a server that is busy with 100,000 leases, and short enough to notice a server that hangs.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a write may take to reach the server after its request was cancelled.
const LATE_WRITES: Duration = Duration::from_millis(300);

/// Creates a client from endpoints and a request timeout.
pub type NewClient<'a> = &'a dyn Fn(&[String], Duration) -> Result<Client>;

/// The settings that a benchmark takes from the global options of the program.
pub struct Options<'a> {
    /// The endpoints of the first server. `--against` names those of the second.
    pub endpoints: Vec<String>,
    /// Creates a client with the user's TLS settings, and without a login.
    pub new_client: NewClient<'a>,
    /// Returns the user's login, if there is one. It may ask for a password.
    pub login: &'a dyn Fn() -> Result<Option<Login>>,
    /// Prints a warning for the user.
    pub warn: fn(&str),
}

pub struct Target {
    pub name: String,
    pub endpoint: String,
    pub version: String,
    /// Empty if they are unknown. Then CPU time and memory are not measured.
    pub pids: Vec<u32>,
    channels: Vec<ClientChannel>,
    /// With `--library`, as many as `channels`. Otherwise none.
    libraries: Vec<Library>,
    /// One for each endpoint. They open additional connections.
    members: Vec<Client>,
    login: Option<Login>,
    /// The prefix of all keys of this run.
    prefix: String,
    /// The prefixes of the keys that this run writes elsewhere.
    further_prefixes: RefCell<Vec<String>>,
    /// The lowest lease ID of this run.
    pub first_lease: i64,
    /// Prints a warning for the user.
    pub warn: fn(&str),
}

impl Target {
    /// Connects to the first server and, if there is one, to the second.
    pub async fn connect_all(options: &Options<'_>, shared: &Shared, run: u32) -> Result<Vec<Target>> {
        let mut targets = vec![Target::connect(&options.endpoints, &shared.pid, shared, options, run).await?];
        if !shared.against.is_empty() {
            targets.push(Target::connect(&shared.against, &shared.against_pid, shared, options, run).await?);
        }
        if let [first, second] = &mut targets[..]
            && first.name == second.name
        {
            first.name = format!("{} (1)", first.name);
            second.name = format!("{} (2)", second.name);
        }
        Ok(targets)
    }

    async fn connect(
        endpoints: &[String],
        pids: &[u32],
        shared: &Shared,
        options: &Options<'_>,
        run: u32,
    ) -> Result<Target> {
        let endpoints: Vec<_> = endpoints.iter().map(|endpoint| with_host(endpoint)).collect();
        let mut client = (options.new_client)(&endpoints, REQUEST_TIMEOUT)?;
        let login = (options.login)()?;
        if let Some(login) = &login {
            client = client.with_login(login.clone())?;
        }
        // The client explains why a server cannot be reached. Channels do not.
        let version = client.status().await?.version;
        let members = client.each();
        let mut channels = Vec::new();
        for index in 0..usize::from(shared.connections).max(members.len()) {
            channels.push(members[index % members.len()].open_channel_with_login().await?);
        }
        let mut found: Vec<u32> = pids.to_vec();
        if found.is_empty() {
            let addresses = client.endpoints().filter_map(address);
            found = addresses.flat_map(os::listening).collect();
            found.sort_unstable();
            found.dedup();
        }
        Usage::of(&found)?;
        if found.is_empty() {
            (options.warn)(&format!(
                "CPU time and memory are not measured, because the process of {} was not found; set it with --pid",
                endpoints.join(",")
            ));
        }
        let name = found.first().and_then(|&pid| os::process_name(pid)).map(|name| escape::shown(&name));
        Ok(Target {
            name: name.unwrap_or_else(|| endpoints.join(",")),
            endpoint: client.endpoints().collect::<Vec<_>>().join(","),
            version,
            pids: found,
            channels,
            libraries: Vec::new(),
            members,
            login,
            warn: options.warn,
            prefix: format!("tenure-bench/{run:08x}/"),
            further_prefixes: RefCell::default(),
            first_lease: (i64::from(run & 0x3fff_ffff) << 32) + 1,
        })
    }

    pub fn use_library(&mut self) {
        self.libraries =
            (0..self.channels.len()).map(|number| Library::new(self.new_client(number))).collect();
    }

    /// `None` if this server gets plain calls. Callers are distributed over the connections by number.
    pub fn pick_library(&self, number: usize) -> Option<&Library> {
        self.libraries.get(number % self.channels.len())
    }

    pub fn usage(&self) -> Result<Usage> {
        Usage::of(&self.pids)
    }

    pub fn has_processes(&self) -> bool {
        !self.pids.is_empty()
    }

    /// Connects and logs in as a new client would.
    pub async fn log_in(&self) -> Result<(), Status> {
        let refuse = |error: ClientError| Status::unauthenticated(error.to_string());
        let login =
            self.login.clone().ok_or_else(|| Status::invalid_argument("say who logs in, with --user"))?;
        let client = self.client().with_login(login).map_err(refuse)?;
        client.open_channel_with_login().await.map(drop).map_err(refuse)
    }

    fn channel(&self, number: usize) -> ClientChannel {
        self.channels[number % self.channels.len()].clone()
    }

    /// Clients and streams are distributed over the connections by number.
    pub fn kv(&self, number: usize) -> KvClient<ClientChannel> {
        KvClient::new(self.channel(number)).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub fn lease(&self, number: usize) -> LeaseClient<ClientChannel> {
        LeaseClient::new(self.channel(number))
    }

    /// With a new connection. The connections are distributed over the endpoints by number.
    pub async fn connect_lease(&self, number: usize) -> Result<LeaseClient<ClientChannel>> {
        Ok(LeaseClient::new(self.members[number % self.members.len()].open_channel_with_login().await?))
    }

    /// A client that has a connection of its own.
    pub fn new_client(&self, number: usize) -> Client {
        self.members[number % self.members.len()].with_request_timeout(REQUEST_TIMEOUT)
    }

    /// The same, but it fails over to the other endpoints.
    pub fn cluster_client(&self, number: usize) -> Result<Client> {
        let mut endpoints: Vec<&str> = self.members.iter().flat_map(Client::endpoints).collect();
        endpoints.rotate_left(number % self.members.len());
        Ok(self.members[0].with_endpoints(endpoints)?)
    }

    /// Where a client with this number sends HTTP requests.
    pub fn gateway(&self, number: usize) -> Result<SocketAddr> {
        let endpoint = self.members[number % self.members.len()].endpoints().next().unwrap_or_default();
        ensure!(
            endpoint.starts_with("http://") && self.login.is_none(),
            "--http needs endpoints with http://, and no login"
        );
        address(endpoint).with_context(|| format!("cannot resolve {endpoint}"))
    }

    pub fn locks(&self, number: usize) -> LockClient<ClientChannel> {
        LockClient::new(self.channel(number))
    }

    /// For `tenure.v1`, which only Tenure has.
    pub fn leases(&self) -> LeasesClient<ClientChannel> {
        LeasesClient::new(self.channel(0))
    }

    pub fn watch(&self, number: usize) -> WatchClient<ClientChannel> {
        WatchClient::new(self.channel(number)).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The key with this number in a family, which is a group of this run's keys with a common prefix. Its keys sort by number.
    pub fn key(&self, family: &str, number: u64) -> Bytes {
        Bytes::from(format!("{}{family}/{number:08}", self.prefix))
    }

    /// The range of a family: its start, and its exclusive end.
    pub fn family(&self, family: &str) -> (Bytes, Bytes) {
        (Bytes::from(format!("{}{family}/", self.prefix)), Bytes::from(format!("{}{family}0", self.prefix)))
    }

    /// The start of the names of this run's services and nodes. Their keys are deleted with the others.
    pub fn name_prefix(&self) -> String {
        let name = self.prefix.replace('/', "-");
        let folders = ["/services/", "/consul/nodes/", "/consul/node-records/"];
        self.further_prefixes.replace(folders.map(|folder| format!("{folder}{name}")).into());
        name
    }

    /// One client for each endpoint.
    pub fn members(&self) -> &[Client] {
        &self.members
    }

    /// The number from which `key` of a family was created.
    pub fn number(&self, family: &str, key: &[u8]) -> Option<u64> {
        let digits = key.get(self.prefix.len() + family.len() + 1..)?;
        std::str::from_utf8(digits).ok()?.parse().ok()
    }

    /// For a connection of its own, which runs on the thread that opens it.
    pub fn client(&self) -> Client {
        self.members[0].clone()
    }

    /// Deletes all keys of this run. If the run was cancelled, some writes may still arrive on other connections. Then
    /// this repeats the delete until it finds no keys.
    pub async fn clean_up(&self, was_cut_off: bool) -> Result<()> {
        for library in &self.libraries {
            library.close().await?;
        }
        // A member may have stopped during the run.
        let client = self.cluster_client(0)?;
        for prefix in iter::once(self.prefix.clone()).chain(self.further_prefixes.take()) {
            loop {
                let removed = client.delete(Delete::new(KeyRange::prefix(prefix.clone()))).await;
                let removed =
                    removed.with_context(|| format!("cannot delete the keys below {prefix}"))?.deleted;
                if !was_cut_off || removed == 0 {
                    break;
                }
                tokio::time::sleep(LATE_WRITES).await;
            }
        }
        Ok(())
    }
}

/// As etcd's benchmark, it accepts endpoints without a host.
fn with_host(endpoint: &str) -> String {
    if endpoint.starts_with(':') { format!("127.0.0.1{endpoint}") } else { endpoint.to_owned() }
}

/// The socket address of an endpoint, if it can be resolved.
fn address(endpoint: &str) -> Option<SocketAddr> {
    let (_, host) = endpoint.split_once("://")?;
    host.to_socket_addrs().ok()?.next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_may_lack_the_host() {
        assert_eq!(with_host(":22379"), "127.0.0.1:22379");
        assert_eq!(with_host("127.0.0.1:1"), "127.0.0.1:1");
    }

    #[test]
    fn processes_are_found_by_the_address_of_the_endpoint() {
        assert_eq!(address("https://127.0.0.1:5"), "127.0.0.1:5".parse().ok());
        assert_eq!(address("http://[::1]:5"), "[::1]:5".parse().ok());
        assert_eq!(address("unix:/tmp/x"), None);
    }
}
