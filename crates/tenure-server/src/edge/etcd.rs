//! etcd's v3 API: one file for each gRPC service. [`from_proto`] checks and converts requests, [`to_proto`] builds responses.

pub(super) mod auth;
mod call_lease;
pub(super) mod cluster;
pub(super) mod election;
mod from_proto;
pub(crate) mod fuzzed;
pub(super) mod kv;
pub(super) mod lease;
pub(super) mod lock;
pub(super) mod maintenance;
mod outline;
mod pieces;
mod queue;
mod to_proto;
pub(crate) mod waiting_call;
pub(super) mod watch;

use tenure_proto::etcdserverpb as pb;
use tenure_replica::effect::Header;
use tenure_state::ids::Revision;

use super::Context;

impl Context {
    pub(in crate::edge) fn header(&self, header: Header) -> pb::ResponseHeader {
        to_proto::header(&self.identity, header)
    }

    /// The header of responses about members. As on etcd, it has no revision.
    fn header_without_revision(&self, header: Header) -> pb::ResponseHeader {
        self.header(Header { revision: Revision::ZERO, ..header })
    }
}

#[cfg(test)]
mod tests;
