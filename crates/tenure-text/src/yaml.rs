//! Reads and writes YAML, for configuration sets, the server's settings and `-o yaml`.

mod lenient;
mod read;
mod write;

pub use read::{integer, read};
pub use write::{format_number, write};
