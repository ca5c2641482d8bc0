//! gRPC's reflection, with which tools such as `grpcurl` find services and messages. It needs no login, because it has only the schema.

use tonic_reflection::server::Builder;

use crate::calls::services::{Named, named_lazily};

/// A request has only the name of a file or a symbol.
const REQUEST_BYTES_MAX: usize = 4 << 10;
const VALID: &str = "the build made the descriptors";

/// Returns both versions of the service, because older tools know only the first. Indexing the schema would take a fifth of the CPU time
/// of a start, and most servers never need it.
pub(super) fn services() -> [Named; 2] {
    [
        named_lazily(|| schema().build_v1().expect(VALID).max_decoding_message_size(REQUEST_BYTES_MAX)),
        named_lazily(|| schema().build_v1alpha().expect(VALID).max_decoding_message_size(REQUEST_BYTES_MAX)),
    ]
}

fn schema() -> Builder<'static> {
    Builder::configure().register_encoded_file_descriptor_set(tenure_proto::FILE_DESCRIPTOR_SET)
}
