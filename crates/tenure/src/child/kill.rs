//! Kills the processes of a command, and warns about those that keep running.

use std::time::Duration;

use rustix::{io::Errno, process::Signal};

use super::processes::Process;
use crate::print;

/// Processes may start others before they die, so the first rounds follow each other quickly.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// A process that has received SIGKILL may need this long to free its memory.
const WARN_AFTER: Duration = Duration::from_secs(1);
const WARN_EVERY: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct Killer {
    waited: Duration,
    warn_at: Option<Duration>,
    /// A process that the last round has found, and why it may still run.
    survivor: Option<(Process, Option<Errno>)>,
}

impl Killer {
    /// One round. Returns how long to wait before the next one.
    pub fn kill(&mut self, processes: &[Process]) -> Duration {
        let results = processes.iter().map(|process| (process, process.signal(Signal::KILL).err()));
        let worst =
            results.filter(|(process, _)| !process.is_zombie).min_by_key(|(_, error)| error.is_none());
        self.survivor = worst.map(|(process, error)| (process.clone(), error));
        let pause = (self.waited / 16).clamp(PAUSE_MIN, PAUSE_MAX);
        self.waited += pause;
        pause
    }

    /// Warns if the last round was refused, or if the rounds take too long.
    pub fn warn(&mut self) {
        let is_refused = matches!(self.survivor, Some((_, Some(_))));
        if self.waited < self.warn_at.unwrap_or(if is_refused { Duration::ZERO } else { WARN_AFTER }) {
            return;
        }
        self.warn_at = Some(self.waited + WARN_EVERY);
        let what = match &self.survivor {
            Some((process, error)) => {
                let why = error.map_or("it does not react to SIGKILL".to_owned(), |error| error.to_string());
                format!("{process}: {why}")
            }
            None => "a process that /proc does not show".to_owned(),
        };
        print::warn(&format!(
            "error: cannot stop {what}. THE COMMAND IS STILL RUNNING, and no lock protects it. Stop it as root"
        ));
    }
}
