//! Options of sockets on any Unix, and what `sysinfo` tells about this process.

use std::time::Duration;
use std::{fs, io};

use socket2::{Socket, TcpKeepalive};
use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System};

use super::Usage;

/// Closes an idle connection whose probes, one each second, are not acknowledged within this time. A connection with unacknowledged data
/// ends only when writes to it stall.
pub(crate) fn set_ack_timeout(socket: &Socket, time: Duration) -> io::Result<()> {
    // Systems limit the number of probes.
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_retries(time.as_secs().clamp(1, 100) as u32))
}

/// Limits the kernel's whole buffer, which also has the data that is on its way.
pub(crate) fn limit_unsent(socket: &Socket, bytes: u32) -> io::Result<()> {
    socket.set_send_buffer_size(bytes as usize)
}

pub(crate) fn machine_memory() -> Option<u64> {
    let mut system = System::new().ok()?;
    system.refresh_memory();
    Some(system.total_memory()).filter(|bytes| *bytes > 0)
}

pub(crate) fn cgroup_memory_limit() -> Option<u64> {
    None
}

/// Unknown, because the resident size includes the mapped checkpoint.
pub(crate) fn anonymous_bytes() -> Option<u64> {
    None
}

pub(crate) fn usage() -> Usage {
    // Reading the directory uses a descriptor itself, which is not counted.
    let descriptor_count = fs::read_dir("/dev/fd").ok().map(|all| all.count().saturating_sub(1));
    let id = Pid::from_u32(std::process::id());
    let mut system = System::new().ok();
    let memory = ProcessRefreshKind::nothing().without_tasks().with_memory();
    let process = system.as_mut().and_then(|system| {
        system.refresh_processes_specifics(ProcessesToUpdate::Some(&[id]), false, memory);
        system.process(id)
    });
    Usage {
        descriptor_count,
        resident_bytes: process.map(|process| process.memory() as f64),
        virtual_bytes: process.map(|process| process.virtual_memory() as f64),
        started_unix_seconds: process.map(|process| process.start_time() as f64),
        network_bytes: None,
    }
}
