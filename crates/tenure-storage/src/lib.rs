//! Internal to Tenure: everything that touches a disk.
//!
//! [`Storage`] has the files of a running member. [`backup`], [`import`] and [`inspect`] work on the files of stopped members.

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
pub use store::{StoreError, Wanted};
