//! Receives snapshots from other members, one at a time. Each row is checked and written to a file beside the checkpoint. When the
//! snapshot is complete, the replica decides whether it replaces the checkpoint.
//!
//! The new state is built as the rows arrive. If it does not fit beside the old one, it stays *hollow*: it lacks its records and leases
//! until the replica has freed the old state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use tenure_replica::disk::row::{Head, Row};
use tenure_replica::disk::snapshot::{Reader, SnapshotError};
use tenure_replica::disk::wal::Origin;
use tenure_replica::input::Snapshot;
use tenure_replica::recover::{FileOffset, Loaded, RecoverError, RowReader, read_row};
use tenure_state::State;
use thiserror::Error;

use crate::dir::Dir;
use crate::files::abort;
use crate::store::import::Import;
use crate::store::pages::{Met, walk};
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

/// The slot for incoming snapshots. It holds one at a time.
pub struct Incoming {
    root: Dir,
    map_bytes: usize,
    sync: bool,
    origin: Origin,
    memory_budget: OnceLock<Option<u64>>,
    /// The memory that a second state may take.
    spare_bytes: AtomicU64,
    slot: Mutex<Slot>,
}

enum Slot {
    Free,
    /// A snapshot is being received, installed or deleted.
    Occupied,
    /// A snapshot is complete, checked and durable.
    Ready {
        import: Import,
        is_hollow: bool,
    },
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
        Ok(Arc::new(Incoming {
            root: root.clone(),
            map_bytes,
            sync,
            origin,
            memory_budget: OnceLock::new(),
            spare_bytes: AtomicU64::new(u64::MAX),
            slot,
        }))
    }

    pub(crate) fn set_memory_budget(&self, bytes: Option<u64>) {
        self.memory_budget.get_or_init(|| bytes);
    }

    /// Sets the memory that a received state may take beside the current one.
    pub fn set_spare_memory(&self, bytes: u64) {
        self.spare_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Whether the state of the complete snapshot lacks its data.
    pub fn is_hollow(&self) -> bool {
        matches!(*self.slot(), Slot::Ready { is_hollow: true, .. })
    }

    /// Loads the whole state of the complete snapshot. An error ends the process, whose own files are still unchanged.
    pub fn load(&self) -> State {
        let path = match &*self.slot() {
            Slot::Ready { import, .. } => import.path(),
            Slot::Free | Slot::Occupied => panic!("the replica was not told of a snapshot"),
        };
        let file = "the snapshot";
        let mut reader = self.rows(self.origin).reader;
        let read = walk::<Box<dyn std::error::Error>>(&path, |met| match met {
            Met::Row { offset, key, value } => Ok(reader.row(FileOffset { file, offset }, key, value)?),
            Met::Damage { what, .. } => Err(what.into()),
        });
        read.and_then(|()| Ok(reader.finish(file)?.state))
            .unwrap_or_else(|error| abort("cannot load the snapshot", &path, &error))
    }

    fn rows(&self, origin: Origin) -> Rows {
        let reader =
            RowReader::new(origin, rand::random()).with_budget(self.memory_budget.get().copied().flatten());
        Rows { reader, head: None, is_hollow: false }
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
            rows: self.rows(origin),
        })
    }

    /// Takes the complete snapshot. The next one can be received after the returned value is dropped.
    ///
    /// # Panics
    ///
    /// If there is no complete snapshot.
    pub fn take(self: &Arc<Self>) -> Arrived {
        match std::mem::replace(&mut *self.slot(), Slot::Occupied) {
            Slot::Ready { import, .. } => Arrived { import, _place: Occupant(Arc::clone(self)) },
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
    is_hollow: bool,
}

impl Rows {
    fn row(&mut self, offset: u64, key: &[u8], value: &[u8], spare_bytes: u64) -> Result<(), IncomingError> {
        let place = FileOffset { file: "the snapshot", offset };
        let row = read_row(place, key, value)?;
        match &row {
            Row::Head(head) => self.head = Some(head.clone()),
            Row::Record(_) | Row::Lease(_) if self.is_hollow || self.reader.memory_bytes() > spare_bytes => {
                if !std::mem::replace(&mut self.is_hollow, true) {
                    self.reader.drop_data();
                }
                return Ok(self.reader.skip(place, row.key())?);
            }
            _ => {}
        }
        Ok(self.reader.read(place, row)?)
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
        let spare_bytes = self.place.0.spare_bytes.load(Ordering::Relaxed);
        let Receiving { reader, rows, import, .. } = self;
        let import = import.as_mut().expect("there until it is ready");
        reader.take(piece, |offset, key, value| {
            rows.row(offset, key, value, spare_bytes)?;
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
        let rows = incoming.rows(incoming.origin);
        let is_hollow = self.rows.is_hollow;
        let (head, loaded) = std::mem::replace(&mut self.rows, rows).finish()?;
        let Loaded { state, applied_term, membership, .. } = loaded;
        let mut import = self.import.take().expect("there until it is ready");
        import.finish(incoming.origin, &head, &membership, true)?;
        *incoming.slot() = Slot::Ready { import, is_hollow };
        Ok(Snapshot { state, applied_term, membership })
    }
}
