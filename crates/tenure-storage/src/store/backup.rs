//! The rows of a backup. They omit the receipts, ended leases, events and release hashes, which a restored cluster does not need. They have
//! the history ID in a [`Label`]. So a backup needs no newer format, and the backup jobs of older versions can still verify it.

use tenure_replica::disk::row::{self, Row, RowKey};
use tenure_state::applied::Change;
use tenure_state::command::{ENQUEUE_FORMAT, LeaseDetails, STRICT_FORMAT, TIMELINE_FORMAT};

use super::{Store, StoreError};
use crate::label::Label;

/// The last format of rows without receipts.
const ROWS_FORMAT: u32 = 7;
const _: () = assert!(row::FORMAT == ROWS_FORMAT + 6, "decide whether backups need the new format");

impl Store {
    /// Like [`Store::read`], for a backup.
    pub(crate) fn read_backup<E: From<StoreError>>(
        &self,
        is_possibly_stale: bool,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let omitted = [RowKey::LeaseEnded(0), RowKey::Archived(0), RowKey::Receipt(0), RowKey::Event(0)]
            .map(|key| key.encode()[0]);
        let mut label = Label { is_possibly_stale, ..Label::default() };
        self.read_except(&omitted, |key, value, omitted_count| {
            visit(key, adjusted(key, value, omitted_count, &mut label).as_deref().unwrap_or(value))
        })
    }
}

/// `None` if the row stays as it is. So does a damaged one, which the reader of the backup reports.
fn adjusted(key: &[u8], value: &[u8], omitted_count: u64, label: &mut Label) -> Option<Vec<u8>> {
    RowKey::decode(key)
        .ok()
        .filter(|key| matches!(key, RowKey::Format | RowKey::Head | RowKey::Membership | RowKey::Lease(_)))?;
    match row::decode(key, value).ok()? {
        Row::Format { format, origin } => Some(row::encode_format(origin, format.min(ROWS_FORMAT))),
        Row::Head(mut head) => {
            head.row_count = head.row_count.checked_sub(omitted_count)?;
            label.had_timeline = head.meta.format >= TIMELINE_FORMAT;
            label.had_markers = head.meta.format >= ENQUEUE_FORMAT;
            head.meta.format = head.meta.format.min(STRICT_FORMAT);
            // A restore decides anew how long locks wait.
            head.meta.locks_wait_until = None;
            label.history_id = head.meta.history_id.take();
            Some(row::encode_head(&head))
        }
        Row::Membership(membership) => Some(row::encode_membership(&label.attach(membership))),
        Row::Lease(mut lease) if lease.terms.details().release_hash.is_some() => {
            let details = LeaseDetails { release_hash: None, ..lease.terms.details().clone() };
            lease.terms = lease.terms.with(details);
            row::encode_change(&Change::Lease(lease))
        }
        _ => None,
    }
}
