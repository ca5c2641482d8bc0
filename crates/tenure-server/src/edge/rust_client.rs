//! Recognizes the Rust clients that need different responses.

use tonic::codegen::http::{HeaderMap, header};

const USER_AGENT: &[u8] = b"tenure-client/";
const EARLY_USER_AGENT: &[u8] = b"tenure-client/0.1.0 ";

/// Whether the call comes from any version of `tenure-client`, which our commands use.
pub(super) fn is_any(headers: &HeaderMap) -> bool {
    headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(USER_AGENT))
}

/// Whether the call comes from version 0.1.0 of `tenure-client`. Some builds of this version send no timeouts, and do not know
/// `KeepAliveResponse.refused`.
pub(super) fn is_early(headers: &HeaderMap) -> bool {
    headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(EARLY_USER_AGENT))
}
