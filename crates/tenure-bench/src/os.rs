//! Reads the resource usage of processes from the operating system. `linux` and `portable` have the same functions.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(test, feature = "portable", not(target_os = "linux")))]
#[cfg_attr(test, allow(dead_code, reason = "on Linux, only its own tests call it"))]
mod portable;

use std::{collections::BTreeMap, time::Duration};

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use self::linux::*;
#[cfg(any(feature = "portable", not(target_os = "linux")))]
pub use self::portable::*;

/// The CPU time, memory and disk writes of one or more processes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Usage {
    /// Includes threads that have exited, but is counted in clock ticks, usually of 10 ms.
    pub cpu: Duration,
    /// By how much `cpu` can be too low. User and system time of each process are rounded down.
    pub cpu_error: Duration,
    /// The exact CPU time of each thread that exists, by its ID.
    pub threads: BTreeMap<u32, Duration>,
    /// `None` if the kernel does not count them, or the process belongs to another user.
    pub written_bytes: Option<u64>,
    pub rss_bytes: u64,
    /// Memory without mapped files. Both etcd and Tenure map their database.
    pub anon_bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_systems_report_the_name_and_memory_of_a_process() {
        let own = std::process::id();
        assert_eq!(portable::process_name(own), Some(process_name(own).expect("it is running")));
        assert!(portable::usage(own).expect("it is running").rss_bytes > 0);
    }
}
