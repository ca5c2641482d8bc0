//! Reads Tenure's own backups, which `tenure snapshot save` or etcdctl wrote.
//!
//! ```text
//! backup = a snapshot (see tenure_replica::disk::snapshot) | its SHA-256
//! ```

use std::path::Path;

use sha2::{Digest, Sha256};
use tenure_replica::disk::row::Row;
use tenure_replica::disk::snapshot::{BLOCK_BYTES, Reader, SnapshotError};
use tenure_replica::disk::wal::Origin;
use tenure_replica::recover::{FileOffset, Loaded, RecoverError, RowReader, read_row};

use super::error::BackupError;
use super::input::HASH_BYTES;
use super::meter::Meter;
use super::records::{Counter, Records};
use super::source::Source;
use super::{Contents, Kind};
use crate::label::Label;

const POSSIBLY_STALE: &str = "this backup is possibly stale: its member had no quorum, so it may lack acknowledged writes. If other members \
                              have survived, compare the revisions of their backups";

/// The first bytes of gzip, zip, zstd, xz and bzip2.
const COMPRESSED: [&[u8]; 5] = [b"\x1f\x8b", b"PK\x03\x04", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"BZh"];

/// Reads and checks a whole backup. `keep` gets the rows that do not depend on the cluster: records and leases.
pub(super) fn read(
    mut source: Source,
    records: Records,
    meter: &mut Meter<'_>,
    mut keep: impl FnMut(&[u8], &[u8]) -> Result<(), BackupError>,
) -> Result<Contents, BackupError> {
    let path = &source.name().to_owned();
    let begin = &source.begin;
    if begin.starts_with(br#"{"kind":"#) {
        return Err(BackupError::Export(path.to_owned()));
    }
    if COMPRESSED.iter().any(|magic| begin.starts_with(magic)) {
        return Err(BackupError::Compressed(path.to_owned()));
    }
    let mut framing = Reader::new();
    let mut rows = Rows { records, of: None, counter: None, head_at: 0 };
    let mut take = |piece: &[u8]| {
        let taken = framing.take::<RowsError>(piece, |offset, key, value| {
            let is_kept = rows.row(offset, key, value)?;
            if is_kept { keep(key, value).map_err(RowsError::Keep) } else { Ok(()) }
        });
        taken.map_err(|error| error.of(path))
    };
    let mut seal = Seal::default();
    meter.begin("read", source.bytes);
    while let Some(piece) = source.next_piece(meter)? {
        take(seal.add(piece))?;
    }
    let bytes = seal.bytes();
    // The first bytes of a file without space for a hash may show that it is not a backup.
    if bytes <= HASH_BYTES {
        take(&source.begin)?;
    }
    if bytes % BLOCK_BYTES != HASH_BYTES || framing.finish().is_err() {
        return Err(BackupError::Torn(path.clone()));
    }
    let sha256 = seal.finish().ok_or_else(|| BackupError::Hash(path.clone()))?;
    rows.finish(sha256, bytes).map_err(|error| error.of(path))
}

/// Checks that a stream of unknown length ends with the SHA-256 of all bytes before it.
#[derive(Default)]
pub struct Seal {
    hash: Sha256,
    /// The last piece, after the bytes that were held back before it.
    tail: Vec<u8>,
    bytes: u64,
}

impl Seal {
    /// Returns the next bytes that cannot be part of the SHA-256.
    pub fn add(&mut self, piece: &[u8]) -> &[u8] {
        self.tail.drain(..self.hashed_len());
        self.tail.extend_from_slice(piece);
        self.bytes += piece.len() as u64;
        let hashed = &self.tail[..self.hashed_len()];
        self.hash.update(hashed);
        hashed
    }

    fn hashed_len(&self) -> usize {
        self.tail.len().saturating_sub(HASH_BYTES as usize)
    }

    /// The size of all pieces.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the SHA-256 if it matches.
    pub fn finish(&self) -> Option<Vec<u8>> {
        Some(self.hash.clone().finalize().to_vec()).filter(|hash| *hash == self.tail[self.hashed_len()..])
    }
}

/// Checks the rows of a checkpoint of any member.
struct Rows {
    records: Records,
    of: Option<(Origin, RowReader)>,
    counter: Option<Counter>,
    /// The offset of the header row, for errors.
    head_at: u64,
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
            let mut reader = RowReader::new(origin, rand::random()).with_budget(Some(0));
            reader.row(place, key, value)?;
            self.of = Some((origin, reader));
            return Ok(false);
        };
        let row = read_row(place, key, value)?;
        if let Row::Head(head) = &row {
            self.counter = self.records.counter(&head.meta);
            self.head_at = offset;
        }
        let is_kept = match &row {
            Row::Record(_) => true,
            // The copy of a cache may have data that the backup lacks. Without its lease, it reads all keys again.
            Row::Lease(row) => !row.terms.is_cache(),
            _ => false,
        };
        if let (Row::Record(record), Some(counter)) = (&row, &mut self.counter) {
            reader.skip(place, row.key())?;
            counter.record(record);
        } else {
            reader.read(place, row)?;
        }
        Ok(is_kept)
    }

    fn finish(self, id: Vec<u8>, bytes: u64) -> Result<Contents, RowsError> {
        let damaged = |what| RecoverError::Damaged { file: String::new(), offset: self.head_at, what };
        let (origin, reader) = self.of.ok_or_else(|| damaged("it is empty".to_owned()))?;
        let Loaded { state, membership, .. } = reader.finish("the backup")?;
        let label = Label::of(&membership);
        let warnings = label.is_possibly_stale.then(|| POSSIBLY_STALE.to_owned()).into_iter().collect();
        let counted = Counter::finish(self.counter, &state)
            .map_err(|error| damaged(format!("the rows are inconsistent: {error}")))?;
        Ok(Contents { state, counted, id, kind: Kind::Native { origin, bytes, label }, warnings })
    }
}
