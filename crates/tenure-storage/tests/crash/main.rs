//! Starts on files that a crash, a power loss or a damaged disk left: after each system call of the storage, and with each byte of a log
//! changed. `TENURE_CRASH=full` tests all cases, otherwise a sample.

mod coverage;
mod disk;
mod every_byte;
mod every_prefix;
mod pieces;
mod storage;
