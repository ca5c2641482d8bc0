//! Classifies errors by their messages. No other file of the client, the agent or the program reads a message: they use [`Reason`].
//!
//! Messages are all that we have. etcd's API has few codes, so its messages are fixed, and Tenure sends the same ones. The variants of
//! [`ClientError`] are public, so they cannot gain a field. Our own sentences are built from the constants that this file searches for.

use tenure_x509::Refusal;
use tonic::{Code, Status};

use super::{ClientError, Failure, denial};

/// Why a request failed, in more detail than its gRPC code; see [`ClientError::reason`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Reason {
    /// A put wants to keep the value or the lease of a key that does not exist.
    KeyNotFound,
    /// The revision has been compacted.
    Compacted,
    /// The lease has expired, was revoked, or never existed.
    LeaseNotFound,
    /// A grant has the ID of an existing lease.
    LeaseExists,
    /// A quota, a memory limit or a disk is full.
    StoreFull,
    /// The member is overloaded, and has not executed the request.
    TooManyRequests,
    /// The response exceeds the limit of this client.
    ResponseTooLarge,

    /// The member has no leader, and has not forwarded the request.
    NoLeader,
    /// A change of members would endanger the quorum, because a member is unreachable or behind.
    UnhealthyCluster,
    /// A change of members would leave too few members that have been started.
    NotEnoughStarted,
    /// The member is a learner, and only voters serve the request.
    NeedsVoter,
    /// The learner cannot be promoted until it has caught up.
    LearnerBehind,
    /// The member cannot be promoted, because it is already a voter.
    NotALearner,
    /// The cluster already has its maximum number of learners.
    TooManyLearners,
    /// Another member already has this peer URL.
    PeerUrlExists,
    /// The data of members differs.
    Corrupt,
    /// The server or another member must be upgraded for this request.
    NeedsUpgrade,

    /// The request, such as a login, is possible only while authentication is enabled.
    AuthNotEnabled,
    /// Authentication is enabled, and the request has no user.
    LoginRequired,
    /// The user or the password is wrong.
    LoginFailed,
    /// The token is unknown, or has expired.
    InvalidToken,
    /// Users or roles have changed since the token was issued.
    OldToken,
    /// The user lacks a permission; see [`last_missing_permission`](crate::error::last_missing_permission).
    PermissionDenied,
    /// Authentication cannot be enabled without the user `root`.
    NoRootUser,
    /// Authentication cannot be enabled until the user `root` has the role `root`.
    NoRootRole,
    /// While authentication is enabled, the user `root` must exist and keep its role.
    RootRequired,
    /// No user has this name.
    UserNotFound,
    /// No role has this name.
    RoleNotFound,
    /// A role with this name already exists.
    RoleExists,
    /// The role cannot be revoked, because the user does not have it.
    RoleNotGranted,
    /// The permission cannot be revoked, because the role has none for exactly this range.
    PermissionNotGranted,

    /// No trusted CA has signed the server's certificate.
    UnknownCa,
    /// No CA was given, and this machine has no list of them.
    NoTrustedCas,
    /// The server's certificate has expired, according to this machine's clock.
    ServerCertificateExpired,
    /// The server's certificate is not for the host of the endpoint.
    WrongServerName,
    /// The server probably wants a client certificate, or another one.
    ClientCertificateRefused,
    /// The endpoint uses TLS, and the server probably does not.
    ServerWithoutTls,
    /// The endpoint does not use TLS, and the server may require it.
    ServerMayNeedTls,
    /// TLS failed for a reason that only the message gives. Later versions may return a more exact reason.
    OtherTlsFailure,

    /// The prefix does not allow strict caches.
    CachesNotAllowed,
    /// The prefix or the cluster has as many strict caches as it can have.
    TooManyCaches,

    /// The server has ended a stream, because users must log in from now on.
    AuthWasEnabled,
    /// The member's disk does not keep up with the cluster. It has ended a watch, or has not executed the request.
    LeftBehind,
    /// The request or its response does not fit the memory of the member. It is not repeated, because it would burden the others too.
    NotEnoughMemory,
    /// The cluster was just restored, and grants no locks of Consul yet.
    LockDelay,
    /// The cluster was just restored, and grants no new locks yet. It has not executed the request.
    LocksWait,
}

