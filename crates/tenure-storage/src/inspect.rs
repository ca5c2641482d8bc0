//! Reads the data directory of a stopped server, without changes: `tenure check` and `tenure export`.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use tenure_replica::disk::row::Row;
use tenure_replica::disk::wal::{HEADER_BYTES, Header, Origin};
use tenure_replica::recover::{CHECKPOINT_FILE, FileOffset, read_row};
use thiserror::Error;

use crate::datadir::DirError;
use crate::segments;
use crate::store::pages::{Met, walk};

mod check;
mod export;
mod replay;

pub use check::{CheckpointReport, Finding, LogReport, Report, check};
pub(crate) use export::Contents;
pub use export::{Exported, export, export_before};
pub use replay::{BadEntry, describe, replay};

/// The exit code after damage was found.
pub const EXIT_DAMAGED: i32 = 65;

/// Why a directory cannot be inspected.
#[derive(Debug, Error)]
pub enum InspectError {
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl InspectError {
    pub fn exit_code(&self) -> i32 {
        match self {
            InspectError::Dir(error) if error.is_damage() => EXIT_DAMAGED,
            InspectError::Dir(_) | InspectError::Io(_) => 1,
        }
    }
}

/// Finds the owner of a directory without an identity file in its log, or else in its checkpoint.
fn guess_origin(root: &Path) -> Option<Origin> {
    let segments = segments::list(&root.join("log")).unwrap_or_default();
    let of_segment = |path: &Path| {
        let mut head = Vec::new();
        File::open(path).ok()?.take(HEADER_BYTES).read_to_end(&mut head).ok()?;
        Some(Header::decode(&head).ok()?.origin)
    };
    if let Some(origin) = segments.iter().rev().find_map(|(_, path)| of_segment(path)) {
        return Some(origin);
    }
    let mut found = None;
    let walked = walk::<io::Error>(&root.join(CHECKPOINT_FILE), |met| {
        if let Met::Row { offset, key, value } = met
            && let Ok(Row::Format { origin, .. }) =
                read_row(FileOffset { file: CHECKPOINT_FILE, offset }, key, value)
        {
            found = Some(origin);
        }
        Ok(())
    });
    found.filter(|_| walked.is_ok())
}

#[cfg(test)]
mod tests;
