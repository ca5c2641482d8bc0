//! Decides whether a backup continues the history of an earlier one. If the cluster was replaced or restored in between, it does not, and
//! the earlier backup may be the only copy of its data.
//!
//! The history ID decides. An old copy of a data directory has the same one, so the backups must also agree: within one history, counters
//! never fall and records never change. Backups of older versions have no ID:
//!
//! | earlier | later | what else a continuation needs |
//! |---|---|---|
//! | an ID | any | the same ID |
//! | none | an ID | no jump, and no compaction that has removed the last write of the earlier backup |
//! | none | none | no jump; a stricter rule would keep all backups of a cluster that compacts |

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::path::Path;

use tenure_replica::disk::row::{self, Head, Row, RowKey};
use tenure_replica::disk::snapshot::{Reader, SnapshotError};
use tenure_state::applied::Meta;
use tenure_state::ids::{Revision, RevisionAt};

use super::error::BackupError;
use super::meter::Meter;
use super::source::Source;
use crate::label::Label;

/// No cluster makes more revisions than this for each entry, on average. A larger step is the [jump](tenure_state::jump) of a recovery.
const REVISIONS_PER_ENTRY_MAX: u64 = 10_000;
/// Two restores of one backup have the same cluster ID, and differ only by the microseconds between their jumps. So a restored cluster gets this
/// lower limit if no records are left to compare. In doubt, backups are kept.
const REVISIONS_PER_ENTRY_RESTORED_MAX: u64 = 100;
/// Only a jump to the clock reaches this revision.
const JUMPED: Revision = Revision(1 << 50);

/// How far a cluster had got at a backup.
#[derive(Clone, Debug)]
pub struct Position {
    pub label: Label,
    cluster: u64,
    head: Head,
}

impl Position {
    /// Reads only the start of a backup.
    pub fn of(path: &Path) -> Result<Position, BackupError> {
        Earlier::open(path).map(|(_, position)| position)
    }

    /// `None` if these first bytes of a backup do not show it.
    pub fn at_start(bytes: &[u8]) -> Option<Position> {
        let mut outline = Outline::default();
        outline.take(bytes);
        outline.position
    }

    /// Whether one cluster can have advanced from this position to the given one.
    fn leads_to(&self, later: &Position) -> bool {
        let from = &self.head.meta;
        let to = &later.head.meta;
        let is_same_history = match self.label.history_id {
            Some(id) => later.label.history_id == Some(id),
            None => !may_have_jumped(from, to),
        };
        is_same_history
            && self.cluster == later.cluster
            && self.head.term <= later.head.term
            && from.applied <= to.applied
            && from.clock <= to.clock
            && from.revision <= to.revision
            && from.compacted <= to.compacted
            && from.auth.revision <= to.auth.revision
    }
}

/// An estimate, for backups without a history ID.
fn may_have_jumped(from: &Meta, to: &Meta) -> bool {
    let may_be_twins = from.revision >= JUMPED && to.compacted > from.revision;
    let per_entry_max = if may_be_twins { REVISIONS_PER_ENTRY_RESTORED_MAX } else { REVISIONS_PER_ENTRY_MAX };
    to.revision.0.abs_diff(from.revision.0) / per_entry_max > to.applied.abs_diff(from.applied)
}

/// Compares a backup that arrives in pieces with an earlier, sound one. It needs no space for the new one.
pub struct Continuation {
    earlier: Earlier,
    from: Position,
    later: Outline,
    /// `None` until the pieces show it.
    verdict: Option<bool>,
    /// Whether the later backup has a record of the revision of the earlier one.
    has_last_write: bool,
}

impl Continuation {
    pub fn of(earlier: &Path) -> Result<Continuation, BackupError> {
        let (earlier, from) = Earlier::open(earlier)?;
        Ok(Continuation { earlier, from, later: Outline::default(), verdict: None, has_last_write: false })
    }

    /// Compares two files.
    pub fn holds_between(earlier: &Path, later: &Path) -> Result<bool, BackupError> {
        let mut continuation = Continuation::of(earlier)?;
        let mut later = Source::open(later)?;
        while continuation.verdict.is_none()
            && let Some(piece) = later.next_piece(&mut Meter::new(&mut |_| ControlFlow::Continue(())))?
        {
            continuation.take(piece)?;
        }
        Ok(continuation.holds())
    }

    /// Takes the next piece of the later backup. Fails only if the earlier one cannot be read.
    pub fn take(&mut self, piece: &[u8]) -> Result<(), BackupError> {
        if self.verdict.is_none() {
            self.later.take(piece);
            self.verdict = self.compare()?;
        }
        Ok(())
    }

