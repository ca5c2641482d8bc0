//! Writes the audit log on a thread of its own. Calls never wait for it: if the output is too slow or fails, lines are dropped, and a later
//! line says how many.

use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use prometheus::IntCounter;

use super::file::LogFile;
use super::gap::Gap;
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

pub(super) struct Output {
    shared: Arc<Shared>,
    was_empty: bool,
}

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
    gap: Option<Gap>,
    is_closing: bool,
    /// Set when the thread ends: the file, if it has all lines or says which it lacks.
    closed: Option<io::Result<LogFile>>,
}

impl Output {
    pub(super) fn start(target: LogOutput, dropped: IntCounter) -> anyhow::Result<Output> {
        // Opening a named pipe waits for its reader.
        tracing::info!(%target, "opening the audit log");
        let file = LogFile::open(&target).with_context(|| format!("cannot open --audit-log {target}"))?;
        let shared = Arc::new(Shared::new(dropped));
        let was_empty = file.is_empty();
        let writer =
            Writer { shared: Arc::clone(&shared), target, file, lost_count: 0, gap: None, rotations: Ok(()) };
        let thread = thread::Builder::new().name("audit".to_owned());
        thread.spawn(|| writer.run()).context("cannot start the thread that writes the audit log")?;
        Ok(Output { shared, was_empty })
    }

    pub(super) fn was_empty(&self) -> bool {
        self.was_empty
    }

    /// Unlike other lines, the mark of a gap is never dropped.
    pub(super) fn mark(&self, gap: Gap) {
        self.shared.queue().gap = Some(gap);
        self.shared.changed.notify_all();
    }

    pub(super) fn push(&self, line: &[u8], is_refusal: bool) {
        let mut queue = self.shared.queue();
        let was_empty = queue.lines.is_empty();
        if queue.lines.len() >= if is_refusal { QUEUE_BYTES_MAX / 2 } else { QUEUE_BYTES_MAX } {
            queue.dropped_count += 1;
            drop(queue);
            return self.shared.count_dropped(1, "its output is too slow");
        }
        queue.lines.extend_from_slice(line);
        drop(queue);
        if was_empty {
            self.shared.changed.notify_all();
        }
    }

    /// Succeeds if all lines are durable, or counted in a durable line.
    pub(super) fn close(&self) -> io::Result<()> {
        let mut queue = self.shared.queue();
        queue.is_closing = true;
        self.shared.changed.notify_all();
        let waited =
            self.shared.changed.wait_timeout_while(queue, CLOSE_WAIT, |queue| queue.closed.is_none());
        let closed = waited.unwrap_or_else(PoisonError::into_inner).0.closed.take();
        closed.ok_or(io::ErrorKind::TimedOut)??.sync()
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        self.shared.queue().is_closing = true;
        self.shared.changed.notify_all();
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
    file: LogFile,
    /// The dropped lines that the log does not mention yet.
    lost_count: u64,
    /// The gap that the log does not mention yet.
    gap: Option<Gap>,
    /// Whether the rotated files are durable.
    rotations: io::Result<()>,
}

impl Writer {
    fn run(mut self) {
        loop {
            let must_retry = self.lost_count > 0 || self.gap.is_some();
            let is_idle = |queue: &mut Queue| {
                queue.lines.is_empty() && !queue.is_closing && queue.gap.is_none() && !must_retry
            };
            let waited = self.shared.changed.wait_while(self.shared.queue(), is_idle);
            let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
            let lines = std::mem::take(&mut queue.lines);
            let is_closing = queue.is_closing;
            self.gap = self.gap.or(queue.gap.take());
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
                self.shared.queue().closed = Some(written.and(self.rotations).map(|()| self.file));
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
        if let Some(gap) = self.gap {
            self.file.write(&mut &line::gap(gap)[..])?;
            self.gap = None;
        }
        self.file.write(lines)?;
        if self.lost_count > 0 {
            self.file.write(&mut &line::dropped(self.lost_count)[..])?;
            self.lost_count = 0;
        }
        Ok(())
    }

    /// Starts a new file if the old one was renamed or deleted. If that fails, the lines go to the old one.
    fn follow_rotation(&mut self) {
        if !self.file.is_rotated() {
            return;
        }
        match LogFile::open(&self.target) {
            Ok(file) => {
                if let Err(error) = std::mem::replace(&mut self.file, file).sync() {
                    self.rotations = Err(error);
                }
            }
            Err(error) if self.shared.warnings.should_log("open").is_some() => {
                tracing::warn!(%error, "cannot open {} again; the audit log continues in the old file", self.target);
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_refusals_leaves_room_for_writes() {
        let output = Output {
            shared: Arc::new(Shared::new(IntCounter::new("dropped", "-").unwrap())),
            was_empty: true,
        };
        let line = vec![b'x'; 1 << 20];
        let lengths = || (output.shared.queue().lines.len() >> 20, output.shared.dropped.get());
        (0..20).for_each(|_| output.push(&line, true));
        assert_eq!(lengths(), (8, 12));
        (0..20).for_each(|_| output.push(&line, false));
        assert_eq!((lengths(), output.shared.queue().dropped_count), ((16, 24), 24));
    }
}
