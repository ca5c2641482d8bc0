//! A file that is read as a backup, and the errors that name it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{FlockOperation, flock};
use sha2::{Digest, Sha256};

use super::error::BackupError;
use super::meter::Meter;
use crate::datadir::refuse_other_data;

/// The size of the SHA-256 at the end of both formats. It covers all bytes before it.
pub(super) const HASH_BYTES: u64 = 32;
pub(super) type Hash = [u8; HASH_BYTES as usize];
const BEGIN_BYTES: u64 = 8 << 10;
const PIECE_BYTES: u64 = 256 << 10;

pub(super) struct Input<'a> {
    pub path: &'a Path,
    pub bytes: u64,
    file: File,
}

impl Input<'_> {
    pub fn open(path: &Path) -> Result<Input<'_>, BackupError> {
        refuse_other_data(path)?;
        let file = File::open(path).map_err(BackupError::io(path, "cannot open it"))?;
        let bytes = file.metadata().map_err(BackupError::io(path, "cannot look at it"))?.len();
        Ok(Input { path, bytes, file })
    }

    /// Fails if a running etcd has locked the file, and keeps etcd from starting on it. Some file systems have no locks.
    pub fn lock(&self) -> Result<(), BackupError> {
        match flock(&self.file, FlockOperation::NonBlockingLockShared) {
            Err(rustix::io::Errno::WOULDBLOCK) => Err(BackupError::InUse(self.path.to_owned())),
            _ => Ok(()),
        }
    }

    /// The first bytes, which show the format.
    pub fn begin(&self) -> Result<Vec<u8>, BackupError> {
        let mut begin = vec![0; self.bytes.min(BEGIN_BYTES) as usize];
        self.read_at(&mut begin, 0)?;
        Ok(begin)
    }

    pub fn stored_hash(&self) -> Result<Hash, BackupError> {
        let mut hash = Hash::default();
        self.read_at(&mut hash, self.bytes.saturating_sub(HASH_BYTES))?;
        Ok(hash)
    }

    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), BackupError> {
        self.file.read_exact_at(buffer, offset).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.torn(),
            _ => BackupError::io(self.path, "cannot read it")(error),
        })
    }

    /// Passes on the first `bytes` of the file.
    pub fn for_each_piece(
        &self,
        bytes: u64,
        meter: &mut Meter<'_>,
        mut on_piece: impl FnMut(&[u8]) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let mut buffer = vec![0; PIECE_BYTES.min(bytes) as usize];
        for offset in (0..bytes).step_by(PIECE_BYTES as usize) {
            let piece = &mut buffer[..PIECE_BYTES.min(bytes - offset) as usize];
            self.read_at(piece, offset)?;
            on_piece(piece)?;
            meter.add(piece.len())?;
        }
        Ok(())
    }

    /// The SHA-256 of the first `bytes` of the file.
    pub fn sha256(&self, bytes: u64, meter: &mut Meter<'_>) -> Result<Hash, BackupError> {
        let mut hash = Sha256::new();
        meter.begin("hashed", Some(bytes));
        self.for_each_piece(bytes, meter, |piece| {
            hash.update(piece);
            Ok(())
        })?;
        Ok(hash.finalize().into())
    }

    pub fn torn(&self) -> BackupError {
        BackupError::Torn(self.path.to_owned())
    }

    pub fn damaged(&self, offset: u64, what: impl Into<String>) -> BackupError {
        BackupError::Damaged { path: self.path.to_owned(), offset, what: what.into() }
    }
}
