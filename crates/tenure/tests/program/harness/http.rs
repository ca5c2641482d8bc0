//! HTTP requests that send exactly what a test says. They use HTTP/1.0, so that a body ends with its connection.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpStream,
};

use serde_json::Value;

use super::wait::WAIT_TIMEOUT;

#[must_use]
pub struct Request {
    address: String,
    head: String,
    body: Vec<u8>,
}

/// A request that was sent.
pub struct Pending(BufReader<TcpStream>);

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub body: Vec<u8>,
    head: String,
}

impl Request {
    pub fn new(address: &str, method: &str, path: &str) -> Request {
        Request {
            address: address.to_owned(),
            head: format!("{method} {path} HTTP/1.0\r\n"),
            body: Vec::new(),
        }
    }

    pub fn header(mut self, name: &str, value: &str) -> Request {
        self.head += &format!("{name}: {value}\r\n");
        self
    }

    pub fn body(self, body: impl Into<Vec<u8>>) -> Request {
        Request { body: body.into(), ..self }
    }

    pub fn json(self, body: &Value) -> Request {
        self.body(body.to_string())
    }

    pub fn bytes(&self) -> Vec<u8> {
        let host =
            if self.head.contains("\nHost:") { String::new() } else { format!("Host: {}\r\n", self.address) };
        [format!("{}{host}Content-Length: {}\r\n\r\n", self.head, self.body.len()).as_bytes(), &self.body]
            .concat()
    }

    pub fn try_start(self) -> io::Result<Pending> {
        let mut stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
        stream.write_all(&self.bytes())?;
        Ok(Pending(BufReader::new(stream)))
    }

    #[track_caller]
    pub fn start(self) -> Pending {
        self.try_start().expect("the request is sent")
    }

    #[track_caller]
    pub fn send(self) -> Reply {
        self.start().reply()
    }
}

impl Pending {
    /// The line of JSON after the first, in a stream of etcd's gateway.
    pub fn second_message(&mut self) -> Value {
        let mut messages =
            (&mut self.0).lines().map(|line| line.expect("a line")).filter(|line| line.starts_with('{'));
        messages.nth(1).expect("two messages").parse().expect("JSON")
    }

    #[track_caller]
    pub fn reply(mut self) -> Reply {
        let mut bytes = Vec::new();
        self.0.read_to_end(&mut bytes).expect("a response");
        Reply::parse(&bytes)
    }

    /// The data of the next event.
    #[track_caller]
    pub fn event(&mut self) -> Value {
        let mut lines = (&mut self.0).lines().map(|line| line.expect("an event"));
        let data = lines.find_map(|line| line.strip_prefix("data: ").map(serde_json::from_str));
        data.expect("the stream continues").expect("JSON")
    }
}

impl Reply {
    #[track_caller]
    pub fn parse(bytes: &[u8]) -> Reply {
        let end = bytes.windows(4).position(|part| part == b"\r\n\r\n").expect("a complete header");
        let head = String::from_utf8(bytes[..end].to_vec()).expect("text");
        Reply { status: head[9..12].parse().expect("a status"), body: bytes[end + 4..].to_vec(), head }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }

    #[track_caller]
    pub fn index(&self) -> u64 {
        self.header("X-Consul-Index")
            .and_then(|index| index.parse().ok())
            .unwrap_or_else(|| panic!("{}", self.text()))
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    #[track_caller]
    pub fn ok(self) -> Reply {
        assert!((200..300).contains(&self.status), "{}: {}", self.status, self.text());
        self
    }

    /// The body of a successful response.
    #[track_caller]
    pub fn json(self) -> Value {
        serde_json::from_slice(&self.ok().body).expect("JSON")
    }

    #[track_caller]
    pub fn fails(self, status: u16, text: &str) {
        assert!(
            self.status == status && self.text().contains(text),
            "not {status} {text:?}, but {} {}",
            self.status,
            self.text()
        );
    }
}
