//! The error type of this crate. The server's messages are kept unchanged, because etcd's clients match on them. Errors of the connection are
//! separate variants: if the outcome of a write is unknown, only the caller knows whether it may be repeated.

mod explanation;
pub(crate) mod reason;

use std::{fmt, time::Duration};

use tonic::{Code, Status};

use self::reason::{PERMISSION_DENIED, is_cut_off, is_timeout, is_unsupported, speaks_no_grpc};
use crate::lease_id::LeaseId;

pub use self::explanation::Explanation;
pub use self::reason::{Reason, StatusAlarm};

pub(crate) const TO_RENEW: &str =
    "write permission for all keys of the lease, and its reservation or secret if it has one";

/// Why a call of the client failed.
///
/// [`ClientError::is_transient`] tells whether a retry can succeed, and [`ClientError::is_unknown`] whether a failed write may have been
/// applied. To recognize a particular error of the server, use [`ClientError::reason`].
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// An endpoint that is not well formed.
    #[error("invalid endpoint {endpoint:?}: {why}")]
    Endpoint {
        /// The endpoint as it was given.
        endpoint: String,
        /// What is wrong with it.
        why: String,
    },

    /// The certificates or the key for TLS cannot be used.
    #[error("cannot use TLS: {why}")]
    Tls {
        /// What is wrong with the files or the handshake.
        why: Explanation,
    },

    /// The user or the token cannot be used to log in.
    #[error("invalid login: {why}")]
    Login {
        /// What is wrong with the user name or the token.
        why: String,
    },

    /// An argument is invalid. No request was sent.
    #[error("{why}")]
    Invalid {
        /// What is wrong with it.
        why: &'static str,
    },

    /// A client needs at least one endpoint.
    #[error("no endpoint given")]
    NoEndpoint,

    /// No endpoint accepted a connection, so nothing was sent.
    #[error("cannot connect to the cluster: {}", list(tried))]
    Connect {
        /// Each endpoint that was tried, and why it failed.
        tried: Vec<(String, Explanation)>,
    },

    /// The endpoint answered, but does not speak gRPC. Most likely the port is wrong.
    #[error("{endpoint} is not a gRPC endpoint; is it the port for metrics, or of another program? ({why})")]
    NotGrpc {
        /// The endpoint that answered.
        endpoint: String,
        /// A description of its response.
        why: Explanation,
    },

    /// The connection broke during a request.
    #[error("lost the connection to {endpoint}: {why}{of}")]
    Broken {
        /// The endpoint of the connection.
        endpoint: String,
        /// The underlying error.
        why: Explanation,
        /// Whether the request may have changed data.
        of: Outcome,
    },

    /// The server did not answer in time.
    #[error("no answer from {endpoint} within {after:?}{of}")]
    Timeout {
        /// The endpoint that did not answer.
        endpoint: String,
        /// How long the client waited.
        after: Duration,
        /// Whether the request may have changed data.
        of: Outcome,
    },

    /// The server's answer to a write whose outcome the server itself does not know.
    #[error("{message} (from {endpoint}){}", Outcome::Unknown)]
    Unsure {
        /// The endpoint that received the write.
        endpoint: String,
        /// The gRPC status code.
        code: Code,
        /// The server's message, unchanged.
        message: Explanation,
    },

    /// The server refused the request. Text and gRPC code are etcd's.
    #[error("{message}")]
    Server {
        /// The gRPC status code.
        code: Code,
        /// The server's message, unchanged.
        message: Explanation,
    },

    /// The server does not know the request.
    #[error(
        "{endpoint} does not support this request: it runs etcd, or a version of Tenure that must be upgraded"
    )]
    Unsupported {
        /// The endpoint of this server.
        endpoint: String,
    },

    /// The revisions that a watch needs have been compacted.
    #[error("the watch needs revisions that have been compacted; the oldest available is {compact_revision}")]
    Compacted {
        /// The oldest revision at which a new watch can start.
        compact_revision: i64,
    },

    /// The server ended a watch for a reason other than compaction.
    #[error("the server ended the watch: {reason}")]
    WatchEnded {
        /// The server's message.
        reason: Explanation,
    },

    /// A watch or a lease cannot continue, because the endpoint now belongs to another cluster, which has other revisions and IDs.
    #[error("{endpoint} belongs to another cluster now: {found:016x}, not {known:016x}")]
    OtherCluster {
        /// The endpoint that answered.
        endpoint: String,
        /// The ID of the cluster in which the watch or the lease started.
        known: u64,
        /// The cluster ID in the response.
        found: u64,
    },

    /// The lease does not exist. This is separate from `Server`, because a renewal gets this result as a response, not as an error.
    #[error("lease {id} not found: it expired, was revoked, or never existed")]
    LeaseNotFound {
        /// The requested lease.
        id: LeaseId,
    },

    /// A transaction was not sent, because its lock may end too soon; see [`Txn::with_at_least`](crate::Txn::with_at_least).
    #[error("not sent: the lock lasts for {remaining:.1?}, and the transaction needs at least {at_least:?}")]
    TooLate {
        /// How long the lock is still certain to be held.
        remaining: Duration,
        /// The time that the transaction requires.
        at_least: Duration,
    },

    /// The server's response violates the protocol.
    #[error("protocol error: {what}")]
    Protocol {
        /// A description of the violation.
        what: &'static str,
    },

    /// A lock of this session had been lost before its [release](crate::Lock::release). Someone else may have held it meanwhile.
    #[error("the lock was lost: it was broken, or lease {id} ended")]
    LockLost {
        /// The lease of the session.
        id: LeaseId,
    },
}

