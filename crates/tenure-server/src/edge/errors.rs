//! Maps all errors to etcd's exact messages and codes. Clients match on the text, so every letter is part of the API.

use tenure_proto::reasons;
use tenure_replica::effect::Failure;
use tenure_state::auth::ROW_BYTES_MAX;
use tenure_state::caches::PREFIXES_MAX;
use tenure_state::command::Flaw;
use tenure_state::refusal::Refusal;
use tenure_state::txn::KEYS_READ_MAX;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// An invalid request. These errors do not depend on the state, and are found before the request costs anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Invalid {
    /// A required key is missing.
    EmptyKey,
    /// An operation of a transaction without a request. etcd's message is the one for a missing key.
    EmptyOp,
    ValueProvided,
    LeaseProvided,
    TooManyOps,
    /// Each list is short enough, but not all together.
    TooManyNestedOps {
        total_max: usize,
    },
    DuplicateKey,
    SortOption,
    TooLarge,
    TtlTooLarge,
    ApiVersion,
    /// A range stream with a sort order, which needs the whole result first.
    StreamOrder,
    /// A range stream with limits on revisions.
    StreamBounds,
    /// Invalid peer URLs.
    MemberUrls,
    NoPermission,
    PasswordTooLong,
    /// This server can verify tokens, but not sign them.
    NoPrivateKey,
    /// A flaw for which etcd has no error.
    Other(Flaw),
}

impl From<Flaw> for Invalid {
    fn from(flaw: Flaw) -> Invalid {
        match flaw {
            Flaw::EmptyKey => Invalid::EmptyKey,
            Flaw::TooManyOps => Invalid::TooManyOps,
            Flaw::DuplicateKey => Invalid::DuplicateKey,
            Flaw::RepeatedKey(_)
            | Flaw::NoLeaseId
            | Flaw::LeaseDetails
            | Flaw::ZeroTtl
            | Flaw::CacheTerms => Invalid::Other(flaw),
        }
    }
}

impl From<Invalid> for Status {
    fn from(invalid: Invalid) -> Status {
        let (code, text) = match invalid {
            Invalid::EmptyKey => (Code::InvalidArgument, "etcdserver: key is not provided"),
            Invalid::EmptyOp => (Code::InvalidArgument, "etcdserver: key not found"),
            Invalid::ValueProvided => (Code::InvalidArgument, "etcdserver: value is provided"),
            Invalid::LeaseProvided => (Code::InvalidArgument, "etcdserver: lease is provided"),
            Invalid::TooManyOps => (Code::InvalidArgument, "etcdserver: too many operations in txn request"),
            Invalid::TooManyNestedOps { total_max } => {
                let text = format!(
                    "tenure: a transaction may have up to {total_max} operations and comparisons, including nested ones"
                );
                return Status::new(Code::InvalidArgument, text);
            }
            Invalid::DuplicateKey => {
                (Code::InvalidArgument, "etcdserver: duplicate key given in txn request")
            }
            Invalid::SortOption => (Code::InvalidArgument, "etcdserver: invalid sort option"),
            Invalid::TooLarge => (Code::InvalidArgument, "etcdserver: request is too large"),
            Invalid::TtlTooLarge => (Code::OutOfRange, "etcdserver: too large lease TTL"),
            Invalid::ApiVersion => (Code::InvalidArgument, "etcdserver: invalid client api version"),
            Invalid::StreamOrder => (Code::Unimplemented, "RangeStream does not support custom sort orders"),
            Invalid::StreamBounds => (Code::Unimplemented, "RangeStream does not support revision filters"),
            Invalid::NoPermission => (Code::InvalidArgument, "etcdserver: permission not given"),
            // On etcd, the text is that of its library.
            Invalid::PasswordTooLong => (Code::InvalidArgument, "tenure: a password can have up to 72 bytes"),
            Invalid::NoPrivateKey => (Code::Unknown, "auth: token signing attempted with verify-only key"),
            Invalid::MemberUrls => (Code::InvalidArgument, "etcdserver: given member URLs are invalid"),
            Invalid::Other(flaw) => return Status::invalid_argument(format!("tenure: {flaw}")),
        };
        Status::new(code, text)
    }
}

