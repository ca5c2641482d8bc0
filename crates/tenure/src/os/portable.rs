//! The implementation of `os` for other Unix systems, such as macOS, with POSIX and `sysinfo`. Comments say what differs from Linux.

use std::{
    env,
    ffi::OsString,
    fs::{self, File, TryLockError},
    io, iter,
    os::{
        fd::OwnedFd,
        unix::{ffi::OsStrExt, fs::MetadataExt, net::SocketAddr},
    },
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use rustix::{
    io::Errno,
    process::{Pid, Signal, getpid},
    termios::tcgetpgrp,
    time::{ClockId, clock_gettime},
};
use sysinfo::{ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, System, UpdateKind};
use tokio::process::Command;

use super::Process;

/// On macOS, a socket that only reserves a port would also keep a member from listening on it.
pub const CAN_RESERVE_PORTS: bool = false;

/// On macOS, this clock includes the time in which the machine was suspended.
pub fn uptime() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().expect("this clock starts at zero")
}

pub fn are_visible() -> bool {
    process(getpid().as_raw_pid()).is_some()
}

pub const WHY_INVISIBLE: &str = "the system does not list its processes";

pub fn process(id: i32) -> Option<Process> {
    read(id.cast_unsigned(), basics(), |found| describe(found, foreground()))
}

pub fn processes() -> Vec<Process> {
    let Ok(mut system) = System::new() else { return Vec::new() };
    let foreground = foreground();
    system.refresh_processes_specifics(ProcessesToUpdate::All, false, basics());
    system.processes().values().map(|found| describe(found, foreground)).collect()
}

fn basics() -> ProcessRefreshKind {
    ProcessRefreshKind::nothing().without_tasks()
}

fn read<T>(id: u32, what: ProcessRefreshKind, take: impl FnOnce(&sysinfo::Process) -> T) -> Option<T> {
    let mut system = System::new().ok()?;
    let id = sysinfo::Pid::from_u32(id);
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[id]), false, what);
    system.process(id).map(take)
}

/// The foreground group of this process's terminal.
fn foreground() -> Option<i32> {
    Some(tcgetpgrp(File::open("/dev/tty").ok()?).ok()?.as_raw_pid())
}

#[expect(
    unsafe_code,
    reason = "rustix assumes that each process has a group and a session, but threads of the kernel have none"
)]
fn describe(found: &sysinfo::Process, foreground: Option<i32>) -> Process {
    let id = found.pid().as_u32().cast_signed();
    // SAFETY: both calls take and return only numbers.
    let (group, session) = unsafe { (libc::getpgid(id), libc::getsid(id)) };
    Process {
        id,
        parent: found.parent().map_or(0, |parent| parent.as_u32().cast_signed()),
        group,
        session,
        is_zombie: found.status() == ProcessStatus::Zombie,
        is_stopped: found.status() == ProcessStatus::Stop,
        is_in_foreground: foreground == Some(group),
        name: found.name().as_bytes().to_vec(),
        started: Some(found.start_time()),
    }
}

pub fn child_lister() -> Option<fn(i32) -> Vec<i32>> {
    None
}

/// Start times are whole seconds of Unix time, so this may be a second too short.
pub fn age(started: u64) -> Duration {
    (UNIX_EPOCH + Duration::from_secs(started + 1)).elapsed().unwrap_or_default()
}

pub fn arguments(id: i32) -> Vec<Vec<u8>> {
    let words = |found: &sysinfo::Process| found.cmd().iter().map(|word| word.as_bytes().to_vec()).collect();
    read(id.cast_unsigned(), basics().with_cmd(UpdateKind::Always), words).unwrap_or_default()
}

/// A subshell has the command line of its shell, but so may another run of that shell.
pub fn program(id: i32) -> Option<Vec<u8>> {
    Some(arguments(id).join(&0)).filter(|line| !line.is_empty())
}

/// These systems do not report ignored signals, so this assumes the usual case.
pub fn ignores_hangup(_: i32) -> bool {
    false
}

/// Tells only whether any process has the lock.
pub fn has_locked(_: i32, file: &Path) -> bool {
    File::open(file).is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

pub fn open_process(_: Pid) -> Result<OwnedFd, Errno> {
    Err(Errno::NOSYS)
}

pub fn signal_process(_: &OwnedFd, _: Signal) -> Result<(), Errno> {
    Err(Errno::NOSYS)
}

pub const ADOPTS_ORPHANS: bool = false;

pub fn adopt_orphans() -> Result<(), Errno> {
    Ok(())
}

/// The program outlives a parent that is killed.
pub fn die_with_parent(_: &mut Command) {}

pub fn more_signals() -> impl Iterator<Item = Signal> {
    iter::empty()
}

/// After an upgrade, this is the new version.
pub fn own_program() -> OsString {
    env::current_exe().map_or_else(|_| env::args_os().next().unwrap_or_default(), OsString::from)
}

/// Notices only files of another file system.
pub fn is_mount_point(file: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    let Ok(file) = file.canonicalize() else { return false };
    device(&file) != file.parent().and_then(device)
}

pub fn abstract_socket(_: &[u8]) -> io::Result<SocketAddr> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has abstract sockets"))
}

pub fn disable_huge_pages() {}
