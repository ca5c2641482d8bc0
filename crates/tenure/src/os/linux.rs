//! The Linux implementation of `os`. It uses `/proc`, pidfds, and subreapers, which are processes that adopt their orphaned descendants.

mod reservations;

use std::{
    env,
    ffi::OsString,
    fs, io,
    os::{
        fd::OwnedFd,
        linux::net::SocketAddrExt,
        unix::{fs::MetadataExt, net::SocketAddr},
    },
    path::Path,
    sync::LazyLock,
    time::Duration,
};

use rustix::{
    fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx},
    io::Errno,
    param::clock_ticks_per_second,
    process::{
        Pid, PidfdFlags, Signal, getpid, getppid, pidfd_open, pidfd_send_signal, set_child_subreaper,
        set_parent_process_death_signal,
    },
    thread::disable_transparent_huge_pages,
    time::{ClockId, clock_gettime},
};
use tokio::process::Command;

use super::Process;

/// Whether a process can listen on a port that another has bound with `SO_REUSEADDR`.
pub const CAN_RESERVE_PORTS: bool = true;

/// The time since the machine has started, including the time in which it was suspended.
pub fn uptime() -> Duration {
    clock_gettime(ClockId::Boottime).try_into().expect("this clock starts at zero")
}

/// Whether `/proc` is mounted for this PID namespace. Otherwise, its IDs mean other processes, and this module finds none.
pub fn are_visible() -> bool {
    static ARE_VISIBLE: LazyLock<bool> = LazyLock::new(|| {
        fs::read_link("/proc/self").is_ok_and(|id| id == Path::new(&getpid().as_raw_pid().to_string()))
    });
    *ARE_VISIBLE
}

pub const WHY_INVISIBLE: &str = "/proc does not show this PID namespace; mount /proc";

/// `None` if there is no such process, or if it is hidden.
pub fn process(id: i32) -> Option<Process> {
    parse(id, &fs::read(format!("/proc/{id}/stat")).ok().filter(|_| are_visible())?)
}

fn parse(id: i32, stat: &[u8]) -> Option<Process> {
    // The name in parentheses may contain any byte. The first field after it is the third field in proc(5).
    let open = stat.iter().position(|byte| *byte == b'(')?;
    let close = stat.iter().rposition(|byte| *byte == b')')?;
    let fields: Vec<&str> = str::from_utf8(&stat[close + 1..]).ok()?.split_whitespace().collect();
    let field = |place: usize| fields.get(place - 3).copied();
    let number = |place: usize| field(place)?.parse::<i32>().ok();
    Some(Process {
        id,
        parent: number(4)?,
        group: number(5)?,
        session: number(6)?,
        // The state is that of the first thread only.
        is_zombie: field(3)? == "Z" && number(20)? <= 1,
        is_stopped: field(3)? == "T",
        is_in_foreground: number(8)? == number(5)?,
        name: stat.get(open + 1..close)?.to_vec(),
        started: Some(field(22)?.parse().ok()?),
    })
}

pub fn processes() -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten();
    entries.filter_map(|entry| process(entry.ok()?.file_name().to_str()?.parse().ok()?)).collect()
}

/// A function that lists the children of a process without a scan of all processes. It needs a kernel with `CONFIG_PROC_CHILDREN`.
pub fn child_lister() -> Option<fn(i32) -> Vec<i32>> {
    (are_visible() && Path::new("/proc/thread-self/children").exists()).then_some(children)
}

fn children(parent: i32) -> Vec<i32> {
    let threads = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten();
    let lists: String =
        threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("children")).ok()).collect();
    lists.split_whitespace().filter_map(|id| id.parse().ok()).collect()
}

/// The time since [`Process::started`].
pub fn age(started: u64) -> Duration {
    uptime().saturating_sub(Duration::from_millis(started * 1000 / clock_ticks_per_second()))
}

/// The command line of a process. Empty if it is unknown.
pub fn arguments(id: i32) -> Vec<Vec<u8>> {
    let words = fs::read(format!("/proc/{id}/cmdline")).unwrap_or_default();
    words
        .split_inclusive(|byte| *byte == 0)
        .map(|word| word.strip_suffix(&[0]).unwrap_or(word).to_vec())
        .collect()
}

/// Data that the system passes to a program when it starts, such as random addresses. A subshell has the same data as its shell, because it
/// is a fork. Another run of the same shell has different data. `None` if the process has ended or belongs to another user.
pub fn program(id: i32) -> Option<Vec<u8>> {
    fs::read(format!("/proc/{id}/auxv")).ok().filter(|bytes| !bytes.is_empty())
}

/// Whether a process ignores SIGHUP, as under `nohup`. If that is unknown, the answer is yes.
pub fn ignores_hangup(id: i32) -> bool {
    is_hangup_ignored(&fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default())
}

