//! Reads backups that `tenure snapshot save` or etcdctl wrote, and restores them to a member of a new cluster.
//!
//! ```text
//! backup = a snapshot (see tenure_replica::snapshot) | its SHA-256
//! ```

mod staging;

use std::fs::File;
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use sha2::{Digest, Sha256};
use tenure_replica::effect::Checkpoint;
use tenure_replica::membership::Membership;
use tenure_replica::recover::{Loaded, Place, RecoverError, RowReader, read_row};
use tenure_replica::row::{self, Head, Row, RowKey};
use tenure_replica::snapshot::{BLOCK_BYTES, Reader, SnapshotError};
use tenure_replica::wal::Origin;
use tenure_state::State;
use tenure_state::applied::{AuthRow, Change};
use tenure_state::claim::resource_of;
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::jump::{Jump, REVISION_LIMIT, WITHOUT_CLOCK};
use thiserror::Error;

use self::staging::Staging;
pub use self::staging::check_empty;
use crate::datadir::{DataDir, DirError};
use crate::options::Fresh;
use crate::store::StoreError;
use crate::store::import::Import;

const HASH_BYTES: u64 = 32;
const PIECE_BYTES: usize = 256 << 10;
/// The address space for the new checkpoint. A server that starts on it uses its own setting.
const MAP_BYTES: usize = 1 << 40;

/// Why a backup cannot be read or restored.
#[derive(Debug, Error)]
pub enum BackupError {
    #[error("{}: {what}: {error}", path.display())]
    Io { path: PathBuf, what: &'static str, error: io::Error },
    #[error("{} is a database of etcd, which Tenure cannot read. Copy the keys with a client while etcd and Tenure run", .0.display())]
    Etcd(PathBuf),
    #[error("{} is not a Tenure backup, but an export; use `tenure import`", .0.display())]
    Export(PathBuf),
    #[error("{} is not a Tenure backup: {why}", path.display())]
    NotABackup { path: PathBuf, why: SnapshotError },
    #[error("{} is incomplete: its end is missing", .0.display())]
    Torn(PathBuf),
    #[error("{} is damaged: its SHA-256 does not match", .0.display())]
    Hash(PathBuf),
    #[error("{} is damaged at offset {offset}: {what}", path.display())]
    Damaged { path: PathBuf, offset: u64, what: String },
    #[error("{}: {error}", path.display())]
    Rows { path: PathBuf, error: RecoverError },
    #[error("{} is not empty; use a new directory", .0.display())]
    NotEmpty(PathBuf),
    #[error("{}: revision {revision} plus {bump} is too large: revisions must stay below 2^53; use a smaller --bump-revision", path.display())]
    Bump { path: PathBuf, revision: i64, bump: i64 },
    #[error("the restore was interrupted")]
    Interrupted,
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl BackupError {
    /// Whether the backup is damaged. Other errors are about its use.
    pub fn is_damage(&self) -> bool {
        matches!(self, BackupError::Torn(_) | BackupError::Hash(_) | BackupError::Damaged { .. })
    }
}

/// The content of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// The first four bytes of the SHA-256.
    pub hash: u32,
    pub revision: i64,
    pub compact_revision: i64,
    /// Keys that exist. etcdutl counts versions.
    pub keys: u64,
    pub leases: u64,
    /// The size of the file.
    pub total_size: u64,
    /// The member that the backup is from, and its cluster, in hexadecimal digits.
    pub cluster: String,
    pub member: String,
}

/// The data directory that a restore creates.
pub struct Target<'a> {
    pub root: &'a Path,
    /// Which member and which cluster, as for a first start without a backup.
    pub fresh: Fresh,
    pub options: Options,
    /// Gets the number of bytes that were written so far, and can interrupt the restore.
    pub on_progress: &'a mut dyn FnMut(u64) -> ControlFlow<()>,
}

/// How the revisions of a restored cluster continue.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub advance: Advance,
    /// Mark all history as compacted, so that watches of the old cluster get an error instead of missing events.
    pub mark_compacted: bool,
}

/// How the revision gets beyond those that were used after the backup, so that none has two meanings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advance {
    /// The first leader makes it [jump](tenure_state::jump). Members are restored at different times, so they cannot use their own clocks.
    ToClock,
    /// The restore adds this number, and there is no jump. 0 keeps the revision.
    By(i64),
}

/// The restored member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    pub origin: Origin,
    /// Before the jump, if there is one.
    pub revision: i64,
    pub keys: u64,
    pub leases: u64,
    /// The longest TTL of a lease that holds a lock or waits for one, with its grace period.
    pub lock_ttl_max: Option<Duration>,
}

