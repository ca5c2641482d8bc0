//! The wire formats of Tenure: etcd's v3 messages and services, `tenure.v1`, gRPC's health check, and Tenure's own messages between
//! members and in the log. They are generated from `proto/`. [`limits`], [`capabilities`] and [`multiplex`] have constants that
//! servers and clients share.
//!
//! * Messages need only `prost`. The feature `grpc` (default) adds clients and servers.
//! * `bytes` fields are [`bytes::Bytes`]: they share the buffer that they were read from.
//! * Generated server traits have a default for each method, which returns `UNIMPLEMENTED`. Streams are `tonic::codegen::BoxStream`.
//! * Rust names are converted to snake case automatically: `TTL` is `ttl`, `grantedTTL` is `granted_ttl`, `peerURLs` is `peer_ur_ls`.

pub mod capabilities;
#[cfg(feature = "grpc")]
pub mod codec;
pub mod limits;
pub mod multiplex;
pub mod reasons;

#[allow(clippy::all, missing_docs, reason = "it is generated")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/modules.rs"));
}

pub use generated::{
    authpb, etcdserverpb, grpc::health::v1 as health, mvccpb, tenure::log, tenure::peer,
    tenure::v1 as leases, v3electionpb, v3lockpb,
};

/// The whole schema as an encoded `google.protobuf.FileDescriptorSet`, without comments.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
