//! A cluster of real processes on loopback addresses, and the faults that tests can cause.
//!
//! The methods block. Async code may call them, but its other tasks wait meanwhile.

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitStatus,
    time::Duration,
};

use tempfile::TempDir;
use tenure_client::{Client, Options, Put, etcdserverpb as pb};
use tonic::transport::Channel;

use super::{
    budget::{Weight, reserve},
    endpoints::{Endpoints, secure},
    program::{TENURE, done, program, tenure},
    proxy::Proxy,
    secured::{free_url, is_secured, tls_flags},
    server_process::{LIGHT, ServerProcess},
    stall::Stall,
    wait::{WAIT_TIMEOUT, block_aside, eventually},
};

/// Heartbeat interval and election timeout in milliseconds. A leader must not lose its role because a disk takes 70 ms
/// to sync.
pub const QUICK: [&str; 2] = ["--heartbeat-interval=100", "--election-timeout=500"];

pub struct Cluster {
    pub members: Vec<Member>,
    flags: Vec<String>,
    /// Number of members that were ever created.
    created_count: usize,
    /// `ulimit -d` of each member.
    memory_kib: Option<u64>,
    dir: TempDir,
}

impl Cluster {
    /// Starts a cluster and waits until all members serve.
    pub fn start(size: usize, flags: &[&str]) -> Cluster {
        Cluster::start_durable(size, &[&LIGHT, flags].concat())
    }

    /// A cluster with fsync and frequent checkpoints, for tests of crashes, slow disks and snapshots. `start_as` and `start_of` also
    /// start such clusters.
    pub fn start_durable(size: usize, flags: &[&str]) -> Cluster {
        Cluster::start_as(&Version::current(), size, flags)
    }

    /// A durable cluster whose members abort if they need more memory.
    pub fn start_within(memory_mib: u64, size: usize, flags: &[&str]) -> Cluster {
        Cluster { memory_kib: Some(memory_mib << 10), ..Cluster::stopped(size, flags) }.form()
    }

    pub fn start_as(version: &Version, size: usize, flags: &[&str]) -> Cluster {
        let member = |number| Member { version: version.clone(), ..Member::new(&format!("n{number}")) };
        Cluster::start_of((1..=size).map(member).collect(), flags)
    }

    pub fn start_of(members: Vec<Member>, flags: &[&str]) -> Cluster {
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let dir = tempfile::tempdir().expect("a directory");
        Cluster { created_count: members.len(), memory_kib: None, members, flags, dir }.form()
    }

    fn form(mut self) -> Cluster {
        self.start_stopped(&[&self.initial_flag()]);
        secure(&self);
        self
    }

    /// Members that have never been started.
    pub fn stopped(size: usize, flags: &[&str]) -> Cluster {
        let members = (1..=size).map(|number| Member::new(&format!("n{number}"))).collect();
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        Cluster {
            created_count: size,
            memory_kib: None,
            members,
            flags,
            dir: tempfile::tempdir().expect("a directory"),
        }
    }

    pub fn initial_flag(&self) -> String {
        let all: Vec<_> =
            self.members.iter().map(|member| format!("{}={}", member.name, member.peer_url)).collect();
        format!("--initial-cluster={}", all.join(","))
    }

    fn start_stopped(&mut self, flags: &[&str]) {
        let stopped: Vec<usize> = (0..self.members.len()).filter(|at| !self.members[*at].runs()).collect();
        for at in &stopped {
            self.launch(*at, flags);
        }
        for at in stopped {
            self.members[at].must_serve();
        }
    }

    /// Starts a member without waiting until it serves.
    pub fn launch(&mut self, at: usize, flags: &[&str]) {
        let member = &self.members[at];
        assert!(!member.runs(), "{} runs", member.name);
        self.members[at].process = Some(self.spawn_on(&self.data_dir(at), member, flags));
    }

