//! The format of the write-ahead log: how segments are structured, what to write for a batch, and which records to accept when they are
//! read. This code does not access files. Its callers, such as the storage and the simulator, execute [`WalOp`]s.
//!
//! ```text
//! segment = header, zero-padded to 512 bytes · records, each 8-byte aligned · old content of the file
//! record  = len u32 | type u8 | 0 u8 | 0 u16 | term u64 | index u64 | prev_synced_off u64
//!           | crc u32 of header and payload | crc u32 of the header alone | payload | zeros to 8 bytes
//! ```
//!
//! Both checksums (CRC32C) include the segment's seed and the record's offset, so a record is valid only where it was written. The old
//! content of a recycled segment is never valid. The header has its own checksum, so that the length is checked before it is used. So a
//! search for records after a damaged one looks at each place only once.
//!
//! `prev_synced_off` says how much of the segment was durable *before* this record was written. This distinguishes torn writes from damage,
//! see [`scan`].
//!
//! Each segment contains the offset at which the previous one ended, and repeats the hard state. Each start of the process starts a new
//! log: [`Restart`] copies the needed entries to one segment, which is renamed into place only when fully durable. So new records never
//! follow records that may not be durable, and nothing before the last restart is read again.

mod record;
mod scan;
mod segment;
mod writer;

pub use record::{Body, Record};
pub use scan::{Damage, Scanned, Tail, scan_closed, scan_last};
pub use segment::{HEADER_BYTES, Header, HeaderError, Origin};
pub use writer::{Restart, Settings, Writer};

/// The version of the segment format. To name newer versions in errors, all versions must keep the magic number, the place of the version,
/// and the checksum of the header.
pub const FORMAT: u32 = 1;

/// An operation on the files of the log. Operations must be executed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WalOp {
    Write {
        segment: u64,
        offset: u64,
        bytes: Vec<u8>,
    },
    /// Make all writes to this segment durable.
    Sync {
        segment: u64,
    },
    /// Create a segment of `capacity` bytes that starts with `head`. The rest can be the old content of a spare file. The segment may get
    /// its name only when `head` is durable. The name must be durable before the next operation.
    NewSegment {
        segment: u64,
        capacity: u64,
        head: Vec<u8>,
    },
}

#[cfg(test)]
mod tests;
