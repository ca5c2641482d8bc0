//! Wraps the system calls for signals and file descriptors that need `unsafe`, because our dependencies have no safe function for them.

#![expect(unsafe_code, reason = "each call has its reason next to it")]

use std::{
    io, mem,
    os::fd::{FromRawFd, OwnedFd, RawFd},
    ptr,
};

use rustix::process::Signal;
use tokio::process::Command;

pub fn is_ignored(signal: Signal) -> bool {
    action(signal).sa_sigaction == libc::SIG_IGN
}

/// Makes a program start with these signals ignored.
pub fn ignore_in(command: &mut Command, signals: &'static [Signal]) {
    // SAFETY: signal(2) may be called between fork and exec, and installs no code here.
    unsafe {
        command.pre_exec(move || {
            for signal in signals {
                libc::signal(signal.as_raw(), libc::SIG_IGN);
            }
            Ok(())
        });
    }
}

/// Does to this process what the signal does without a handler.
pub fn raise_unhandled(signal: Signal) {
    let handler = action(signal);
    // SAFETY: the only code that this installs is the handler that was there before.
    unsafe {
        libc::signal(signal.as_raw(), libc::SIG_DFL);
        libc::raise(signal.as_raw());
        libc::sigaction(signal.as_raw(), &handler, ptr::null_mut());
    }
}

fn action(signal: Signal) -> libc::sigaction {
    // SAFETY: zeros are valid for this struct, and the call only writes to it.
    unsafe {
        let mut action = mem::zeroed();
        libc::sigaction(signal.as_raw(), ptr::null(), &mut action);
        action
    }
}

/// Takes a descriptor from the parent process, and hides it from children.
pub fn take_inherited(number: RawFd) -> io::Result<OwnedFd> {
    // SAFETY: the descriptor is open, and nothing else owns it: all that this process has opened or taken have FD_CLOEXEC.
    unsafe {
        if number <= libc::STDERR_FILENO || libc::fcntl(number, libc::F_GETFD) != 0 {
            return Err(io::Error::other(format!("descriptor {number} was not inherited")));
        }
        libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC);
        Ok(OwnedFd::from_raw_fd(number))
    }
}
