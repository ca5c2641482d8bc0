//! Keeps the leases of expired overrides after newer leases have pushed them out of the list of ended leases.
//!
//! An *override* is a key on a lease that replaces an item of a configuration set for a limited time. The history of the set shows expired
//! overrides, so they must stay longer than other leases.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{EndedLeases, Kept};
use crate::applied::{Change, EndedLease};

/// How many leases the archive has at most. All members must agree on it.
pub const ARCHIVED_MAX: usize = 10_000;

/// Room for both keys of an override, if set and item have the longest names.
pub(crate) const OVERRIDE_NAMES_BYTES_MAX: usize = 1100;

/// The set and the item of a key such as `/config-overrides/SET/ITEM`, or of the key that marks the item as new.
pub(crate) fn override_of(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let rest = key.strip_prefix(b"/config-overrides/")?;
    let (set, item) = rest.split_at(rest.iter().position(|byte| *byte == b'/')?);
    Some((set, item.strip_prefix(b"/.new/").unwrap_or(&item[1..])))
}

impl EndedLease {
    /// The set and the item, if this is the lease of an override, and has expired.
    pub fn expired_override(&self) -> Option<(&[u8], &[u8])> {
        self.keys.iter().find_map(|key| override_of(&key.key)).filter(|_| !self.cause.is_revoke())
    }
}

impl EndedLeases {
    /// Archives the oldest lease of the list before it is dropped, if it is an expired override.
    pub fn archive_oldest(&mut self, changes: &mut Vec<Change>) {
        let oldest = self.kept.front().filter(|oldest| oldest.lease.expired_override().is_some());
        let Some(lease) = oldest.map(|oldest| Arc::clone(&oldest.lease)) else { return };
        if self.archive.len() == ARCHIVED_MAX {
            self.drop_archived(changes);
        }
        changes.push(Change::Archived(Arc::clone(&lease)));
        self.add_archived(lease);
    }

    /// Loads stored rows in any order, after the list.
    pub fn load_archive(&mut self, mut rows: Vec<EndedLease>) -> Result<(), &'static str> {
        rows.sort_unstable_by_key(|lease| lease.number);
        let first_kept = self.kept.front().map_or(0, |kept| kept.lease.number);
        if rows.len() > ARCHIVED_MAX || rows.last().is_some_and(|last| last.number >= first_kept) {
            return Err("archived leases are too many, or too new");
        }
        rows.into_iter().for_each(|lease| self.add_archived(Arc::new(lease)));
        Ok(())
    }

    pub(super) fn drop_archived(&mut self, changes: &mut Vec<Change>) {
        let oldest = self.archive.pop_front().expect("the archive has reached a limit").lease;
        self.fingerprint.remove(oldest.fingerprint());
        self.archive_bytes -= oldest.bytes();
        changes.push(Change::ArchivedGone(oldest.number));
    }

    fn add_archived(&mut self, lease: Arc<EndedLease>) {
        self.fingerprint.add(lease.fingerprint());
        self.archive_bytes += lease.bytes();
        self.archive.push_back(Kept::of(lease));
    }
}
