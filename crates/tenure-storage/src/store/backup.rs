//! The rows of a backup. They omit the receipts, which matter only while a client repeats a write. So a backup needs no format for them,
//! and the backup jobs of the previous version can still verify it.

use tenure_replica::row::{self, Row, RowKey};
use tenure_state::command::STRICT_FORMAT;

use super::{Store, StoreError};

/// The last format of rows without receipts.
const ROWS_FORMAT: u32 = 7;
const _: () = assert!(row::FORMAT == ROWS_FORMAT + 1, "decide whether backups need the new format");

impl Store {
    /// Like [`Store::read`], for a backup.
    pub(crate) fn read_backup<E: From<StoreError>>(
        &self,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let receipts = RowKey::Receipt(0).encode();
        self.read_before(Some(&*receipts), |key, value, omitted_count| {
            visit(key, adjusted(key, value, omitted_count).as_deref().unwrap_or(value))
        })
    }
}

/// `None` if the row stays as it is. So does a damaged one, which the reader of the backup reports.
fn adjusted(key: &[u8], value: &[u8], omitted_count: u64) -> Option<Vec<u8>> {
    RowKey::decode(key).ok().filter(|key| matches!(key, RowKey::Format | RowKey::Head))?;
    match row::decode(key, value).ok()? {
        Row::Format { format, origin } => Some(row::encode_format(origin, format.min(ROWS_FORMAT))),
        Row::Head(mut head) => {
            head.row_count = head.row_count.checked_sub(omitted_count)?;
            head.meta.format = head.meta.format.min(STRICT_FORMAT);
            Some(row::encode_head(&head))
        }
        _ => None,
    }
}