    fn spawn_on(&self, dir: &Path, member: &Member, more: &[&str]) -> ServerProcess {
        reserve(if self.members.len() > 1 { Weight::Medium } else { Weight::Light });
        let mut flags = member.identity_flags().to_vec();
        flags.push(format!("--listen-client-urls={}", member.endpoint));
        flags.push(format!("--listen-peer-urls={}", member.listen_peer_url));
        flags.extend(["--", "--peer-"].into_iter().flat_map(tls_flags));
        flags.extend(self.flags.iter().chain(&member.version.flags).cloned());
        flags.extend(more.iter().map(|flag| (*flag).to_owned()));
        let command = match self.memory_kib {
            None => program(&member.version.program, &[]),
            Some(kib) => {
                // macOS may refuse the limit.
                let mut shell = program("sh", &["-c", &format!("ulimit -d {kib}; exec \"$0\" \"$@\"")]);
                shell.arg(&member.version.program);
                shell
            }
        };
        ServerProcess::spawn_as(command, dir, &flags)
    }

    pub fn data_dir(&self, at: usize) -> PathBuf {
        self.dir.path().join(&self.members[at].data_dir)
    }

    /// A path for a temporary file of the test.
    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Copies a member's data directory at one point in time.
    pub fn copy(&self, at: usize, to: &str) {
        if self.members[at].runs() {
            self.pause(at);
        }
        done(program("cp", &["-a"]).arg(self.data_dir(at)).arg(self.file(to)));
        if self.members[at].runs() {
            self.resume(at);
        }
    }

    /// Starts a process on a copy of a member's data directory, with other ports. The member may be running.
    pub fn spawn_copy(&self, at: usize, dir: &str) -> ServerProcess {
        self.spawn_on(&self.file(dir), &Member::new(&self.members[at].name), &[])
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self, at: usize) {
        let mut process = self.members[at].process.take().expect("it runs");
        assert!(process.is_running(), "{} exited by itself", self.members[at].name);
        process.kill();
    }

    /// Sends SIGTERM.
    pub fn stop(&mut self, at: usize) {
        self.members[at].process.take().expect("it runs").stop();
    }

    /// Waits until a member exits by itself. Returns its exit status and its log.
    pub fn ends(&mut self, at: usize) -> (ExitStatus, String) {
        self.members[at].process.take().expect("it runs").ends()
    }

    /// Starts the member again and waits until it serves.
    pub fn restart(&mut self, at: usize) {
        self.restart_with(at, &[]);
    }

    pub fn restart_with(&mut self, at: usize, flags: &[&str]) {
        self.launch(at, flags);
        self.members[at].must_serve();
    }

    /// Starts all stopped members together, because one alone may have no quorum.
    pub fn restart_all(&mut self) {
        self.start_stopped(&[]);
    }

    /// Stops the member and starts another version on its data directory.
    pub fn change(&mut self, at: usize, version: &Version) {
        self.stop(at);
        self.members[at].version = version.clone();
        self.restart(at);
    }

    /// Starts the member with `--force-new-cluster`. Returns its log if it fails to start.
    pub fn force(&mut self, at: usize) -> Result<(), String> {
        self.launch(at, &["--force-new-cluster"]);
        let process = &mut self.members[at].process;
        process.as_mut().expect("it was started").serves().map(drop).inspect_err(|_| *process = None)
    }

    /// Kills all members, replaces their data with a backup, and starts them. The flags are for `snapshot restore`.
    pub fn restore(&mut self, backup: &Path, flags: &[&str]) {
        self.restore_with(&["snapshot", "restore"], backup, flags);
    }

    /// Like `restore`, with another command that has the same flags.
    pub fn restore_with(&mut self, command: &[&str], backup: &Path, flags: &[&str]) {
        self.members.iter_mut().for_each(|member| member.process = None);
        for (at, member) in self.members.iter().enumerate() {
            fs::remove_dir_all(self.data_dir(at)).expect("a directory");
            let mut restore = tenure(&[command, &[&self.initial_flag(), "--data-dir"]].concat());
            done(restore.arg(self.data_dir(at)).arg(backup).args(member.identity_flags()).args(flags));
        }
        self.start_stopped(&[&self.initial_flag()]);
    }

    /// Makes a member hang.
    pub fn pause(&self, at: usize) {
        self.members[at].process().pause();
    }

    pub fn resume(&self, at: usize) {
        self.members[at].process().resume();
    }

