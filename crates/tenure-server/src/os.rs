//! Functions that differ between Linux and other systems: socket options, resource limits, and the resource usage of this process.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(test, feature = "portable", not(target_os = "linux")))]
#[cfg_attr(test, allow(dead_code, reason = "on Linux, only its own tests call it"))]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use self::linux::*;
#[cfg(any(feature = "portable", not(target_os = "linux")))]
pub(crate) use self::portable::*;

/// What this process uses. `None` if the system does not tell.
#[derive(Debug)]
pub(crate) struct Usage {
    pub descriptor_count: Option<usize>,
    pub resident_bytes: Option<f64>,
    pub virtual_bytes: Option<f64>,
    pub started_unix_seconds: Option<f64>,
    /// Received and sent.
    pub network_bytes: Option<(u64, u64)>,
}

/// Raises the limit of open files as far as the system allows, as Go does for etcd. Returns the limit, even if it could not be raised.
pub fn raise_descriptor_limit() -> u64 {
    rlimit::increase_nofile_limit(u64::MAX)
        .or_else(|_| rlimit::Resource::NOFILE.get_soft())
        .unwrap_or(u64::MAX)
}

/// The limit of `ulimit -v`, or of systemd's `LimitAS`.
pub(crate) fn address_space_limit() -> Option<u64> {
    rlimit::Resource::AS.get_soft().ok().filter(|bytes| *bytes != rlimit::INFINITY)
}

/// The limit of `ulimit -d`, or of systemd's `LimitDATA`. Allocations beyond it fail.
pub(crate) fn data_limit() -> Option<u64> {
    rlimit::Resource::DATA.get_soft().ok().filter(|bytes| *bytes != rlimit::INFINITY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_system_tells_its_memory() {
        assert!(machine_memory() > Some(1 << 24) && machine_memory() <= portable::machine_memory());
    }

    #[test]
    fn each_system_tells_what_this_process_uses() {
        for usage in [usage(), portable::usage()] {
            assert!(usage.descriptor_count >= Some(3), "{usage:?}");
            assert!(
                usage.resident_bytes > Some(1e6) && usage.virtual_bytes >= usage.resident_bytes,
                "{usage:?}"
            );
            assert!(usage.started_unix_seconds > Some(1e9), "{usage:?}");
        }
    }
}
