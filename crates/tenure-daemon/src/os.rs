//! What differs between Linux and other systems: the address from which a UDP socket replies, and the process at the other end of a
//! Unix socket.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(feature = "portable", not(target_os = "linux")))]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use self::linux::*;
#[cfg(any(feature = "portable", not(target_os = "linux")))]
pub(crate) use self::portable::*;
