//! File handling that several commands share, mostly for backups: downloads, atomic writes, pipes, and cleanup after a signal.

pub mod atomic_file;
pub mod download;
pub mod interruptible;
pub mod pipe;
