//! Reads files with any content, for the fuzz targets.

use std::fs::File;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use sha2::{Digest as _, Sha256};
use tenure_replica::disk::merge::MergedCheckpoint;
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::Checkpoint;

pub use crate::backup::etcd::crafted as etcd;
use crate::backup::{self, BackupError, Counts, HashCheck, Options, Source, Target};
use crate::datadir;
use crate::import::{self, Imported};
use crate::inspect::Contents;
use crate::options::Fresh;
use crate::store::pages::{Met, walk};
use crate::store::{Store, StoreError};

/// Parses the identity of a data directory and encodes it again. Returns `None` if it is refused.
pub fn identity(text: &[u8]) -> Option<String> {
    datadir::identity::reencode(text).ok()
}

/// Key and value.
pub type RawRow = (Vec<u8>, Vec<u8>);

/// Writes a checkpoint to a directory.
pub fn write_checkpoint(dir: &Path, origin: Origin, commits: &[Checkpoint]) {
    let store = Store::open(dir, 1 << 26, false).expect("a new store opens");
    for checkpoint in commits {
        let mut merged = MergedCheckpoint::default();
        merged.add(checkpoint.clone());
        store.commit(origin, &merged).expect("there is space");
    }
}

/// The rows that Tenure's own reader finds in the file of a checkpoint. `None` if the file is damaged.
pub fn walk_checkpoint(file: &Path) -> Option<Vec<RawRow>> {
    let mut rows = Vec::new();
    let mut sound = true;
    let walked = walk::<io::Error>(file, |met| {
        match met {
            Met::Row { key, value, .. } => rows.push((key.to_vec(), value.to_vec())),
            Met::Damage { .. } => sound = false,
        }
        Ok(())
    });
    (walked.is_ok() && sound).then_some(rows)
}

/// The rows that LMDB finds in the checkpoint in a directory. `None` if LMDB cannot open it.
pub fn read_checkpoint(dir: &Path) -> Option<Vec<RawRow>> {
    let store = Store::open(dir, 1 << 26, false).ok()?;
    let mut rows = Vec::new();
    let read = store.read::<StoreError>(|key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        Ok(())
    });
    read.ok().map(|()| rows)
}

/// Reads an export, and returns whether it is accepted. Then its state must be consistent, and have an export that is accepted too.
pub fn import(mut export: &[u8]) -> bool {
    let dir = std::env::temp_dir();
    let Ok((Imported { state, spill }, _)) = import::read(&mut export, true, &dir) else { return false };
    state.assert_invariants();
    let mut written = Vec::new();
    let mut contents = Contents::of(&state);
    // The state lacks the large values.
    contents.keys = spill.records().map(|record| record.expect("it was just written").into()).collect();
    contents.write(true, &mut written).expect("it writes to memory");
    let (again, _) = import::read(&mut written.as_slice(), false, &dir).expect("our exports are valid");
    assert_eq!(again.state.stats(), state.stats());
    true
}

/// Appends the hash that a backup ends with.
pub fn seal_backup(snapshot: &mut Vec<u8>) {
    let hash = Sha256::digest(&*snapshot);
    snapshot.extend_from_slice(&hash);
}

/// Restores a sound backup or snapshot of etcd to `dir`. Returns the origin and the rows of the new checkpoint, or `None` if the backup is damaged.
pub fn restore_backup(backup: &Path, dir: &Path, fresh: Fresh) -> Option<(Origin, Vec<RawRow>)> {
    let summary =
        backup::status(Source::open(backup).ok()?, HashCheck::IfPresent, &mut |_| ControlFlow::Continue(()))
            .ok()?;
    let options = Options { advance: backup::Advance::By(0), mark_compacted: false };
    let target = Target { root: dir, fresh, options, on_progress: &mut |_| ControlFlow::Continue(()) };
    let restored = match backup::restore(open(backup), HashCheck::IfPresent, target) {
        Ok(restored) => restored,
        Err(BackupError::Bump { .. }) => return None,
        Err(error) => panic!("a sound backup is not restored: {error}"),
    };
    assert_eq!(restored.counts, summary.counts);
    if !restored.is_from_etcd {
        assert_eq!(through_etcd(backup), summary.counts);
    }
    let rows = read_checkpoint(&dir.join("checkpoint")).expect("a restored checkpoint opens");
    Some((restored.origin, rows))
}

fn open(path: &Path) -> Source {
    Source::open(path).expect("the file is readable")
}

/// Converts a sound backup for etcd, and reads the result.
fn through_etcd(backup: &Path) -> Counts {
    let path = backup.with_extension("db");
    let on_progress = &mut |_| ControlFlow::Continue(());
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(&path)
        .expect("the scratch directory can be written");
    backup::convert_to_etcd(open(backup), &file, &path, on_progress).expect("a sound backup is converted");
    backup::status(open(&path), HashCheck::Required, on_progress).expect("what was converted is sound").counts
}
