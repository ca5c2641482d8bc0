//! Writes to one file of the log, for the threads `log` and `spares`.
//!
//! Most writes are *direct*: they bypass the page cache, which takes less CPU time. They still need a sync. Direct writes cover whole
//! blocks. So each write repeats the data that its first block already has, as the kernel does when it syncs a cached page, and fills its
//! last block with zeros. If the file system refuses direct writes, the same blocks go through the cache.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::LazyLock;

use crate::{files, os};

/// The offset, the length and the memory address of a direct write are multiples of this.
const BLOCK_BYTES: usize = 4096;
/// Limits the memory of the buffer. Smaller writes would be slow on network disks, because each waits for the one before it.
const WRITE_BYTES_MAX: usize = 4 << 20;
/// How many zeros one write has at most.
const FILL_BYTES_MAX: u64 = 1 << 20;

/// Shared, because the allocator would keep the freed buffer of each thread that has filled a file.
static ZEROS: LazyLock<&[u8]> = LazyLock::new(|| aligned(Box::leak(Box::default()), FILL_BYTES_MAX as usize));

pub(crate) struct OpenSegment {
    file: File,
    capacity: u64,
    /// The end of the data.
    end: u64,
    /// The data in the last block, unless this block is full.
    tail: Vec<u8>,
    buffer: Vec<u8>,
    may_be_direct: bool,
    /// The mode of the file, and so of the last write.
    is_direct: bool,
    /// The cache has data that is not synced. A direct write would first have to wait until this is written.
    is_dirty: bool,
}

impl OpenSegment {
    /// Old content of the file is overwritten from its start. Without syncs, all writes use the cache, so that none waits for the disk.
    pub(crate) fn new(file: File, capacity: u64, has_syncs: bool) -> OpenSegment {
        OpenSegment {
            file,
            capacity,
            end: 0,
            tail: Vec::new(),
            buffer: Vec::new(),
            may_be_direct: has_syncs,
            is_direct: false,
            is_dirty: false,
        }
    }

    pub(crate) fn is_direct(&self) -> bool {
        self.is_direct
    }

    /// Writes zeros after the end of the file until it has `bytes`. Leaves the file in its usual mode.
    pub(crate) fn fill(&mut self, bytes: u64) -> io::Result<()> {
        let mut len = self.file.metadata()?.len().next_multiple_of(BLOCK_BYTES as u64).min(bytes);
        self.fill_cached(len)?;
        let blocks_end = bytes - bytes % BLOCK_BYTES as u64;
        while self.may_be_direct && len < blocks_end {
            let step = (blocks_end - len).min(FILL_BYTES_MAX);
            self.write_blocks(&ZEROS[..step as usize], len, true)?;
            len += step;
        }
        self.fill_cached(bytes)
    }

    fn fill_cached(&mut self, bytes: u64) -> io::Result<()> {
        self.set_direct(false)?;
        files::fill(&self.file, bytes)
    }

    /// Adds data that the caller syncs next. If this fails, it can be repeated.
    pub(crate) fn append(&mut self, data: &[u8], offset: u64) -> io::Result<()> {
        assert_eq!(offset, self.end, "a segment is written without gaps");
        assert!(offset + data.len() as u64 <= self.capacity, "records fit into their segment");
        let mut buffer = std::mem::take(&mut self.buffer);
        let mut at = offset - self.tail.len() as u64;
        let mut rest = data;
        while !rest.is_empty() {
            let repeated = if at < offset { &self.tail[..] } else { &[] };
            let (new, later) = rest.split_at(rest.len().min(WRITE_BYTES_MAX - repeated.len()));
            let used = repeated.len() + new.len();
            let len = (used.next_multiple_of(BLOCK_BYTES) as u64).min(self.capacity - at) as usize;
            let blocks = aligned(&mut buffer, len);
            blocks[..repeated.len()].copy_from_slice(repeated);
            blocks[repeated.len()..used].copy_from_slice(new);
            blocks[used..].fill(0);
            self.write_blocks(blocks, at, !self.is_dirty && len.is_multiple_of(BLOCK_BYTES))?;
            at += used as u64;
            rest = later;
        }
        self.buffer = buffer;
        self.advance(data);
        Ok(())
    }

    /// Prepares for a write that no sync follows, so it need not wait for the disk. Also frees the buffer.
    pub(crate) fn rest(&mut self) {
        self.is_dirty = true;
        self.buffer = Vec::new();
    }

    pub(crate) fn sync_data(&mut self) -> io::Result<()> {
        self.is_dirty = false;
        self.file.sync_data()
    }

    pub(crate) fn sync_all(&mut self) -> io::Result<()> {
        self.is_dirty = false;
        self.file.sync_all()
    }

