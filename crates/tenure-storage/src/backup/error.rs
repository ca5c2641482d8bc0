//! The errors of backups.

use std::io;
use std::path::{Path, PathBuf};

use tenure_replica::disk::snapshot::SnapshotError;
use tenure_replica::recover::RecoverError;
use tenure_state::LoadError;
use thiserror::Error;

use crate::datadir::DirError;
use crate::store::StoreError;

/// Why a backup cannot be read, restored or converted.
#[derive(Debug, Error)]
pub enum BackupError {
    #[error("{}: {what}: {error}", path.display())]
    Io { path: PathBuf, what: &'static str, error: io::Error },
    #[error("{} is not a Tenure backup, but an export; use `tenure import`", .0.display())]
    Export(PathBuf),
    #[error("{} is a terminal; send the backup through a pipe, or name its file", .0.display())]
    Terminal(PathBuf),
    #[error("{} is compressed; unpack it first", .0.display())]
    Compressed(PathBuf),
    #[error("{} is not a Tenure backup: {why}", path.display())]
    NotABackup { path: PathBuf, why: SnapshotError },
    #[error("{} is incomplete: its end is missing", .0.display())]
    Torn(PathBuf),
    #[error("{} is damaged: its SHA-256 does not match", .0.display())]
    Hash(PathBuf),
    #[error(
        "{} is incomplete: it does not end with a SHA-256. If it is etcd's file member/snap/db, which has none, add \
         --skip-hash-check",
        .0.display()
    )]
    NoHash(PathBuf),
    #[error("{} is in use by etcd; stop etcd, or use a file from `etcdctl snapshot save`", .0.display())]
    InUse(PathBuf),
    #[error("{} is a snapshot of etcd already. To move it to Tenure, use `tenure snapshot restore`", .0.display())]
    AlreadyEtcd(PathBuf),
    #[error(
        "{} is damaged: {error}. If etcd still runs, use a snapshot of another member, or compact etcd and take a new one",
        path.display()
    )]
    Inconsistent { path: PathBuf, error: LoadError },
    #[error("{} is damaged at offset {offset}: {what}", path.display())]
    Damaged { path: PathBuf, offset: u64, what: String },
    #[error("{}: {error}", path.display())]
    Rows { path: PathBuf, error: RecoverError },
    #[error("{} is not empty (it contains `{found}`); use a new directory, or move the old files away", path.display())]
    NotEmpty { path: PathBuf, found: String },
    #[error("{}: revision {revision} plus {bump} is too large: revisions must stay below 2^53; use a smaller --bump-revision", path.display())]
    Bump { path: PathBuf, revision: i64, bump: i64 },
    #[error("it was interrupted")]
    Interrupted,
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl BackupError {
    /// Whether the backup is damaged. Other errors are about its use.
    pub fn is_damage(&self) -> bool {
        use BackupError::{Damaged, Hash, Inconsistent, NoHash, Torn};
        matches!(self, Torn(_) | Hash(_) | NoHash(_) | Inconsistent { .. } | Damaged { .. })
    }

    pub(crate) fn io(path: &Path, what: &'static str) -> impl FnOnce(io::Error) -> BackupError {
        move |error| BackupError::Io { path: path.to_owned(), what, error }
    }
}
