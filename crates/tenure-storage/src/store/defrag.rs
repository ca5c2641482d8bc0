//! Frees unused disk space: replaces the file by a copy without free pages.

use std::fs::File;
use std::io::{self, Read, Write as _};
use std::os::fd::OwnedFd;
use std::sync::TryLockError;

use heed::CompactionOption;

use crate::files::is_full;
use crate::store::{Env, FILE, PIECE_BYTES, Store, StoreError};

/// The copy, until it replaces the file.
pub(super) const COPY: &str = "data.new";

impl Store {
    /// Copies the file, and replaces it by the copy. Fails if the database is being read. Reads and commits wait for it. After an error,
    /// the database is unchanged.
    pub(crate) fn defragment(&self) -> Result<(), StoreError> {
        let path = self.path();
        // Does not wait for a reader: a snapshot can take very long, and this thread also writes the checkpoints.
        let mut open = match self.env.try_write() {
            Ok(open) => open,
            Err(TryLockError::WouldBlock) => return Err(StoreError::Read(path)),
            Err(TryLockError::Poisoned(_)) => unreachable!("nothing panics while it holds this lock"),
        };
        let env = open.as_ref().expect("open until it is closed");
        let copied = self.dir.create(COPY).and_then(|mut file| {
            copy_in_pieces(env, &mut file)?;
            file.sync_all()?;
            self.dir.sync()?;
            // Otherwise, LMDB could not open the copy.
            self.dir.check_in_place()
        });
        if let Err(error) = copied {
            // Frees the space.
            let _ = self.dir.remove(COPY);
            if is_full(&error) {
                return Err(StoreError::Full(path));
            }
            return Err(StoreError::Failed { path, what: "cannot copy it", error: error.to_string() });
        }
        self.reopen(&mut open, || {
            self.dir.rename(COPY, FILE)?;
            self.dir.sync()
        });
        Ok(())
    }
}

/// LMDB writes the whole copy in one call. A pipe lets another thread sync it in pieces.
fn copy_in_pieces(env: &Env, file: &mut File) -> io::Result<()> {
    let (reader, writer) = io::pipe()?;
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("defragment".to_owned());
        let copying = thread.spawn_scoped(scope, || {
            env.copy_to_file(&mut File::from(OwnedFd::from(writer)), CompactionOption::Enabled)
        })?;
        let written = write_or_drain(reader, file);
        let copied = copying.join().expect("LMDB does not panic");
        written.and(copied.map_err(|error| io::Error::other(error.to_string())))
    })
}

/// Reads to the end even after an error. If the pipe were closed, LMDB would wait for SIGPIPE, which macOS discards.
fn write_or_drain(mut reader: impl Read, file: &mut File) -> io::Result<()> {
    write_in_pieces(&mut reader, file).inspect_err(|_| _ = io::copy(&mut reader, &mut io::sink()))
}

fn write_in_pieces(mut reader: impl Read, file: &mut File) -> io::Result<()> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    loop {
        piece.clear();
        reader.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
        file.write_all(&piece)?;
        if piece.len() < PIECE_BYTES {
            return Ok(());
        }
        file.sync_data()?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pipe_is_drained_after_a_failed_write() {
        let mut read_only = File::open("/dev/null").expect("it exists");
        let mut pipe = io::repeat(1).take(3 * PIECE_BYTES as u64);
        assert!(write_or_drain(&mut pipe, &mut read_only).is_err());
        assert_eq!(pipe.limit(), 0);
    }
}
