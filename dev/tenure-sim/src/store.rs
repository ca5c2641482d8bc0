//! The rows of a checkpoint on a simulated disk.

use tenure_replica::disk::merge::MergedCheckpoint;
use tenure_replica::disk::row::{self, Head, Row, RowKey};
use tenure_replica::disk::wal::Origin;
use tenure_replica::input::Snapshot;
use tenure_replica::recover::{FileOffset, RowReader};

use crate::disk::Rows;

/// Writes all rows atomically, as the server does.
pub fn commit(merged: &MergedCheckpoint, origin: Origin, rows: &mut Rows) {
    for (key, value) in merged.rows(origin) {
        match value {
            Some(value) => rows.insert(key.to_vec(), value),
            None => rows.remove(&key.to_vec()),
        };
    }
    let head_key = RowKey::Head.encode().to_vec();
    let row_count = rows.len() as u64 + u64::from(!rows.contains_key(&head_key));
    rows.insert(head_key, merged.head(row_count));
}

/// The applied index of a checkpoint.
pub fn applied(rows: &Rows) -> u64 {
    head(rows).map_or(0, |head| head.meta.applied)
}

fn head(rows: &Rows) -> Option<Head> {
    let key = RowKey::Head.encode().to_vec();
    match row::decode(&key, rows.get(&key)?) {
        Ok(Row::Head(head)) => Some(head),
        other => panic!("the row that says as of when the others are is {other:?}"),
    }
}

/// Reads the checkpoint of the member `sender` as a snapshot.
pub fn snapshot(sender: Origin, rows: &Rows, budget: Option<u64>) -> Snapshot {
    let mut reader = RowReader::new(sender, 0).with_budget(budget);
    for (key, value) in rows {
        reader.row(FileOffset { file: "snapshot", offset: 0 }, key, value).expect("it was a checkpoint");
    }
    let loaded = reader.finish("snapshot").expect("it was a checkpoint");
    Snapshot { state: loaded.state, applied_term: loaded.applied_term, membership: loaded.membership }
}

/// Converts the rows of a snapshot into the checkpoint of the receiver.
pub fn installed(origin: Origin, mut rows: Rows) -> Rows {
    let head = head(&rows).expect("a snapshot has a head");
    let format = row::format_of(&head.meta);
    rows.insert(RowKey::Format.encode().to_vec(), row::encode_format(origin, format));
    rows.insert(RowKey::Installed.encode().to_vec(), row::encode_installed());
    let row_count = rows.len() as u64;
    rows.insert(RowKey::Head.encode().to_vec(), row::encode_head(&Head { row_count, ..head }));
    rows
}
