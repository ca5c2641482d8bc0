//! The part of xDS v3 that `tenure agent --xds` serves to Envoy and gRPC: the aggregated service (ADS), in the variant "state of the
//! world". The crate has no I/O and no clock, and knows nothing of leases.
//!
//! | to | use |
//! |---|---|
//! | encode the endpoints of a service, which xDS calls an *assignment* | [`assignment()`] |
//! | decide what to send to a client | [`Stream`] |
//! | convert between messages and the bytes of a gRPC call | [`framing`] |

mod assignment;
mod error;
pub mod framing;
mod pool;
mod resources;
mod routes;
mod stream;

/// The messages, generated from `proto/xds.proto`.
pub mod proto {
    include!(concat!(env!("OUT_DIR"), "/xds.rs"));
}

pub use self::{
    assignment::{Endpoint, Health, assignment},
    error::RequestError,
    pool::Pool,
    resources::Kind,
    stream::{NAME_COUNT_MAX, Notice, Source, Stream},
};

/// The path of the only gRPC method.
pub const ADS_PATH: &str = "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";

/// The key of the agent's token in the metadata of a client's node. gRPC's bootstrap file cannot set headers.
pub const TOKEN_KEY: &str = "tenure-token";

impl proto::Node {
    /// The token in its metadata.
    pub fn token(&self) -> Option<&str> {
        let field = self.metadata.as_ref()?.fields.iter().find(|field| field.key == TOKEN_KEY)?;
        Some(field.value.as_ref()?.string_value.as_str()).filter(|token| !token.is_empty())
    }
}
