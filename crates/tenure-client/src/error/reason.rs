//! Classifies the errors of servers. No other file of the client, the agent or the program reads a message: they use [`Reason`].
//!
//! Tenure names the cause of its own errors in a trailer. etcd's API has few codes, so its messages are fixed, and Tenure sends the same ones.

use tenure_proto::reasons;
use tonic::{Code, Status};

use super::{Explanation, Failure};

/// Why a request failed, in more detail than its gRPC code; see [`ClientError::reason`](super::ClientError::reason).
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
    /// The user lacks a permission; see [`ClientError::missing_permission`](super::ClientError::missing_permission).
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

    // The more exact reasons for a failed connection come first.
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
    /// The cluster cannot tell from the ID of a write whether it has applied that before. It has not executed this attempt.
    WriteIdOutdated,
}

/// etcd's messages, without their [prefixes](without_prefixes). Tenure sends them too.
const OF_SERVERS: &[(&str, Reason)] = &[
    ("key not found", Reason::KeyNotFound),
    ("required revision has been compacted", Reason::Compacted),
    ("requested lease not found", Reason::LeaseNotFound),
    ("lease already exists", Reason::LeaseExists),
    ("database space exceeded", Reason::StoreFull),
    ("too many requests", Reason::TooManyRequests),
    ("no leader", Reason::NoLeader),
    ("there is no connection available", Reason::LeftBehind),
    ("unhealthy cluster", Reason::UnhealthyCluster),
    ("re-configuration failed due to not enough started members", Reason::NotEnoughStarted),
    ("rpc not supported for learner", Reason::NeedsVoter),
    ("can only promote a learner member which is in sync with leader", Reason::LearnerBehind),
    ("can only promote a learner member", Reason::NotALearner),
    ("too many learner members in cluster", Reason::TooManyLearners),
    ("Peer URLs already exists", Reason::PeerUrlExists),
    ("corrupt cluster", Reason::Corrupt),
    ("authentication is not enabled", Reason::AuthNotEnabled),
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

/// Tenure's own errors: the name in the trailer, and how a server of `a24bf995`, which sends no name, begins the message.
const OF_TENURE: &[(&str, &str, Reason)] = &[
    (
        reasons::CACHES_NOT_ALLOWED,
        "tenure: the prefix does not allow strict caches",
        Reason::CachesNotAllowed,
    ),
    (reasons::TOO_MANY_CACHES, "tenure: too many strict caches", Reason::TooManyCaches),
    (reasons::AUTH_WAS_ENABLED, "tenure: authentication was enabled", Reason::AuthWasEnabled),
    (reasons::LEFT_BEHIND, "tenure: the disk of this member does not keep up", Reason::LeftBehind),
    (reasons::NOT_ENOUGH_MEMORY, "tenure: not enough memory", Reason::NotEnoughMemory),
    (reasons::LOCK_DELAY, "tenure: lock delay after a restore", Reason::LockDelay),
    (reasons::LOCKS_WAIT, "tenure: no new locks for another ", Reason::LocksWait),
    (reasons::WRITE_ID_OUTDATED, "tenure: the write ID is out of date", Reason::WriteIdOutdated),
    (reasons::NEEDS_UPGRADE, "tenure: some members run an older", Reason::NeedsUpgrade),
    (reasons::NEEDS_UPGRADE, "tenure: all members must support this call", Reason::NeedsUpgrade),
    (reasons::NEEDS_UPGRADE, "tenure: this call needs the new formats", Reason::NeedsUpgrade),
    (reasons::NEEDS_UPGRADE, "tenure: cannot finish the upgrade, because member", Reason::NeedsUpgrade),
];

const ETCD: &str = "etcdserver: ";

/// The message for a denial that a server has reported without an error.
pub(super) const PERMISSION_DENIED: &str = "etcdserver: permission denied";

impl Reason {
    pub(crate) fn of_status(status: &Status) -> Option<Reason> {
        match status.metadata().get(reasons::TRAILER) {
            Some(name) => Reason::named(name.to_str().ok()?),
            None => Reason::of_message(status.message()),
        }
    }

    /// The reason with this name in a trailer or in a refused grant.
    pub(crate) fn named(name: &str) -> Option<Reason> {
        OF_TENURE.iter().find(|(known, ..)| *known == name).map(|(.., reason)| *reason)
    }

    /// The reason of a message that came without a name.
    pub(crate) fn of_message(message: &str) -> Option<Reason> {
        if let Some((.., reason)) = OF_TENURE.iter().find(|(_, start, _)| message.starts_with(start)) {
            return Some(*reason);
        }
        // This is tonic's own error.
        if message.contains("message length too large") {
            return Some(Reason::ResponseTooLarge);
        }
        let message = without_prefixes(message);
        if message.starts_with("too many requests: ") {
            return Some(Reason::TooManyRequests);
        }
        OF_SERVERS.iter().chain(OF_ETCD).find(|(known, _)| *known == message).map(|(_, reason)| *reason)
    }

    /// Whether the server did not execute the request because of its token. It ignores the token, and asks for a login, if authentication
    /// was off when the request or its stream began.
    pub(crate) fn refuses_token(self) -> bool {
        matches!(self, Reason::InvalidToken | Reason::OldToken | Reason::LoginRequired)
    }
}

/// etcd begins a message with the names of its packages, which differ between versions and calls.
fn without_prefixes(message: &str) -> &str {
    let message = message.rsplit_once(ETCD).map_or(message, |(_, rest)| rest);
    ["mvcc: ", "auth: "].iter().find_map(|prefix| message.strip_prefix(prefix)).unwrap_or(message)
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

/// Whether a member did not execute a write, because it takes no ID for this method. `a24bf995` takes it for fewer methods.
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
pub(super) fn speaks_no_grpc(failure: Failure, status: &Status) -> Option<Explanation> {
    let text = status.message();
    match failure {
        // tonic takes the first letters of a text page for the header of a message.
        Failure::Answered if text.contains("invalid compression flag") => {
            let http = text.rsplit_once("response with status: ").map(|(_, http)| format!("HTTP {http}"));
            Some(http.unwrap_or_else(|| text.to_owned()).into())
        }
        Failure::Answered
            if text.starts_with("grpc-status header missing") && status.code() != Code::Unavailable =>
        {
            Some(text.into())
        }
        // "HTTP/1.1 4…" or an alert of TLS where a frame should begin.
        Failure::Broken if Explanation::of_root_cause(status).contains("frame with invalid size") => {
            Some(Explanation::new(Reason::ServerMayNeedTls, "it answers with HTTP/1 or TLS"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClientError;

    fn of(message: &str) -> Option<Reason> {
        Reason::of_status(&Status::unknown(message))
    }

    #[test]
    fn each_message_has_its_own_reason() {
        for (message, reason) in OF_SERVERS {
            assert_eq!(of(&format!("etcdserver: {message}")), Some(*reason));
        }
    }

    #[test]
    fn a_trailer_decides_instead_of_the_message() {
        for (name, message, reason) in OF_TENURE {
            let mut status = Status::unknown("tenure: other words");
            status.metadata_mut().insert(reasons::TRAILER, name.parse().expect("a valid value"));
            assert_eq!([Reason::of_status(&status), of(message)], [Some(*reason); 2]);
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
        let tried = vec![("http://certificate:1".to_owned(), "Connection refused".into())];
        assert_eq!(ClientError::Connect { tried }.reason(), None);
    }

    #[test]
    fn the_most_exact_reason_of_all_endpoints_counts() {
        let reasons = [None, Some(Reason::OtherTlsFailure), Some(Reason::ServerWithoutTls)];
        let tried = reasons.map(|reason| (String::new(), Explanation::with(reason, String::new()))).to_vec();
        assert_eq!(ClientError::Connect { tried }.reason(), Some(Reason::ServerWithoutTls));
    }
}
