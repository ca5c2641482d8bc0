//! Reads Tenure's own backups, which `tenure snapshot save` or etcdctl wrote.
//!
//! ```text
//! backup = a snapshot (see tenure_replica::snapshot) | its SHA-256
//! ```

use std::path::Path;

use sha2::{Digest, Sha256};
use tenure_replica::recover::{FileOffset, Loaded, RecoverError, RowReader, read_row};
use tenure_replica::row::{Row, RowKey};
use tenure_replica::snapshot::{BLOCK_BYTES, Reader, SnapshotError};
use tenure_replica::wal::Origin;

use super::error::BackupError;
use super::input::{HASH_BYTES, Input};
use super::meter::Meter;
use super::{Contents, Kind};

/// The first bytes of gzip, zip, zstd, xz and bzip2.
const COMPRESSED: [&[u8]; 5] = [b"\x1f\x8b", b"PK\x03\x04", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"BZh"];

/// Reads and checks a whole backup. `keep` gets the rows that do not depend on the cluster: records and leases.
pub(super) fn read(
    input: &Input<'_>,
    meter: &mut Meter<'_>,
    mut keep: impl FnMut(&[u8], &[u8]) -> Result<(), BackupError>,
) -> Result<Contents, BackupError> {
    let Input { path, bytes, .. } = *input;
    let begin = input.begin()?;
    if begin.starts_with(br#"{"kind":"#) {
        return Err(BackupError::Export(path.to_owned()));
    }
    if COMPRESSED.iter().any(|magic| begin.starts_with(magic)) {
        return Err(BackupError::Compressed(path.to_owned()));
    }
    // A file without space for a hash is read too, as its first bytes may show that it is not a backup.
    let hashed_bytes = if bytes > HASH_BYTES { bytes - HASH_BYTES } else { bytes };
    let mut framing = Reader::new();
    let mut rows = Rows::default();
    let mut hash = Sha256::new();
    meter.begin("read", Some(hashed_bytes));
    input.for_each_piece(hashed_bytes, meter, |piece| {
        hash.update(piece);
        let taken = framing.take::<RowsError>(piece, |offset, key, value| {
            let is_kept = rows.row(offset, key, value)?;
            if is_kept { keep(key, value).map_err(RowsError::Keep) } else { Ok(()) }
        });
        taken.map_err(|error| error.of(path))
    })?;
    if bytes % BLOCK_BYTES != HASH_BYTES || framing.finish().is_err() {
        return Err(input.torn());
    }
    let sha256 = hash.finalize().to_vec();
    if sha256 != input.stored_hash()? {
        return Err(BackupError::Hash(path.to_owned()));
    }
    let (loaded, origin) = rows.finish().map_err(|error| error.of(path))?;
    Ok(Contents { state: loaded.state, id: sha256, kind: Kind::Native(origin), warnings: Vec::new() })
}

/// Checks the rows of a checkpoint of any member.
#[derive(Default)]
struct Rows {
    of: Option<(Origin, RowReader)>,
}

enum RowsError {
    Stream(SnapshotError),
    Rows(RecoverError),
    Keep(BackupError),
}

impl From<SnapshotError> for RowsError {
    fn from(error: SnapshotError) -> RowsError {
        RowsError::Stream(error)
    }
}

impl From<RecoverError> for RowsError {
    fn from(error: RecoverError) -> RowsError {
        RowsError::Rows(error)
    }
}

impl RowsError {
    fn of(self, path: &Path) -> BackupError {
        let path = path.to_owned();
        match self {
            RowsError::Stream(SnapshotError::Unfinished { .. }) => BackupError::Torn(path),
            RowsError::Stream(SnapshotError::TooLarge { offset, bytes }) => {
                let what = format!("impossible size of a value: {bytes} bytes");
                BackupError::Damaged { path, offset, what }
            }
            RowsError::Stream(SnapshotError::BehindEnd { offset }) => {
                let what = "there is data after its end".to_owned();
                BackupError::Damaged { path, offset, what }
            }
            RowsError::Stream(why @ (SnapshotError::NotASnapshot | SnapshotError::NewerFormat { .. })) => {
                BackupError::NotABackup { path, why }
            }
            // The rest of the error is about data directories.
            RowsError::Rows(RecoverError::Damaged { offset, what, .. }) => {
                BackupError::Damaged { path, offset, what }
            }
            RowsError::Rows(error) => BackupError::Rows { path, error },
            RowsError::Keep(error) => error,
        }
    }
}

impl Rows {
    /// Returns whether the row does not depend on the cluster.
    fn row(&mut self, offset: u64, key: &[u8], value: &[u8]) -> Result<bool, RowsError> {
        let place = FileOffset { file: "the backup", offset };
        let Some((_, reader)) = &mut self.of else {
            let Row::Format { origin, .. } = read_row(place, key, value)? else {
                let what = "it does not begin with the row that names the format".to_owned();
                return Err(RecoverError::Damaged { file: String::new(), offset, what }.into());
            };
            let mut reader = RowReader::new(origin, rand::random());
            reader.row(place, key, value)?;
            self.of = Some((origin, reader));
            return Ok(false);
        };
        reader.row(place, key, value)?;
        Ok(match RowKey::decode(key) {
            Ok(RowKey::Record(_)) => true,
            // The copy of a cache may have data that the backup lacks. Without its lease, it reads all keys again.
            Ok(RowKey::Lease(_)) => {
                !matches!(read_row(place, key, value)?, Row::Lease(row) if row.terms.is_cache())
            }
            _ => false,
        })
    }

    fn finish(self) -> Result<(Loaded, Origin), RowsError> {
        let nothing =
            || RecoverError::Damaged { file: String::new(), offset: 0, what: "it is empty".to_owned() };
        let (origin, reader) = self.of.ok_or_else(nothing)?;
        Ok((reader.finish("the backup")?, origin))
    }
}
