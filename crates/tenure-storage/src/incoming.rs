//! Receives snapshots from other members, one at a time. Each row is checked and written to a file beside the checkpoint. When the
//! snapshot is complete, the replica decides whether it replaces the checkpoint.

use std::sync::{Arc, Mutex, MutexGuard};

use tenure_replica::input::Snapshot;
use tenure_replica::recover::{FileOffset, Loaded, RecoverError, RowReader, read_row};
use tenure_replica::row::{Head, Row};
use tenure_replica::snapshot::{Reader, SnapshotError};
use tenure_replica::wal::Origin;
use thiserror::Error;

use crate::dir::Dir;
use crate::store::import::Import;
use crate::store::{StoreError, remove_store};

/// The directory for a snapshot, in the data directory.
const DIR: &str = "incoming";

/// Why a snapshot is refused.
#[derive(Debug, Error)]
pub enum IncomingError {
    #[error("this member is receiving another snapshot already")]
    Busy,
    #[error("invalid snapshot: {0}")]
    Stream(#[from] SnapshotError),
    #[error("the snapshot is damaged at offset {offset}: {what}")]
    Damaged { offset: u64, what: String },
    #[error("{0}")]
    Rows(RecoverError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<RecoverError> for IncomingError {
    fn from(error: RecoverError) -> IncomingError {
        match error {
            // The rest of the error is about data directories.
            RecoverError::Damaged { offset, what, .. } => IncomingError::Damaged { offset, what },
            other => IncomingError::Rows(other),
        }
    }
}

/// Has room for one snapshot.
pub struct Incoming {
    root: Dir,
    map_bytes: usize,
    sync: bool,
    origin: Origin,
    slot: Mutex<Slot>,
}

enum Slot {
    Free,
    /// A snapshot is being received, installed or deleted.
    Occupied,
    /// A snapshot is complete, checked and durable.
    Ready(Import),
}

/// Keeps the slot occupied. The next snapshot uses the same files, so it has to wait until this is dropped.
struct Occupant(Arc<Incoming>);

impl Drop for Occupant {
    fn drop(&mut self) {
        let mut slot = self.0.slot();
        if matches!(*slot, Slot::Occupied) {
            *slot = Slot::Free;
        }
    }
}

/// A complete snapshot.
pub struct Arrived {
    // Dropped in this order: the files are deleted before the slot is free.
    pub(crate) import: Import,
    _place: Occupant,
}

impl Incoming {
    /// Deletes files that an earlier process left in this data directory.
    pub fn new(root: &Dir, map_bytes: usize, sync: bool, origin: Origin) -> std::io::Result<Arc<Incoming>> {
        remove_store(root, DIR)?;
        let slot = Mutex::new(Slot::Free);
        Ok(Arc::new(Incoming { root: root.clone(), map_bytes, sync, origin, slot }))
    }

    /// Starts to receive a snapshot from this member. Fails if there is another snapshot.
    pub fn begin(self: &Arc<Self>, member: u64) -> Result<Receiving, IncomingError> {
        let mut slot = self.slot();
        if !matches!(*slot, Slot::Free) {
            return Err(IncomingError::Busy);
        }
        let import = Import::begin(&self.root, DIR, self.map_bytes, self.sync)?;
        *slot = Slot::Occupied;
        drop(slot);
        let origin = Origin { cluster: self.origin.cluster, member };
        Ok(Receiving {
            import: Some(import),
            place: Occupant(Arc::clone(self)),
            reader: Reader::new(),
            rows: Rows { reader: RowReader::new(origin, rand::random()), head: None },
        })
    }

    /// Takes the complete snapshot. The next one can be received after the returned value is dropped.
    ///
    /// # Panics
    ///
    /// If there is no complete snapshot.
    pub fn take(self: &Arc<Self>) -> Arrived {
        match std::mem::replace(&mut *self.slot(), Slot::Occupied) {
            Slot::Ready(import) => Arrived { import, _place: Occupant(Arc::clone(self)) },
            Slot::Free | Slot::Occupied => panic!("the replica was not told of a snapshot"),
        }
    }

    fn slot(&self) -> MutexGuard<'_, Slot> {
        self.slot.lock().expect("nothing panics while it holds this lock")
    }
}

/// A snapshot that is being received. If this is dropped before [`Receiving::finish`], its files are deleted.
pub struct Receiving {
    /// `None` once the snapshot is complete. Dropped before `place`, like in [`Arrived`].
    import: Option<Import>,
    place: Occupant,
    reader: Reader,
    rows: Rows,
}

/// Checks rows, and keeps the one that is written in a changed form.
struct Rows {
    reader: RowReader,
    head: Option<Head>,
}

impl Rows {
    fn row(&mut self, offset: u64, key: &[u8], value: &[u8]) -> Result<(), IncomingError> {
        let place = FileOffset { file: "the snapshot", offset };
        if self.head.is_none()
            && let Row::Head(head) = read_row(place, key, value)?
        {
            self.head = Some(head);
        }
        Ok(self.reader.row(place, key, value)?)
    }

    fn finish(self) -> Result<(Head, Loaded), IncomingError> {
        let loaded = self.reader.finish("the snapshot")?;
        let nothing = || IncomingError::Damaged { offset: 0, what: "it is empty".to_owned() };
        Ok((self.head.ok_or_else(nothing)?, loaded))
    }
}

impl Receiving {
    /// Adds the next bytes.
    pub fn take(&mut self, piece: &[u8]) -> Result<(), IncomingError> {
        let Receiving { reader, rows, import, .. } = self;
        let import = import.as_mut().expect("there until it is ready");
        reader.take(piece, |offset, key, value| {
            rows.row(offset, key, value)?;
            Ok(import.row(key, value)?)
        })
    }

    /// The number of bytes so far.
    pub fn bytes(&self) -> u64 {
        self.reader.bytes()
    }

    /// Completes the snapshot. The replica gets the returned value and decides about it.
    pub fn finish(mut self) -> Result<Snapshot, IncomingError> {
        std::mem::take(&mut self.reader).finish()?;
        let incoming = Arc::clone(&self.place.0);
        let rows = Rows { reader: RowReader::new(incoming.origin, rand::random()), head: None };
        let (head, loaded) = std::mem::replace(&mut self.rows, rows).finish()?;
        let Loaded { state, applied_term, membership, .. } = loaded;
        let mut import = self.import.take().expect("there until it is ready");
        import.finish(incoming.origin, &head, &membership, true)?;
        *incoming.slot() = Slot::Ready(import);
        Ok(Snapshot { state, applied_term, membership })
    }
}