    /// Delays each sync of a member's disk until the returned value is dropped.
    pub fn stall(&self, at: usize, delay: Duration) -> Stall {
        Stall::disk(self.members[at].process().id(), delay)
    }

    /// Delays each rename of a member, such as the one that ends a defragmentation, until the returned value is dropped.
    pub fn stall_renames(&self, at: usize) -> Stall {
        Stall::renames(self.members[at].process().id(), WAIT_TIMEOUT)
    }

    /// Keeps a member's first runtime from serving its clients until the returned value is dropped.
    pub fn stall_runtime(&self, at: usize) -> Stall {
        Stall::runtime(self.members[at].process().id(), WAIT_TIMEOUT)
    }

    /// Adds a voter and waits until it serves.
    pub fn add(&mut self) -> usize {
        let at = self.join(Member::new(&format!("n{}", self.created_count + 1)), false);
        self.members[at].must_serve();
        at
    }

    /// Adds a learner and starts it. It serves once it has a snapshot.
    pub fn add_learner(&mut self, member: Member) -> usize {
        self.join(member, true)
    }

    fn join(&mut self, member: Member, is_learner: bool) -> usize {
        let request = pb::MemberAddRequest { peer_ur_ls: vec![member.peer_url.clone()], is_learner };
        self.change_members(async |mut api| api.member_add(request.clone()).await.map(drop));
        let at = self.members.len();
        self.members.push(member);
        self.created_count += 1;
        self.launch(at, &[&self.initial_flag(), "--initial-cluster-state=existing"]);
        at
    }

    /// Waits until a learner has caught up, and makes it a voter.
    pub fn promote(&mut self, at: usize) {
        self.members[at].must_serve();
        let request = pb::MemberPromoteRequest { id: self.members[at].id };
        self.change_members(async |mut api| api.member_promote(request).await.map(drop));
    }

    /// Removes a member from the cluster and from the list. Its process exits or is killed.
    pub fn remove(&mut self, at: usize) {
        let removed = self.members.remove(at);
        let request = pb::MemberRemoveRequest { id: removed.id };
        self.change_members(async |mut api| api.member_remove(request).await.map(drop));
    }

    /// Tries one member after another until the request succeeds. An error may mean that an earlier attempt without a
    /// response succeeded.
    fn change_members(
        &self,
        ask: impl AsyncFn(pb::cluster_client::ClusterClient<Channel>) -> Result<(), tonic::Status> + Sync,
    ) {
        let is_done = |message: &str| message.contains("already exist") || message.contains("not found");
        let mut members = self.members.iter().cycle();
        let attempt = async || {
            let channel = members.next().expect("there are members").admin().client().open_channel().await?;
            match ask(pb::cluster_client::ClusterClient::new(channel)).await {
                Err(status) if is_done(status.message()) => Ok(()),
                other => anyhow::Ok(other?),
            }
        };
        block_aside(|| eventually("the members are changed", attempt));
    }

    /// Waits until a member says that it is the leader, and returns it. Ignores members that do not answer.
    pub fn leader(&self) -> usize {
        self.leader_but(usize::MAX)
    }

    /// Like `leader`, but ignores `not`, which may not know yet that it lost the leadership.
    pub fn leader_but(&self, not: usize) -> usize {
        let timeout = Duration::from_millis(if is_secured() { 3000 } else { 300 });
        let newest_leader = async || {
            let mut newest = None;
            for (at, member) in self.members.iter().enumerate() {
                if at != not
                    && member.runs()
                    && let Ok(status) = member.client_with_timeout(timeout).status().await
                    && status.header.is_some_and(|header| header.member_id == status.leader)
                {
                    newest = newest.max(Some((status.raft_term, at)));
                }
            }
            newest.map(|(_, at)| at)
        };
        block_aside(|| eventually("there is a leader", newest_leader))
    }

    pub fn follower(&self) -> usize {
        (self.leader() + 1) % self.members.len()
    }

