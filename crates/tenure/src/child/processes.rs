//! Finds the processes of a command, and sends them signals.

use std::{collections::BTreeMap, fmt, os::fd::OwnedFd, time::Duration};

use rustix::{
    io::{Errno, Result},
    process::{Pid, Signal, WaitOptions, getpid, kill_process, test_kill_process, waitpid},
};

pub use crate::os::{Process, are_visible};
use crate::{os, print::shown};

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
        os::process(id)
    }

    /// Identifies a process even if IDs are reused. It is greater for younger processes.
    pub fn birth(&self) -> (u64, i32) {
        (self.started.unwrap_or(u64::MAX), self.id)
    }

    /// Zero if it is unknown.
    pub fn age(&self) -> Duration {
        self.started.map_or(Duration::ZERO, os::age)
    }

    pub fn has_ended(&self) -> bool {
        match Process::read(self.id) {
            Some(now) => now.is_zombie || self.is_replaced_by(&now),
            None => self.pid().and_then(test_kill_process) == Err(Errno::SRCH),
        }
    }

    /// A file that becomes readable when the process ends. Only Linux has it, from version 5.3, and not in all sandboxes.
    pub fn open(&self) -> Result<OwnedFd> {
        os::open_process(self.pid()?)
    }

    /// Sends a signal. It is no error if the process has ended.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        // Opened before the check, so that the signal cannot reach a later process with the same ID.
        let file = self.open();
        if Process::read(self.id).is_some_and(|now| self.is_replaced_by(&now)) {
            return Ok(());
        }
        let sent = match file.and_then(|file| os::signal_process(&file, signal)) {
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

/// The children of a process, with the orphans that it has adopted.
pub fn children(parent: i32) -> Vec<Process> {
    Tree::of(parent).children(parent)
}

/// All descendants of a process, including zombies. Parents come first, so that a script is killed before it can start its next line.
pub fn below(root: i32) -> Vec<Process> {
    let mut tree = Tree::of(root);
    let children = tree.children(root);
    tree.with_descendants(children)
}

/// The processes that were below a child of this one, which has ended. Older children and their descendants do not come from it.
pub fn adopted_from(ended: &Process) -> Vec<Process> {
    if !os::ADOPTS_ORPHANS {
        return below(ended.id).into_iter().filter(|process| !process.is_zombie).collect();
    }
    let own = getpid().as_raw_pid();
    let mut tree = Tree::of(own);
    let mut children = tree.children(own);
    children.retain(|child| child.birth() > ended.birth());
    tree.with_descendants(children)
}

/// Finds the children of processes.
enum Tree {
    /// The kernel lists them. This is fast however many processes the machine has, and includes hidden ones.
    Listed(fn(i32) -> Vec<i32>),
    /// All processes by their parent.
    Scanned(BTreeMap<i32, Vec<Process>>),
}

impl Tree {
    fn of(root: i32) -> Tree {
        os::child_lister().map_or_else(|| Tree::scan(root), Tree::Listed)
    }

    fn scan(root: i32) -> Tree {
        let mut all = os::processes();
        if !os::ADOPTS_ORPHANS {
            adopt_by_group(root, &mut all);
        }
        let mut children = BTreeMap::<i32, Vec<Process>>::new();
        for process in all {
            children.entry(process.parent).or_default().push(process);
        }
        Tree::Scanned(children)
    }

    fn children(&mut self, parent: i32) -> Vec<Process> {
        match self {
            Tree::Scanned(children) => children.remove(&parent).unwrap_or_default(),
            Tree::Listed(children) => children(parent).into_iter().map(Process::with_id).collect(),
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

/// For systems on which init gets all orphans: makes a supervisor the parent of those that come from its command.
///
/// They are in the supervisor's group, or in the foreground of a terminal in that of `tenure`. The second group counts only if `tenure`
/// leads it. Otherwise, it also has the orphans of other commands of a script.
fn adopt_by_group(supervisor: i32, all: &mut [Process]) {
    let sessions: BTreeMap<i32, i32> = all.iter().map(|process| (process.id, process.session)).collect();
    let root = all.iter().find(|process| process.id == supervisor && process.parent > 1).cloned();
    for process in all.iter_mut().filter(|process| process.id != supervisor) {
        let is_orphan = process.parent == 1 || sessions.get(&process.parent) != Some(&process.session);
        let is_in_job =
            root.as_ref().is_some_and(|root| process.group == root.parent && process.birth() > root.birth());
        if is_orphan && (process.group == supervisor || is_in_job) {
            process.parent = supervisor;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn children_are_found_with_and_without_the_lists_of_the_kernel() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().expect("it runs");
        for mut tree in [Tree::of(Process::own().id), Tree::scan(Process::own().id)] {
            assert!(
                tree.children(Process::own().id).iter().any(|found| found.id == child.id().cast_signed())
            );
        }
        child.wait().expect("it ends with its input");
    }

    #[test]
    fn only_the_orphans_of_the_command_are_adopted_by_their_group() {
        let adopted = |table: &[(i32, i32, i32, i32)]| {
            let process =
                |&(id, parent, group, session)| Process { id, parent, group, session, ..Process::default() };
            let mut all: Vec<_> = table.iter().map(process).collect();
            adopt_by_group(30, &mut all);
            all.iter().filter(|process| process.parent == 30).map(|process| process.id).collect::<Vec<_>>()
        };
        let shell = (10, 1, 10, 10);
        let supervisor = (30, 20, 30, 30);
        // 41 is the child of an orphan, and 42 comes from another command.
        let script =
            [shell, (20, 10, 10, 10), (30, 20, 30, 10), (40, 1, 30, 10), (41, 40, 30, 10), (42, 1, 10, 10)];
        assert_eq!(adopted(&script), [40]);
        // 25 is older than the supervisor, and 41 is the next command of a pipeline.
        let job = [shell, (20, 10, 20, 10), (25, 1, 20, 10), supervisor, (40, 1, 20, 10), (41, 10, 20, 10)];
        assert_eq!(adopted(&job), [40]);
        let script_in_foreground = [shell, (20, 10, 10, 10), supervisor, (40, 1, 10, 10)];
        assert_eq!(adopted(&script_in_foreground), [0; 0]);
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