/// Verifies a backup and returns a summary.
pub fn status(path: &Path) -> Result<Summary, BackupError> {
    let Contents { loaded, sha256, bytes, origin } = read(path, |_, _| Ok(()))?;
    let meta = loaded.state.meta();
    let stats = loaded.state.stats();
    Ok(Summary {
        hash: u32::from_be_bytes(*sha256.first_chunk().expect("a hash is longer than that")),
        revision: meta.revision.0,
        compact_revision: meta.compacted.0,
        keys: stats.keys,
        leases: stats.leases,
        total_size: bytes,
        cluster: format!("{:016x}", origin.cluster),
        member: format!("{:016x}", origin.member),
    })
}

/// Creates the data directory of a member of a new cluster from a backup. All members of the cluster must be restored from the same backup
/// with the same options, so that they start with the same state. If this fails, the directory stays missing or empty.
pub fn restore(path: &Path, target: Target<'_>) -> Result<Restored, BackupError> {
    create(path, target, |rows| {
        let Contents { loaded, sha256, .. } = read(path, |key, value| rows.row(key, value))?;
        Ok((loaded.state, sha256))
    })
}

/// Writes the rows of the new checkpoint, which must come in the order of their keys.
pub(crate) struct RowWriter<'a> {
    import: Import,
    bytes: u64,
    on_progress: &'a mut dyn FnMut(u64) -> ControlFlow<()>,
}

impl RowWriter<'_> {
    pub fn change(&mut self, change: &Change) -> Result<(), BackupError> {
        let value = row::encode_change(change).expect("a restore deletes no row");
        self.row(&RowKey::of(change).encode(), &value)
    }

    fn row(&mut self, key: &[u8], value: &[u8]) -> Result<(), BackupError> {
        self.import.row(key, value)?;
        self.bytes += (key.len() + value.len()) as u64;
        (self.on_progress)(self.bytes).continue_value().ok_or(BackupError::Interrupted)
    }
}