/// The messages of servers. Those of etcd lack their [prefixes](without_prefixes).
const OF_SERVERS: &[(&str, Reason)] = &[
    ("key not found", Reason::KeyNotFound),
    ("required revision has been compacted", Reason::Compacted),
    ("requested lease not found", Reason::LeaseNotFound),
    ("lease already exists", Reason::LeaseExists),
    ("database space exceeded", Reason::StoreFull),
    ("too many requests", Reason::TooManyRequests),
    ("no leader", Reason::NoLeader),
    ("tenure: the disk of this member does not keep up with the cluster", Reason::LeftBehind),
    ("there is no connection available", Reason::LeftBehind),
    ("unhealthy cluster", Reason::UnhealthyCluster),
    ("re-configuration failed due to not enough started members", Reason::NotEnoughStarted),
    ("rpc not supported for learner", Reason::NeedsVoter),
    // It begins like the next one, so it must come first.
    ("can only promote a learner member which is in sync with leader", Reason::LearnerBehind),
    ("can only promote a learner member", Reason::NotALearner),
    ("too many learner members in cluster", Reason::TooManyLearners),
    ("Peer URLs already exists", Reason::PeerUrlExists),
    ("corrupt cluster", Reason::Corrupt),
    ("authentication is not enabled", Reason::AuthNotEnabled),
    ("tenure: lock delay after a restore", Reason::LockDelay),
    ("tenure: authentication was enabled", Reason::AuthWasEnabled),
    ("user name is empty", Reason::LoginRequired),
    ("authentication failed, invalid user ID or password", Reason::LoginFailed),
    ("invalid auth token", Reason::InvalidToken),
    ("revision of auth store is old", Reason::OldToken),
    ("permission denied", Reason::PermissionDenied),
    ("root user does not exist", Reason::NoRootUser),
    ("root user does not have root role", Reason::NoRootRole),
    ("invalid auth management", Reason::RootRequired),
    ("user name not found", Reason::UserNotFound),
    ("role name not found", Reason::RoleNotFound),
    ("role name already exists", Reason::RoleExists),
    ("role is not granted to the user", Reason::RoleNotGranted),
    ("permission is not granted to the role", Reason::PermissionNotGranted),
];

/// The messages that etcd sends, but Tenure does not.
const OF_ETCD: &[(&str, Reason)] =
    &[("authentication failed, password was given for no password user", Reason::LoginFailed)];

const ETCD: &str = "etcdserver: ";

/// The words that mark our own sentences about connections. Build each such sentence from one of them. Then rewording it keeps its reason.
pub(crate) mod words {
    pub const SERVER_CERTIFICATE: &str = "the server's certificate";
    pub const CLIENT_CERTIFICATE: &str = "client certificate";
    pub const NO_TRUSTED_CAS: &str = "this machine has no list of trusted CAs";
    pub const PORT_WITHOUT_TLS: &str = "is it a port without TLS?";
    pub const NEEDS_HTTPS: &str = "If it uses TLS, the endpoint needs https";
    pub const HTTP1_OR_TLS: &str = "it answers with HTTP/1 or TLS";
    pub const NO_HTTP2: &str = "the server does not offer HTTP/2 on this port, so it is not for gRPC";
    pub const OTHER_TLS_VERSION: &str = "the server supports neither TLS 1.2 nor TLS 1.3";
}

impl ClientError {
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
            // All released clients search for these words, so the server must keep them.
            ClientError::Server { code: Code::FailedPrecondition, message }
                if message.starts_with("tenure: ") && message.contains(" runs an older version") =>
            {
                Some(Reason::NeedsUpgrade)
            }
            ClientError::Server { code: Code::FailedPrecondition, message }
                if message.contains(" does not allow strict caches") =>
            {
                Some(Reason::CachesNotAllowed)
            }
            ClientError::Server { code: Code::ResourceExhausted, message }
                if message.contains(" strict caches, and the cluster ") =>
            {
                Some(Reason::TooManyCaches)
            }
            // This is tonic's own error.
            ClientError::Server { message, .. } if message.contains("message length too large") => {
                Some(Reason::ResponseTooLarge)
            }
            ClientError::Server { message, .. }
            | ClientError::Unsure { message, .. }
            | ClientError::WatchEnded { reason: message } => Reason::of_message(message),
            ClientError::Connect { tried } => of_connections(tried.iter().map(|(_, why)| why)),
            ClientError::Tls { why } | ClientError::Broken { why, .. } | ClientError::NotGrpc { why, .. } => {
                of_connections([why].into_iter())
            }
            ClientError::Unsupported { .. } => Some(Reason::NeedsUpgrade),
            ClientError::Compacted { .. } => Some(Reason::Compacted),
            ClientError::LeaseNotFound { .. } => Some(Reason::LeaseNotFound),
            _ => None,
        }
    }

    /// The server's error for a missing permission.
    pub(crate) fn permission_denied(missing: &str) -> ClientError {
        denial::remember(Some(missing.to_owned()));
        ClientError::Server { code: Code::PermissionDenied, message: format!("{ETCD}permission denied") }
    }
}

