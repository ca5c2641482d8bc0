//! Responses with `text/event-stream`: a document, and then its changes.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::{
    body::Frame,
    header::{ACCEPT, CONTENT_TYPE, HeaderValue},
};
use serde::Serialize;
use serde_json::json;
use tokio::time::timeout;

use super::call::{Builder, Call, Response, encode};
use crate::problem::Result;

const KIND: &str = "text/event-stream";

/// A comment is sent after this much silence, because proxies close idle connections.
const SILENCE_MAX: Duration = Duration::from_secs(15);

pub(crate) fn is_wanted(call: &Call) -> bool {
    call.headers.get_all(ACCEPT).iter().any(|value| value.to_str().is_ok_and(|value| value.contains(KIND)))
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Event(Bytes);

impl Event {
    /// Browsers give events without a name to `onmessage`.
    pub(crate) fn new(data: &impl Serialize) -> Event {
        Event([b"data: ", &*encode(data), b"\n\n"].concat().into())
    }

    /// When a browser reconnects, it sends the last ID in the header `Last-Event-ID`.
    pub(crate) fn with_id(id: &str, data: &impl Serialize) -> Event {
        Event([b"id: ", id.as_bytes(), b"\n", &Event::new(data).0].concat().into())
    }

    fn named(name: &str, data: &impl Serialize) -> Event {
        Event([b"event: ", name.as_bytes(), b"\n", &Event::new(data).0].concat().into())
    }
}

/// The stream is read only as fast as the client reads. After an error, it sends the event `error` and ends.
pub(crate) fn respond(
    call: &Call,
    events: impl Stream<Item = Result<Event>> + Send + 'static,
) -> Result<Response> {
    let waiting = call.agent.start_waiting()?;
    let events = events.take_until(call.agent.until_stopping());
    let frames = stream::unfold(Some((Box::pin(events), waiting)), |state| async {
        let (mut events, waiting) = state?;
        Some(match timeout(SILENCE_MAX, events.next()).await {
            Err(_) => (Bytes::from_static(b":\n\n"), Some((events, waiting))),
            Ok(next) => match next? {
                Ok(event) => (event.0, Some((events, waiting))),
                Err(problem) => (Event::named("error", &json!({"error": problem.message})).0, None),
            },
        })
    });
    let body = StreamBody::new(frames.map(|bytes| Ok(Frame::data(bytes))));
    Ok(Response::new(body.boxed_unsync())
        .with(CONTENT_TYPE, HeaderValue::from_static(KIND))
        // Otherwise, nginx holds events back.
        .with("x-accel-buffering", HeaderValue::from_static("no")))
}
