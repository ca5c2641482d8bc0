//! Runs the cluster, looks for panics, and undoes what would lock the test out: alarms, and changes of members and of authentication.

use anyhow::{Result, ensure};
use bytes::Bytes;
use tenure_client::{
    Client, ClientError, Get, KeyRange, LeaseId, Put,
    authpb::permission::Type,
    etcdserverpb::{AuthenticateRequest, auth_client::AuthClient},
    leases::{ListQueuesRequest, ListRequest, NewLease},
    mvccpb::KeyValue,
};

use crate::harness::{
    Cluster, Endpoints, block_on, done, eventually, free_address, put_when_possible, tenure,
};

/// This user has the role `root`. No generated request has its name.
const ADMIN_USER: &str = "keeper";

const FLAGS: [&str; 2] = ["--bcrypt-cost=4", "--strict-reconfig-check=false"];

/// The hard limit of each member.
const MEMORY_MIB: u64 = 512;

/// What requests can refer to. No list is empty.
#[derive(Default)]
pub struct Known {
    pub client_addresses: Vec<String>,
    /// The peer addresses of the members, and others that are reserved for this test.
    pub peer_addresses: Vec<String>,
    pub members: Vec<u64>,
    /// Names and tokens.
    pub callers: Vec<(&'static str, Option<String>)>,
    pub revision: i64,
    pub keys: Vec<KeyValue>,
    pub leases: Vec<LeaseId>,
    pub pages: Vec<Bytes>,
}

pub struct Fixture {
    pub wants_auth: bool,
    pub known: Known,
    cluster: Cluster,
    client: Client,
    unused_addresses: [String; 3],
    /// Whether authentication was enabled after the last repair, and its revision.
    auth: Option<(bool, u64)>,
}

impl Fixture {
    pub fn start(size: usize) -> Fixture {
        let cluster = Cluster::start_within(MEMORY_MIB, size, &FLAGS);
        let (client, unused_addresses) =
            (cluster.user(ADMIN_USER).client(), [(); 3].map(|()| free_address()));
        Fixture { wants_auth: false, known: Known::default(), cluster, client, unused_addresses, auth: None }
    }

    /// For a new runtime, or new members.
    pub fn connect(&mut self) {
        self.client = self.cluster.user(ADMIN_USER).client();
    }

    /// Takes about as long as a call that does not wait for others, however busy the machine is.
    pub async fn give_time(&self) {
        for _ in 0..4 {
            let _ = self.client.member_list(true).await;
        }
    }

    pub async fn repair(&mut self) {
        let repair = async || {
            self.assert_no_panic();
            self.repair_members().await?;
            for alarm in self.client.alarms().await? {
                self.client.disarm(&alarm).await?;
            }
            self.repair_auth().await?;
            self.look_around().await
        };
        eventually("the cluster is usable again", repair).await;
    }

    /// The members are healthy, their directories pass the check, and they start again.
    pub fn finish(mut self) {
        let size = self.cluster.members.len();
        for is_crash in [true, false] {
            self.connect();
            block_on(async {
                self.repair().await;
                put_when_possible(&self.client, "end").await;
            });
            self.cluster.user(ADMIN_USER).done(&["endpoint", "health", "--command-timeout=60s"]);
            self.assert_no_panic();
            for at in 0..size {
                if is_crash {
                    self.cluster.kill(at)
                } else {
                    self.cluster.stop(at)
                }
                done(tenure(&["check"]).arg(self.cluster.data_dir(at)));
            }
            if is_crash {
                self.restart_all();
            }
        }
    }

    /// The harness asks a started member for its status, without a login.
    fn restart_all(&mut self) {
        (0..self.cluster.members.len()).for_each(|at| self.cluster.launch(at, &[]));
        (0..self.cluster.members.len())
            .for_each(|at| self.cluster.wait_for(at, "ready to serve client requests"));
    }

    /// In a debug build, a panic may end only a task.
    fn assert_no_panic(&self) {
        (0..self.cluster.members.len()).for_each(|at| assert_no_panic(&self.cluster.log(at)));
    }

    async fn repair_members(&mut self) -> Result<()> {
        let is_single = self.cluster.members.len() == 1;
        let listed = self.client.member_list(!is_single).await?.members;
        for member in &listed {
            match self.cluster.members.iter().find(|own| own.id == member.id) {
                Some(own) if member.peer_ur_ls == [own.peer_url.as_str()] => {}
                Some(own) => drop(self.client.member_update(own.id, vec![own.peer_url.clone()]).await?),
                // A second voter that never starts takes the quorum away.
                None if is_single && !member.is_learner => return self.force().await,
                // A new learner stays until the next repair, so that a request can promote or update it.
                None if member.is_learner && !self.known.members.contains(&member.id) => {}
                None => drop(self.client.member_remove(member.id).await?),
            }
        }
        self.known.members = listed.iter().map(|member| member.id).collect();
        if let Some(at) = self.cluster.members.iter().position(|own| !self.known.members.contains(&own.id)) {
            // The harness adds members without a login.
            self.client.auth_disable().await?;
            let (status, log) = self.cluster.ends(at);
            assert_no_panic(&log);
            assert!(status.code().is_some(), "a member aborted: {log}");
            self.cluster.members.remove(at);
            self.cluster.add();
            self.connect();
        }
        Ok(())
    }

