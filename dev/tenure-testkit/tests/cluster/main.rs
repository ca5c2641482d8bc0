//! Tests of timing and faults, with the real client, agent and server on simulated time.

#![cfg(target_os = "linux")]

mod agent;
mod auth;
mod bursts;
mod clients;
mod config;
mod events_service;
mod explain;
mod failover;
mod faults;
mod fleet;
mod heartbeats;
mod hung_disks;
mod leases;
mod locks;
mod multiplex_service;
mod pools;
mod problems;
mod promises;
mod rate_limit;
mod renewal_delays;
mod search;
mod services;
mod session_invalidation;
mod sessions;
mod slow_disks;
mod spreading;
mod waiting_calls;
