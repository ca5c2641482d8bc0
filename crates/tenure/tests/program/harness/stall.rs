//! A slow disk: strace delays each sync of a process.

use std::{thread, time::Duration};

use rustix::process::Signal;

use super::{process::Process, program::program};

/// The disk is slow until this value is dropped.
pub struct Stall {
    strace: Process,
}

impl Stall {
    pub(super) fn begin(process: u32, delay: Duration) -> Stall {
        let inject = format!("inject=fdatasync:delay_enter={}", delay.as_micros());
        let mut strace =
            program("strace", &["-f", "-e", "trace=fdatasync", "-e", &inject, "-o", "/dev/null"]);
        let strace = Process::start(strace.args(["-p", &process.to_string()]));
        strace.stderr.wait_for("attached");
        Stall { strace }
    }
}

impl Drop for Stall {
    fn drop(&mut self) {
        if !thread::panicking() {
            // Not SIGKILL, because strace must detach from the process first.
            self.strace.signal(Signal::TERM);
            self.strace.wait();
        }
    }
}
