//! Tests of the replicated state through its public interface.

mod auth;
mod caches;
mod claims;
mod eviction;
mod holders;
mod invalid;
mod large;
mod lease_compares;
mod lease_model;
mod lease_rules;
mod loader;
mod lock_wait;
mod model;
mod permissions;
mod scripts;
mod store;
mod timeline;
mod txn_check;
mod waiters;
mod work;
