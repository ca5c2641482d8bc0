//! Tests of the replicated state through its public interface.

mod auth;
mod invalid;
mod large;
mod lease_model;
mod lease_rules;
mod loader;
mod model;
mod permissions;
mod scripts;
mod txn_check;
mod work;