/// What is known about a request without an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The request changed nothing: it was a read, or it was not sent.
    NothingChanged,
    /// It was a write, which may have been applied.
    Unknown,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::NothingChanged => Ok(()),
            Outcome::Unknown => f.write_str("; the change may or may not have been made"),
        }
    }
}

fn list(tried: &[(String, Explanation)]) -> String {
    let tried: Vec<_> = tried.iter().map(|(endpoint, why)| format!("{endpoint}: {why}")).collect();
    tried.join("; ")
}

impl ClientError {
    /// A task of this client was cancelled.
    pub(crate) const SHUT_DOWN: ClientError = ClientError::Protocol { what: "the runtime has shut down" };

    pub(crate) fn from_status(endpoint: &str, status: &Status, of: Outcome) -> ClientError {
        let failure = Failure::of(status);
        if let Some(why) = speaks_no_grpc(failure, status) {
            return ClientError::NotGrpc { endpoint: endpoint.to_owned(), why };
        }
        match failure {
            Failure::Answered => {
                if is_unsupported(status) {
                    return ClientError::Unsupported { endpoint: endpoint.to_owned() };
                }
                let code = status.code();
                let message = Explanation::of_status(status);
                if of == Outcome::Unknown && is_unsure(status) {
                    return ClientError::Unsure { endpoint: endpoint.to_owned(), code, message };
                }
                ClientError::Server { code, message }
            }
            Failure::NotSent => ClientError::Connect {
                tried: vec![(endpoint.to_owned(), Explanation::of_root_cause(status))],
            },
            Failure::Broken => ClientError::Broken {
                endpoint: endpoint.to_owned(),
                why: Explanation::of_root_cause(status),
                of,
            },
        }
    }

    /// The server's error for a missing permission.
    pub(crate) fn permission_denied(missing: &str) -> ClientError {
        let message = Explanation::new(Reason::PermissionDenied, PERMISSION_DENIED);
        ClientError::Server { code: Code::PermissionDenied, message }.needing(missing)
    }

    /// If this is a denial, says which permission is missing. Open streams have no trailer for that.
    pub(crate) fn needing(mut self, permission: impl Into<String>) -> ClientError {
        if self.is_permission_denied()
            && let ClientError::Server { message, .. } | ClientError::WatchEnded { reason: message } =
                &mut self
        {
            message.set_missing_permission(permission.into());
        }
        self
    }

    /// The same for a renewal.
    pub(crate) fn of_renewal(self) -> ClientError {
        self.needing(TO_RENEW)
    }

