//! Writes lines to standard error. Long-running commands leave this to a thread, because a full pipe or Ctrl-S must not delay renewals or
//! signals.

use std::{
    collections::VecDeque,
    io::{self, Write},
    mem,
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

/// If more lines wait, the oldest are dropped. The last ones say why a command has ended.
const QUEUE_LEN_MAX: usize = 1000;

/// How long output that is blocked may delay the start of a command, and the exit.
const START_DELAY_MAX: Duration = Duration::from_millis(200);
const EXIT_DELAY_MAX: Duration = Duration::from_secs(1);

struct Queue {
    is_detached: bool,
    is_writing: bool,
    lines: VecDeque<String>,
    dropped_count: u64,
}

static QUEUE: Mutex<Queue> =
    Mutex::new(Queue { is_detached: false, is_writing: false, lines: VecDeque::new(), dropped_count: 0 });
static CHANGED: Condvar = Condvar::new();

/// From now on, notes, warnings and errors never block.
pub fn detach() -> io::Result<()> {
    let mut queue = lock();
    if !queue.is_detached {
        thread::Builder::new().name("notes".to_owned()).spawn(write_queued)?;
        queue.is_detached = true;
    }
    Ok(())
}

pub(super) fn write(text: &str) {
    let mut queue = lock();
    if !queue.is_detached {
        return write_now(text);
    }
    if queue.lines.len() == QUEUE_LEN_MAX {
        queue.lines.pop_front();
        queue.dropped_count += 1;
    }
    queue.lines.push_back(text.to_owned());
    CHANGED.notify_all();
}

/// Waits a moment for all lines to be written. Other tasks continue.
pub async fn written() {
    let _ = tokio::task::spawn_blocking(|| wait(START_DELAY_MAX)).await;
}

/// Call this before the process exits.
pub fn flush() {
    wait(EXIT_DELAY_MAX);
}

fn wait(limit: Duration) {
    drop(CHANGED.wait_timeout_while(lock(), limit, |queue| queue.is_writing || !queue.lines.is_empty()));
}

fn write_queued() {
    loop {
        let waited = CHANGED.wait_while(lock(), |queue| queue.lines.is_empty());
        let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
        let lines = mem::take(&mut queue.lines);
        let dropped_count = mem::take(&mut queue.dropped_count);
        queue.is_writing = true;
        drop(queue);
        if dropped_count > 0 {
            write_now(&format!("{dropped_count} messages were dropped, because standard error was blocked"));
        }
        lines.iter().for_each(|line| write_now(line));
        lock().is_writing = false;
        CHANGED.notify_all();
    }
}

/// One write, so that the output of a command cannot split the line.
fn write_now(text: &str) {
    let _ = io::stderr().write_all(format!("{text}\n").as_bytes());
}

fn lock() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}