    pub(crate) fn into_file(self) -> File {
        assert!(!self.is_direct, "only a file that was just filled is passed on");
        self.file
    }

    fn advance(&mut self, data: &[u8]) {
        self.end += data.len() as u64;
        let tail_len = (self.end % BLOCK_BYTES as u64) as usize;
        if tail_len <= data.len() {
            self.tail.clear();
        }
        self.tail.extend_from_slice(&data[data.len().saturating_sub(tail_len)..]);
    }

    fn write_blocks(&mut self, blocks: &[u8], offset: u64, prefers_direct: bool) -> io::Result<()> {
        if prefers_direct && self.may_be_direct {
            // Some file systems refuse the mode, and others only the write.
            if self.set_direct(true).is_ok() {
                match self.file.write_all_at(blocks, offset) {
                    Err(error) if is_refused(&error) => {}
                    written => return written,
                }
            }
            self.may_be_direct = false;
        }
        self.set_direct(false)?;
        self.file.write_all_at(blocks, offset)
    }

    fn set_direct(&mut self, is_direct: bool) -> io::Result<()> {
        if self.is_direct != is_direct {
            os::set_direct(&self.file, is_direct)?;
            self.is_direct = is_direct;
        }
        Ok(())
    }
}

fn is_refused(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported)
}

/// A part of the buffer whose address suits a direct write. If the buffer is too small, zeros replace it.
fn aligned(buffer: &mut Vec<u8>, len: usize) -> &mut [u8] {
    if buffer.len() < len + BLOCK_BYTES {
        // Unlike `resize`, this need not touch the memory.
        *buffer = vec![0; len.next_power_of_two() + BLOCK_BYTES];
    }
    let start = buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
    &mut buffer[start..start + len]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(capacity: usize, has_syncs: bool) -> (OpenSegment, tempfile::NamedTempFile) {
        let file = tempfile::NamedTempFile::new().unwrap();
        (OpenSegment::new(file.reopen().unwrap(), capacity as u64, has_syncs), file)
    }

    #[test]
    fn the_file_has_all_data_and_then_zeros_after_each_write() {
        let lens = [1, 4094, 1, 4096, 10, 0, 4096, 4090, 7, WRITE_BYTES_MAX + 5000, 3, 4096, 100];
        let capacity = lens.iter().sum();
        for (has_syncs, rest_every) in [(true, 2), (true, 3), (true, 100), (false, 100)] {
            let (mut segment, file) = segment(capacity, has_syncs);
            segment.fill(capacity as u64).unwrap();
            let mut expected = vec![0; capacity];
            let mut end = 0;
            for (number, len) in (1..).zip(lens) {
                let data = &(number..=251).collect::<Vec<u8>>().repeat(len / 200 + 1)[..len];
                if number % rest_every == 0 {
                    segment.rest();
                    segment.append(data, end as u64).unwrap();
                } else {
                    segment.append(data, end as u64).unwrap();
                    segment.sync_data().unwrap();
                }
                expected[end..end + len].copy_from_slice(data);
                end += len;
                assert!(std::fs::read(&file).unwrap() == expected, "write {number}");
            }
        }
    }

    #[test]
    fn filling_keeps_the_content() {
        let (mut segment, file) = segment(20_000, true);
        std::fs::write(&file, "old").unwrap();
        segment.fill(20_000).unwrap();
        segment.fill(10).unwrap();
        assert_eq!(std::fs::read(&file).unwrap(), [&b"old"[..], &[0; 19_997]].concat());
    }

    #[test]
    fn an_incomplete_file_is_filled_after_a_direct_write() {
        let (mut segment, file) = segment(20_000, true);
        std::fs::write(&file, [0; 5001]).unwrap();
        segment.append(b"new", 0).unwrap();
        segment.fill(20_000).unwrap();
        assert_eq!(std::fs::read(&file).unwrap(), [&b"new"[..], &[0; 19_997]].concat());
    }

    #[test]
    fn a_refused_direct_write_goes_through_the_cache() {
        let (mut segment, file) = segment(4, true);
        // This is not aligned, like our blocks on a disk with larger ones.
        segment.write_blocks(b"abc", 1, true).unwrap();
        assert_eq!(std::fs::read(&file).unwrap(), b"\0abc");
    }

    #[test]
    fn a_failed_write_can_be_repeated() {
        let (mut segment, file) = segment(5003, false);
        segment.append(b"abc", 0).unwrap();
        let writable = std::mem::replace(&mut segment.file, File::open(&file).unwrap());
        segment.append(&[7; 5000], 3).unwrap_err();
        segment.file = writable;
        segment.append(&[7; 5000], 3).unwrap();
        assert_eq!(std::fs::read(&file).unwrap(), [&b"abc"[..], &[7; 5000]].concat());
    }
}
