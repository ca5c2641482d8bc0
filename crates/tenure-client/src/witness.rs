//! Lets a *witness* end a lease as soon as its process has exited, instead of after its TTL. The witness is the agent on the same machine, or
//! the supervisor of a command. It gets the lease's *release token*, which permits nothing else. `clients/spec/README.md` has the protocol.

mod connection;

use std::{env, path::PathBuf, sync::Once};

use sha2::{Digest, Sha256};
use tenure_proto::leases::{ReportExitRequest, ReportExitResponse};
use tokio::sync::watch;

use self::connection::Connection;
pub use crate::release_token::ReleaseToken;
use crate::{
    channel::{Client, Rules},
    error::ClientError,
    lease_id::LeaseId,
    leases::{Grant, NewLease},
    panics::log,
    release_token::text_of,
};

/// The socket of the agent's witness, below a runtime directory.
const SOCKET: &str = "tenure-agent/witness.sock";

/// What a witness must know before it ends a lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proof {
    /// This process has exited.
    Exit,
    /// It has exited, and this `HOST:PORT` refuses connections.
    ClosedPort(String),
    /// All processes of the command have exited. Only a supervisor knows that.
    AllProcesses,
}

/// Keeps the agent informed about a lease. After it is dropped, the agent still ends the lease if the process exits within a few seconds.
#[derive(Default)]
pub struct Witnessed(Option<Connection>);

impl Witnessed {
    /// Once this has returned, the agent does not end the lease.
    pub(crate) fn cancel(&self) {
        self.0.iter().for_each(Connection::cancel);
    }
}

/// Where a witness can listen: that of the user first, and then that of the system. It is empty if witnesses are turned off.
pub fn sockets() -> Vec<PathBuf> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    match variable("TENURE_AGENT_SOCKET") {
        Some(path) if path.as_os_str() == "off" => Vec::new(),
        Some(path) => vec![path],
        None => variable("XDG_RUNTIME_DIR")
            .into_iter()
            .chain(["/run".into()])
            .map(|dir| dir.join(SOCKET))
            .collect(),
    }
}

impl Client {
    /// The same client, for a program whose work ends with its process, or is fenced. If the process exits or is killed, the agent on its
    /// machine ends its sessions at once. Their locks and leaderships then pass on without waiting for the TTL.
    ///
    /// Do not use it if work can outlive the process, such as a child process, or a write that a database may still commit. Without an agent,
    /// the TTL applies. So it does for sessions that were detached or resumed, or were left to expire.
    ///
    /// ```no_run
    /// # async fn demo(client: tenure_client::Client) -> Result<(), tenure_client::ClientError> {
    /// let session = client.release_on_exit().session("worker@node-7").open().await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn release_on_exit(&self) -> Client {
        let mut client = self.clone();
        client.releases_on_exit = true;
        client
    }

    /// The same client, for a process with one session or registration at a time, whose supervisor is its witness instead of the agent.
    /// `tokens` gets the token of each new lease, or `None` if the cluster is too old for that. On etcd, it gets nothing.
    #[doc(hidden)]
    #[must_use]
    pub fn with_supervisor(&self, tokens: watch::Sender<Option<ReleaseToken>>) -> Client {
        let mut client = self.release_on_exit();
        client.supervisor = Some(tokens);
        client
    }

    /// Like [`Client::grant_any`]. With a proof, it also tells the witness about the lease.
    #[doc(hidden)]
    pub async fn grant_witnessed(
        &self,
        mut lease: NewLease,
        proof: Option<Proof>,
    ) -> Result<(Grant, Witnessed), ClientError> {
        let supervisor = self.supervisor.as_ref();
        let needs_agent = supervisor.is_none() && matches!(proof, Some(Proof::Exit | Proof::ClosedPort(_)));
        let sockets = if needs_agent { sockets() } else { Vec::new() };
        let Some(proof) = proof.filter(|_| supervisor.is_some() || !sockets.is_empty()) else {
            return Ok((self.grant_any(lease).await?, Witnessed::default()));
        };
        let token = rand::random();
        lease.release_hash = Sha256::digest(text_of(token)).to_vec().into();
        let grant = self.grant_any(lease).await?;
        let token = grant.lease.has_release_token.then_some(ReleaseToken { lease: grant.id, token });
        if token.is_none() && (supervisor.is_some() || sockets.iter().any(|socket| socket.exists())) {
            static LOGGED: Once = Once::new();
            LOGGED.call_once(|| {
                log!(
                    info,
                    "the cluster is too old for release tokens, so leases outlast a crash by their TTL"
                )
            });
        }
        let mut connection = None;
        if let Some(supervisor) = supervisor.filter(|_| !grant.uses_etcd_api) {
            supervisor.send_replace(token);
        } else if let Some(token) = token {
            let address = if let Proof::ClosedPort(address) = proof { address } else { String::new() };
            connection =
                Connection::open(sockets, format!("{} {} {address}\n", token.lease, token.text())).await;
        }
        Ok((grant, Witnessed(connection)))
    }

    /// Ends a lease whose process has exited on this machine. Returns false if the lease does not exist, or has another token.
    #[doc(hidden)]
    pub async fn report_exit(&self, lease: LeaseId, token: &str, machine: &str) -> Result<bool, ClientError> {
        let request =
            ReportExitRequest { id: lease.0, release_token: token.to_owned(), machine: machine.to_owned() };
        let response: ReportExitResponse = self
            .without_login()
            .unary(Rules::HEDGED_WRITE, |channel| channel.unary("/tenure.v1.Leases/ReportExit", &request))
            .await?;
        Ok(response.ended)
    }
}
