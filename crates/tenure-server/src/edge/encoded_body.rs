//! Lets a gRPC method return a response body that it has encoded itself, for example to send many messages in one piece. tonic's
//! generated code would encode each message separately.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt as _};
use http_body::Frame;
use http_body_util::StreamBody;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxStream, http};

/// A body of encoded messages. It is an extension of an empty response, and replaces its body.
#[derive(Clone)]
struct EncodedBody(Arc<Mutex<Option<Body>>>);

/// The response of the generated method. `body` ends with the status in its trailers.
pub(super) fn respond<M: Send + 'static>(body: Body) -> tonic::Response<BoxStream<M>> {
    replace(tonic::Response::new(Box::pin(tokio_stream::empty())), body)
}

pub(super) fn replace<T>(mut response: tonic::Response<T>, body: Body) -> tonic::Response<T> {
    response.extensions_mut().insert(EncodedBody(Arc::new(Mutex::new(Some(body)))));
    response
}

/// A body with this data. The first error ends it.
pub(super) fn of(data: impl Stream<Item = Result<Bytes, Status>> + Send + 'static) -> Body {
    let frames = stream::unfold(Some(Box::pin(data)), async |data| {
        let mut data = data?;
        Some(match data.next().await.unwrap_or_else(|| Err(Status::ok(""))) {
            Ok(bytes) => (Ok(Frame::data(bytes)), Some(data)),
            Err(end) => (trailers(&end), None),
        })
    });
    Body::new(StreamBody::new(frames))
}

pub(super) fn trailers(status: &Status) -> Result<Frame<Bytes>, Status> {
    let mut trailers = http::HeaderMap::new();
    status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
}

/// If the response has an encoded body as an extension, makes it the body.
pub(super) fn unpack(mut response: http::Response<Body>) -> http::Response<Body> {
    let Some(EncodedBody(encoded)) = response.extensions_mut().remove() else { return response };
    let body = encoded.lock().unwrap_or_else(PoisonError::into_inner).take();
    response.map(|empty| body.unwrap_or(empty))
}
