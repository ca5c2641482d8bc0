//! Finds an entry that cannot be applied. Applying it ends the process, so one process [replays](replay) the log, and another one
//! [describes](describe) the entry at which the first has ended.

use std::fs;
use std::io;
use std::path::Path;

use serde::Serialize;
use tenure_replica::disk::wal::{self, Body};
use tenure_replica::recover::{self, LogReader};
use tenure_replica::{disk::row, entry};

use super::export::read_log;
use super::{Finding, InspectError, guess_origin};
use crate::datadir::DataDir;
use crate::load::load_checkpoint;
use crate::segments;

/// An entry that cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BadEntry {
    pub index: u64,
    pub term: u64,
    pub kind: String,
}

/// Applies all readable entries after the checkpoint with the code of a member, committed or not. Calls `announce` with the index of each
/// entry before that.
///
/// # Panics
///
/// Where a member would.
pub fn replay(root: &Path, mut announce: impl FnMut(u64) -> io::Result<()>) -> Result<(), InspectError> {
    let (dir, _) = DataDir::open_read_only(root, guess_origin)?;
    // No entry is applied to a damaged checkpoint.
    let Ok((loaded, read)) = load_checkpoint(&dir) else { return Ok(()) };
    let mut log = LogReader::behind(&loaded);
    read_log(&dir, &mut log)?;
    let mut state = loaded.state;
    for entry in log.readable() {
        announce(entry.index)?;
        for change in tenure_replica::apply_whole(&mut state, entry, &read).changes {
            row::encode_change(&change);
        }
    }
    Ok(())
}

/// Finds the entry that [`replay`] has announced last. `cause` says how that process ended.
pub fn describe(root: &Path, index: u64, cause: &str) -> Result<(BadEntry, Finding), InspectError> {
    let (dir, _) = DataDir::open_read_only(root, guess_origin)?;
    let plan = recover::plan(dir.identity.origin, dir.identity.segment, segments::headers(&dir.log())?);
    let mut found = None;
    for segment in plan.unwrap_or_default() {
        let bytes = fs::read(segments::path(&dir.log(), segment.header.number))?;
        let scanned = match segment.end {
            Some(end) => wal::scan_closed(&segment.header, &bytes, end, 0),
            None => wal::scan_last(&segment.header, &bytes, 0).map(|scanned| scanned.bodies),
        };
        let is_damaged = scanned.is_err();
        let mut offset = wal::HEADER_BYTES;
        for body in scanned.unwrap_or_else(|damage| damage.before) {
            // A later entry with the same index replaces an earlier one.
            if let Body::Entry(entry) = &body
                && entry.index == index
            {
                let term = entry.term;
                let kind = entry::kind_name(&entry.data);
                let what = format!("entry {index} (term {term}, kind {kind}) cannot be applied: {cause}");
                found = Some((
                    BadEntry { index, term, kind },
                    Finding { file: segment.file.clone(), offset, what },
                ));
            }
            offset += body.size() as u64;
        }
        if is_damaged {
            break;
        }
    }
    found.ok_or_else(|| io::Error::other(format!("entry {index} is no longer in the log")).into())
}