    /// Why the request failed, if this crate knows the error. It is the same for Tenure and etcd. Use it instead of the message.
    ///
    /// ```no_run
    /// # async fn demo(client: tenure_client::Client) -> Result<(), tenure_client::ClientError> {
    /// use tenure_client::Reason;
    ///
    /// match client.role_add("reader").await {
    ///     Err(error) if error.reason() == Some(Reason::RoleExists) => println!("it exists already"),
    ///     added => drop(added?),
    /// }
    /// # Ok(()) }
    /// ```
    pub fn reason(&self) -> Option<Reason> {
        match self {
            // If several endpoints have failed, the most exact reason counts.
            ClientError::Connect { tried } => {
                tried.iter().filter_map(|(_, why)| why.reason()).min_by_key(|reason| *reason as u8)
            }
            ClientError::Unsupported { .. } => Some(Reason::NeedsUpgrade),
            ClientError::Compacted { .. } => Some(Reason::Compacted),
            ClientError::LeaseNotFound { .. } => Some(Reason::LeaseNotFound),
            _ => self.explanation()?.reason(),
        }
    }

    /// What a denied request lacked, such as `write permission for /config/shop`. `None` if that is unknown, as with etcd. The text is for
    /// people, and may change. The error also displays it.
    pub fn missing_permission(&self) -> Option<&str> {
        self.explanation()?.missing_permission()
    }

    fn explanation(&self) -> Option<&Explanation> {
        match self {
            ClientError::Server { message: why, .. }
            | ClientError::Unsure { message: why, .. }
            | ClientError::WatchEnded { reason: why }
            | ClientError::Tls { why }
            | ClientError::Broken { why, .. }
            | ClientError::NotGrpc { why, .. } => Some(why),
            _ => None,
        }
    }

    /// The gRPC code, if the server answered.
    pub fn code(&self) -> Option<Code> {
        match self {
            ClientError::Server { code, .. } | ClientError::Unsure { code, .. } => Some(*code),
            ClientError::Unsupported { .. } => Some(Code::Unimplemented),
            _ => None,
        }
    }

    /// No member could be reached, or the member that answered cannot serve requests now.
    pub fn is_unavailable(&self) -> bool {
        matches!(self, ClientError::Connect { .. } | ClientError::Broken { .. })
            || self.code() == Some(Code::Unavailable)
    }

    /// The request needs a newer version of Tenure on the server that answered, or on another member, which the message names.
    pub fn needs_upgrade(&self) -> bool {
        self.reason() == Some(Reason::NeedsUpgrade)
    }

    /// The outcome of a write is unknown. Check it before you repeat the write.
    pub fn is_unknown(&self) -> bool {
        matches!(
            self,
            ClientError::Unsure { .. }
                | ClientError::Broken { of: Outcome::Unknown, .. }
                | ClientError::Timeout { of: Outcome::Unknown, .. }
        )
    }

    /// A retry can succeed. If the request was a write, it may have been applied anyway.
    pub fn is_transient(&self) -> bool {
        self.is_unavailable()
            || self.is_unknown()
            || matches!(self, ClientError::Timeout { .. })
            || matches!(self, ClientError::Server { .. }) && self.reason() == Some(Reason::TooManyRequests)
    }

    /// Another name for [`ClientError::is_transient`].
    pub fn is_passing(&self) -> bool {
        self.is_transient()
    }

    /// The user lacks a permission for the request, or has lost it during a watch.
    pub fn is_permission_denied(&self) -> bool {
        self.code() == Some(Code::PermissionDenied) || self.reason() == Some(Reason::PermissionDenied)
    }

    /// The lease does not exist.
    pub fn is_lease_not_found(&self) -> bool {
        self.reason() == Some(Reason::LeaseNotFound)
    }

    /// The server did not execute the request because of its token.
    pub(crate) fn refuses_token(&self) -> bool {
        self.reason().is_some_and(Reason::refuses_token)
    }
}

/// Whether an answer leaves the outcome of a write open. There are exceptions among the `UNAVAILABLE` answers. A member that has no
/// leader or is left behind has not forwarded the write, and a refused membership change or lock has changed nothing.
fn is_unsure(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable => !matches!(
            Reason::of_status(status),
            Some(Reason::NoLeader | Reason::LeftBehind | Reason::UnhealthyCluster | Reason::LocksWait)
        ),
        Code::DeadlineExceeded | Code::Cancelled | Code::Aborted => true,
        // etcd sends some of these errors with the code `UNKNOWN`.
        Code::Unknown => is_timeout(status.message()),
        _ => false,
    }
}

/// How far a failed request got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// There was no connection, so the server has not received it.
    NotSent,
    /// The connection broke. It is unknown whether the server has received it.
    Broken,
    /// The server refused.
    Answered,
}

