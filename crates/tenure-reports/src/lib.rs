//! Reports about leases, locks, members and jobs, for operators. They are plain data, so the commands of `tenure` and the agent's HTTP
//! routes present the same reports.
//!
//! Causes, events and problems are enums. They serialize with their name in `kind`, next to their parameters, so that a front end can
//! translate them. `Display` gives the English text of the commands.

pub mod clients;
pub mod config;
pub mod dates;
mod error;
pub mod events;
pub mod explain;
pub mod jobs;
pub mod leases;
pub mod locks;
pub mod members;
pub mod names;
pub mod override_history;
pub mod paged;
pub mod pools;
pub mod problems;
pub mod services;
pub mod sessions;
pub mod status;
pub mod summary;
pub mod view;

pub use error::ReportError;
