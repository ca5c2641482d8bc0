//! Newtypes for the numbers that the whole system uses, so that they cannot be mixed up.

use core::fmt;
use core::ops::{Add, Sub};

/// No count of entries, terms, segments, revisions or versions reaches this value in the life of a cluster. Greater counts in files are
/// damage and are refused. So counting on from a valid one never overflows.
pub const COUNT_MAX: u64 = 1 << 62;

/// Makes a write recognizable, so that it is applied at most once. See [`crate::receipts`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteId {
    /// How many receipts the cluster had issued at some time before the first attempt.
    pub receipt_count: u64,
    pub digest: WriteDigest,
}

/// The same for all attempts of one write, and for no other write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteDigest(pub [u8; 16]);

/// The start of the hash of a *release token*, with which a witness ends a lease whose process has exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleaseHash(pub [u8; 16]);

/// A time span or a reading of the lease clock, in nanoseconds.
///
/// The lease clock is replicated state. Only log entries advance it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Nanos(pub u64);

impl Nanos {
    pub const ZERO: Nanos = Nanos(0);
    pub const MAX: Nanos = Nanos(u64::MAX);

    pub const fn from_millis(ms: u64) -> Nanos {
        Nanos(ms.saturating_mul(1_000_000))
    }

    pub const fn from_secs(secs: u64) -> Nanos {
        Nanos(secs.saturating_mul(1_000_000_000))
    }

    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }

    pub const fn as_secs(self) -> u64 {
        self.0 / 1_000_000_000
    }

    pub const fn is_zero(self) -> bool {
        self.0 == 0
    }

    pub const fn saturating_sub(self, other: Nanos) -> Nanos {
        Nanos(self.0.saturating_sub(other.0))
    }

    pub const fn saturating_mul(self, factor: u64) -> Nanos {
        Nanos(self.0.saturating_mul(factor))
    }
}

impl Add for Nanos {
    type Output = Nanos;

    /// Saturates instead of overflowing.
    fn add(self, other: Nanos) -> Nanos {
        Nanos(self.0.saturating_add(other.0))
    }
}

impl Sub for Nanos {
    type Output = Nanos;

    /// Panics if the result is negative, which is always a bug. Use [`Nanos::saturating_sub`] where it can happen.
    fn sub(self, other: Nanos) -> Nanos {
        Nanos(self.0.checked_sub(other.0).expect("a time span is never negative"))
    }
}

impl fmt::Display for Nanos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:09}s", self.0 / 1_000_000_000, self.0 % 1_000_000_000)
    }
}

/// The main revision of the store. Each write that changes at least one key increases it by one.
///
/// Signed, as in etcd's API. A new store is at revision 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(pub i64);

impl Revision {
    pub const ZERO: Revision = Revision(0);
    /// The revision of a new store.
    pub const FRESH: Revision = Revision(1);
    /// The compact revision before the first compaction, as in etcd.
    pub const NEVER_COMPACTED: Revision = Revision(-1);

    #[must_use]
    pub const fn next(self) -> Revision {
        Revision(self.0 + 1)
    }

    #[must_use]
    pub const fn before(self) -> Revision {
        Revision(self.0 - 1)
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The position of a record in history: its revision and its position within the revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RevisionAt {
    pub main: Revision,
    pub sub: u32,
}

impl fmt::Display for RevisionAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.main, self.sub)
    }
}

/// The ID of a lease. Any number except 0, also negative ones, as in etcd.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(pub i64);

impl LeaseId {
    /// No lease.
    pub const NONE: LeaseId = LeaseId(0);

    pub const fn is_none(self) -> bool {
        self.0 == 0
    }
}

impl fmt::Display for LeaseId {
    /// 16 hex digits, as etcdctl prints lease IDs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The ID of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(pub u64);

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A random number that tells a cluster from all others, even from those with the same flags or from the same backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryId(pub u64);

impl fmt::Display for HistoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