    async fn force(&mut self) -> Result<()> {
        self.cluster.kill(0);
        done(tenure(&["check"]).arg(self.cluster.data_dir(0)));
        self.cluster.force(0).expect("it starts alone");
        self.assert_no_panic();
        self.cluster.stop(0);
        self.restart_all();
        self.connect();
        ensure!(self.client.member_list(true).await?.members.len() == 1, "it is not alone");
        Ok(())
    }

    async fn repair_auth(&mut self) -> Result<()> {
        let client = &self.client;
        let status = client.auth_status().await?;
        if status.enabled == self.wants_auth && self.auth == Some((status.enabled, status.auth_revision)) {
            return Ok(());
        }
        for (user, role) in [(ADMIN_USER, "root"), ("root", "root"), ("ann", "staff")] {
            unless_refused(client.role_add(role).await)?;
            unless_refused(client.user_add(user, Some(user)).await)?;
            if !client.user_get(user).await?.roles.contains(&role.to_owned()) {
                client.user_grant_role(user, role).await?;
            }
        }
        unless_refused(
            client.role_grant_permission("staff", Type::Readwrite, KeyRange::between("b", "m")).await,
        )?;
        match (status.enabled, self.wants_auth) {
            (false, true) => drop(client.auth_enable().await?),
            (true, false) => drop(client.auth_disable().await?),
            _ => {}
        }
        let mut callers = vec![("nobody", None), ("a stranger", Some("no.1".to_owned()))];
        if self.wants_auth {
            callers.extend(vec![(ADMIN_USER, Some(self.token(ADMIN_USER).await?)); 8]);
            let Ok(token) = self.token("ann").await else {
                self.client.user_delete("ann").await?;
                anyhow::bail!("ann has lost her password");
            };
            callers.extend(vec![("ann", Some(token)); 6]);
        } else {
            callers.extend(vec![("nobody", None); 14]);
        }
        self.known.callers = callers;
        self.auth = Some((self.wants_auth, self.client.auth_status().await?.auth_revision));
        Ok(())
    }

    async fn token(&self, user: &str) -> Result<String> {
        let request = AuthenticateRequest { name: user.to_owned(), password: user.to_owned() };
        Ok(AuthClient::new(self.client.open_channel().await?).authenticate(request).await?.into_inner().token)
    }

    async fn look_around(&mut self) -> Result<()> {
        let (client, known) = (&self.client, &mut self.known);
        let read = async || client.get(Get::new(KeyRange::between("a", "m")).keys_only().limit(20)).await;
        let mut found = read().await?;
        if found.kvs.len() < 3 {
            for id in [1, 2] {
                let lease = NewLease { id, ttl_ms: 600_000, resource: "l".into(), ..NewLease::default() };
                unless_refused(client.grant_lease(lease).await)?;
            }
            client.put(Put::new("b", "v")).await?;
            found = read().await?;
        }
        ensure!(!found.kvs.is_empty(), "a late request has deleted all keys");
        let page = async |limit, ended| {
            client.list_leases(ListRequest { limit, ended, ..ListRequest::default() }).await
        };
        let (live, ended) = (page(4, false).await?, page(1, true).await?);
        let queues =
            client.list_queues(ListQueuesRequest { limit: 1, ..ListQueuesRequest::default() }).await?;
        known.leases = live.leases.iter().map(|lease| LeaseId(lease.id)).chain([LeaseId(1)]).collect();
        known.pages = vec![live.next_page, ended.next_page, queues.next_page];
        (known.revision, known.keys) = (found.header.unwrap_or_default().revision, found.kvs);
        let address = |url: &str| url.trim_start_matches("http://").to_owned();
        let members = &self.cluster.members;
        known.client_addresses = members.iter().map(|member| address(&member.endpoint)).collect();
        known.peer_addresses = [&self.unused_addresses[..], &[address(&members[0].peer_url)]].concat();
        Ok(())
    }
}

fn assert_no_panic(log: &str) {
    if let Some(at) = log.find("panicked").or_else(|| log.find("memory allocation of")) {
        panic!("a member failed: {:.1000}", &log[at..]);
    }
}

/// For changes that may have been made already.
fn unless_refused<T>(result: Result<T, ClientError>) -> Result<(), ClientError> {
    result.map(drop).or_else(|error| if error.is_transient() { Err(error) } else { Ok(()) })
}