impl Reason {
    /// The reason of the first refusal by a server that a text quotes. Use it where only the text of an error is left, such as in
    /// [`Session::refusal`](crate::Session::refusal). Otherwise, use [`ClientError::reason`].
    pub fn quoted_in(text: &str) -> Option<Reason> {
        let mut quotes = text.split(ETCD).skip(1).map(without_prefixes);
        quotes.find_map(|quote| look_up(|known| quote.starts_with(known)))
    }

    /// The reason of one message of a server.
    pub(crate) fn of_message(message: &str) -> Option<Reason> {
        if message.starts_with("tenure: not enough memory") {
            return Some(Reason::NotEnoughMemory);
        }
        if message.starts_with("tenure: no new locks for another ") {
            return Some(Reason::LocksWait);
        }
        let message = without_prefixes(message);
        if message.starts_with("too many requests: ") {
            return Some(Reason::TooManyRequests);
        }
        look_up(|known| message == known)
    }

    /// Whether the server did not execute the request because of its token. It ignores the token, and asks for a login, if authentication
    /// was off when the request or its stream began.
    pub(crate) fn refuses_token(self) -> bool {
        matches!(self, Reason::InvalidToken | Reason::OldToken | Reason::LoginRequired)
    }
}

/// The reason of the first known message that matches.
fn look_up(matches: impl Fn(&str) -> bool) -> Option<Reason> {
    OF_SERVERS.iter().chain(OF_ETCD).find(|(known, _)| matches(known)).map(|(_, reason)| *reason)
}

/// etcd begins a message with the names of its packages, which differ between versions and calls.
fn without_prefixes(message: &str) -> &str {
    let message = message.rsplit_once(ETCD).map_or(message, |(_, rest)| rest);
    ["mvcc: ", "auth: "].iter().find_map(|prefix| message.strip_prefix(prefix)).unwrap_or(message)
}

/// If several endpoints have failed, the most exact reason counts.
fn of_connections<'a>(whys: impl Iterator<Item = &'a String> + Clone) -> Option<Reason> {
    let of_certificate = |cause| format!("{} {cause}", words::SERVER_CERTIFICATE);
    let marks = [
        (&*of_certificate(Refusal::UNKNOWN_CA), Reason::UnknownCa),
        (words::NO_TRUSTED_CAS, Reason::NoTrustedCas),
        (&*of_certificate(Refusal::EXPIRED), Reason::ServerCertificateExpired),
        (Refusal::OTHER_HOST, Reason::WrongServerName),
        (words::CLIENT_CERTIFICATE, Reason::ClientCertificateRefused),
        (words::PORT_WITHOUT_TLS, Reason::ServerWithoutTls),
        (words::NEEDS_HTTPS, Reason::ServerMayNeedTls),
        (words::HTTP1_OR_TLS, Reason::ServerMayNeedTls),
        (words::SERVER_CERTIFICATE, Reason::OtherTlsFailure),
        (words::OTHER_TLS_VERSION, Reason::OtherTlsFailure),
        (words::NO_HTTP2, Reason::OtherTlsFailure),
        // The sentences of rustls.
        ("certificate", Reason::OtherTlsFailure),
    ];
    marks.iter().find(|(mark, _)| whys.clone().any(|why| why.contains(mark))).map(|(_, reason)| *reason)
}

/// An alarm among the `errors` of a member's status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatusAlarm<'a> {
    /// The member that has raised it, if the status names one.
    pub member_id: Option<u64>,
    /// The kind of alarm, such as `NOSPACE`.
    pub name: &'a str,
}

impl StatusAlarm<'_> {
    /// Reads an entry such as `memberID:1 alarm:NOSPACE`. etcd varies the spaces. Returns `None` for other errors.
    pub fn parse(error: &str) -> Option<StatusAlarm<'_>> {
        let (member, name) = error.split_once("alarm:")?;
        let member_id = member.strip_prefix("memberID:").and_then(|id| id.trim().parse().ok());
        Some(StatusAlarm { member_id, name: name.split_whitespace().next()? })
    }
}

/// Servers write the reason for the end of a watch as Go prints errors: "rpc error: code = PermissionDenied desc = MESSAGE".
pub(crate) fn message_of_cancellation(reason: &str) -> &str {
    reason.split_once(" desc = ").map_or(reason, |(_, message)| message)
}

/// Whether a server has no such method. Tonic sends no text, and grpc-go begins with these. Methods that a server knows, but does not
/// implement, have other texts.
pub(super) fn is_unsupported(status: &Status) -> bool {
    let text = status.message();
    status.code() == Code::Unimplemented
        && (text.is_empty() || text.starts_with("unknown service") || text.starts_with("unknown method"))
}

/// Whether the cluster did not execute a write, because it cannot tell from its ID whether it has done so before.
pub(crate) fn is_outdated_write_id(status: &Status) -> bool {
    status.code() == Code::FailedPrecondition && status.message() == "tenure: the write ID is out of date"
}

