//! What differs between Linux and other systems. On macOS, `fsync` leaves data in the drive's cache. The syncs of std and LMDB use
//! `F_FULLFSYNC` there, so always sync through them.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(test, feature = "portable", not(target_os = "linux")))]
#[cfg_attr(test, allow(dead_code, reason = "on Linux, only its own tests call it"))]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use self::linux::*;
#[cfg(any(feature = "portable", not(target_os = "linux")))]
pub(crate) use self::portable::*;
