//! A progress bar for long commands, such as `snapshot save`. It appears only on a terminal.

use std::{
    io::{self, IsTerminal, Write},
    time::{Duration, Instant},
};

use crate::print::size;

const SHOW_EVERY: Duration = Duration::from_millis(200);
const BAR_WIDTH: usize = 20;

/// One line on standard error, which is erased when this is dropped.
pub struct Progress {
    pub verb: &'static str,
    is_watched: bool,
    shown: Instant,
}

impl Progress {
    pub fn new(verb: &'static str) -> Progress {
        Progress { verb, is_watched: io::stderr().is_terminal(), shown: Instant::now() }
    }

    pub fn show(&mut self, bytes: u64, total: Option<u64>) {
        if self.is_watched && self.shown.elapsed() >= SHOW_EVERY {
            self.shown = Instant::now();
            replace_line(&line(self.verb, bytes, total));
        }
    }

    /// The same for other things than bytes.
    pub fn count(&mut self, done: u64, total: u64, things: &str) {
        if self.is_watched && self.shown.elapsed() >= SHOW_EVERY {
            self.shown = Instant::now();
            replace_line(&format!("{} {done} of {total} {things}", self.verb));
        }
    }

    /// Makes room for other output.
    pub fn erase(&self) {
        if self.is_watched {
            replace_line("");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.erase();
    }
}

fn line(verb: &str, bytes: u64, total: Option<u64>) -> String {
    let done = format!("{verb} {}", size(bytes.cast_signed()));
    let Some(total) = total else { return done };
    let percent = (bytes * 100 / total.max(1)).min(100);
    let bar = "#".repeat(percent as usize * BAR_WIDTH / 100);
    format!("[{bar:-<BAR_WIDTH$}] {percent:3} %  {done} of about {}", size(total.cast_signed()))
}

fn replace_line(text: &str) {
    // The work continues if the terminal is gone.
    let _ = write!(io::stderr(), "\r{text}\x1b[K\r");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_total_gives_a_bar_that_never_overflows() {
        assert_eq!(line("read", 256, None), "read 256 B");
        assert_eq!(
            line("read", 256, Some(1024)),
            "[#####---------------]  25 %  read 256 B of about 1.0 KiB"
        );
        assert!(line("read", 9, Some(0)).starts_with("[####################] 100 %"));
    }
}
