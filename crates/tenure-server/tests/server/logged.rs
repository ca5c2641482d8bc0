//! The log of all servers in this process. A test finds its own lines by a word that no other test uses.

use std::io;
use std::sync::{Mutex, Once};

static TEXT: Mutex<String> = Mutex::new(String::new());

struct Writer;

impl io::Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        TEXT.lock().expect("no panic").push_str(&String::from_utf8_lossy(line));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Keeps all lines from now on.
pub(super) fn record() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| tracing_subscriber::fmt().with_ansi(false).with_writer(|| Writer).init());
}

pub(super) fn lines_with(word: &str) -> Vec<String> {
    TEXT.lock().expect("no panic").lines().filter(|line| line.contains(word)).map(str::to_owned).collect()
}
