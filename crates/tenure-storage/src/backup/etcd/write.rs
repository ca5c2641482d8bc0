//! Converts a backup to a snapshot of etcd. Records are written while the backup is read, and everything else from its state.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use tenure_replica::disk::row::{self, Row};
use tenure_state::State;
use tenure_state::ids::Revision;

use super::bolt::{Tree, Writer};
use super::{auth, bucket, history, leases};
use crate::backup::error::BackupError;
use crate::backup::input::{HASH_BYTES, Input};
use crate::backup::meter::Meter;
use crate::backup::records::Records;
use crate::backup::{Converted, Counts, Source, native};

/// `file` is empty and readable. Errors call it `path`.
pub(in crate::backup) fn write(
    backup: Source,
    file: &File,
    path: &Path,
    meter: &mut Meter<'_>,
) -> Result<Converted, BackupError> {
    let cannot_write = || BackupError::io(path, "cannot write it");
    let mut writer = Writer::begin(file).map_err(cannot_write())?;
    let mut records = Tree::default();
    let mut last_revision = Revision::FRESH;
    let contents = native::read(backup, Records::Load, meter, |key, value| {
        let Ok(Row::Record(record)) = row::decode(key, value) else { return Ok(()) };
        last_revision = record.at.main;
        let (key, value) = history::record_row(record);
        writer.row(&mut records, key, value).map_err(cannot_write())
    })?;
    let state = &contents.state;
    // etcd takes its revision from its last row. Ours is beyond it after a jump, or if a compaction has removed a deletion.
    if last_revision < state.revision() {
        let (key, value) = history::revision_row(state.revision());
        writer.row(&mut records, key, value).map_err(cannot_write())?;
    }
    let bytes = finish(writer, records, state).map_err(cannot_write())?;
    // The meta pages are first in the file but known last, so the hash needs another pass.
    let written = Input { path: path.to_owned(), bytes, file: file.try_clone().map_err(cannot_write())? };
    let sha256 = written.sha256(bytes, meter)?;
    file.write_all_at(&sha256, bytes).map_err(cannot_write())?;
    Ok(Converted {
        counts: Counts::of(state),
        total_size: bytes + HASH_BYTES,
        losses: leases::losses(state),
        warnings: contents.warnings,
    })
}

/// Returns the size of the database.
fn finish(mut writer: Writer<'_>, records: Tree, state: &State) -> io::Result<u64> {
    writer.bucket(bucket::KEY, records)?;
    writer.bucket_of(bucket::META, history::meta_rows(state.compacted()))?;
    writer.bucket_of(bucket::LEASE, leases::rows(state))?;
    auth::write(state.auth(), &mut writer)?;
    bucket::OF_CLUSTER.into_iter().try_for_each(|name| writer.bucket_of(name, Vec::new()))?;
    writer.finish()
}
