//! The errors of reports about leases, locks and members.

use bytes::Bytes;
use tenure_client::{ClientError, LeaseId};
use tenure_text::escape::shown;

/// The error of a report or an action on leases, locks or members.
#[derive(Debug, thiserror::Error)]
pub enum ReportError {
    /// The cluster has no record of this lease.
    #[error(
        "lease {0} is unknown: it never existed, was granted with `forget`, or ended before the last 100,000 leases that are kept"
    )]
    UnknownLease(LeaseId),
    /// The lock has no holder.
    #[error("{} is free", shown(.lock))]
    Free { lock: Bytes },
    /// The lock is held, but the lease of its holder is too new to be listed, or is hidden from the user.
    #[error("{} is held by lease {lease}, which has just acquired it, or which you may not see", shown(.lock))]
    UnlistedHolder { lock: Bytes, lease: LeaseId },
    /// An unrelated key under the lock's prefix blocks its queue.
    #[error("no lease holds {}, but nobody can acquire it, because the key {} is below it", shown(.lock), shown(.key))]
    Blocked { lock: Bytes, key: Bytes },
    /// The lock was released before it could be broken.
    #[error("{} has just been released, so nothing was changed", shown(.lock))]
    Released { lock: Bytes },
    /// No current holder has this fencing token.
    #[error("{} has no holder with token {token}, so nothing was changed", shown(.lock))]
    HolderChanged { lock: Bytes, token: i64 },
    #[error("pool {} does not exist", shown(.0.as_bytes()))]
    NoPool(String),
    #[error("pool {} still has workers or locked slots, so nothing was changed; stop them first", shown(.0.as_bytes()))]
    PoolInUse(String),
    /// Reading the history of the lock timed out.
    #[error("the cluster did not return the history of the lock in time")]
    SlowHistory,
    /// This member is a learner, so it cannot become the leader.
    #[error("member {0:016x} is a learner; only a voter can lead")]
    Learner(u64),
    /// No member that answered is the leader. It may be one of the members in `unasked`.
    #[error("no member that answers is the leader; `tenure status` shows the members")]
    NoLeader { unasked: Vec<String> },
    /// The leader, which has this ID, does not support finishing an upgrade.
    #[error(
        "cannot finish the upgrade, because the leader {0:016x} runs etcd or an older version; upgrade all members first"
    )]
    OldLeader(u64),
    /// A request to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}
