//! Service discovery, configuration, scheduled jobs and web sessions, built on Tenure's keys and leases. Everything is stored in plain
//! keys, which any etcd client can read.
//!
//! | to | use |
//! |---|---|
//! | register an instance of a service, or find the healthy ones | [`services::Services`] |
//! | publish or follow the configuration of an application | [`config::ConfigSet`] |
//! | run a job on a schedule, once in the whole cluster | [`cron::Job`] |
//! | store the sessions of a website | [`web_session::WebSessions`] |
//! | show leases, locks and members as the commands do | [`reports`], [`view`] |
//!
//! The feature `serve` adds the server of `tenure agent`, which offers them over HTTP and DNS.

mod atomic_file;
pub mod config;
pub mod cron;
mod names;
#[cfg(feature = "serve")]
mod os;
pub mod reports;
#[cfg(feature = "serve")]
pub mod serve;
pub mod services;
#[cfg(test)]
mod tests;
pub mod view;
pub mod web_session;