/// Whether a member did not execute a write, because it takes no ID for this method. `a24bf995` takes none for users, roles and `Break`.
pub(crate) fn is_misplaced_write_id(status: &Status) -> bool {
    status.code() == Code::InvalidArgument
        && status.message() == "tenure: this method does not support tenure-write-id"
}

/// Whether HTTP/2 guarantees that the server has not started a request. This happens around a GOAWAY, for example when a proxy reloads.
pub(crate) fn is_unsent(status: &Status) -> bool {
    let mut causes = std::iter::successors(std::error::Error::source(status), |error| error.source());
    causes.any(|error| match error.downcast_ref::<h2::Error>() {
        // h2 reports a graceful GOAWAY only to the streams that the server has not accepted.
        Some(error) if error.is_go_away() => {
            error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
        }
        Some(error) => error.is_remote() && error.reason() == Some(h2::Reason::REFUSED_STREAM),
        // hyper has not passed the request to a connection. tonic also uses the code `CANCELLED` for requests that were sent.
        None => error.to_string() == "operation was canceled",
    })
}

/// Recognizes tonic's errors for a response that a proxy has reset after its headers.
pub(super) fn is_cut_off(status: &Status) -> bool {
    ["protocol error: missing grpc-status", "Unexpected EOF decoding stream"]
        .iter()
        .any(|text| status.message().starts_with(text))
}

/// Whether the message of a server or of the system reports a timeout.
pub(crate) fn is_timeout(message: &str) -> bool {
    message.contains("timed out")
}

/// Recognizes the errors that tonic and h2 return for an HTTP server without gRPC. A proxy that lost its server answers `UNAVAILABLE`,
/// which is a different case.
pub(super) fn speaks_no_grpc(failure: Failure, status: &Status) -> Option<String> {
    let text = status.message();
    match failure {
        // tonic takes the first letters of a text page for the header of a message.
        Failure::Answered if text.contains("invalid compression flag") => {
            let http = text.rsplit_once("response with status: ").map(|(_, http)| format!("HTTP {http}"));
            Some(http.unwrap_or_else(|| text.to_owned()))
        }
        Failure::Answered
            if text.starts_with("grpc-status header missing") && status.code() != Code::Unavailable =>
        {
            Some(text.to_owned())
        }
        // "HTTP/1.1 4…" or an alert of TLS where a frame should begin.
        Failure::Broken if root_cause(status).contains("frame with invalid size") => {
            Some(words::HTTP1_OR_TLS.to_owned())
        }
        _ => None,
    }
}

/// The last error of a chain: "Connection refused" instead of "transport error".
pub(crate) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut last = error;
    while let Some(source) = last.source() {
        last = source;
    }
    match last.to_string() {
        // The timeout of a connection attempt. Its text does not say what timed out.
        text if text == "deadline has elapsed" => "connecting timed out".to_owned(),
        text => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(message: &str) -> Option<Reason> {
        ClientError::Server { code: Code::Unknown, message: message.to_owned() }.reason()
    }

    #[test]
    fn each_message_has_its_own_reason_also_if_it_is_quoted() {
        for (message, reason) in OF_SERVERS {
            assert_eq!(of(&format!("etcdserver: {message}")), Some(*reason));
            assert_eq!(Reason::quoted_in(&format!("a: etcdserver: {message}; retrying")), Some(*reason));
        }
    }

    #[test]
    fn the_prefixes_of_all_versions_of_etcd_are_accepted() {
        for (message, reason) in [
            ("etcdserver: mvcc: database space exceeded", Reason::StoreFull),
            ("mvcc: required revision has been compacted", Reason::Compacted),
            ("auth: authentication failed, password was given for no password user", Reason::LoginFailed),
            ("auth: permission denied", Reason::PermissionDenied),
            ("rpc error: code = Unauthenticated desc = etcdserver: invalid auth token", Reason::InvalidToken),
        ] {
            assert_eq!(of(message), Some(reason), "{message}");
        }
    }

    #[test]
    fn names_and_errors_of_files_have_no_reason() {
        assert_eq!(of("resource etcdserver: permission denied is held"), None);
        assert_eq!(Reason::quoted_in("cannot write a.json: permission denied"), None);
        let tried = vec![("http://certificate:1".to_owned(), "Connection refused".to_owned())];
        assert_eq!(ClientError::Connect { tried }.reason(), None);
    }

    #[test]
    fn the_most_exact_reason_of_all_endpoints_counts() {
        let whys = ["Connection refused", words::OTHER_TLS_VERSION, words::PORT_WITHOUT_TLS];
        let tried = whys.map(|why| (String::new(), why.to_owned())).to_vec();
        assert_eq!(ClientError::Connect { tried }.reason(), Some(Reason::ServerWithoutTls));
    }
}
