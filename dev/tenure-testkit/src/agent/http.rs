//! HTTP requests to an agent. Each has its own connection.

use std::io;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::http::request::Builder;
use hyper::{HeaderMap, Response};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::UnixStream;
use tokio::task::{JoinHandle, spawn_local};

use crate::wait::in_time;

#[must_use]
pub struct Request {
    socket: String,
    head: Builder,
    body: Bytes,
}

/// A request that runs in the background.
pub struct Pending(JoinHandle<io::Result<Reply>>);

/// A stream of server-sent events.
pub struct Events {
    body: Incoming,
    unread: Vec<u8>,
}

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub body: Bytes,
    headers: HeaderMap,
}

impl Request {
    pub(super) fn new(socket: &str, method: &str, path: &str) -> Request {
        let head = Builder::new().method(method).uri(path).header("Host", "localhost");
        Request { socket: socket.to_owned(), head, body: Bytes::new() }
    }

    pub fn header(self, name: &str, value: &str) -> Request {
        Request { head: self.head.header(name, value.as_bytes()), ..self }
    }

    pub fn body(self, body: impl Into<Vec<u8>>) -> Request {
        Request { body: body.into().into(), ..self }
    }

    pub fn json(self, body: &Value) -> Request {
        self.body(body.to_string())
    }

    pub async fn send(self) -> Reply {
        self.start().reply().await
    }

    pub fn start(self) -> Pending {
        Pending(spawn_local(self.try_send()))
    }

    /// Fails if the agent does not run, or is killed meanwhile. It has no timeout.
    pub fn try_send(self) -> LocalBoxFuture<'static, io::Result<Reply>> {
        let reply = async {
            let (head, body) = self.open().await?.into_parts();
            let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
            Ok(Reply { status: head.status.as_u16(), body, headers: head.headers })
        };
        reply.boxed_local()
    }

    pub async fn events(self) -> Events {
        let response = self.header("Accept", "text/event-stream").open().await.expect("the agent answers");
        Events { body: response.into_body(), unread: Vec::new() }
    }

    async fn open(self) -> io::Result<Response<Incoming>> {
        let request = self.head.body(Full::new(self.body)).expect("the request is valid HTTP");
        let socket = TokioIo::new(UnixStream::connect(&self.socket).await?);
        let (mut sender, connection) = http1::handshake(socket).await.map_err(io::Error::other)?;
        spawn_local(connection);
        sender.send_request(request).await.map_err(io::Error::other)
    }
}

impl Pending {
    pub async fn reply(self) -> Reply {
        let reply = in_time("the agent answers", self.0).await.expect("the process of the request runs");
        reply.expect("the agent runs")
    }
}

impl Events {
    /// The data of the next event.
    pub async fn event(&mut self) -> Value {
        in_time("an event arrives", async {
            loop {
                if let Some(data) = self.line().await.strip_prefix(b"data: ") {
                    return serde_json::from_slice(data).expect("an event is JSON");
                }
            }
        })
        .await
    }

    /// Waits until the stream ends, and returns the rest of it.
    pub async fn rest(self) -> String {
        let rest = in_time("the stream ends", self.body.collect()).await.expect("the stream ends cleanly");
        String::from_utf8([self.unread, rest.to_bytes().into()].concat()).expect("events are text")
    }

    async fn line(&mut self) -> Vec<u8> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                return self.unread.drain(..=end).collect();
            }
            let frame = self.body.frame().await.and_then(Result::ok).expect("the stream continues");
            self.unread.extend(frame.into_data().unwrap_or_default());
        }
    }
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    #[track_caller]
    pub fn index(&self) -> u64 {
        let index = self.header("X-Consul-Index").and_then(|index| index.parse().ok());
        index.unwrap_or_else(|| panic!("no index in {self:?}"))
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    #[track_caller]
    pub fn ok(self) -> Reply {
        assert!((200..300).contains(&self.status), "{self:?}");
        self
    }

    /// The body of a successful response.
    #[track_caller]
    pub fn json(self) -> Value {
        serde_json::from_slice(&self.ok().body).expect("the body is JSON")
    }

    #[track_caller]
    pub fn fails(self, status: u16, text: &str) {
        assert!(self.status == status && self.text().contains(text), "not {status} {text:?}, but {self:?}");
    }
}
