//! Disk space and memory on any Unix.

use std::fs::File;
use std::io;
use std::path::Path;

/// On macOS, a write with `O_DSYNC` may stay in the cache of the drive.
pub(crate) const IS_DSYNC_DURABLE: bool = false;

/// Always fails, because only Linux can allocate space without writing it or changing the size of a larger file.
pub(crate) fn allocate(_: &File, _: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Always fails, so all writes use the page cache.
pub(crate) fn set_direct(_: &File, _: bool) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The C library decides when to return memory.
pub(crate) fn return_free_memory() {}

/// The file leaves memory when it is unmapped.
pub(crate) fn unload(_: &Path) {}
