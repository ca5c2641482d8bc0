//! Keeps expired leases after newer leases have pushed them out of the list of ended leases.
//!
//! The archive has two parts with separate limits. One has the leases of *overrides*: keys on a lease that replace an item of a
//! configuration set for a limited time. The history of the set shows them. The other has the remaining expired leases, so that frequent
//! releases do not erase which clients died. It is used only while the list itself has too few of them.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{EndedLeases, Kept};
use crate::applied::{Change, Dropped, EndedLease};
use crate::known_keys;

/// How many leases each part has at most. All members must agree on it.
pub const ARCHIVED_MAX: usize = 10_000;

/// The indexes of the parts.
pub(super) const OVERRIDES: usize = 0;
pub(super) const EXPIRED: usize = 1;

#[derive(Debug, Default)]
pub(super) struct Part {
    /// In ascending order.
    pub numbers: VecDeque<u64>,
    pub bytes: u64,
}

/// Room for both keys of an override, if set and item have the longest names.
pub(crate) const OVERRIDE_NAMES_BYTES_MAX: usize = 1100;

/// The set and the item of a key such as `/config-overrides/SET/ITEM`, or of the key that marks the item as new.
pub(crate) fn override_of(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let rest = key.strip_prefix(known_keys::OVERRIDES)?;
    let (set, item) = rest.split_at(rest.iter().position(|byte| *byte == b'/')?);
    Some((set, item.strip_prefix(known_keys::NEW_ITEM).unwrap_or(&item[1..])))
}

impl EndedLease {
    /// The set and the item, if this is the lease of an override, and has expired.
    pub fn expired_override(&self) -> Option<(&[u8], &[u8])> {
        self.keys.iter().find_map(|key| override_of(&key.key)).filter(|_| !self.cause.is_revoke())
    }

    pub fn is_override(&self) -> bool {
        self.keys.iter().any(|key| override_of(&key.key).is_some())
    }

    /// The part of the archive for this lease. `None` if it was revoked.
    pub(super) fn part(&self) -> Option<usize> {
        (!self.cause.is_revoke()).then(|| if self.is_override() { OVERRIDES } else { EXPIRED })
    }

    fn note_dropped(&self, dropped: &mut Dropped) {
        *dropped = Dropped { number: self.number, unix_ms: self.unix_ms }.max(*dropped);
    }
}

impl EndedLeases {
    /// Archives the oldest lease of the list before it is dropped, if it must stay. `dropped` notes the last expired lease that is lost. It
    /// is `None` before the format has a timeline, and then only overrides are archived.
    pub fn archive_oldest(&mut self, dropped: Option<&mut Dropped>, changes: &mut Vec<Change>) {
        let Some(Kept { lease, .. }) = self.kept.front() else { return };
        let part = match (lease.part(), dropped) {
            (None, _) | (Some(EXPIRED), None) => return,
            (Some(EXPIRED), Some(dropped)) if self.expired_count > ARCHIVED_MAX => {
                return lease.note_dropped(dropped);
            }
            (Some(part), _) => part,
        };
        let lease = Arc::clone(lease);
        if part == OVERRIDES && self.parts[part].numbers.len() == ARCHIVED_MAX {
            self.drop_archived(part, None, changes);
        }
        changes.push(Change::Archived(Arc::clone(&lease)));
        self.add_archived(part, lease);
    }

    /// Loads stored rows in any order, after the list.
    pub fn load_archive(&mut self, mut rows: Vec<EndedLease>) -> Result<(), &'static str> {
        rows.sort_unstable_by_key(|lease| lease.number);
        let first_kept = self.kept.front().map_or(0, |kept| kept.lease.number);
        for lease in rows {
            let part = lease.part().ok_or("an archived lease has not expired")?;
            if self.parts[part].numbers.len() == ARCHIVED_MAX || lease.number >= first_kept {
                return Err("archived leases are too many, or too new");
            }
            self.add_archived(part, Arc::new(lease));
        }
        Ok(())
    }

    pub(super) fn drop_archived(
        &mut self,
        part: usize,
        dropped: Option<&mut Dropped>,
        changes: &mut Vec<Change>,
    ) {
        let number = self.parts[part].numbers.pop_front().expect("the part has reached a limit");
        let oldest = self.archive.remove(&number).expect("a part has only archived leases").lease;
        self.fingerprint.remove(oldest.fingerprint());
        self.parts[part].bytes -= oldest.bytes();
        if let (EXPIRED, Some(dropped)) = (part, dropped) {
            oldest.note_dropped(dropped);
        }
        changes.push(Change::ArchivedGone(number));
    }

    fn add_archived(&mut self, part: usize, lease: Arc<EndedLease>) {
        self.fingerprint.add(lease.fingerprint());
        self.parts[part].bytes += lease.bytes();
        self.parts[part].numbers.push_back(lease.number);
        self.archive.insert(lease.number, Kept::of(lease));
    }
}
