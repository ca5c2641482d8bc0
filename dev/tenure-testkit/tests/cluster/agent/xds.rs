//! The agent as an xDS server. compat/ has the tests with Envoy and gRPC.

pub(crate) mod client;
mod endpoints;
mod outages;
mod port;
mod wire;
