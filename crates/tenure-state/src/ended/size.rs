//! Limits the memory of ended leases. All members must agree on the sizes, so they are constants, and do not come from `size_of`. A change
//! needs a new format of entries.

use alloc::vec::Vec;

use super::archive::{ARCHIVED_MAX, EXPIRED};
use super::{EndedLeases, FIRST_POSITION, KEPT_MAX};
use crate::applied::{Change, Dropped, EndCause, EndedLease};

/// Enough for [`KEPT_MAX`] leases of locks with ordinary names.
pub const KEPT_BYTES_MAX: u64 = 64 << 20;
/// For each part of the archive. Enough for [`ARCHIVED_MAX`] overrides with the longest names.
pub const ARCHIVED_BYTES_MAX: u64 = 16 << 20;

/// The sizes without texts.
const LEASE_BYTES: usize = 224;
const DETAILS_BYTES: usize = 160;
const KEY_BYTES: usize = 48;

impl EndedLease {
    /// About how much memory it takes. Texts that it shares with other leases count in full, because a restart copies them.
    pub fn bytes(&self) -> u64 {
        let details = self.terms.details.as_ref().map_or(0, |details| DETAILS_BYTES + details.text_bytes());
        let reason = match &self.cause {
            EndCause::Revoked { reason } | EndCause::Released { reason } => reason.len(),
            EndCause::Exited { machine } => machine.len(),
            _ => 0,
        };
        let keys: usize = self.keys.iter().map(|key| KEY_BYTES + key.key.len()).sum();
        (LEASE_BYTES + details + reason + self.revoked_by.as_deref().map_or(0, str::len) + keys) as u64
    }
}

impl EndedLeases {
    pub fn bytes(&self) -> u64 {
        self.kept_bytes + self.parts.iter().map(|part| part.bytes).sum::<u64>()
    }

    /// Drops the oldest lease of the archive or the list, if one of them is too large. Returns whether it did. For `dropped`, see
    /// [`EndedLeases::archive_oldest`].
    pub fn shrink(&mut self, dropped: Option<&mut Dropped>, changes: &mut Vec<Change>) -> bool {
        if let Some(part) = self.too_large_part() {
            self.drop_archived(part, dropped, changes);
        } else if self.is_list_too_large() {
            self.archive_oldest(dropped, changes);
            changes.push(Change::EndedGone(self.drop_oldest()));
        } else {
            return false;
        }
        true
    }

    fn too_large_part(&self) -> Option<usize> {
        if self.parts[EXPIRED].numbers.len() > ARCHIVED_MAX.saturating_sub(self.expired_count) {
            return Some(EXPIRED);
        }
        self.parts.iter().position(|part| part.bytes > ARCHIVED_BYTES_MAX)
    }

    /// The last lease always stays, because only its row has the last number.
    fn is_list_too_large(&self) -> bool {
        self.kept_bytes > KEPT_BYTES_MAX && self.kept.len() > 1
    }

    /// Panics if more or fewer leases are kept than the format allows.
    pub fn assert_limits(&self, limits_bytes: bool) {
        if limits_bytes {
            assert!(self.kept.len() <= KEPT_MAX && !self.is_list_too_large());
            assert_eq!(self.too_large_part(), None);
        } else {
            assert_eq!(self.kept.len() as u64, (self.last - FIRST_POSITION).min(KEPT_MAX as u64));
        }
    }
}
