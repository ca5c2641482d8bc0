//! The open file, pipe or terminal of the audit log. New lines never continue a *torn* one, which a crash or a failed write has cut off.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::config::LogOutput;

pub(super) struct LogFile {
    file: File,
    /// `None` for stdout and stderr.
    path: Option<PathBuf>,
    is_torn: bool,
}

impl LogFile {
    pub(super) fn open(target: &LogOutput) -> io::Result<LogFile> {
        let (file, path) = match target {
            LogOutput::Stderr => {
                (io::stderr().as_fd().try_clone_to_owned()?.into(), Path::new("/dev/stderr"))
            }
            LogOutput::Stdout => {
                (io::stdout().as_fd().try_clone_to_owned()?.into(), Path::new("/dev/stdout"))
            }
            LogOutput::File(path) => {
                (OpenOptions::new().create(true).append(true).mode(0o600).open(path)?, path.as_path())
            }
        };
        let is_torn = last_byte(&file, path).is_some_and(|byte| byte != b'\n');
        let path = matches!(target, LogOutput::File(_)).then(|| path.to_owned());
        Ok(LogFile { file, path, is_torn })
    }

    /// Whether it has no lines of an audit log, as far as is known.
    pub(super) fn is_empty(&self) -> bool {
        self.path.is_none() || stored_bytes(&self.file) == 0
    }

    /// Whether it was renamed or deleted.
    pub(super) fn is_rotated(&self) -> bool {
        let id = |file: io::Result<fs::Metadata>| file.ok().map(|file| (file.dev(), file.ino()));
        self.path.as_ref().is_some_and(|path| id(fs::metadata(path)) != id(self.file.metadata()))
    }

    /// Leaves in `lines` what it could not write.
    pub(super) fn write(&mut self, lines: &mut &[u8]) -> io::Result<()> {
        if self.is_torn {
            self.write_all(&mut &b"\n"[..])?;
        }
        self.write_all(lines)
    }

    fn write_all(&mut self, bytes: &mut &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.file.write(bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(len) => {
                    self.is_torn = bytes[len - 1] != b'\n';
                    *bytes = &bytes[len..];
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Makes a regular file durable, and also its name if the member may read the directory.
    pub(super) fn sync(&self) -> io::Result<()> {
        if stored_bytes(&self.file) == 0 {
            return Ok(());
        }
        self.file.sync_all()?;
        let dir = self.path.as_ref().and_then(|path| File::open(path.canonicalize().ok()?.parent()?).ok());
        dir.map_or(Ok(()), |dir| dir.sync_all())
    }
}

/// 0 unless it is a regular file.
fn stored_bytes(file: &File) -> u64 {
    file.metadata().ok().filter(fs::Metadata::is_file).map_or(0, |metadata| metadata.len())
}

/// Opens the file again by its path, because it is open only for writing.
fn last_byte(file: &File, path: &Path) -> Option<u8> {
    let offset = stored_bytes(file).checked_sub(1)?;
    let mut byte = [0];
    File::open(path).ok()?.read_exact_at(&mut byte, offset).ok()?;
    Some(byte[0])
}
