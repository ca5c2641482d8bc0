//! Why a member does not start on a directory.

use std::io;
use std::path::PathBuf;

use tenure_replica::disk::wal::Origin;
use tenure_replica::recover::RecoverError;
use tenure_state::members::Member;
use thiserror::Error;

use crate::datadir::DirError;
use crate::store::StoreError;

/// Why a member does not start on a directory.
#[derive(Debug, Error)]
pub enum OpenError {
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error(
        "the first start with this data directory did not finish. It was for member {:016x} of cluster {:016x}, but \
         these flags are for member {:016x} of cluster {:016x}. Use the flags of the first start, or another \
         --data-dir",
        found.member, found.cluster, expected.member, expected.cluster
    )]
    OtherMember { found: Origin, expected: Origin },
    #[error("{}: {error}", root.display())]
    Recover { root: PathBuf, error: RecoverError },
    #[error(
        "{} is the directory of member {} ({}), but {flag} is {}, the address of member {} ({}) of the same cluster. \
         Start each member with its own --data-dir. If a member has a new address, run `tenure member update` first",
        root.display(), .own.id, .own.name, .other.peer_urls.join(","), .other.id, .other.name
    )]
    PeerUrlsOfOther { root: PathBuf, flag: &'static str, own: Box<Member>, other: Box<Member> },
    #[error("{}: cannot create a new cluster of only this member: {why}", root.display())]
    Force { root: PathBuf, why: String },
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{}: {what}: {error}", path.display())]
    Io { path: PathBuf, what: &'static str, error: io::Error },
}

impl OpenError {
    /// Whether the data is damaged. Then the exit code is 65. Other errors are about access, or about a directory of another owner.
    pub fn is_damage(&self) -> bool {
        match self {
            OpenError::Dir(error) => error.is_damage(),
            OpenError::Recover { error, .. } => !matches!(error, RecoverError::NewerFormat { .. }),
            OpenError::OtherMember { .. }
            | OpenError::PeerUrlsOfOther { .. }
            | OpenError::Force { .. }
            | OpenError::Store(_)
            | OpenError::Io { .. } => false,
        }
    }
}
