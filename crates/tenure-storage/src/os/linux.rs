//! Disk space and memory on Linux.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

pub(crate) const IS_DSYNC_DURABLE: bool = true;

/// This much of a file is removed from memory at once.
const UNLOADED_BYTES: usize = 4 << 20;

/// Allocates disk space without writing it.
pub(crate) fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes)?)
}

/// Sets whether writes bypass the page cache.
pub(crate) fn set_direct(file: &File, is_direct: bool) -> io::Result<()> {
    let mut flags = rustix::fs::fcntl_getfl(file)?;
    flags.set(rustix::fs::OFlags::DIRECT, is_direct);
    Ok(rustix::fs::fcntl_setfl(file, flags)?)
}

/// LMDB copies pages into memory of the C library. glibc keeps up to 64 MiB of it for later.
pub(crate) fn return_free_memory() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "this function exists in C only")]
    {
        unsafe extern "C" {
            safe fn malloc_trim(kept_bytes: usize) -> std::ffi::c_int;
        }
        malloc_trim(0);
    }
}

/// Removes a file from the memory of this process in pieces, before it is unmapped. Unmapping a gigabyte at once, after a snapshot
/// was read, blocked the main loop for a quarter of a second when it allocated memory.
///
/// Call it only while the file is not read or written. It may fail, as the file is unmapped anyway.
#[expect(unsafe_code, reason = "only the address of the map says which memory it is")]
pub(crate) fn unload(path: &Path) {
    let Some((start, bytes)) = File::open(path).ok().and_then(|file| mapped(&file)) else { return };
    for at in (0..bytes).step_by(UNLOADED_BYTES) {
        let from = (start + at) as *mut _;
        let len = UNLOADED_BYTES.min(bytes - at);
        // SAFETY: these addresses are LMDB's map of its file. It is shared and read-only, so later reads get the same bytes
        // from the file again.
        if unsafe { rustix::mm::madvise(from, len, rustix::mm::Advice::LinuxDontNeed) }.is_err() {
            return;
        }
    }
}

/// The address and size of the read-only memory map of this file.
fn mapped(file: &File) -> Option<(usize, usize)> {
    let meta = file.metadata().ok()?;
    let maps = std::fs::read_to_string("/proc/self/maps").ok()?;
    maps.lines().find_map(|line| {
        let mut fields = line.split_ascii_whitespace();
        let (range, rights, _, device) = (fields.next()?, fields.next()?, fields.next()?, fields.next()?);
        let (major, minor) = device.split_once(':')?;
        let number = |text| u32::from_str_radix(text, 16).ok();
        let device = rustix::fs::makedev(number(major)?, number(minor)?);
        let inode: u64 = fields.next()?.parse().ok()?;
        if rights != "r--s" || (device, inode) != (meta.dev(), meta.ino()) {
            return None;
        }
        let (start, end) = range.split_once('-')?;
        let address = |text| usize::from_str_radix(text, 16).ok();
        let start = address(start)?;
        let end = address(end)?;
        Some((start, (end - start).min(usize::try_from(meta.len()).ok()?)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Store;

    #[test]
    fn the_map_of_a_file_is_found() {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let store = Store::open(dir.path(), 1 << 26, true).expect("it is new");
        let (start, bytes) = mapped(&File::open(store.path()).expect("it is there")).expect("LMDB maps it");
        assert!(start > 0 && bytes as u64 == store.bytes());
        assert_eq!(mapped(&tempfile::tempfile().expect("a file")), None);
    }
}
