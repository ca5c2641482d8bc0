//! Writes the audit log on a thread of its own. Calls never wait for it: if the output is too slow or fails, lines are dropped, and a later
//! line says how many.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use prometheus::IntCounter;

use super::line;
use crate::config::LogOutput;
use crate::telemetry::log_limiter::LogLimiter;

/// About 70,000 usual lines. Refusals may use half of it, so that a flood of them cannot hide a write.
const QUEUE_BYTES_MAX: usize = 16 << 20;

/// The thread sleeps for this long after a write, so that busy servers do not wake it for each line.
const WRITE_PAUSE: Duration = Duration::from_millis(20);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

/// Maximum time to write the last lines.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

pub(super) struct Output(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
    dropped: IntCounter,
    warnings: LogLimiter,
}

#[derive(Default)]
struct Queue {
    lines: Vec<u8>,
    /// The lines that were dropped since the thread last took the queue.
    dropped_count: u64,
    is_closing: bool,
    is_closed: bool,
}

impl Output {
    pub(super) fn start(target: LogOutput, dropped: IntCounter) -> anyhow::Result<Output> {
        // Opening a named pipe waits for its reader.
        tracing::info!(%target, "opening the audit log");
        let file = open(&target).with_context(|| format!("cannot open --audit-log {target}"))?;
        let shared = Arc::new(Shared::new(dropped));
        let writer =
            Writer { shared: Arc::clone(&shared), target, file, lost_count: 0, is_within_line: false };
        let thread = thread::Builder::new().name("audit".to_owned());
        thread.spawn(|| writer.run()).context("cannot start the thread that writes the audit log")?;
        Ok(Output(shared))
    }

    pub(super) fn push(&self, line: &[u8], is_refusal: bool) {
        let mut queue = self.0.queue();
        let was_empty = queue.lines.is_empty();
        if queue.lines.len() >= if is_refusal { QUEUE_BYTES_MAX / 2 } else { QUEUE_BYTES_MAX } {
            queue.dropped_count += 1;
            drop(queue);
            return self.0.count_dropped(1, "its output is too slow");
        }
        queue.lines.extend_from_slice(line);
        drop(queue);
        if was_empty {
            self.0.changed.notify_all();
        }
    }

    pub(super) fn close(&self) {
        let mut queue = self.0.queue();
        queue.is_closing = true;
        self.0.changed.notify_all();
        drop(self.0.changed.wait_timeout_while(queue, CLOSE_WAIT, |queue| !queue.is_closed));
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        self.0.queue().is_closing = true;
        self.0.changed.notify_all();
    }
}

impl Shared {
    fn new(dropped: IntCounter) -> Shared {
        Shared {
            queue: Mutex::default(),
            changed: Condvar::new(),
            dropped,
            warnings: LogLimiter::per_minute(),
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn count_dropped(&self, line_count: u64, why: &str) {
        self.dropped.inc_by(line_count);
        if self.warnings.should_log(why).is_some() {
            tracing::warn!("the audit log drops lines: {why}");
        }
    }
}

struct Writer {
    shared: Arc<Shared>,
    target: LogOutput,
    file: File,
    /// The dropped lines that the log does not mention yet.
    lost_count: u64,
    /// A write has failed within a line.
    is_within_line: bool,
}

impl Writer {
    fn run(mut self) {
        loop {
            let is_idle =
                |queue: &mut Queue| queue.lines.is_empty() && !queue.is_closing && self.lost_count == 0;
            let waited = self.shared.changed.wait_while(self.shared.queue(), is_idle);
            let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
            let lines = std::mem::take(&mut queue.lines);
            let is_closing = queue.is_closing;
            self.lost_count += std::mem::take(&mut queue.dropped_count);
            drop(queue);

            let mut rest = &lines[..];
            let written = self.write(&mut rest);
            if let Err(error) = &written {
                let line_count = rest.iter().filter(|byte| **byte == b'\n').count() as u64;
                self.lost_count += line_count;
                self.shared.count_dropped(line_count, &format!("cannot write to {}: {error}", self.target));
            }
            if is_closing {
                self.shared.queue().is_closed = true;
                return self.shared.changed.notify_all();
            }
            let rest = if written.is_ok() { WRITE_PAUSE } else { PAUSE_AFTER_FAILURE };
            drop(
                self.shared.changed.wait_timeout_while(self.shared.queue(), rest, |queue| !queue.is_closing),
            );
        }
    }

    /// Leaves in `lines` what it could not write.
    fn write(&mut self, lines: &mut &[u8]) -> io::Result<()> {
        self.follow_rotation();
        if self.is_within_line {
            self.write_all(&mut &b"\n"[..])?;
        }
        self.write_all(lines)?;
        if self.lost_count > 0 {
            self.write_all(&mut &line::dropped(self.lost_count)[..])?;
            self.lost_count = 0;
        }
        Ok(())
    }

    fn write_all(&mut self, bytes: &mut &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.file.write(bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(len) => (self.is_within_line, *bytes) = (bytes[len - 1] != b'\n', &bytes[len..]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Starts a new file if the old one was renamed or deleted. If that fails, the lines go to the old one.
    fn follow_rotation(&mut self) {
        let LogOutput::File(path) = &self.target else { return };
        let id = |file: io::Result<fs::Metadata>| file.ok().map(|file| (file.dev(), file.ino()));
        if id(fs::metadata(path)) == id(self.file.metadata()) {
            return;
        }
        match open(&self.target) {
            Ok(file) => (self.file, self.is_within_line) = (file, false),
            Err(error) if self.shared.warnings.should_log("open").is_some() => {
                tracing::warn!(%error, "cannot open {} again; the audit log continues in the old file", self.target);
            }
            Err(_) => {}
        }
    }
}

fn open(target: &LogOutput) -> io::Result<File> {
    match target {
        LogOutput::Stderr => io::stderr().as_fd().try_clone_to_owned().map(File::from),
        LogOutput::Stdout => io::stdout().as_fd().try_clone_to_owned().map(File::from),
        LogOutput::File(path) => OpenOptions::new().create(true).append(true).mode(0o600).open(path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_refusals_leaves_room_for_writes() {
        let output = Output(Arc::new(Shared::new(IntCounter::new("dropped", "-").unwrap())));
        let line = vec![b'x'; 1 << 20];
        let lengths = || (output.0.queue().lines.len() >> 20, output.0.dropped.get());
        (0..20).for_each(|_| output.push(&line, true));
        assert_eq!(lengths(), (8, 12));
        (0..20).for_each(|_| output.push(&line, false));
        assert_eq!((lengths(), output.0.queue().dropped_count), ((16, 24), 24));
    }
}
