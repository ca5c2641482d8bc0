//! Metrics of the process, with the names that all Prometheus clients use.

use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::exposition::Exposition;
use crate::os;

/// Skips metrics that the system does not provide.
pub(super) fn expose(out: &mut Exposition) {
    let usage = os::usage();
    if let Some(count) = usage.descriptor_count {
        out.gauge("process_open_fds", "Open file descriptors.", count as f64);
        out.gauge("os_fd_used", "Open file descriptors.", count as f64);
    }
    let limit = |resource| getrlimit(resource).current.map_or(-1.0, |limit| limit as f64);
    out.gauge("process_max_fds", "Maximum number of open file descriptors.", limit(Resource::Nofile));
    out.gauge("os_fd_limit", "Maximum number of open file descriptors.", limit(Resource::Nofile));
    out.gauge(
        "process_virtual_memory_max_bytes",
        "Maximum virtual memory, -1 if unlimited.",
        limit(Resource::As),
    );
    if let Some(bytes) = usage.resident_bytes {
        out.gauge("process_resident_memory_bytes", "Resident memory.", bytes);
    }
    if let Some(bytes) = usage.virtual_bytes {
        out.gauge("process_virtual_memory_bytes", "Virtual memory.", bytes);
    }
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    out.counter_seconds(
        "process_cpu_seconds_total",
        "User and system CPU time.",
        cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9,
    );
    if let Some(seconds) = usage.started_unix_seconds {
        out.gauge("process_start_time_seconds", "Start time in seconds since 1970.", seconds);
    }
    if let Some((received, sent)) = usage.network_bytes {
        out.counter(
            "process_network_receive_bytes_total",
            "Bytes received over IP in this network namespace.",
            received,
        );
        out.counter(
            "process_network_transmit_bytes_total",
            "Bytes sent over IP in this network namespace.",
            sent,
        );
    }
}
