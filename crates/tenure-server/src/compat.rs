//! Special cases for particular programs: scripts that read etcd's log, Lua clients that round revisions, and old Rust clients.

pub(crate) mod etcd_lines;
pub(crate) mod rounding;
