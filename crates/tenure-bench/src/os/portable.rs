//! The implementation of `os` for other Unix systems, such as macOS, with `sysinfo`. Comments say what differs from Linux.

use std::{os::unix::ffi::OsStrExt, time::Duration};

use sysinfo::{Pid, Process, ProcessRefreshKind, ProcessesToUpdate, System};

use super::Usage;

/// Does nothing, because POSIX has no CPU affinity.
pub fn pin_to_core(_: usize) {}

/// Mapped files count as other memory.
pub fn usage(id: u32) -> Option<Usage> {
    read(id, |found| Usage {
        cpu: Duration::from_millis(found.accumulated_cpu_time()),
        written_bytes: Some(found.disk_usage().total_written_bytes),
        rss_bytes: found.memory(),
        anon_bytes: found.memory(),
        ..Usage::default()
    })
}

/// Finds no processes. `tenure bench` then asks for `--pid`.
pub fn listening(_: std::net::SocketAddr) -> Vec<u32> {
    Vec::new()
}

pub fn process_name(id: u32) -> Option<Vec<u8>> {
    read(id, |found| found.name().as_bytes().to_vec())
}

fn read<T>(id: u32, extract: impl FnOnce(&Process) -> T) -> Option<T> {
    let id = Pid::from_u32(id);
    let fields = ProcessRefreshKind::nothing().without_tasks().with_cpu().with_memory().with_disk_usage();
    let mut system = System::new().ok()?;
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[id]), false, fields);
    system.process(id).map(extract)
}
