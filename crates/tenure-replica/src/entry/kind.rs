//! The kinds of log entries, and what the header of each kind needs.

use bytes::Bytes;
use tenure_state::command::{
    AUTH_FORMAT, ENQUEUE_FORMAT, EXIT_FORMAT, LEASES_FORMAT, STRICT_FORMAT, TIMELINE_FORMAT,
};

use super::{DATED, NAMED, PLAIN};
use crate::formats::OLDEST;

/// What follows the header. New kinds go to the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Nothing,
    Put,
    DeleteRange,
    Txn,
    Compact,
    Scrub,
    Grant,
    Revoke,
    LeaseStep,
    TakeOver,
    Alarm,
    Member,
    GrantAll,
    Renew,
    RevokeAll,
    UseFormat,
    Auth,
    /// Its message is a `google.protobuf.BoolValue`: whether it is forced.
    Jump,
    /// Its message is that of [`Kind::RevokeAll`].
    Release,
    Break,
    AllowCaches,
    Leadership,
    WaitForHolders,
    /// Its message is that of [`Kind::Txn`].
    Enqueue,
    Exit,
}

impl Kind {
    /// All kinds, indexed by the byte that encodes them.
    pub(super) const ALL: [Kind; 25] = [
        Kind::Nothing,
        Kind::Put,
        Kind::DeleteRange,
        Kind::Txn,
        Kind::Compact,
        Kind::Scrub,
        Kind::Grant,
        Kind::Revoke,
        Kind::LeaseStep,
        Kind::TakeOver,
        Kind::Alarm,
        Kind::Member,
        Kind::GrantAll,
        Kind::Renew,
        Kind::RevokeAll,
        Kind::UseFormat,
        Kind::Auth,
        Kind::Jump,
        Kind::Release,
        Kind::Break,
        Kind::AllowCaches,
        Kind::Leadership,
        Kind::WaitForHolders,
        Kind::Enqueue,
        Kind::Exit,
    ];

    /// The kind of an encoded entry.
    pub(super) fn of(data: &Bytes) -> Option<Kind> {
        Kind::ALL.get(usize::from(*data.get(1)?)).copied()
    }

    /// The format of entries since which members can apply it. See [`crate::formats`].
    pub(super) fn format(self) -> u32 {
        match self {
            Kind::GrantAll | Kind::Renew | Kind::RevokeAll | Kind::UseFormat => LEASES_FORMAT,
            Kind::Auth => AUTH_FORMAT,
            Kind::Release | Kind::Break | Kind::AllowCaches => STRICT_FORMAT,
            Kind::Leadership => TIMELINE_FORMAT,
            Kind::Enqueue => ENQUEUE_FORMAT,
            Kind::Exit => EXIT_FORMAT,
            _ => OLDEST,
        }
    }

    /// Whether an entry of another member needs more from the leader than the quota and the date.
    pub(super) fn needs_leader(self) -> bool {
        matches!(
            self,
            Kind::Grant | Kind::GrantAll | Kind::Renew | Kind::Revoke | Kind::RevokeAll | Kind::Auth
        )
    }

    /// Whether an entry keeps its date. Those that can end leases or add to the timeline do. Versions without a timeline ignore the date
    /// of most writes.
    pub(super) fn is_dated(self) -> bool {
        !matches!(
            self,
            Kind::Nothing | Kind::Compact | Kind::Scrub | Kind::Grant | Kind::TakeOver | Kind::Auth
        )
    }

    /// The oldest format version for this kind. Older versions refuse newer kinds for the format in their header, which they can name.
    pub(super) fn version(self) -> u8 {
        match self.format() {
            AUTH_FORMAT => NAMED,
            LEASES_FORMAT => DATED,
            _ => PLAIN,
        }
    }
}
