//! Processes of this machine, as Linux shows them in `/proc`.

use std::{collections::BTreeMap, fmt, fs, os::fd::OwnedFd, path::Path, sync::LazyLock, time::Duration};

use rustix::{
    io::{Errno, Result},
    param::clock_ticks_per_second,
    process::{
        Pid, PidfdFlags, Signal, WaitOptions, getpid, kill_process, pidfd_open, pidfd_send_signal,
        test_kill_process, waitpid,
    },
};

use super::protocol::uptime;
use crate::print::shown;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Process {
    pub id: i32,
    pub parent: i32,
    pub group: i32,
    pub session: i32,
    /// All its threads have ended, but its parent has not asked for its status yet.
    pub is_zombie: bool,
    /// A signal has paused it.
    pub is_stopped: bool,
    /// Its group gets the signals of its terminal.
    pub is_in_foreground: bool,
    name: Vec<u8>,
    /// `None` if the process cannot be read.
    started: Option<u64>,
}

impl Process {
    pub fn own() -> Process {
        Process::with_id(getpid().as_raw_pid())
    }

    /// A process that is known to exist. If it cannot be read, it counts as running.
    pub fn with_id(id: i32) -> Process {
        Process::read(id).unwrap_or(Process { id, ..Process::default() })
    }

    /// `None` if there is no such process, or if it is hidden.
    pub fn read(id: i32) -> Option<Process> {
        Process::parse(id, &fs::read(format!("/proc/{id}/stat")).ok().filter(|_| are_visible())?)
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

    pub fn all() -> impl Iterator<Item = Process> {
        let entries = fs::read_dir("/proc").into_iter().flatten();
        entries.filter_map(|entry| Process::read(entry.ok()?.file_name().to_str()?.parse().ok()?))
    }

    /// Identifies a process even if IDs are reused. It is greater for younger processes.
    pub fn birth(&self) -> (u64, i32) {
        (self.started.unwrap_or(u64::MAX), self.id)
    }

    /// Zero if it is unknown.
    pub fn age(&self) -> Duration {
        let started =
            self.started.map(|ticks| Duration::from_millis(ticks * 1000 / clock_ticks_per_second()));
        started.map_or(Duration::ZERO, |started| uptime().saturating_sub(started))
    }

    pub fn has_ended(&self) -> bool {
        match Process::read(self.id) {
            Some(now) => now.is_zombie || self.is_replaced_by(&now),
            None => self.pid().and_then(test_kill_process) == Err(Errno::SRCH),
        }
    }

    /// Fails before Linux 5.3, and in some sandboxes.
    pub fn open(&self) -> Result<OwnedFd> {
        pidfd_open(self.pid()?, PidfdFlags::empty())
    }

    /// It is no error if the process has ended.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        // Opened before the check, so that the signal cannot reach a later process with the same ID.
        let file = self.open();
        if Process::read(self.id).is_some_and(|now| self.is_replaced_by(&now)) {
            return Ok(());
        }
        let sent = match file.and_then(|file| pidfd_send_signal(file, signal)) {
            Err(error) if error != Errno::SRCH => kill_process(self.pid()?, signal),
            sent => sent,
        };
        if sent == Err(Errno::SRCH) { Ok(()) } else { sent }
    }

    /// Removes the process from the process table, if it is a child of this one and has ended.
    pub fn reap(&self) {
        let _ = self.pid().and_then(|id| waitpid(Some(id), WaitOptions::NOHANG));
    }

    fn is_replaced_by(&self, other: &Process) -> bool {
        self.started.is_some() && self.started != other.started
    }

    fn pid(&self) -> Result<Pid> {
        Pid::from_raw(self.id).ok_or(Errno::SRCH)
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {}", self.id)?;
        if self.name.is_empty() { Ok(()) } else { write!(f, " ({})", shown(&self.name)) }
    }
}

