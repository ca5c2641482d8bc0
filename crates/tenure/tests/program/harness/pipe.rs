//! A pipe for the output of a command, whose reader can stop reading.

use std::{
    fs::{self, File},
    io::{self, PipeWriter, Write},
    os::fd::AsRawFd,
};

use rustix::{
    fs::{Mode, OFlags},
    process::Signal,
};

use super::{
    process::{Process, Stream},
    program::program,
    wait::wait_for,
};

pub struct Pipe {
    writer: PipeWriter,
    reader: Process,
}

impl Pipe {
    pub fn open() -> Pipe {
        let (reader, writer) = io::pipe().expect("a pipe");
        Pipe { writer, reader: Process::start(program("cat", &[]).stdin(reader)) }
    }

    pub fn writer(&self) -> PipeWriter {
        self.writer.try_clone().expect("a descriptor")
    }

    pub fn received(&self) -> &Stream {
        &self.reader.stdout
    }

    /// Pauses the reader and fills the pipe with spaces, so that the next write blocks.
    pub fn block(&self) {
        self.reader.signal(Signal::STOP);
        let stat = format!("/proc/{}/stat", self.reader.id());
        wait_for("the reader is paused", || fs::read_to_string(&stat).expect("it exists").contains(") T "));
        // A copy of the descriptor would share O_NONBLOCK with the command.
        let path = format!("/proc/self/fd/{}", self.writer.as_raw_fd());
        let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut filler = File::from(rustix::fs::open(path, flags, Mode::empty()).expect("it is our pipe"));
        for chunk in [&[b' '; 4096][..], b" "] {
            while filler.write(chunk).is_ok() {}
        }
    }

    pub fn unblock(&self) {
        self.reader.signal(Signal::CONT);
    }
}
