//! The arguments of [`Storage::open`](crate::Storage::open): options, the member and cluster for a new directory, and callbacks.

use std::sync::Arc;
use std::time::Duration;

use tenure_replica::Input;
use tenure_replica::disk::wal::Origin;
use tenure_state::members::Member;

#[derive(Clone, Debug)]
pub struct StorageOptions {
    pub segment_bytes: u64,
    /// The number of spare segments for a full disk.
    pub spare_count: usize,
    /// The disk space that is reserved for the checkpoint on a full disk. 0 reserves none.
    pub ballast_bytes: u64,
    /// How long a change waits until it is committed to the checkpoint. If most changes are renewals, they wait up to six times as long.
    pub checkpoint_interval: Duration,
    /// The size of waiting changes, or of the log entries since the last commit, that causes an earlier commit. The rows of
    /// leases count with a quarter of their size.
    pub checkpoint_bytes: u64,
    /// The address space for the checkpoint, and so its largest size. It gets at most half of `ulimit -v`.
    pub map_bytes: usize,
    /// The memory for a loaded state, beyond which values are evicted. `None` evicts none.
    pub memory_budget: Option<u64>,
    /// Acknowledge writes that a power loss can lose. For tests and temporary clusters.
    pub unsafe_no_fsync: bool,
    /// Remove all other members from the cluster. For a cluster that lost its majority. Ignored if the last start had it too.
    pub force_new_cluster: Option<Force>,
    /// The peer URLs that this member advertises. The directory is refused if they belong to another member of its cluster.
    pub peer_urls: Vec<String>,
    /// The URLs that this member listens on for other members. Checked in the same way.
    pub listen_peer_urls: Vec<String>,
}

impl Default for StorageOptions {
    fn default() -> StorageOptions {
        StorageOptions {
            segment_bytes: 64 << 20,
            spare_count: 2,
            ballast_bytes: 64 << 20,
            checkpoint_interval: Duration::from_secs(5),
            checkpoint_bytes: 32 << 20,
            map_bytes: 1 << 40,
            memory_budget: None,
            unsafe_no_fsync: false,
            force_new_cluster: None,
            peer_urls: Vec::new(),
            listen_peer_urls: Vec::new(),
        }
    }
}

impl StorageOptions {
    /// For tests that start hundreds of servers: starts at once and uses a few hundred KiB of disk.
    pub fn small() -> StorageOptions {
        StorageOptions {
            segment_bytes: 256 << 10,
            spare_count: 0,
            ballast_bytes: 0,
            map_bytes: 1 << 30,
            ..StorageOptions::default()
        }
    }
}

/// What `--force-new-cluster` needs from the server.
#[derive(Clone, Copy, Debug)]
pub struct Force {
    /// Checks that no other member of this cluster runs. Otherwise returns why they cannot be removed.
    pub none_lives: fn(cluster: u64, others: &[Member]) -> Result<(), String>,
    /// The wall clock, for the jump of the revision.
    pub unix_ms: u64,
}

/// The owner of a new data directory.
#[derive(Clone, Debug)]
pub struct Fresh {
    pub origin: Origin,
    /// All members of a new cluster. Empty for a member that joins a cluster, as it receives them from there.
    pub members: Vec<Member>,
}

/// Passes completions to the loop that owns the replica.
pub type Tell = Arc<dyn Fn(Input) + Send + Sync>;

/// Callbacks for metrics. They run on the threads that do the work, so they must return at once.
pub struct Timings {
    pub wal_write: Observe,
    /// Gets the size of each write in bytes.
    pub wal_written: Box<dyn Fn(u64) + Send + Sync>,
    pub wal_fsync: Observe,
    pub commit: Observe,
    pub defragment: Observe,
    pub snapshot: Observe,
}

/// Gets the duration of one operation.
pub type Observe = Box<dyn Fn(Duration) + Send + Sync>;

impl Default for Timings {
    fn default() -> Timings {
        let ignore = || -> Observe { Box::new(|_| {}) };
        Timings {
            wal_write: ignore(),
            wal_written: Box::new(|_| {}),
            wal_fsync: ignore(),
            commit: ignore(),
            defragment: ignore(),
            snapshot: ignore(),
        }
    }
}
