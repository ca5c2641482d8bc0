//! A test cluster in one process, on simulated time. It runs the real client, the real agent, and the server's real services, main loop
//! and replica. The same seed always gives the same run. docs/internals/test-cluster.md explains how to use it.
//!
//! | to | use |
//! |---|---|
//! | run a test on simulated time | [`simulate`] |
//! | start members, clients and agents, and cause faults | [`TestCluster`] |
//! | send requests to an agent | [`TestAgent`] |
//! | wait for a condition | [`eventually`], [`in_time`] |
//! | run the recipes under random faults | [`search`] |
//!
//! # Terms
//!
//! - A *host* is a named, simulated machine, such as `m1`. Faults apply to hosts.
//! - The *process* of a host is a tokio runtime, which a test can pause or kill. Its *programs* are the tasks that each restart runs again.
//! - A *recipe* is a feature that clients build from keys and leases, such as locks or strict caches.
//! - A *run* is the simulation of one seed. The *search* makes many runs with random faults.

#![cfg(target_os = "linux")]

mod agent;
mod cluster;
mod logs;
mod member;
mod metrics;
mod network;
mod os;
mod scheduler;
pub mod search;
mod simulation;
mod wait;

use workspace_hack as _;

pub use agent::TestAgent;
pub use agent::http::{Events, Pending, Reply, Request};
pub use cluster::admin::SMALL_QUOTA;
pub use cluster::{LONG_TIMEOUT, TestCluster};
pub use network::grpc_proxy::MultiplexRoute;
pub use network::links::Firewall;
pub use simulation::{simulate, simulate_seed};
pub use wait::{Checked, eventually, eventually_within, in_time};
