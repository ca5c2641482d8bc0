//! File handling that several commands share, mostly for backups: downloads, atomic writes, pipes, and cleanup after a signal.

pub mod download;
pub mod interruptible;
pub mod output_file;
pub mod pipe;
