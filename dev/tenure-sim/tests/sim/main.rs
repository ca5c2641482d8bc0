//! Tests that run the simulator. `known_bugs` is a separate program, because it replaces the panic hook of its process.

mod determinism;
mod seeds;