    /// Asks the leader to transfer its leadership. Does not check the result.
    pub fn move_leader(&self, from: usize, to: usize) {
        let request = pb::MoveLeaderRequest { target_id: self.members[to].id };
        block_aside(async || {
            let Ok(channel) = self.members[from].admin().client().open_channel().await else { return };
            let mut maintenance = pb::maintenance_client::MaintenanceClient::new(channel);
            let _ = tokio::time::timeout(Duration::from_secs(2), maintenance.move_leader(request)).await;
        });
    }

    /// The log of a member since its last start.
    pub fn log(&self, at: usize) -> String {
        self.members[at].process().log()
    }

    /// Waits until a member's log contains the text.
    #[track_caller]
    pub fn wait_for(&self, at: usize, text: &str) {
        self.members[at].process().wait_for(text);
    }

    /// Number of lines in the member's log that contain the text.
    pub fn said(&self, at: usize, text: &str) -> usize {
        self.log(at).lines().filter(|line| line.contains(text)).count()
    }
}

impl Endpoints for Cluster {
    fn endpoints(&self) -> String {
        self.members.iter().map(Member::endpoints).collect::<Vec<_>>().join(",")
    }
}

/// A member, whose process may be running or not.
pub struct Member {
    pub name: String,
    /// The ID that the member reported.
    pub id: u64,
    pub endpoint: String,
    /// The advertised URL. It differs from `listen_peer_url` if there is a proxy.
    pub peer_url: String,
    listen_peer_url: String,
    /// Absolute, or relative to the cluster's directory.
    data_dir: PathBuf,
    version: Version,
    process: Option<ServerProcess>,
}

impl Member {
    pub fn new(name: &str) -> Member {
        let peer_url = free_url();
        Member {
            name: name.to_owned(),
            id: 0,
            endpoint: free_url(),
            listen_peer_url: peer_url.clone(),
            peer_url,
            data_dir: name.into(),
            version: Version::current(),
            process: None,
        }
    }

    /// Creates a member that the others reach through a proxy.
    pub fn behind_proxy(name: &str) -> (Member, Proxy) {
        let member = Member::new(name);
        let proxy = Proxy::to(&member.listen_peer_url);
        (Member { peer_url: proxy.endpoints(), ..member }, proxy)
    }

    pub fn with_data_dir(name: &str, data_dir: PathBuf) -> Member {
        Member { data_dir, ..Member::new(name) }
    }

    pub fn runs(&self) -> bool {
        self.process.is_some()
    }

    pub fn client_with_timeout(&self, request_timeout: Duration) -> Client {
        let options = Options { dial_timeout: Duration::from_millis(500), request_timeout };
        self.client_with(options)
    }

    /// A new connection for plain gRPC clients, without TLS. It needs a runtime.
    pub fn channel(&self) -> Channel {
        let endpoint = Channel::from_shared(self.endpoint.clone()).expect("a URL");
        endpoint.http2_max_header_list_size(tenure_proto::multiplex::DIRECT_HEADER_LIST_BYTES).connect_lazy()
    }

    fn identity_flags(&self) -> [String; 2] {
        [format!("--name={}", self.name), format!("--initial-advertise-peer-urls={}", self.peer_url)]
    }

    fn process(&self) -> &ServerProcess {
        self.process.as_ref().unwrap_or_else(|| panic!("{} does not run", self.name))
    }

    fn must_serve(&mut self) {
        let client = self.process.as_mut().expect("it was started").must_serve();
        let status = block_aside(async || client.status().await).expect("it serves");
        self.id = status.header.expect("a header").member_id;
    }
}

impl Endpoints for Member {
    fn endpoints(&self) -> String {
        self.endpoint.clone()
    }
}

/// The program and flags of a member.
#[derive(Clone)]
pub struct Version {
    pub program: PathBuf,
    pub flags: Vec<String>,
}

impl Version {
    /// The program that was built with these tests.
    pub fn current() -> Version {
        Version { program: TENURE.into(), flags: Vec::new() }
    }
}

/// Writes a key. During a change of leader, the outcome of a write can be unknown, so it is repeated.
pub async fn put_when_possible(client: &Client, key: &'static str) {
    let put = async || {
        client.put(Put::new(key, "v")).await.inspect_err(|error| assert!(error.is_transient(), "{error}"))
    };
    eventually("a write succeeds", put).await;
}
