//! What a member keeps on disk, as bytes: the write-ahead log, the rows of the checkpoint, and snapshots. The formats are here and not in
//! the storage, so that the simulator runs them too.

pub mod checksum;
pub mod merge;
pub mod row;
pub mod snapshot;
pub mod wal;
