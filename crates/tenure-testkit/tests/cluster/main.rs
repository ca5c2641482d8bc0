//! Tests of timing and faults, with the real client, agent and server on simulated time.

#![cfg(target_os = "linux")]

mod failover;
mod agent;
mod faults;
mod session_invalidation;
mod auth;
mod config;
mod faults;
mod leases;
mod locks;
mod promises;
mod services;
mod sessions;
