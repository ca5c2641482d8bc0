//! Counts the commands that run under one lease, so that a witness knows when all of them are gone. `tenure` writes `+` to a pipe before it
//! starts a supervisor, and the supervisor writes `-` when all processes of its command have ended.
//!
//! A supervisor that is killed writes nothing. The count then never returns to zero, and the lease lasts for its TTL.

use std::{
    io::{self, BufReader, PipeReader, PipeWriter, Read, Write},
    os::fd::{AsRawFd, OwnedFd},
};

use rustix::io::{FdFlags, fcntl_setfd};
use tokio::process::Command;

/// The end of the pipe that `tenure` has.
pub struct Tally(pub(super) PipeWriter);

impl Tally {
    /// Keep the result open until the supervisor has inherited it.
    pub(super) fn count_start(&self, supervisor: &mut Command) -> io::Result<OwnedFd> {
        // This fails only if the witness is gone.
        let _ = (&self.0).write_all(b"+");
        pass(self.0.try_clone()?.into(), supervisor)
    }
}

/// Lets a supervisor inherit an end of the pipe.
pub(super) fn pass(end: OwnedFd, supervisor: &mut Command) -> io::Result<OwnedFd> {
    fcntl_setfd(&end, FdFlags::empty())?;
    supervisor.arg(format!("--tally={}", end.as_raw_fd()));
    Ok(end)
}

pub(super) fn count_end(end: OwnedFd) {
    let _ = PipeWriter::from(end).write_all(b"-");
}

/// Waits until `tenure` and all supervisors have closed the pipe.
pub(super) fn have_all_ended(end: OwnedFd) -> bool {
    let count =
        |count: i64, byte: io::Result<u8>| byte.map(|byte| if byte == b'+' { count + 1 } else { count - 1 });
    BufReader::new(PipeReader::from(end)).bytes().try_fold(0, count).is_ok_and(|count| count == 0)
}
