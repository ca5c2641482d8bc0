//! The entry point for the fuzz target of the gateway.

use bytes::Buf as _;
use tenure_state::ids::Revision;

use super::routes::{ROUTES, route};
use super::{request, to_json};
use crate::edge::large::PREFIX_BYTES;

/// Converts the body of a request to gRPC messages, and these back to JSON. `None` if the request is refused.
pub fn json_and_back(path: &str, body: &[u8]) -> Option<String> {
    let route = route(path)?;
    let messages = request::messages(body, route, Revision::NEVER_COMPACTED).ok()?;
    let mut rest = &messages[..];
    let mut json = Vec::new();
    while let Some(prefix) = rest.split_off(..PREFIX_BYTES) {
        let len = (&prefix[1..]).get_u32() as usize;
        to_json::convert(rest.split_off(..len).expect("the message is complete"), route.request, &mut json);
    }
    Some(String::from_utf8(json).expect("JSON is text"))
}

/// The paths of the gateway for a gRPC method such as `/etcdserverpb.KV/Put`, in order.
pub fn json_paths(method: &str) -> Vec<&'static str> {
    let routes = ROUTES.iter().filter(|(_, route)| route.method == method);
    let mut paths: Vec<_> = routes.map(|(path, _)| path.as_str()).collect();
    paths.sort_unstable();
    paths
}
