//! Converts a multiplexed call to the head of the HTTP request that the client would have sent for an ordinary call.

use std::sync::LazyLock;

use tenure_proto::multiplex::{METADATA, METHODS};
use tenure_proto::{capabilities, leases as pb};
use tonic::Status;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{Extensions, HeaderMap, HeaderName, HeaderValue, Request, Uri};

/// Calls inherit this metadata from their stream, and [`METADATA`]. The rest is about the stream itself, such as its timeout and encoding,
/// or the server does not read it. The gate refuses a stream that has a write ID.
const INHERITED: [&str; 4] = ["user-agent", "authorization", "client-api-version", capabilities::HEADER];

static URIS: LazyLock<Vec<Uri>> = LazyLock::new(|| METHODS.iter().copied().map(Uri::from_static).collect());
static NAMES: LazyLock<Vec<HeaderName>> =
    LazyLock::new(|| METADATA.iter().copied().map(HeaderName::from_static).collect());

/// A call whose method and metadata the server multiplexes.
pub(super) struct Supported {
    pub(super) call: pb::Call,
    uri: &'static Uri,
}

impl Supported {
    pub(super) fn new(call: pb::Call) -> Option<Supported> {
        let method = METHODS.iter().position(|path| call.method == path)?;
        let is_known =
            call.metadata.len() <= METADATA.len() && call.metadata.iter().all(|item| name_of(item).is_some());
        is_known.then(|| Supported { call, uri: &URIS[method] })
    }
}

fn name_of(item: &pb::CallMetadata) -> Option<&'static HeaderName> {
    METADATA.iter().position(|name| item.name == name).map(|index| &NAMES[index])
}

/// What all calls of a stream have in common.
pub(super) struct Template {
    headers: Vec<(HeaderName, HeaderValue)>,
    /// They have the name in the client's certificate.
    extensions: Extensions,
}

impl Template {
    pub(super) fn new(of_stream: &HeaderMap, extensions: Extensions) -> Template {
        let inherited = INHERITED.iter().chain(METADATA).flat_map(|name| {
            of_stream.get_all(*name).into_iter().map(|value| (HeaderName::from_static(name), value.clone()))
        });
        Template { headers: inherited.collect(), extensions }
    }

    /// The head of the request, without its timeout.
    pub(super) fn head(&self, Supported { call, uri }: &Supported) -> Result<Parts, Status> {
        let (mut head, ()) = Request::default().into_parts();
        head.uri = Uri::clone(uri);
        head.extensions = self.extensions.clone();
        head.headers = HeaderMap::with_capacity(self.headers.len() + call.metadata.len());
        for (name, value) in &self.headers {
            head.headers.append(name, value.clone());
        }
        for item in &call.metadata {
            let name = name_of(item).expect("the call is supported");
            let value = HeaderValue::from_maybe_shared(item.value.clone()).map_err(|_| {
                Status::invalid_argument(format!(
                    "tenure: the value of the metadata {name} has a control character"
                ))
            })?;
            head.headers.entry(name).or_insert(value);
        }
        Ok(head)
    }
}
