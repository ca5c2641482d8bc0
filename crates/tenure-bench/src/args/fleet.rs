//! The arguments of `tenure bench fleet`.

use std::time::Duration;

use clap::{Args, value_parser};
use tenure_text::positive_duration_argument;

use super::Shared;

/// Run many agents in this process, and measure what they cost and how soon they learn of changes
///
/// These are real agents without sockets of their own, and without a saved copy. Each registers instances, and follows services as a
/// blocking query does. First they are idle for --duration, and then instances change for the same time. The latency is from the start of
/// a change until an agent shows it.
///
/// All agents share the cores of this machine, so the latency includes their waits for each other.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure bench fleet
  tenure bench fleet --agents 2000 --services 5000 --instances 170000 --duration 60s")]
pub struct Fleet {
    #[command(flatten)]
    pub shared: Shared,
    /// Number of agents
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = value_parser!(u32).range(1..=100_000))]
    pub agents: u32,
    /// Number of services
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub services: u32,
    /// Number of instances. Those that no agent registers are keys without a lease, at least one for each service
    #[arg(long, value_name = "N", default_value_t = 17_000, value_parser = value_parser!(u32).range(1..=10_000_000))]
    pub instances: u32,
    /// Instances that each agent registers
    #[arg(long, value_name = "N", default_value_t = 17, value_parser = value_parser!(u32).range(0..=1000))]
    pub own_instances: u32,
    /// Services that each agent follows
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u32).range(1..=1000))]
    pub used_services: u32,
    /// Changes of instances per second
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = value_parser!(u32).range(1..=100_000))]
    pub rate: u32,
    /// Add two phases that measure how long agents are behind. You cause the faults: stop one member in the first, and restart all in the second
    #[arg(long)]
    pub faults: bool,
    /// How long each phase lasts
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = positive_duration_argument)]
    pub duration: Duration,
}