    /// Call this after the last piece.
    pub fn holds(&self) -> bool {
        self.verdict == Some(true) && !self.is_in_doubt()
    }

    /// The first backup with an ID is from the upgraded cluster or from a new one, and a compaction can hide the difference.
    fn is_in_doubt(&self) -> bool {
        self.later.position.as_ref().is_some_and(|to| {
            to.label.history_id != self.from.label.history_id
                && to.head.meta.compacted > self.from.head.meta.compacted
                && !self.has_last_write
        })
    }

    /// Up to the earlier revision, the later backup must have no other records, and lack only compacted ones.
    fn compare(&mut self) -> Result<Option<bool>, BackupError> {
        let Some(to) = &self.later.position else { return Ok(self.later.is_over.then_some(false)) };
        if !self.from.leads_to(to) {
            return Ok(Some(false));
        }
        let compacted = to.head.meta.compacted;
        while let Some(record) = self.later.records.pop_front() {
            if record.at.main > self.from.head.meta.revision {
                return Ok(Some(self.earlier.next_kept(compacted, None)?.is_none()));
            }
            self.has_last_write |= record.at.main == self.from.head.meta.revision;
            if self.earlier.next_kept(compacted, Some(record.at))? != Some(record) {
                return Ok(Some(false));
            }
        }
        Ok(if self.later.is_over { Some(self.earlier.next_kept(compacted, None)?.is_none()) } else { None })
    }
}

/// A backup in a file, whose records are read on demand.
struct Earlier {
    source: Source,
    outline: Outline,
}

impl Earlier {
    fn open(path: &Path) -> Result<(Earlier, Position), BackupError> {
        let mut earlier = Earlier { source: Source::open(path)?, outline: Outline::default() };
        while earlier.outline.position.is_none() && !earlier.outline.is_over {
            earlier.read()?;
        }
        let why = SnapshotError::NotASnapshot;
        let position = earlier.outline.position.clone();
        Ok((earlier, position.ok_or_else(|| BackupError::NotABackup { path: path.to_owned(), why })?))
    }

    fn read(&mut self) -> Result<(), BackupError> {
        let piece = self.source.next_piece(&mut Meter::new(&mut |_| ControlFlow::Continue(())))?;
        let Some(piece) = piece else { return Err(BackupError::Torn(self.source.name().to_owned())) };
        self.outline.take(piece);
        Ok(())
    }

    /// The next record that is at `wanted`, or that a compaction up to `compacted` cannot have deleted.
    fn next_kept(
        &mut self,
        compacted: Revision,
        wanted: Option<RevisionAt>,
    ) -> Result<Option<RecordRow>, BackupError> {
        loop {
            match self.outline.records.pop_front() {
                Some(row) if row.at.main > compacted || Some(row.at) == wanted => return Ok(Some(row)),
                Some(_) => {}
                None if self.outline.is_over => return Ok(None),
                None => self.read()?,
            }
        }
    }
}

#[derive(PartialEq, Eq)]
struct RecordRow {
    at: RevisionAt,
    value: Vec<u8>,
}

/// Finds the position and the records in the pieces of a backup. It does not verify the backup.
#[derive(Default)]
struct Outline {
    framing: Reader,
    cluster: Option<u64>,
    head: Option<Head>,
    position: Option<Position>,
    /// The caller takes them after each piece.
    records: VecDeque<RecordRow>,
    /// No more records follow, or the rest is unreadable.
    is_over: bool,
}

impl Outline {
    fn take(&mut self, piece: &[u8]) {
        let taken = self.framing.take::<SnapshotError>(piece, |_, key, value| {
            match RowKey::decode(key) {
                Ok(RowKey::Record(at)) => self.records.push_back(RecordRow { at, value: value.to_vec() }),
                _ => match row::decode(key, value) {
                    Ok(Row::Format { origin, .. }) => self.cluster = Some(origin.cluster),
                    Ok(Row::Head(head)) => self.head = Some(head),
                    Ok(Row::Membership(membership)) => {
                        let label = Label::of(&membership);
                        self.position = self.cluster.zip(self.head.take()).map(|(cluster, head)| Position {
                            label,
                            cluster,
                            head,
                        });
                        self.is_over = self.position.is_none();
                    }
                    // Each backup has members, and their rows come after the records.
                    _ => self.is_over = true,
                },
            }
            Ok(())
        });
        self.is_over |= taken.is_err();
    }
}
