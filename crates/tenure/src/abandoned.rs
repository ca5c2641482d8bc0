//! Detects when a long-running command should end: nobody can read its output any more, or the script that started it has ended.

use std::{future::pending, io, os::fd::OwnedFd, thread, time::Duration};

use rustix::{
    event::{PollFd, PollFlags, poll},
    io::{dup, retry_on_intr},
};
use tokio::{sync::oneshot, time::sleep};

/// For systems that cannot report the end of a process.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Completes when standard output has lost its reader, even if nothing is being printed. Returns the error that the next write would
/// return. Files and open terminals never lose their reader.
pub async fn reader_gone() -> io::Error {
    // Linux reports errors and hang-ups by itself, but macOS must be asked.
    match dup(io::stdout()) {
        Ok(stdout) => seen(stdout, PollFlags::HUP).await,
        Err(_) => pending().await,
    }
    io::ErrorKind::BrokenPipe.into()
}

/// Completes when the script or program that started this one has ended. Never completes if this process was started to outlive it.
pub async fn starter_ended() {
    let Some(processes) = starter::find() else { return pending().await };
    for process in processes {
        match process.open() {
            Ok(file) if !process.has_ended() => seen(file, PollFlags::IN).await,
            _ => {
                while !process.has_ended() {
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
    }
}

/// Waits until the file has an event. It uses its own thread, because epoll, which the runtime uses, does not support all types of files.
async fn seen(file: OwnedFd, events: PollFlags) {
    let (told, seen) = oneshot::channel();
    thread::spawn(move || {
        let mut files = [PollFd::new(&file, events)];
        // macOS reports devices as invalid, and may return without an event for files.
        if retry_on_intr(|| poll(&mut files, None)).is_ok()
            && files[0].revents().intersects(events | PollFlags::HUP | PollFlags::ERR)
        {
            let _ = told.send(());
        }
    });
    if seen.await.is_err() {
        pending().await
    }
}

mod starter {
    use crate::{
        child::{self, processes::Process},
        os,
    };

    /// The processes that represent the script that started this one. A subshell, such as a loop behind a pipe, may end long before
    /// its script. So neither the parent process nor the signal for its end is enough.
    ///
    /// `None` if this process has its own session (`setsid`, systemd), or if only this process ignores hangups (`nohup`).
    pub fn find() -> Option<Vec<Process>> {
        let own = Process::own();
        let parent = Process::read(own.parent)?;
        let is_nohup = || child::is_nohup() && !os::ignores_hangup(parent.id);
        if own.session == own.id || is_nohup() {
            return None;
        }
        if parent.session != own.session {
            // The parent has ended already, and a system process has taken its place. It was the script, or a subshell of a script
            // that still runs. In the second case, the script is in the same process group. The leader of the group is the script
            // itself or its caller. Other processes of the group may outlive it.
            let mut older = own.older_in_group()?;
            if let Some(leader) = older.iter().position(|process| process.id == own.group) {
                older = vec![older.swap_remove(leader)];
            }
            return Some(older);
        }
        let program = os::program(parent.id)?;
        let mut script = parent;
        while let Some(above) = Process::read(script.parent)
            && os::program(above.id).as_ref() == Some(&program)
        {
            script = above;
        }
        Some(vec![script])
    }

    impl Process {
        /// The older processes of its group. Newer ones do not count, so that two background commands of a script do not wait for each
        /// other.
        fn older_in_group(&self) -> Option<Vec<Process>> {
            let others = os::processes().into_iter().filter(|other| other.group == self.group);
            Some(others.filter(|other| other.birth() < self.birth()).collect())
        }
    }
}
