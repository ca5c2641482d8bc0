//! Where a backup comes from: a file, or a pipe that can be read only once.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::error::BackupError;
use super::input::{Input, PIECE_BYTES};
use super::meter::Meter;
use crate::datadir::refuse_other_data;

const FIRST_BYTES: u64 = 8 << 10;
/// How long to wait for data from a pipe before checking whether the caller wants to cancel.
const WAIT_MAX: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

/// An open backup, which is read from its start to its end.
pub struct Source {
    name: PathBuf,
    file: File,
    /// `None` for a pipe.
    pub(super) bytes: Option<u64>,
    /// The first bytes, which show the format.
    pub(super) begin: Vec<u8>,
    /// Empty until the first piece is read.
    buffer: Vec<u8>,
}

impl Source {
    /// `-` is standard input. Waits for the first bytes of a pipe.
    pub fn open(path: &Path) -> Result<Source, BackupError> {
        let name = if path == Path::new("-") { Path::new("standard input") } else { path };
        // Opening /dev/stdin fails if it is a socket, or a pipe of another user.
        let file = if name != path || path == Path::new("/dev/stdin") {
            io::stdin().as_fd().try_clone_to_owned().map(File::from)
        } else {
            refuse_other_data(path)?;
            File::open(path)
        };
        let mut file = file.map_err(BackupError::io(name, "cannot open it"))?;
        if file.is_terminal() {
            return Err(BackupError::Terminal(name.to_owned()));
        }
        let metadata = file.metadata().map_err(BackupError::io(name, "cannot look at it"))?;
        let is_whole_file = metadata.is_file() && file.stream_position().is_ok_and(|offset| offset == 0);
        let mut begin = Vec::new();
        (&file).take(FIRST_BYTES).read_to_end(&mut begin).map_err(BackupError::io(name, "cannot read it"))?;
        let bytes = is_whole_file.then_some(metadata.len());
        Ok(Source { name: name.to_owned(), file, bytes, begin, buffer: Vec::new() })
    }

    /// For messages.
    pub fn name(&self) -> &Path {
        &self.name
    }

    /// Returns `None` at the end.
    pub(super) fn next_piece(&mut self, meter: &mut Meter<'_>) -> Result<Option<&[u8]>, BackupError> {
        let len = if self.buffer.is_empty() {
            self.buffer.clone_from(&self.begin);
            self.buffer.resize(PIECE_BYTES as usize, 0);
            self.begin.len()
        } else {
            self.read(meter)?
        };
        meter.add(len)?;
        Ok((len > 0).then(|| &self.buffer[..len]))
    }

    fn read(&mut self, meter: &mut Meter<'_>) -> Result<usize, BackupError> {
        loop {
            let is_silent = self.bytes.is_none()
                && poll(&mut [PollFd::new(&self.file, PollFlags::IN)], Some(&WAIT_MAX))
                    .map_or_else(|error| error == rustix::io::Errno::INTR, |ready| ready == 0);
            if !is_silent {
                match self.file.read(&mut self.buffer) {
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    read => return read.map_err(BackupError::io(&self.name, "cannot read it")),
                }
            }
            // Lets the progress callback cancel the read.
            meter.add(0)?;
        }
    }

    /// For snapshots of etcd, which cannot be read in order. A pipe is copied to a file without a name in `dir`.
    pub(super) fn into_input(mut self, dir: &Path, meter: &mut Meter<'_>) -> Result<Input, BackupError> {
        if let Some(bytes) = self.bytes {
            return Ok(Input { path: self.name, bytes, file: self.file });
        }
        let cannot_write = || BackupError::io(dir, "cannot write a temporary copy of etcd's snapshot");
        let mut file = tempfile::tempfile_in(dir).map_err(cannot_write())?;
        let mut bytes = 0;
        meter.begin("copied", None);
        while let Some(piece) = self.next_piece(meter)? {
            file.write_all(piece).map_err(cannot_write())?;
            bytes += piece.len() as u64;
        }
        Ok(Input { path: self.name, bytes, file })
    }
}