/// Whether `/proc` is mounted for this PID namespace. Otherwise, its IDs mean other processes, and this module finds none.
pub fn are_visible() -> bool {
    static ARE_VISIBLE: LazyLock<bool> = LazyLock::new(|| {
        fs::read_link("/proc/self").is_ok_and(|id| id == Path::new(&getpid().as_raw_pid().to_string()))
    });
    *ARE_VISIBLE
}

pub fn children(parent: i32) -> Vec<Process> {
    Tree::read().children(parent)
}

/// All descendants of a process, including zombies. Parents come first, so that a script is killed before it can start its next line.
pub fn below(root: i32) -> Vec<Process> {
    let mut tree = Tree::read();
    let children = tree.children(root);
    tree.with_descendants(children)
}

/// The processes that were below a child of this one, which has ended. Older children and their descendants do not come from it.
pub fn adopted_from(ended: &Process) -> Vec<Process> {
    let mut tree = Tree::read();
    let mut children = tree.children(getpid().as_raw_pid());
    children.retain(|child| child.birth() > ended.birth());
    tree.with_descendants(children)
}

/// Finds the children of processes.
enum Tree {
    /// The kernel lists them. This is fast however many processes the machine has, and includes hidden ones.
    Listed,
    /// All processes by their parent, for kernels without `CONFIG_PROC_CHILDREN`.
    Scanned(BTreeMap<i32, Vec<Process>>),
}

impl Tree {
    fn read() -> Tree {
        if are_visible() && Path::new("/proc/thread-self/children").exists() {
            Tree::Listed
        } else {
            Tree::scan()
        }
    }

    fn scan() -> Tree {
        let mut children = BTreeMap::<i32, Vec<Process>>::new();
        for process in Process::all() {
            children.entry(process.parent).or_default().push(process);
        }
        Tree::Scanned(children)
    }

    fn children(&mut self, parent: i32) -> Vec<Process> {
        match self {
            Tree::Scanned(children) => children.remove(&parent).unwrap_or_default(),
            Tree::Listed => {
                let threads = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten();
                let lists: String = threads
                    .filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("children")).ok())
                    .collect();
                lists.split_whitespace().filter_map(|id| id.parse().ok()).map(Process::with_id).collect()
            }
        }
    }

    fn with_descendants(mut self, mut found: Vec<Process>) -> Vec<Process> {
        let mut next = 0;
        while let Some(parent) = found.get(next) {
            found.extend(self.children(parent.id));
            next += 1;
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    fn parse(name: &[u8], state: &str, thread_count: u32) -> Process {
        let rest = format!(") {state} 1 2 3 0 -1 0 0 0 0 0 0 0 0 0 20 0 {thread_count} 0 77 0\n");
        Process::parse(9, &[b"9 (", name, rest.as_bytes()].concat()).expect("it is complete")
    }

    #[test]
    fn a_name_may_contain_any_byte() {
        for name in [&b"sh"[..], b"", b"a) Z 5 (b", b"line\nbreak", b"cut \xe5\xa4"] {
            let process = parse(name, "S", 1);
            assert_eq!((&process.name[..], process.parent, process.birth()), (name, 1, (77, 9)));
        }
    }

    #[test]
    fn a_process_runs_until_its_last_thread_ends() {
        assert!(!parse(b"java", "Z", 2).is_zombie);
        assert!(parse(b"java", "Z", 1).is_zombie);
    }

    #[test]
    fn children_are_found_with_and_without_the_lists_of_the_kernel() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().expect("it runs");
        for mut tree in [Tree::read(), Tree::scan()] {
            assert!(
                tree.children(Process::own().id).iter().any(|found| found.id == child.id().cast_signed())
            );
        }
        child.wait().expect("it ends with its input");
    }

    #[test]
    fn a_signal_misses_a_later_process_with_the_same_id() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().expect("it runs");
        let earlier = Process { started: Some(0), ..Process::with_id(child.id().cast_signed()) };
        assert!(earlier.has_ended());
        assert_eq!(earlier.signal(Signal::KILL), Ok(()));
        assert!(child.wait().expect("it ends with its input").success());
    }
}
