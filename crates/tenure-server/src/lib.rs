//! Connects a replica to clocks, disks and the network. Decisions about leases, revisions and consensus are made in the replica.

mod assembly;
mod audit;
mod auth;
mod calls;
mod capacity;
mod clients;
mod clock;
mod compactor;
pub mod config;
mod denied_renewals;
mod discovery;
mod driver;
mod early_compaction;
mod edge;
mod etcd_lines;
#[doc(hidden)]
pub mod fuzzing;
mod glimpse;
pub mod handle;
mod http;
pub mod identity;
mod join;
mod leaderless;
mod lease_log;
mod listen;
mod log_limiter;
pub mod logging;
mod members;
pub mod metrics;
mod missing_permission;
mod os;
mod outgoing;
mod peer;
mod pem;
mod pressure;
mod publisher;
mod quota_warning;
mod recent_waits;
mod rounding;
mod server;
#[cfg(feature = "simulation")]
pub mod simulation;
mod strangers;
mod tls;
mod to_loop;
pub mod url;

pub use config::Config;
pub use handle::Handle;
pub use identity::Identity;
pub use listen::PortInUse;
pub use metrics::Metrics;
pub use os::raise_descriptor_limit;
pub use pem::InvalidKeys;
pub use server::{Halted, Server};