/// Restores the state in the file `path`. `source` writes its records and leases, and returns it with a hash that identifies it.
pub(crate) fn create(
    path: &Path,
    target: Target<'_>,
    source: impl FnOnce(&mut RowWriter<'_>) -> Result<(State, Vec<u8>), BackupError>,
) -> Result<Restored, BackupError> {
    let Target { root, fresh, options, on_progress } = target;
    let staging = Staging::begin(root)?;
    let mut dir = DataDir::open(&staging.path)?;
    let import = Import::begin(&dir.checkpoint(), MAP_BYTES, true)?;
    let mut rows = RowWriter { import, bytes: 0, on_progress };
    let (state, hash) = source(&mut rows)?;
    let Fresh { origin: Origin { cluster, member }, members } = fresh;
    let first = Checkpoint::first(members.clone());
    let mut meta = state.meta();
    let Options { advance, mark_compacted } = options;
    (meta.revision, meta.pending_jump) = match advance {
        Advance::By(bump) => (bumped(path, meta.revision, bump)?, None),
        Advance::ToClock => {
            // A leader cannot refuse to jump, so there must be room even if its clock is wrong.
            bumped(path, meta.revision, WITHOUT_CLOCK)?;
            (meta.revision, Some(Jump { compact: mark_compacted }))
        }
    };
    if mark_compacted {
        meta.compacted = meta.revision;
    }
    // The new cluster has a new log, and no member that could have raised an alarm.
    meta.applied = first.meta.applied;
    meta.alarms.clear();
    // Rows are written in the order of their keys, and users and roles come after the members.
    let auth = state.auth();
    let users = auth.users().cloned().map(AuthRow::User);
    let mut changes = first.changes;
    changes.extend(users.chain(auth.roles().cloned().map(AuthRow::Role)).map(Change::Auth));
    changes.sort_by_key(RowKey::of);
    changes.iter().try_for_each(|change| rows.change(change))?;
    let origin = Origin { cluster: cluster_id(cluster, &hash, options), member };
    // `finish` counts the rows.
    let head = Head { meta, term: first.term, row_count: 0 };
    rows.import.finish(origin, &head, &Membership::of(&members), false)?;
    rows.import.keep();
    let restored = Restored {
        origin,
        revision: head.meta.revision.0,
        keys: state.stats().keys,
        leases: state.stats().leases,
        lock_ttl_max: lock_ttl_max(&state),
    };
    // Last. The directory counts as started, so that the flags for a new cluster have no effect on it.
    dir.claim(origin)?;
    dir.started(0)?;
    drop(dir);
    staging.finish()?;
    Ok(restored)
}

fn bumped(path: &Path, revision: Revision, bump: i64) -> Result<Revision, BackupError> {
    // A backup that is beyond the limit already must not become useless.
    let limit = if revision < REVISION_LIMIT { REVISION_LIMIT.0 } else { i64::MAX / 2 };
    match revision.0.checked_add(bump) {
        Some(bumped) if bump >= 0 && bumped < limit => Ok(Revision(bumped)),
        _ => Err(BackupError::Bump { path: path.to_owned(), revision: revision.0, bump }),
    }
}

fn lock_ttl_max(state: &State) -> Option<Duration> {
    let has_claim = |id: &LeaseId| state.lease_keys(*id).iter().any(|key| resource_of(key, *id).is_some());
    let timings = state.leases().into_iter().filter(has_claim).filter_map(|id| state.lease_timing(id));
    timings.map(|row| Duration::from_nanos((row.terms.ttl + row.terms.details().grace).0)).max()
}

/// An ID that no earlier cluster has, even with the same URLs and token. It is equal for all members that are restored from this backup
/// with the same options.
fn cluster_id(cluster: u64, source_hash: &[u8], options: Options) -> u64 {
    let mut hash = Sha256::new();
    hash.update(cluster.to_be_bytes());
    hash.update(source_hash);
    match options.advance {
        Advance::ToClock => hash.update(b"clock"),
        Advance::By(bump) => hash.update(bump.to_be_bytes()),
    }
    hash.update([u8::from(options.mark_compacted)]);
    u64::from_be_bytes(*hash.finalize().first_chunk().expect("a hash is longer than that"))
}

struct Contents {
    loaded: Loaded,
    origin: Origin,
    sha256: Vec<u8>,
    bytes: u64,
}

/// Reads and checks a whole backup. `keep` gets the rows that do not depend on the cluster: records and leases.
fn read(
    path: &Path,
    mut keep: impl FnMut(&[u8], &[u8]) -> Result<(), BackupError>,
) -> Result<Contents, BackupError> {
    let io_error = |what| move |error| BackupError::Io { path: path.to_owned(), what, error };
    let mut file = File::open(path).map_err(io_error("cannot open it"))?;
    let bytes = file.metadata().map_err(io_error("cannot look at it"))?.len();
    // A file without space for a hash is read too, as its first bytes may show that it is not a backup.
    let mut left = if bytes > HASH_BYTES { bytes - HASH_BYTES } else { bytes };
    let mut framing = Reader::new();
    let mut rows = Rows::default();
    let mut hash = Sha256::new();
    let mut piece = vec![0; PIECE_BYTES];
    while left > 0 {
        let wanted = piece.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let piece = &mut piece[..wanted];
        file.read_exact(piece).map_err(io_error("cannot read it"))?;
        if framing.bytes() == 0 && is_bolt(piece) {
            return Err(BackupError::Etcd(path.to_owned()));
        }
        if framing.bytes() == 0 && piece.starts_with(br#"{"kind":"#) {
            return Err(BackupError::Export(path.to_owned()));
        }
        hash.update(&*piece);
        framing
            .take::<RowsError>(piece, |offset, key, value| {
                let is_kept = rows.row(offset, key, value)?;
                if is_kept { keep(key, value).map_err(RowsError::Keep) } else { Ok(()) }
            })
            .map_err(|error| error.of(path))?;
        left -= wanted as u64;
    }
    if bytes % BLOCK_BYTES != HASH_BYTES || framing.finish().is_err() {
        return Err(BackupError::Torn(path.to_owned()));
    }
    let mut expected = Vec::new();
    file.read_to_end(&mut expected).map_err(io_error("cannot read it"))?;
    let sha256 = hash.finalize().to_vec();
    if sha256 != expected {
        return Err(BackupError::Hash(path.to_owned()));
    }
    let (loaded, origin) = rows.finish().map_err(|error| error.of(path))?;
    Ok(Contents { loaded, origin, sha256, bytes })
}

/// Whether this is a bbolt file, the format of etcd's database.
fn is_bolt(begin: &[u8]) -> bool {
    begin.get(16..20) == Some(&0xED0C_DAED_u32.to_le_bytes())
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
        let place = Place { file: "the backup", offset };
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
        Ok(matches!(RowKey::decode(key), Ok(RowKey::Record(_) | RowKey::Lease(_))))
    }

    fn finish(self) -> Result<(Loaded, Origin), RowsError> {
        let nothing =
            || RecoverError::Damaged { file: String::new(), offset: 0, what: "it is empty".to_owned() };
        let (origin, reader) = self.of.ok_or_else(nothing)?;
        Ok((reader.finish("the backup")?, origin))
    }
}

#[cfg(test)]
mod tests;
