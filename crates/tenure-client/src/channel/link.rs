//! A `Connection` to one member, with what the client knows about that member's health. Clients with different logins can share a
//! connection, so calls use a `Link`: a connection together with one client's auth token.

use std::{
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tenure_proto::{
    etcdserverpb::{StatusRequest, StatusResponse, maintenance_client::MaintenanceClient},
    health::{HealthCheckRequest, health_client::HealthClient},
};
use tokio::{sync::watch, time};
use tonic::{Response, Status, transport::Channel};

use super::{
    call_channel::{CallChannel, Multiplexer},
    connection_pool::ConnectionPool,
    endpoint::Endpoint,
};
use crate::error::{ClientError, Explanation, Failure, Outcome, Reason, reason::is_timeout};

/// A member answers a request for its status by itself. If that takes longer, a proxy may have sent it to a failed member.
const STATUS_HEDGE_DELAY: Duration = Duration::from_millis(400);

/// A connection with the login of one client.
#[derive(Debug, Clone)]
pub(crate) struct Link {
    pub(crate) channel: CallChannel,
    pub(crate) endpoint: String,
    pub(super) connection: Arc<Connection>,
}

/// What all links on a connection share. The connection is closed with the last of them.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) pool: ConnectionPool,
    pub(super) multiplexer: Arc<Multiplexer>,
    endpoint: String,
    /// The place of the endpoint in the client's list.
    pub(super) index: usize,
    /// Whether the member has answered a request on it.
    has_answered: AtomicBool,
    /// A request was cancelled, and the member has not answered since.
    pub(super) is_in_doubt: AtomicBool,
    is_given_up: AtomicBool,
    /// Probes then no longer ask for the status, because the member would log the refusals.
    refuses_status: AtomicBool,
    /// Held by the call that asks for the status before a write.
    pub(super) asking: tokio::sync::Mutex<()>,
    /// When the last ping was answered, and what it returned. It is locked during a ping.
    last_ping: tokio::sync::Mutex<Option<(time::Instant, Option<u64>)>>,
    /// When a stream on it last got a heartbeat.
    pub(super) heartbeat_at: Mutex<Option<time::Instant>>,
    /// A heartbeat has said that all calls reach the same member.
    pub(super) is_direct: AtomicBool,
    /// The result of the probes, while a watch needs it.
    pub(super) has_failed: Mutex<Weak<watch::Receiver<bool>>>,
}

impl Connection {
    pub(super) fn give_up(&self) {
        self.is_given_up.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_given_up(&self) -> bool {
        self.is_given_up.load(Ordering::Relaxed)
    }
}

impl Link {
    /// With `is_direct`, the connection is assumed to have no proxy until a heartbeat tells. A large fleet must not send copies of its
    /// calls while it reconnects.
    pub(super) async fn connect(
        endpoint: &Endpoint,
        index: usize,
        is_one_of_several: bool,
        is_direct: bool,
        note_connection: impl FnOnce(),
    ) -> Result<Link, Explanation> {
        let link = Link::new(endpoint.connect().await?, endpoint, index);
        link.connection.is_direct.store(is_direct, Ordering::Relaxed);
        note_connection();
        // With TLS 1.3, a server refuses the client's certificate only after the handshake.
        if is_one_of_several || endpoint.uses_tls() {
            match link.ping().await {
                Ok(_) => (),
                Err(ClientError::Broken { why, .. }) => {
                    return Err(endpoint.certificate_rejection().await.unwrap_or(why));
                }
                Err(error) => return Err(Explanation::with(error.reason(), error.to_string())),
            }
        }
        Ok(link)
    }

    pub(super) fn new(channel: Channel, endpoint: &Endpoint, index: usize) -> Link {
        let channel = CallChannel::new(channel);
        let multiplexer = Multiplexer::new(channel.clone(), Arc::clone(&endpoint.multiplex_backoff));
        Link::on(Arc::new(Connection {
            pool: ConnectionPool::new(channel),
            multiplexer: Arc::new(multiplexer),
            endpoint: endpoint.name.clone(),
            index,
            has_answered: AtomicBool::new(false),
            is_in_doubt: AtomicBool::new(false),
            is_given_up: AtomicBool::new(false),
            refuses_status: AtomicBool::new(false),
            asking: tokio::sync::Mutex::default(),
            last_ping: tokio::sync::Mutex::default(),
            heartbeat_at: Mutex::default(),
            is_direct: AtomicBool::new(false),
            has_failed: Mutex::default(),
        }))
    }

    pub(super) fn on(connection: Arc<Connection>) -> Link {
        let channel = connection.pool.first().clone();
        Link { channel, endpoint: connection.endpoint.clone(), connection }
    }

    pub(super) fn without_login(&self) -> Link {
        Link::on(Arc::clone(&self.connection))
    }

