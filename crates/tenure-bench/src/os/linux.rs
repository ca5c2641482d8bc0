//! The Linux implementation of `os`. It reads from `/proc` what a process uses, and which processes listen on a port.

use std::{
    collections::HashSet,
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use super::Usage;

/// Keeps this thread on one of the cores that this process may use, if possible.
pub fn pin_to_core(core: usize) {
    let allowed = sched_getaffinity(None).unwrap_or_default();
    if let Some(core) = (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).nth(core) {
        let mut only = CpuSet::new();
        only.set(core);
        let _ = sched_setaffinity(None, &only);
    }
}

/// The name of a process, as `ps` shows it.
pub fn process_name(pid: u32) -> Option<Vec<u8>> {
    let line = fs::read(format!("/proc/{pid}/comm")).ok()?;
    Some(line.strip_suffix(b"\n")?.to_vec())
}

/// Returns `None` if the process has ended or cannot be read.
pub fn usage(pid: u32) -> Option<Usage> {
    let tick_ns = 1_000_000_000 / rustix::param::clock_ticks_per_second().max(1);
    let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).ok();
    let stat = read("stat")?;
    let status = read("status")?;
    Some(Usage {
        cpu: Duration::from_nanos(cpu_ticks(&stat)?.saturating_mul(tick_ns)),
        cpu_error: Duration::from_nanos(2 * tick_ns),
        threads: threads(pid).collect(),
        written_bytes: read("io").and_then(|io| written_bytes(&io)),
        rss_bytes: status_bytes(&status, "VmRSS:"),
        anon_bytes: status_bytes(&status, "RssAnon:"),
    })
}

/// The ID and CPU time of each thread.
fn threads(pid: u32) -> impl Iterator<Item = (u32, Duration)> {
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().filter_map(|entry| {
        let entry = entry.ok()?;
        let schedstat = fs::read_to_string(entry.path().join("schedstat")).ok()?;
        let cpu_ns = schedstat.split_ascii_whitespace().next()?.parse().ok()?;
        Some((entry.file_name().to_str()?.parse().ok()?, Duration::from_nanos(cpu_ns)))
    })
}

/// From `/proc/PID/io`. The kernel counts a page when it becomes dirty, and as cancelled if it is deleted before it was written. It
/// counts all of a large folio, even if only one block of it reaches the device.
fn written_bytes(io: &str) -> Option<u64> {
    let field = |name: &str| io.lines().find_map(|line| line.strip_prefix(name))?.trim().parse::<u64>().ok();
    Some(field("write_bytes:")?.saturating_sub(field("cancelled_write_bytes:")?))
}

/// User and system time from `/proc/PID/stat`. The program's name in it may contain spaces and parentheses.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

fn status_bytes(status: &str, field: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap_or_default();
    line.split_ascii_whitespace().next().and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0) * 1024
}

/// The processes that listen on `address`. Empty if the address is not on this machine, or if the processes belong to
/// another user.
pub fn listening(address: SocketAddr) -> Vec<u32> {
    if !address.ip().is_loopback() {
        return Vec::new();
    }
    let mut inodes = HashSet::new();
    for file in ["/proc/net/tcp", "/proc/net/tcp6"] {
        let table = fs::read_to_string(file).unwrap_or_default();
        inodes.extend(table.lines().filter_map(|line| listening_inode(line, address)));
    }
    let mut pids: Vec<u32> = fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter(|&pid| has_socket(pid, &inodes).unwrap_or(false))
        .collect();
    pids.sort_unstable();
    pids
}