/// The error for a request that the state refused.
pub(crate) fn refusal(refusal: Refusal) -> Status {
    let reason = match refusal {
        Refusal::CachesNotAllowed => reasons::CACHES_NOT_ALLOWED,
        Refusal::TooManyCaches => reasons::TOO_MANY_CACHES,
        Refusal::WriteIdOutdated => reasons::WRITE_ID_OUTDATED,
        Refusal::LocksWait { .. } => reasons::LOCKS_WAIT,
        Refusal::LockDelay => reasons::LOCK_DELAY,
        _ => return code_and_message(refusal),
    };
    with_reason(reason, code_and_message(refusal))
}

/// Clients of `a24bf995` search the messages of these errors instead, so their words must stay.
fn with_reason(reason: &'static str, mut status: Status) -> Status {
    status.metadata_mut().insert(reasons::TRAILER, MetadataValue::from_static(reason));
    status
}

/// The message must contain "runs an older version", for clients of `a24bf995`.
pub(crate) fn needs_upgrade(message: impl Into<String>) -> Status {
    with_reason(reasons::NEEDS_UPGRADE, Status::failed_precondition(message))
}

fn code_and_message(refusal: Refusal) -> Status {
    let (code, text) = match refusal {
        Refusal::KeyNotFound => (Code::InvalidArgument, "etcdserver: key not found"),
        Refusal::Compacted => (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted"),
        Refusal::FutureRevision => {
            (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision")
        }
        Refusal::LeaseNotFound => (Code::NotFound, "etcdserver: requested lease not found"),
        Refusal::LeaseExists => (Code::FailedPrecondition, "etcdserver: lease already exists"),
        Refusal::NoSpace => (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
        Refusal::Corrupt => (Code::DataLoss, "etcdserver: corrupt cluster"),
        // etcd has no lease trees, so this message is ours.
        Refusal::ParentNotFound => (Code::NotFound, "tenure: parent lease not found"),
        Refusal::TreeTooDeep => (Code::FailedPrecondition, "tenure: lease tree is too deep"),
        // Only in results of tenure.v1, which have their own texts.
        Refusal::LeaseDiffers | Refusal::ClaimExists => (Code::AlreadyExists, "tenure: lease already exists"),
        Refusal::ResourceHeld => (Code::FailedPrecondition, "tenure: resource is held"),
        Refusal::CachesNotAllowed => {
            (Code::FailedPrecondition, "tenure: the prefix does not allow strict caches")
        }
        Refusal::TooManyCaches => (Code::ResourceExhausted, "tenure: too many strict caches"),
        Refusal::TooManyCachePrefixes => {
            let text = format!(
                "tenure: up to {PREFIXES_MAX} prefixes can allow strict caches; disallow one that `tenure cache ls` shows"
            );
            return Status::new(Code::FailedPrecondition, text);
        }
        Refusal::CacheLease => {
            (Code::FailedPrecondition, "tenure: the lease of a cache can have no keys and no children")
        }
        Refusal::TxnReadsTooMuch => {
            let text = format!(
                "tenure: a transaction that writes or is nested may compare and read up to {KEYS_READ_MAX} keys; read in a \
                 separate request"
            );
            return Status::new(Code::InvalidArgument, text);
        }
        Refusal::AuthRowTooLarge => {
            let text = format!(
                "tenure: a user or role may have up to {} KiB; use a prefix instead of single keys, or several roles",
                ROW_BYTES_MAX >> 10
            );
            return Status::new(Code::FailedPrecondition, text);
        }
        // The replica proposes such an entry again and returns the result of that.
        Refusal::StaleTerm => return leader_changed(),
        Refusal::MemberExists => (Code::FailedPrecondition, "etcdserver: member ID already exist"),
        Refusal::PeerUrlExists => (Code::FailedPrecondition, "etcdserver: Peer URLs already exists"),
        // etcd does not distinguish unknown members from removed ones.
        Refusal::MemberNotFound | Refusal::MemberRemoved => (Code::NotFound, "etcdserver: member not found"),
        Refusal::NotALearner => (Code::FailedPrecondition, "etcdserver: can only promote a learner member"),
        Refusal::TooManyLearners => {
            (Code::FailedPrecondition, "etcdserver: too many learner members in cluster")
        }
        Refusal::LastVoter => return not_enough_started(),
        Refusal::UserEmpty => (Code::InvalidArgument, "etcdserver: user name is empty"),
        Refusal::RoleEmpty => (Code::InvalidArgument, "etcdserver: role name is empty"),
        Refusal::PermissionDenied => (Code::PermissionDenied, "etcdserver: permission denied"),
        Refusal::NoRootUser => (Code::FailedPrecondition, "etcdserver: root user does not exist"),
        Refusal::NoRootRole => (Code::FailedPrecondition, "etcdserver: root user does not have root role"),
        Refusal::UserExists => (Code::FailedPrecondition, "etcdserver: user name already exists"),
        Refusal::UserNotFound => (Code::FailedPrecondition, "etcdserver: user name not found"),
        Refusal::RoleExists => (Code::FailedPrecondition, "etcdserver: role name already exists"),
        Refusal::RoleNotFound => (Code::FailedPrecondition, "etcdserver: role name not found"),
        Refusal::RoleNotGranted => (Code::FailedPrecondition, "etcdserver: role is not granted to the user"),
        Refusal::PermissionNotGranted => {
            (Code::FailedPrecondition, "etcdserver: permission is not granted to the role")
        }
        Refusal::InvalidAuthManagement => (Code::InvalidArgument, "etcdserver: invalid auth management"),
        Refusal::AuthNotEnabled => (Code::FailedPrecondition, "etcdserver: authentication is not enabled"),
        Refusal::LoginFailed => {
            (Code::InvalidArgument, "etcdserver: authentication failed, invalid user ID or password")
        }
        Refusal::InvalidToken => (Code::Unauthenticated, "etcdserver: invalid auth token"),
        Refusal::OldToken => (Code::InvalidArgument, "etcdserver: revision of auth store is old"),
        Refusal::Repeated => {
            (Code::Unavailable, "tenure: the write was applied before, but this member lacks its response")
        }
        Refusal::WriteIdOutdated => (Code::FailedPrecondition, "tenure: the write ID is out of date"),
        // Clients that wait for a lock repeat their request after this code.
        Refusal::LocksWait { left } => {
            return Status::unavailable(format!(
                "tenure: no new locks for another {}s, because the cluster was restored, and earlier holders may still be \
                 working",
                left.as_millis().div_ceil(1000)
            ));
        }
        // The agent sends each write of a batch alone after this code.
        Refusal::LockDelay => (Code::FailedPrecondition, "tenure: lock delay after a restore"),
        Refusal::Invalid => (Code::InvalidArgument, "tenure: the request is invalid"),
    };
    Status::new(code, text)
}

/// An error as Go prints it, for fields that have only a text.
pub(crate) fn in_text(status: &Status) -> String {
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

/// The error for a request without an answer from the replica.
pub(crate) fn failure(failure: Failure) -> Status {
    match failure {
        Failure::Refused(why) => refusal(why),
        Failure::NoLeader => no_leader(),
        Failure::LeaderChanged => leader_changed(),
        Failure::Unreadable => {
            Status::unavailable("tenure: this member cannot read a value from its checkpoint")
        }
        Failure::KeepsTooMuch { bytes_max } => no_memory(&format!(
            "for so many puts with ignore_value; keep at most {bytes_max} bytes of values in one transaction"
        )),
        Failure::DeletesTooMuch { key_count_max } => no_memory(&format!(
            "to delete so many keys at once; delete at most {key_count_max} keys, compact, and repeat"
        )),
        // etcd's Go client retries a write only after this text, which means to it that nothing was sent.
        Failure::Stuck => Status::new(Code::Unavailable, "there is no connection available"),
        // etcd returns this error without its code. Clients recognize it by its text.
        Failure::TooManyRequests => Status::new(Code::Unknown, "etcdserver: too many requests"),
        Failure::TimedOut => Status::new(Code::Unavailable, "etcdserver: request timed out"),
        // `tenure.v1` names the member, too.
        Failure::OldMembers { .. } => needs_upgrade(
            "tenure: some members run an older version, or have not connected yet; upgrade all members first",
        ),
        Failure::FormatsHeld => needs_upgrade(
            "tenure: this call needs the new formats, but with --hold-formats the cluster acts as if it runs an older \
             version; run `tenure upgrade finish` first",
        ),
        Failure::TooLarge => Invalid::TooLarge.into(),
        Failure::Stopped => stopped(),
        Failure::NotLeader => Status::new(Code::FailedPrecondition, "etcdserver: not leader"),
        Failure::BadTransferee => Status::new(Code::FailedPrecondition, "etcdserver: bad leader transferee"),
        // On etcd, a second transfer waits for the first one, and both time out.
        Failure::TransferPending | Failure::TransferFailed => {
            Status::new(Code::Unknown, "etcdserver: request timed out, leader transfer took too long")
        }
        Failure::Unhealthy => Status::new(Code::Unavailable, "etcdserver: unhealthy cluster"),
        Failure::NotEnoughStarted => not_enough_started(),
        Failure::LearnerNotReady => Status::new(
            Code::FailedPrecondition,
            "etcdserver: can only promote a learner member which is in sync with leader",
        ),
    }
}

/// A response that does not fit into one message. The text is grpc-go's, as on etcd.
pub(crate) fn reply_too_large(bytes: usize, bytes_max: usize) -> Status {
    let text = format!("grpc: trying to send message larger than max ({bytes} vs. {bytes_max})");
    Status::new(Code::ResourceExhausted, text)
}

/// Other members have the same limits, so clients must not repeat the request there.
pub(crate) fn no_memory(for_what: &str) -> Status {
    with_reason(
        reasons::NOT_ENOUGH_MEMORY,
        Status::resource_exhausted(format!("tenure: not enough memory {for_what}")),
    )
}

/// Its code must not tell clients that nothing was done.
pub(crate) fn response_dropped() -> Status {
    Status::unknown("tenure: the write was applied, but this member has no memory for its response")
}

pub(crate) fn no_leader() -> Status {
    Status::new(Code::Unavailable, "etcdserver: no leader")
}

/// etcd's Go client looks for the exact text of [`no_leader`].
pub(crate) fn starting() -> Status {
    Status::new(Code::Unavailable, "etcdserver: no leader yet, because this member is starting")
}

/// etcd's Go client gives a watch up after `no leader`, but opens it elsewhere after other errors with this code.
pub(crate) fn left_behind() -> Status {
    with_reason(
        reasons::LEFT_BEHIND,
        Status::unavailable("tenure: the disk of this member does not keep up with the cluster"),
    )
}

/// etcd returns this error without its code.
fn not_enough_started() -> Status {
    let text = "etcdserver: re-configuration failed due to not enough started members";
    Status::new(Code::Unknown, text)
}

/// If a server that cannot connect to other members added a voter, it would lose its quorum for good.
pub(crate) fn not_joinable() -> Status {
    Status::new(
        Code::FailedPrecondition,
        "tenure: no member can be added: this server listens on no peer URL (--listen-peer-urls), where it would connect",
    )
}

/// A learner returns this for nearly all requests.
pub(crate) fn learner() -> Status {
    Status::new(Code::FailedPrecondition, "etcdserver: rpc not supported for learner")
}

fn leader_changed() -> Status {
    Status::new(Code::Unavailable, "etcdserver: leader changed")
}

/// Ends a stream that was opened before users had to log in. After this code, etcd's clients log in, and continue their watches.
pub(crate) fn login_needed() -> Status {
    with_reason(reasons::AUTH_WAS_ENABLED, Status::unavailable("tenure: authentication was enabled"))
}

/// Ends a stream whose user has got another password, or was deleted. After this code, etcd's clients open the stream again. After this
/// text, Tenure's libraries log in again.
pub(crate) fn logged_out() -> Status {
    Status::new(Code::Unavailable, refusal(Refusal::InvalidToken).message())
}

/// Ends all open streams when the server stops.
pub(crate) fn stopped() -> Status {
    Status::new(Code::Unavailable, "etcdserver: server stopped")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the code and the text of `status`.
    fn check(status: Status, code: Code, text: &str) {
        assert_eq!((status.code(), status.message()), (code, text));
    }

    #[test]
    fn invalid_requests_are_answered_in_the_words_of_etcd() {
        use Code::{InvalidArgument, OutOfRange, Unimplemented};
        for (invalid, code, text) in [
            (Invalid::EmptyKey, InvalidArgument, "etcdserver: key is not provided"),
            (Invalid::EmptyOp, InvalidArgument, "etcdserver: key not found"),
            (Invalid::ValueProvided, InvalidArgument, "etcdserver: value is provided"),
            (Invalid::LeaseProvided, InvalidArgument, "etcdserver: lease is provided"),
            (Invalid::TooManyOps, InvalidArgument, "etcdserver: too many operations in txn request"),
            (Invalid::DuplicateKey, InvalidArgument, "etcdserver: duplicate key given in txn request"),
            (Invalid::SortOption, InvalidArgument, "etcdserver: invalid sort option"),
            (Invalid::TooLarge, InvalidArgument, "etcdserver: request is too large"),
            (Invalid::TtlTooLarge, OutOfRange, "etcdserver: too large lease TTL"),
            (Invalid::ApiVersion, InvalidArgument, "etcdserver: invalid client api version"),
            (Invalid::NoPermission, InvalidArgument, "etcdserver: permission not given"),
            (Invalid::PasswordTooLong, InvalidArgument, "tenure: a password can have up to 72 bytes"),
            (Invalid::StreamOrder, Unimplemented, "RangeStream does not support custom sort orders"),
            (Invalid::StreamBounds, Unimplemented, "RangeStream does not support revision filters"),
        ] {
            check(invalid.into(), code, text);
        }
    }

    #[test]
    fn refusals_are_answered_in_the_words_of_etcd() {
        use Code::{DataLoss, FailedPrecondition, InvalidArgument, NotFound, OutOfRange, ResourceExhausted};
        for (why, code, text) in [
            (Refusal::KeyNotFound, InvalidArgument, "etcdserver: key not found"),
            (Refusal::Compacted, OutOfRange, "etcdserver: mvcc: required revision has been compacted"),
            (Refusal::FutureRevision, OutOfRange, "etcdserver: mvcc: required revision is a future revision"),
            (Refusal::LeaseNotFound, NotFound, "etcdserver: requested lease not found"),
            (Refusal::LeaseExists, FailedPrecondition, "etcdserver: lease already exists"),
            (Refusal::NoSpace, ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
            (Refusal::Corrupt, DataLoss, "etcdserver: corrupt cluster"),
            (Refusal::ParentNotFound, NotFound, "tenure: parent lease not found"),
            (Refusal::TreeTooDeep, FailedPrecondition, "tenure: lease tree is too deep"),
            (Refusal::StaleTerm, Code::Unavailable, "etcdserver: leader changed"),
            (Refusal::MemberExists, FailedPrecondition, "etcdserver: member ID already exist"),
            (Refusal::PeerUrlExists, FailedPrecondition, "etcdserver: Peer URLs already exists"),
            (Refusal::MemberNotFound, NotFound, "etcdserver: member not found"),
            (Refusal::MemberRemoved, NotFound, "etcdserver: member not found"),
            (Refusal::NotALearner, FailedPrecondition, "etcdserver: can only promote a learner member"),
            (Refusal::TooManyLearners, FailedPrecondition, "etcdserver: too many learner members in cluster"),
            (
                Refusal::LastVoter,
                Code::Unknown,
                "etcdserver: re-configuration failed due to not enough started members",
            ),
            (Refusal::UserEmpty, InvalidArgument, "etcdserver: user name is empty"),
            (Refusal::RoleEmpty, InvalidArgument, "etcdserver: role name is empty"),
            (Refusal::PermissionDenied, Code::PermissionDenied, "etcdserver: permission denied"),
            (Refusal::NoRootUser, FailedPrecondition, "etcdserver: root user does not exist"),
            (Refusal::NoRootRole, FailedPrecondition, "etcdserver: root user does not have root role"),
            (Refusal::UserExists, FailedPrecondition, "etcdserver: user name already exists"),
            (Refusal::UserNotFound, FailedPrecondition, "etcdserver: user name not found"),
            (Refusal::RoleExists, FailedPrecondition, "etcdserver: role name already exists"),
            (Refusal::RoleNotFound, FailedPrecondition, "etcdserver: role name not found"),
            (Refusal::RoleNotGranted, FailedPrecondition, "etcdserver: role is not granted to the user"),
            (
                Refusal::PermissionNotGranted,
                FailedPrecondition,
                "etcdserver: permission is not granted to the role",
            ),
            (Refusal::InvalidAuthManagement, InvalidArgument, "etcdserver: invalid auth management"),
            (Refusal::AuthNotEnabled, FailedPrecondition, "etcdserver: authentication is not enabled"),
            (
                Refusal::LoginFailed,
                InvalidArgument,
                "etcdserver: authentication failed, invalid user ID or password",
            ),
            (Refusal::InvalidToken, Code::Unauthenticated, "etcdserver: invalid auth token"),
            (Refusal::OldToken, InvalidArgument, "etcdserver: revision of auth store is old"),
        ] {
            check(refusal(why), code, text);
            check(failure(Failure::Refused(why)), code, text);
        }
    }

    #[test]
    fn failures_are_answered_in_the_words_of_etcd() {
        use Code::{FailedPrecondition, InvalidArgument, Unavailable, Unknown};
        for (why, code, text) in [
            (Failure::NoLeader, Unavailable, "etcdserver: no leader"),
            (Failure::LeaderChanged, Unavailable, "etcdserver: leader changed"),
            (Failure::TooManyRequests, Unknown, "etcdserver: too many requests"),
            (Failure::TimedOut, Unavailable, "etcdserver: request timed out"),
            (Failure::TooLarge, InvalidArgument, "etcdserver: request is too large"),
            (Failure::Stopped, Unavailable, "etcdserver: server stopped"),
            (Failure::NotLeader, FailedPrecondition, "etcdserver: not leader"),
            (Failure::BadTransferee, FailedPrecondition, "etcdserver: bad leader transferee"),
            (
                Failure::TransferFailed,
                Unknown,
                "etcdserver: request timed out, leader transfer took too long",
            ),
            (Failure::Unhealthy, Unavailable, "etcdserver: unhealthy cluster"),
            (
                Failure::NotEnoughStarted,
                Unknown,
                "etcdserver: re-configuration failed due to not enough started members",
            ),
            (
                Failure::LearnerNotReady,
                FailedPrecondition,
                "etcdserver: can only promote a learner member which is in sync with leader",
            ),
        ] {
            check(failure(why), code, text);
        }
    }
}