/// The signals that a process ignores are bits in its status.
fn is_hangup_ignored(status: &str) -> bool {
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let bits = ignored.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok());
    let hangup = 1 << (Signal::HUP.as_raw() - 1);
    bits.is_none_or(|bits| bits & hangup != 0)
}

/// Whether a process has a lock file open.
pub fn has_locked(id: i32, file: &Path) -> bool {
    let identity = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    let mut descriptors = fs::read_dir(format!("/proc/{id}/fd")).into_iter().flatten().flatten();
    identity(file)
        .is_some_and(|file| descriptors.any(|descriptor| identity(&descriptor.path()) == Some(file)))
}

pub fn open_process(id: Pid) -> Result<OwnedFd, Errno> {
    pidfd_open(id, PidfdFlags::empty())
}

pub fn signal_process(process: &OwnedFd, signal: Signal) -> Result<(), Errno> {
    pidfd_send_signal(process, signal)
}

/// Whether [`adopt_orphans`] has an effect.
pub const ADOPTS_ORPHANS: bool = true;

/// Makes this process the parent of its descendants whose own parent ends.
pub fn adopt_orphans() -> Result<(), Errno> {
    set_child_subreaper(Some(getpid()))
}

/// Makes the kernel kill a program when the thread that has started it ends.
#[expect(unsafe_code, reason = "code between fork and exec is restricted")]
pub fn die_with_parent(command: &mut Command) {
    let parent = getpid();
    // SAFETY: these system calls may be made between fork and exec, and nothing is allocated.
    unsafe {
        command.pre_exec(move || {
            set_parent_process_death_signal(Some(Signal::KILL))?;
            // The parent may have ended before that call.
            if getppid() == Some(parent) { Ok(()) } else { Err(Errno::SRCH.into()) }
        });
    }
}

/// The signals that end a process, and that not every system has.
#[expect(unsafe_code, reason = "rustix has no safe function for real-time signals")]
pub fn more_signals() -> impl Iterator<Item = Signal> {
    // SAFETY: this range has only valid signals that libc does not reserve.
    let real_time =
        (libc::SIGRTMIN()..=libc::SIGRTMAX()).map(|number| unsafe { Signal::from_raw_unchecked(number) });
    [Signal::POWER].into_iter().chain(real_time)
}

/// The path of this program. The link still works after an upgrade has replaced the file.
pub fn own_program() -> OsString {
    const LINK: &str = "/proc/self/exe";
    if Path::new(LINK).exists() { LINK.into() } else { env::args_os().next().unwrap_or_default() }
}

/// Whether a single file is mounted here, as into a container.
pub fn is_mount_point(file: &Path) -> bool {
    statx(CWD, file, AtFlags::empty(), StatxFlags::empty())
        .is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// The address of a socket that has no file.
pub fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Turns off transparent huge pages. They have 2 MiB, and the system clears a whole page on first use. On virtual
/// machines, this blocked the replica's loop for up to 250 ms. Such pages also keep freed memory.
pub fn disable_huge_pages() {
    // If it fails, the program works, but with such pauses.
    let _ = disable_transparent_huge_pages(true);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: &[u8], state: &str, thread_count: u32) -> Process {
        let rest = format!(") {state} 1 2 3 0 -1 0 0 0 0 0 0 0 0 0 20 0 {thread_count} 0 77 0\n");
        super::parse(9, &[b"9 (", name, rest.as_bytes()].concat()).expect("it is complete")
    }

    #[test]
    fn a_name_may_contain_any_byte() {
        for name in [&b"sh"[..], b"", b"a) Z 5 (b", b"line\nbreak", b"cut \xe5\xa4"] {
            let process = parse(name, "S", 1);
            assert_eq!((&process.name[..], process.parent, process.started), (name, 1, Some(77)));
        }
    }

    #[test]
    fn a_process_runs_until_its_last_thread_ends() {
        assert!(!parse(b"java", "Z", 2).is_zombie);
        assert!(parse(b"java", "Z", 1).is_zombie);
    }

    #[test]
    fn whether_a_hangup_is_ignored_stands_in_the_status() {
        let status =
            |ignored: &str| format!("Name:\ttenure\nSigBlk:\t0000000000000000\nSigIgn:\t{ignored}\n");
        assert!(
            is_hangup_ignored(&status("0000000000000001")) && is_hangup_ignored(&status("ffffffffffffffff"))
        );
        assert!(!is_hangup_ignored(&status("0000000000001000")) && !is_hangup_ignored(&status("0")));
        assert!(is_hangup_ignored("") && is_hangup_ignored(&status("?")), "nobody knows");
    }
}