fn has_socket(pid: u32, inodes: &HashSet<u64>) -> io::Result<bool> {
    for file in fs::read_dir(format!("/proc/{pid}/fd"))? {
        let Ok(link) = fs::read_link(file?.path()) else { continue };
        let link = link.to_string_lossy();
        let inode = link.strip_prefix("socket:[").and_then(|rest| rest.strip_suffix(']'));
        if inode.and_then(|inode| inode.parse().ok()).is_some_and(|inode| inodes.contains(&inode)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The socket's inode, if this line of `/proc/net/tcp` is a listener that would accept a connection to `address`.
fn listening_inode(line: &str, address: SocketAddr) -> Option<u64> {
    const LISTEN: &str = "0A";
    let fields: Vec<&str> = line.split_ascii_whitespace().collect();
    if fields.get(3) != Some(&LISTEN) {
        return None;
    }
    let (ip, port) = fields.get(1)?.split_once(':')?;
    let ip = local_ip(ip)?;
    let port = u16::from_str_radix(port, 16).ok()?;
    let reached = ip == address.ip() || ip.is_unspecified() || ip.to_canonical() == address.ip();
    if port != address.port() || !reached {
        return None;
    }
    fields.get(9)?.parse().ok()
}

/// The kernel prints addresses as 32-bit words in this machine's byte order.
fn local_ip(hex: &str) -> Option<IpAddr> {
    let word = |at: usize| Some(u32::from_str_radix(hex.get(at * 8..at * 8 + 8)?, 16).ok()?.to_ne_bytes());
    match hex.len() {
        8 => Some(IpAddr::V4(Ipv4Addr::from(word(0)?))),
        32 => {
            let mut bytes = [0; 16];
            for at in 0..4 {
                bytes[at * 4..at * 4 + 4].copy_from_slice(&word(at)?);
            }
            Some(IpAddr::V6(Ipv6Addr::from(bytes)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processor_time_is_found_behind_any_name() {
        let stat = "42 (a) b (c) S 1 42 42 0 -1 4194560 100 0 0 0 250 50 7 7 20 0 9 0 100 1 2 3";
        assert_eq!(cpu_ticks(stat), Some(300));
        assert_eq!(cpu_ticks("nonsense"), None);
    }

    #[test]
    fn cancelled_writes_do_not_count() {
        assert_eq!(written_bytes("wchar: 9\nwrite_bytes: 12288\ncancelled_write_bytes: 4096\n"), Some(8192));
        assert_eq!(written_bytes("wchar: 9\n"), None);
    }

    #[test]
    fn memory_is_read_in_bytes() {
        let status = "Name:\tx\nVmRSS:\t    2048 kB\nRssAnon:\t     100 kB\n";
        assert_eq!(status_bytes(status, "VmRSS:"), 2 << 20);
        assert_eq!(status_bytes(status, "RssAnon:"), 102_400);
        assert_eq!(status_bytes(status, "VmSwap:"), 0);
    }

    #[test]
    fn this_process_is_found_by_the_port_that_it_listens_on() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        // Other tests start children, which share the socket from fork until exec.
        let started = std::time::Instant::now();
        let mut found = listening(address);
        while found.len() > 1 && started.elapsed() < Duration::from_secs(30) {
            found = listening(address);
        }
        assert_eq!(found, [std::process::id()]);
        let elsewhere = SocketAddr::new(Ipv4Addr::new(192, 0, 2, 1).into(), address.port());
        assert!(listening(elsewhere).is_empty());
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn only_sockets_that_listen_are_taken() {
        let at: SocketAddr = "127.0.0.1:2379".parse().expect("an address");
        let line = |local: &str, state: &str| {
            format!(
                "   0: {local} 00000000:0000 {state} 00000000:00000000 00:00000000 00000000     0        0 31337 1 x"
            )
        };
        assert_eq!(listening_inode(&line("0100007F:094B", "0A"), at), Some(31337));
        assert_eq!(listening_inode(&line("00000000:094B", "0A"), at), Some(31337));
        assert_eq!(listening_inode(&line("0100007F:094B", "01"), at), None);
        assert_eq!(listening_inode(&line("0100007F:094C", "0A"), at), None);
        let any6 = "00000000000000000000000000000000:094B";
        assert_eq!(listening_inode(&line(any6, "0A"), at), Some(31337));
        let mapped = "0000000000000000FFFF00000100007F:094B";
        assert_eq!(listening_inode(&line(mapped, "0A"), at), Some(31337));
    }
}