    pub(super) fn has_refused_token(&self) -> bool {
        self.channel.token.as_ref().is_some_and(|token| token.is_refused())
    }

    /// Whether the member answers and has a leader. Without a valid login, only the former is known.
    pub(super) async fn serves(&self) -> bool {
        let answer = if self.connection.refuses_status.load(Ordering::Relaxed) {
            HealthClient::new(self.channel.clone()).check(HealthCheckRequest::default()).await.map(|_| true)
        } else {
            let status = self.status().await;
            let lacks_leader = |error: &String| Reason::of_message(error) == Some(Reason::NoLeader);
            status.map(|status| !status.get_ref().errors.iter().any(lacks_leader))
        };
        answer.unwrap_or_else(|status| {
            let is_refusal =
                !ClientError::from_status(&self.endpoint, &status, Outcome::NothingChanged).is_transient();
            self.connection.refuses_status.fetch_or(is_refusal, Ordering::Relaxed);
            is_refusal
        })
    }

    /// If the response is late and there may be a proxy, it sends a pair of copies; see `hedge`.
    async fn status(&self) -> Result<Response<StatusResponse>, Status> {
        let ask = || {
            let mut maintenance = MaintenanceClient::new(self.channel.clone());
            Box::pin(async move { maintenance.status(StatusRequest {}).await })
        };
        let mut first = ask();
        if self.is_direct() {
            return first.await;
        }
        if let Ok(answer) = time::timeout(STATUS_HEDGE_DELAY, &mut first).await {
            return answer;
        }
        tokio::select! {
            biased;
            answer = first => answer,
            answer = ask() => answer,
            answer = ask() => answer,
        }
    }

    pub(crate) fn answered(&self) {
        self.connection.has_answered.store(true, Ordering::Relaxed);
        self.connection.is_in_doubt.store(false, Ordering::Relaxed);
    }

    /// Sends a request that the member answers by itself. Any answer shows that it does not hang. Returns its applied index if it
    /// has committed entries that it has not applied.
    ///
    /// Concurrent callers share one request. Otherwise, each call to a slow member would add one.
    pub(super) async fn ping(&self) -> Result<Option<u64>, ClientError> {
        let began = time::Instant::now();
        let mut last = self.connection.last_ping.lock().await;
        if let Some((_, behind)) = last.filter(|(answered_at, _)| *answered_at > began) {
            return Ok(behind);
        }
        let told = self.status().await;
        let behind = told.as_ref().ok().map(Response::get_ref).and_then(|status| {
            // Before 3.4, etcd reports no applied index.
            (1..status.raft_index).contains(&status.raft_applied_index).then_some(status.raft_applied_index)
        });
        let error = told.err().map(|status| self.error(&status, Outcome::NothingChanged));
        if let Some(error @ (ClientError::Connect { .. } | ClientError::Broken { .. })) = error {
            return Err(error);
        }
        // A refusal counts, too, and so does an answer that is not gRPC: then the request itself will fail.
        self.answered();
        *last = Some((time::Instant::now(), behind));
        Ok(behind)
    }

    /// The error for a member that hangs. For reads only.
    pub(crate) fn hangs(&self) -> ClientError {
        let why = "the server has stopped responding".to_owned();
        ClientError::Broken { endpoint: self.endpoint.clone(), why: why.into(), of: Outcome::NothingChanged }
    }

    /// The error for a failed request on this connection.
    pub(crate) fn error(&self, status: &Status, of: Outcome) -> ClientError {
        if Failure::of(status) == Failure::Answered {
            self.answered();
        }
        let error = ClientError::from_status(&self.endpoint, status, of);
        // The streams of all clients end when authentication is enabled. They need a login, but no handshake, which would delay renewals.
        if let Some(token) = &self.channel.token
            && (error.refuses_token() || error.reason() == Some(Reason::AuthWasEnabled))
        {
            token.refuse();
        }
        match error {
            ClientError::Broken { endpoint, why, of }
                if !self.connection.has_answered.load(Ordering::Relaxed) && !is_timeout(&why) =>
            {
                let (reason, hint) = self.close_hint();
                let why = Explanation::new(
                    why.reason().unwrap_or(reason),
                    format!("{why}; the server never answered, {hint}"),
                );
                ClientError::Broken { endpoint, why, of }
            }
            error => error,
        }
    }

    /// Why a server may close a new connection without an answer. On its peer URL, a member does so if the client does not use the peer
    /// protocol.
    fn close_hint(&self) -> (Reason, &'static str) {
        if self.endpoint.starts_with("https:") {
            (Reason::ClientCertificateRefused, "does it require another client certificate?")
        } else {
            (Reason::ServerMayNeedTls, "is it a peer URL? If it uses TLS, the endpoint needs https")
        }
    }
}