impl Failure {
    pub(crate) fn of(status: &Status) -> Failure {
        // A status from the server has no source. One that tonic made from a local failure has.
        let Some(first) = std::error::Error::source(status) else {
            return if is_cut_off(status) { Failure::Broken } else { Failure::Answered };
        };
        let mut source = Some(first);
        while let Some(error) = source {
            if error.is::<tonic::ConnectError>() {
                return Failure::NotSent;
            }
            source = error.source();
        }
        Failure::Broken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_keeps_etcds_code_and_text() {
        let status = Status::failed_precondition("etcdserver: lease already exists");
        let error = ClientError::from_status("http://a:1", &status, Outcome::Unknown);
        assert_eq!(error.code(), Some(Code::FailedPrecondition));
        assert_eq!(error.to_string(), "etcdserver: lease already exists");
    }

    #[test]
    fn a_port_that_speaks_no_grpc_is_told_from_a_refusal() {
        let metrics = "protocol error: received message with invalid compression flag: 77 (valid flags are 0 \
                       and 1) while receiving response with status: 405 Method Not Allowed";
        for (status, why) in [
            (Status::internal(metrics), "(HTTP 405 Method Not Allowed)"),
            (
                Status::unimplemented("grpc-status header missing, mapped from HTTP status code 404"),
                "code 404)",
            ),
        ] {
            let error = ClientError::from_status("http://a:1", &status, Outcome::NothingChanged);
            assert!(matches!(error, ClientError::NotGrpc { .. }), "{error:?}");
            let text = error.to_string();
            assert!(text.starts_with("http://a:1 is not a gRPC endpoint") && text.ends_with(why), "{text}");
        }
        let proxy = Status::unavailable("grpc-status header missing, mapped from HTTP status code 503");
        let error = ClientError::from_status("http://a:1", &proxy, Outcome::NothingChanged);
        assert!(error.is_unavailable(), "{error:?}");
    }

    #[test]
    fn a_write_is_unsure_where_the_server_is() {
        let of = |status: Status, of| ClientError::from_status("http://a:1", &status, of);
        for unsure in [
            Status::unavailable("etcdserver: leader changed"),
            Status::unavailable("etcdserver: request timed out"),
            Status::unknown("etcdserver: request timed out, leader transfer took too long"),
            Status::deadline_exceeded("context deadline exceeded"),
        ] {
            let text = unsure.message().to_owned();
            let error = of(unsure.clone(), Outcome::Unknown);
            assert!(error.is_unknown(), "{error:?}");
            assert_eq!(error.code(), Some(unsure.code()));
            assert_eq!(
                error.to_string(),
                format!("{text} (from http://a:1); the change may or may not have been made")
            );
            assert!(!of(unsure, Outcome::NothingChanged).is_unknown());
        }
        for sure in [
            Status::unavailable("etcdserver: no leader"),
            Status::unavailable("etcdserver: unhealthy cluster"),
            Status::unknown("etcdserver: too many requests"),
            Status::failed_precondition("etcdserver: lease already exists"),
        ] {
            assert!(!of(sure, Outcome::Unknown).is_unknown());
        }
    }

    #[test]
    fn a_server_that_does_not_know_a_request_is_named() {
        let of = |status| ClientError::from_status("http://a:1", &status, Outcome::Unknown);
        for text in ["", "unknown service tenure.v1.Leases"] {
            let error = of(Status::unimplemented(text));
            assert!(error.needs_upgrade() && error.code() == Some(Code::Unimplemented), "{error:?}");
            assert!(error.to_string().starts_with("http://a:1 does not support this request"), "{error}");
        }
        let old = "tenure: all members must support this call, but member 1 (a) runs an older version";
        assert!(of(Status::failed_precondition(old)).needs_upgrade());
        assert!(!of(Status::unimplemented("not implemented yet")).needs_upgrade());
        assert!(!of(Status::failed_precondition("tenure: resource a is held")).needs_upgrade());
    }

    #[test]
    fn only_a_failed_connection_counts_as_not_sent() {
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        let status = Status::from_error(Box::new(tonic::ConnectError(Box::new(refused))));
        assert_eq!(Failure::of(&status), Failure::NotSent);

        let reset = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
        assert_eq!(Failure::of(&Status::from_error(Box::new(reset))), Failure::Broken);
        assert_eq!(Failure::of(&Status::unavailable("etcdserver: no leader")), Failure::Answered);
    }
}
