//! Snapshots of etcd 3.4 to 3.7: `read` makes a state from one, and `write` makes one from a backup.
//!
//! ```text
//! snapshot = a bbolt file | its SHA-256, which etcd's own file member/snap/db lacks
//! ```
//!
//! Each of the modules [`history`], [`leases`] and [`auth`] converts its buckets in both directions.

mod auth;
mod bolt;
pub mod crafted;
mod history;
mod leases;
mod read;
mod write;

pub(super) use self::bolt::is_bolt;
pub use self::leases::Loss;
pub(super) use self::read::{describe, read};
pub(super) use self::write::write;

/// The names of etcd's buckets.
mod bucket {
    pub const KEY: &str = "key";
    pub const META: &str = "meta";
    pub const LEASE: &str = "lease";
    pub const AUTH: &str = "auth";
    pub const USERS: &str = "authUsers";
    pub const ROLES: &str = "authRoles";
    pub const ALARM: &str = "alarm";
    /// The buckets about the old cluster. A restore does not keep their rows, but etcd needs them to exist.
    pub const OF_CLUSTER: [&str; 4] = [ALARM, "cluster", "members", "members_removed"];
}

#[cfg(test)]
mod tests;
