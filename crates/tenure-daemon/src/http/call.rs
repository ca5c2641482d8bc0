//! [`Call`], the HTTP request that a handler receives, with access to its parameters and body. This file also builds responses.

use std::{convert::Infallible, fmt::Display, str::FromStr, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::{
    HeaderMap, StatusCode,
    body::{Body as _, Incoming},
    header::{CONTENT_TYPE, HeaderValue, IntoHeaderName},
};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde::Serialize;
use serde_json::{Map, Value};
use tenure_client::limits::TEXT_BYTES_MAX;
use tokio::{sync::OwnedSemaphorePermit, time::timeout};

use super::access::Caller;
use crate::{
    context::Context,
    fields::Fields,
    http::json_memory::parsed_bytes,
    problem::{Problem, Result},
};

/// The limit for bodies, unless a route has a lower one. A value of 1.5 MiB fits into it as base64.
pub(crate) const BODY_BYTES_MAX: usize = 3 << 20;

pub(crate) const BODY_TIME_MAX: Duration = Duration::from_secs(10);

pub(crate) type Body = UnsyncBoxBody<Bytes, Problem>;
pub(crate) type Response = hyper::Response<Body>;

pub(crate) struct Call {
    pub(crate) agent: Arc<Context>,
    pub(crate) caller: Caller,
    pub(crate) headers: HeaderMap,
    /// The variable parts of the route, decoded.
    pub(crate) path: Vec<String>,
    pub(crate) query: Query,
    pub(crate) body: Incoming,
    /// Counts the body, and what is parsed from it, until the handler returns.
    pub(crate) memory: Vec<OwnedSemaphorePermit>,
}

impl Call {
    /// The body must be a JSON object, whatever its `Content-Type` says: `curl -d` sends that of a form.
    pub(crate) async fn object(&mut self, bytes_max: usize) -> Result<Map<String, Value>> {
        parse_object(&self.json_bytes(bytes_max).await?)
    }

    pub(crate) async fn fields(&mut self) -> Result<Fields> {
        self.object(BODY_BYTES_MAX).await.map(Fields::new)
    }

    /// Reads a body, and waits until there is memory to parse it as JSON.
    pub(crate) async fn json_bytes(&mut self, bytes_max: usize) -> Result<Vec<u8>> {
        let bytes = self.bytes(bytes_max).await?;
        // The caller reports a body that is not text.
        let needed = tenure_text::decode(&bytes).map_or(0, |text| parsed_bytes(&text));
        self.memory.extend(self.agent.reserve_parsed(needed).await?);
        Ok(bytes)
    }

    pub(crate) async fn bytes(&mut self, bytes_max: usize) -> Result<Vec<u8>> {
        let too_large = || {
            let text = format!("the body is larger than the limit of {} KiB", bytes_max / 1024);
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text)
        };
        if self.body.size_hint().lower() > bytes_max as u64 {
            return Err(too_large());
        }
        let read = async {
            let mut bytes = Vec::new();
            let mut memory = self.agent.reserve_body(0)?;
            while let Some(frame) = self.body.frame().await {
                let frame =
                    frame.map_err(|error| Problem::invalid(format!("cannot read the body: {error}")))?;
                let Some(data) = frame.data_ref() else { continue };
                if bytes.len() + data.len() > bytes_max {
                    return Err(too_large());
                }
                memory.merge(self.agent.reserve_body(data.len())?);
                bytes.extend_from_slice(data);
            }
            self.memory.push(memory);
            Ok(bytes)
        };
        timeout(BODY_TIME_MAX, read).await.map_err(|_| too_late())?
    }
}

/// An empty body counts as an empty object.
pub(crate) fn parse_object(body: &[u8]) -> Result<Map<String, Value>> {
    let text =
        tenure_text::decode(body).map_err(|why| Problem::invalid(format!("the body is not text: {why}")))?;
    if text.trim().is_empty() {
        return Ok(Map::new());
    }
    serde_json::from_str(&text)
        .map_err(|error| Problem::invalid(format!("the body is not a JSON object: {error}")))
}

pub(crate) fn too_late() -> Problem {
    Problem::new(StatusCode::REQUEST_TIMEOUT, format!("the body took longer than {BODY_TIME_MAX:?}"))
}

