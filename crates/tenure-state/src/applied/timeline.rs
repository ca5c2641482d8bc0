//! The rows of the [timeline](crate::timeline): its events, and its part of the header.

use alloc::string::String;
use alloc::sync::Arc;

use bytes::Bytes;

use super::EndedLease;
use crate::ids::{LeaseId, MemberId, Nanos, Revision};

/// Rows and hashes have the position of a kind in this list, so new kinds go to the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    Late,
    Recovered,
    LockBroken,
    JobFailed,
    OverrideSet,
    OverrideEnded,
    LeaderChanged,
    QuorumLost,
    AlarmRaised,
    AlarmCleared,
}

impl EventKind {
    pub const ALL: [EventKind; 10] = [
        EventKind::Late,
        EventKind::Recovered,
        EventKind::LockBroken,
        EventKind::JobFailed,
        EventKind::OverrideSet,
        EventKind::OverrideEnded,
        EventKind::LeaderChanged,
        EventKind::QuorumLost,
        EventKind::AlarmRaised,
        EventKind::AlarmCleared,
    ];

    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            EventKind::Late => "late",
            EventKind::Recovered => "recovered",
            EventKind::LockBroken => "lock_broken",
            EventKind::JobFailed => "job_failed",
            EventKind::OverrideSet => "override_set",
            EventKind::OverrideEnded => "override_ended",
            EventKind::LeaderChanged => "leader_changed",
            EventKind::QuorumLost => "quorum_lost",
            EventKind::AlarmRaised => "alarm_raised",
            EventKind::AlarmCleared => "alarm_cleared",
        }
    }
}

/// Something that happened, other than the end of a lease. Fields that do not apply to its kind are empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimelineEvent {
    /// Counts all events that were ever recorded, from 1.
    pub number: u64,
    /// The event follows the ended lease with this number, and precedes the next one.
    pub last_ended: u64,
    /// When it was recorded, on the lease clock and by the leader's wall clock. For a lost quorum, that is its end.
    pub at: Nanos,
    pub unix_ms: u64,
    pub kind: EventKind,
    /// Described as if it had ended at this moment, so that the same permissions apply. Its number and its cause have no meaning.
    pub lease: Option<Arc<EndedLease>>,
    /// The lock, job, configuration set, new leader, or member with the alarm.
    pub name: Bytes,
    /// The key of the override, of the job's run, or of the broken claim.
    pub key: Bytes,
    /// `None` also if the value is too large, or is no longer known.
    pub value: Option<Bytes>,
    /// The revision that wrote the value, or the fencing token of the broken claim.
    pub revision: Revision,
    /// How long the lease was late, the quorum was lost, or the new override lasts.
    pub duration: Nanos,
    /// Why the lock was broken or the override ended, or the name of the alarm. `at_most` if the quorum may have been lost more briefly.
    pub reason: String,
    /// The user of the entry that caused it.
    pub user: String,
    /// The previous leader.
    pub previous: String,
}

impl TimelineEvent {
    pub fn new(kind: EventKind) -> TimelineEvent {
        TimelineEvent {
            number: 0,
            last_ended: 0,
            at: Nanos::ZERO,
            unix_ms: 0,
            kind,
            lease: None,
            name: Bytes::new(),
            key: Bytes::new(),
            value: None,
            revision: Revision::ZERO,
            duration: Nanos::ZERO,
            reason: String::new(),
            user: String::new(),
            previous: String::new(),
        }
    }
}

/// The newest event or ended lease that was dropped. Its number is 0 if none was.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dropped {
    pub number: u64,
    pub unix_ms: u64,
}

/// What the timeline stores besides its events. All of it is zero before [`crate::command::TIMELINE_FORMAT`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimelineHead {
    /// The number of the last event.
    pub last: u64,
    /// The date of the last entry that had one.
    pub entry_unix_ms: u64,
    /// The leader and the date of the last [`crate::command::Leadership`].
    pub leader: MemberId,
    pub leader_unix_ms: u64,
    /// Late leases are recorded in the order of the ends of their TTLs, and then of their IDs. This is the last one.
    pub last_late: (Nanos, LeaseId),
    /// When the recording began. 0 if nothing had happened before.
    pub began_unix_ms: u64,
    /// The period that covers all losses from restores and forced recoveries.
    pub lost_since_unix_ms: u64,
    pub lost_until_unix_ms: u64,
    /// Indexed by [`EventKind`].
    pub dropped: [Dropped; EventKind::ALL.len()],
    pub dropped_expired: Dropped,
}

impl TimelineHead {
    /// Visits all numbers in the order that the row and the hashes have. `visit` may change them.
    pub fn visit(&mut self, mut visit: impl FnMut(&mut u64)) {
        let TimelineHead {
            last,
            entry_unix_ms,
            leader,
            leader_unix_ms,
            last_late: (late_at, late_lease),
            began_unix_ms,
            lost_since_unix_ms,
            lost_until_unix_ms,
            dropped,
            dropped_expired,
        } = self;
        let mut late_id = late_lease.0.cast_unsigned();
        for number in [
            last,
            entry_unix_ms,
            &mut leader.0,
            leader_unix_ms,
            &mut late_at.0,
            &mut late_id,
            began_unix_ms,
            lost_since_unix_ms,
            lost_until_unix_ms,
        ] {
            visit(number);
        }
        late_lease.0 = late_id.cast_signed();
        for Dropped { number, unix_ms } in dropped.iter_mut().chain([dropped_expired]) {
            visit(number);
            visit(unix_ms);
        }
    }
}
