//! Internal to Tenure: everything that touches a disk.
//!
//! [`Storage`] has the files of a running member. [`backup`], [`import`] and [`inspect`] work on the files of stopped members.
//!
//! # Terms
//!
//! - The *log* is the write-ahead log. Its files are *segments*. It is fsynced before a write is acknowledged.
//! - The *checkpoint* is the state at one applied index, as *rows* in LMDB. In this crate, a *commit* usually means an LMDB transaction
//!   that updates it. A member starts by loading the checkpoint and the log after it.
//! - A *record* is one version of a key. In the log, it is a unit with its own checksum, such as one entry.
//! - An *evicted* value was dropped from memory, and is read from the checkpoint. An *inline* value is in memory, as part of its record.
//! - A *snapshot* is a checkpoint as one stream. A *backup* is a snapshot followed by its SHA-256. An *export* has the current data as
//!   JSON.
//! - The *owner*, or *origin*, of files is the member and the cluster that they belong to.
//! - *Spare* segments and the *ballast* file reserve space, so that a member can continue on a full disk.
//! - A *jump* moves the revision far ahead after a restore or a forced recovery. The cluster then also gets a new random *history ID*.
//!
//! The formats of the log and the rows are in `tenure_replica`, so that the simulator uses them too.

pub mod backup;
mod checkpoint;
mod datadir;
mod dir;
mod error;
mod export_format;
mod files;
#[doc(hidden)]
pub mod fuzzing;
pub mod import;
mod incoming;
pub mod inspect;
mod label;
mod load;
mod log;
mod open_segment;
mod options;
mod os;
mod reserve;
mod segments;
mod storage;
mod store;
mod values;

pub use checkpoint::Done;
pub use datadir::{DirError, DirIdentity, Layout, Note, owner_of};
pub use dir::Dir;
pub use error::OpenError;
pub use files::is_full;
pub use incoming::{Arrived, Incoming, IncomingError, Receiving};
pub use load::{Phase, Progress};
pub use options::{Force, Fresh, Observe, StorageOptions, Tell, Timings};
pub use storage::{Sizes, SnapshotError, Storage};
pub use store::{StopSignal, StoreError};
