//! Limits the log lines that others can cause, such as those about slow requests and failed logins. Each line has a *subject*, such as a
//! method or a user. A subject is logged once per interval, so that frequent ones neither fill the log nor hide the others.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const SECOND: Duration = Duration::from_secs(1);
/// Maximum number of lines per second, over all subjects.
const LINES_MAX: usize = 10;
/// With this many subjects, those whose interval has passed are forgotten. [`LINES_MAX`] limits the others to about 600.
const SUBJECTS_MAX: usize = 1000;

#[derive(Debug)]
pub(crate) struct LogLimiter {
    interval: Duration,
    lines: Mutex<Lines>,
}

#[derive(Debug, Default)]
struct Lines {
    /// By the hash of the subject, because clients can make subjects long.
    last: HashMap<u64, Line>,
    /// When the current second began, and the number of lines in it.
    second: Option<(Instant, usize)>,
}

#[derive(Debug)]
struct Line {
    at: Instant,
    /// How often its subject has occurred since then.
    left_out: u64,
}

impl LogLimiter {
    /// For a fixed set of subjects, such as methods.
    pub(crate) fn per_second() -> LogLimiter {
        LogLimiter { interval: SECOND, lines: Mutex::default() }
    }

    /// For subjects that name a client, who may try again and again.
    pub(crate) fn per_minute() -> LogLimiter {
        LogLimiter { interval: 60 * SECOND, lines: Mutex::default() }
    }

    /// Whether to log this subject now. If so, returns how often it was omitted since its last line.
    pub(crate) fn should_log(&self, subject: &str) -> Option<u64> {
        self.should_log_at(subject, Instant::now())
    }

    fn should_log_at(&self, subject: &str, now: Instant) -> Option<u64> {
        // Each change is complete, even if a thread panicked.
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        let Lines { last, second } = &mut *lines;
        let (began, line_count) = second.get_or_insert((now, 0));
        if now.duration_since(*began) >= SECOND {
            *began = now;
            *line_count = 0;
        }
        let subject = last.hasher().hash_one(subject);
        let is_recent = |line: &Line| now.duration_since(line.at) < self.interval;
        if *line_count == LINES_MAX || last.get(&subject).is_some_and(is_recent) {
            last.entry(subject).and_modify(|line| line.left_out += 1);
            return None;
        }
        *line_count += 1;
        let before = last.insert(subject, Line { at: now, left_out: 0 });
        if last.len() > SUBJECTS_MAX {
            last.retain(|_, line| is_recent(line));
        }
        Some(before.map_or(0, |line| line.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_subject_has_one_line_per_interval_and_hides_no_other() {
        for (limiter, interval_ms) in [(LogLimiter::per_second(), 1000), (LogLimiter::per_minute(), 60_000)] {
            let start = Instant::now();
            let line = |subject, ms| limiter.should_log_at(subject, start + Duration::from_millis(ms));
            assert_eq!(line("ann", 0), Some(0));
            assert!((1..100).all(|ms| line("ann", ms).is_none()));
            assert_eq!(line("bob", 100), Some(0));
            assert_eq!(line("ann", interval_ms - 1), None);
            assert_eq!(line("ann", interval_ms), Some(100));
            assert_eq!(line("ann", 2 * interval_ms), Some(0));
        }
    }

    #[test]
    fn many_subjects_fill_neither_the_log_nor_memory() {
        let limiter = LogLimiter::per_minute();
        let start = Instant::now();
        for second in 0..300 {
            let line = |number| limiter.should_log_at(&format!("{second} {number}"), start + second * SECOND);
            assert_eq!((0..30).filter_map(line).count(), LINES_MAX);
            assert!(limiter.lines.lock().expect("no panic").last.len() <= SUBJECTS_MAX);
        }
    }
}