/// The parameters of a URL, decoded. Each value is there as bytes, and as text in which invalid UTF-8 is replaced.
#[derive(Debug, Clone, Default)]
pub(crate) struct Query(Vec<(String, Vec<u8>, String)>);

impl Query {
    pub(crate) fn parse(text: &str) -> Query {
        let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).collect::<Vec<u8>>();
        let pairs = text.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = decode(value);
            let text = String::from_utf8_lossy(&value).into_owned();
            (String::from_utf8_lossy(&decode(name)).into_owned(), value, text)
        });
        Query(pairs.collect())
    }

    /// All values of a parameter that are not empty.
    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(key, _, text)| key == name && !text.is_empty()).map(|(.., text)| &**text)
    }

    /// Empty if it is missing.
    pub(crate) fn bytes(&self, name: &str) -> Bytes {
        let found = self.0.iter().find(|(key, bytes, _)| key == name && !bytes.is_empty());
        found.map(|(_, bytes, _)| bytes.clone().into()).unwrap_or_default()
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    /// A text that will be stored, so its length is limited. Empty if it is missing.
    pub(crate) fn short(&self, name: &str) -> Result<String> {
        let text = self.text(name).unwrap_or_default();
        if text.len() > TEXT_BYTES_MAX {
            Err(invalid_parameter(name, too_long()))
        } else {
            Ok(text.to_owned())
        }
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str> {
        self.text(name).ok_or_else(|| invalid_parameter(name, "is missing"))
    }

    pub(crate) fn parsed<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>> {
        self.text(name).map(str::parse).transpose().map_err(|why| invalid_parameter(name, why))
    }

    /// A parameter without a value is on.
    pub(crate) fn switch(&self, name: &str) -> Result<bool> {
        match self.text(name) {
            Some(text) => {
                tenure_text::switch(text).ok_or_else(|| invalid_parameter(name, "use true or false"))
            }
            None => Ok(self.has(name)),
        }
    }

    /// Like [`Query::switch`], but any other value is on. Consul ignores the value, so its clients send `recurse=None`.
    pub(crate) fn mark(&self, name: &str) -> bool {
        self.switch(name).unwrap_or(true)
    }

    /// Whether the parameter is there, even if it is empty.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(key, ..)| key == name)
    }
}

pub(crate) fn invalid_parameter(name: &str, why: impl Display) -> Problem {
    Problem::invalid(format!("parameter {name}: {why}"))
}

pub(crate) fn too_long() -> String {
    format!("must not be longer than {TEXT_BYTES_MAX} bytes")
}

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("all keys are texts").into()
}

pub(crate) fn json(value: &impl Serialize) -> Response {
    encoded(encode(value))
}

/// For JSON that was encoded earlier.
pub(crate) fn encoded(json: Bytes) -> Response {
    content("application/json", json)
}

pub(crate) fn content(kind: &'static str, bytes: impl Into<Bytes>) -> Response {
    let body = Full::new(bytes.into()).map_err(|never: Infallible| match never {});
    Response::new(body.boxed_unsync()).with(CONTENT_TYPE, HeaderValue::from_static(kind))
}

pub(crate) fn empty() -> Response {
    Response::default()
}

/// Completes a response in an expression.
pub(crate) trait Builder {
    fn with(self, name: impl IntoHeaderName, value: impl Into<HeaderValue>) -> Self;
    fn with_status(self, status: StatusCode) -> Self;
}

impl<B> Builder for hyper::Response<B> {
    fn with(mut self, name: impl IntoHeaderName, value: impl Into<HeaderValue>) -> Self {
        self.headers_mut().insert(name, value.into());
        self
    }

    fn with_status(mut self, status: StatusCode) -> Self {
        *self.status_mut() = status;
        self
    }
}

/// Any text as the value of a header. Bytes other than visible ASCII are percent-encoded, and so are `%` and `+`.
pub(crate) fn header_text(text: &str) -> HeaderValue {
    const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'+');
    let encoded = utf8_percent_encode(text, ENCODED).to_string();
    HeaderValue::try_from(encoded).expect("it is visible ASCII")
}
