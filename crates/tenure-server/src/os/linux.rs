//! Options of sockets on Linux, and what `/proc` tells about this process.

mod cgroup;

use std::time::Duration;
use std::{fs, io};

use socket2::Socket;

use super::Usage;

/// Closes a connection whose data or probes are not acknowledged within this time.
pub(crate) fn set_ack_timeout(socket: &Socket, time: Duration) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(time))
}

/// Limits the unsent data in the kernel's buffer.
pub(crate) fn limit_unsent(socket: &Socket, bytes: u32) -> io::Result<()> {
    socket.set_tcp_notsent_lowat(bytes)
}

pub(crate) fn machine_memory() -> Option<u64> {
    let machine = kibibytes(&fs::read_to_string("/proc/meminfo").unwrap_or_default(), "MemTotal:");
    machine.map(|bytes| bytes as u64)
}

pub(crate) fn cgroup_memory_limit() -> Option<u64> {
    cgroup::memory_limit(|path| fs::read_to_string(path).ok())
}

/// The memory of this process that the kernel cannot drop, unlike cached files.
pub(crate) fn anonymous_bytes() -> Option<u64> {
    kibibytes(&fs::read_to_string("/proc/self/status").ok()?, "RssAnon:").map(|bytes| bytes as u64)
}

pub(crate) fn usage() -> Usage {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;
    Usage {
        // Reading the directory uses a descriptor itself, which is not counted.
        descriptor_count: fs::read_dir("/proc/self/fd").ok().map(|all| all.count().saturating_sub(1)),
        resident_bytes: kibibytes(&status, "VmRSS:"),
        virtual_bytes: kibibytes(&status, "VmSize:"),
        started_unix_seconds: stat_field(&stat, 22)
            .zip(boot_time())
            .map(|(ticks, booted)| booted + ticks / ticks_per_second),
        network_bytes: network_octets(),
    }
}

fn kibibytes(status: &str, name: &str) -> Option<f64> {
    let rest = status.lines().find_map(|line| line.strip_prefix(name))?;
    let kibibytes: f64 = rest.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024.0)
}

/// `number` begins at 1, as in `man 5 proc`. The second field is in parentheses and can contain spaces.
fn stat_field(stat: &str, number: usize) -> Option<f64> {
    let after_name = &stat[stat.rfind(')')? + 1..];
    after_name.split_whitespace().nth(number - 3)?.parse().ok()
}

fn boot_time() -> Option<f64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

fn network_octets() -> Option<(u64, u64)> {
    let netstat = fs::read_to_string("/proc/self/net/netstat").ok()?;
    let mut lines = netstat.lines().filter_map(|line| line.strip_prefix("IpExt:"));
    let names = lines.next()?;
    let values = lines.next()?;
    let value = |wanted: &str| {
        let position = names.split_whitespace().position(|name| name == wanted)?;
        values.split_whitespace().nth(position)?.parse().ok()
    };
    value("InOctets").zip(value("OutOctets"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_after_a_name_with_spaces_and_parentheses() {
        let stat = "7 (a ) b) S 1 2 3 4 5 6 7 8 9 10 111 222 13 14 15 16 17 18 3333 20";
        assert_eq!(stat_field(stat, 14), Some(111.0));
        assert_eq!(stat_field(stat, 15), Some(222.0));
        assert_eq!(stat_field(stat, 22), Some(3333.0));
        assert_eq!(stat_field(stat, 99), None);
        assert_eq!(stat_field("", 14), None);
    }
}
