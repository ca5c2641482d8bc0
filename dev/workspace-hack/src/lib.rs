//! This crate has no code. Cargo compiles a dependency again if a command needs other features of it, and then all crates above it.
//! Depending on this crate gives a command the features of `cargo test --workspace`, so both share one build. A tidy test compares them.

// Cargo would report them as unused.
use tenure_agent as _;
use tenure_server as _;
use tower_sessions as _;
