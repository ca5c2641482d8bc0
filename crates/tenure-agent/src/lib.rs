//! Service discovery, configuration, scheduled jobs and web sessions, built on Tenure's keys and leases. Everything is stored in plain
//! keys, which any etcd client can read.
//!
//! | to | use |
//! |---|---|
//! | register an instance of a service, or find the healthy ones | [`services::Services`] |
//! | publish or follow the configuration of an application | [`config::ConfigSet`] |
//! | run a job on a schedule, once in the whole cluster | [`cron::Job`] |
//! | store the sessions of a website | [`web_session::WebSessions`] |
//!
//! `tenure agent` offers the same over HTTP and DNS. Items that are hidden from these docs exist only for it and for the commands, and can
//! change at any time.

#[doc(hidden)]
pub mod atomic_file;
pub mod config;
pub mod cron;
#[doc(hidden)]
pub mod names;
pub mod services;
pub mod web_session;
