//! One call with generated messages, on its own connection, and the count of the outcomes.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    fmt,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::{
    HeaderMap, Request, Response,
    body::{Frame, Incoming},
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{net::TcpStream, task::JoinSet};
use tokio_stream::StreamExt as _;

use super::{
    fixture::Known,
    generator::Generator,
    message::Message,
    schema::{Method, SCHEMA},
};

pub struct Call {
    method: &'static Method,
    json_path: Option<&'static str>,
    address: String,
    /// The user, and the token if it has one.
    caller: (&'static str, Option<String>),
    timeout: Option<&'static str>,
    messages: Vec<Message>,
    /// The gRPC client does not end its stream.
    stays_open: bool,
}

impl Call {
    pub fn new(method: &'static Method, is_json: bool, mut generator: Generator, known: &Known) -> Call {
        let count = if method.has_request_stream { generator.pick(&[1, 1, 2, 6]) } else { 1 };
        let is_odd = generator.is_extreme() && generator.chance(20);
        let count = if is_odd { generator.pick(&[0, 2]) } else { count };
        let timeout = generator.pick(&["0n", "1m", "99999999H", "-1S"]);
        // The fixture must know that a change of users or members is over.
        let is_timed = !method.can_lock_out() && generator.is_extreme() && generator.chance(20);
        Call {
            method,
            json_path: is_json.then(|| generator.pick(&method.json_paths)),
            address: generator.pick(&known.client_addresses),
            caller: generator.pick(&known.callers),
            timeout: is_timed.then_some(timeout),
            stays_open: method.has_request_stream && generator.chance(70),
            messages: (0..count).map(|_| generator.message(&method.request)).collect(),
        }
    }

    /// Reads the whole response. A connection may break, for example if the member is removed.
    pub async fn send(self, tally: Tally) {
        let way = (&*self.method.path, self.json_path.is_some());
        let mut connection = JoinSet::new();
        let Ok(response) = self.start(&mut connection).await else { return };
        let is_refusal = |headers: &HeaderMap| headers.get("grpc-status").is_some_and(|status| status != "0");
        let is_accepted = response.status().is_success() && !is_refusal(response.headers());
        tally.lock().entry(way).or_default()[usize::from(is_accepted)] += 1;
        let mut body = response.into_body();
        while let Some(Ok(_)) = body.frame().await {}
    }

    async fn start(&self, connection: &mut JoinSet<hyper::Result<()>>) -> anyhow::Result<Response<Incoming>> {
        let socket = TcpStream::connect(&self.address).await?;
        socket.set_nodelay(true)?;
        let mut request = Request::builder().method("POST");
        for (name, value) in [("authorization", self.caller.1.as_deref()), ("grpc-timeout", self.timeout)] {
            if let Some(value) = value {
                request = request.header(name, value);
            }
        }
        if let Some(path) = self.json_path {
            let (mut sender, driver) = http1::handshake(TokioIo::new(socket)).await?;
            connection.spawn(driver);
            let request = request.uri(path).header("host", &self.address);
            return Ok(sender.send_request(request.body(Full::new(Bytes::from(self.json())))?).await?);
        }
        let (mut sender, driver) = http2::handshake(TokioExecutor::new(), TokioIo::new(socket)).await?;
        connection.spawn(driver);
        let frame = |message: &Message| {
            let bytes = message.protobuf();
            let framed = [&[0][..], &(bytes.len() as u32).to_be_bytes(), &bytes].concat();
            Ok::<_, Infallible>(Frame::data(Bytes::from(framed)))
        };
        let frames = tokio_stream::iter(self.messages.iter().map(frame).collect::<Vec<_>>());
        let body = StreamBody::new(frames.chain(tokio_stream::pending().take(self.stays_open.into())));
        let request = request.uri(format!("http://{}{}", self.address, self.method.path));
        Ok(sender.send_request(request.header("content-type", "application/grpc").body(body)?).await?)
    }

    fn json(&self) -> String {
        self.messages.iter().map(Message::json).collect()
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.json_path.unwrap_or(&self.method.path);
        write!(f, "{}{path} as {}: {:.600}", self.address, self.caller.0, self.json())
    }
}

/// The refused and the accepted calls, by the method and by whether they were JSON.
type Counts = BTreeMap<(&'static str, bool), [usize; 2]>;

#[derive(Clone, Default)]
pub struct Tally(Arc<Mutex<Counts>>);

impl Tally {
    /// Requests that reach no service, or that are all refused, would find nothing.
    pub fn check_coverage(&self) {
        for (method, is_json) in SCHEMA.ways() {
            assert!(
                self.lock().contains_key(&(&*method.path, is_json)),
                "{} has never answered",
                method.path
            );
        }
        let [refused, accepted] = self.totals();
        assert!(accepted * 3 > refused, "{self}");
    }

    /// Returns as soon as the method has answered any call.
    pub async fn first_answer(&self, method: &'static Method, is_json: bool) {
        while !self.lock().contains_key(&(&*method.path, is_json)) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn totals(&self) -> [usize; 2] {
        [0, 1].map(|at| self.lock().values().map(|counts| counts[at]).sum())
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().expect("no panic while it is locked")
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ([refused, accepted], counts) = (self.totals(), self.lock());
        let never: Vec<_> =
            counts.iter().filter(|(_, [_, accepted])| *accepted == 0).map(|(way, _)| way).collect();
        write!(f, "{accepted} calls accepted, {refused} refused; never accepted: {never:?}")
    }
}
