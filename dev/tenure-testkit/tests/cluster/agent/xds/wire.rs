//! gRPC calls to the xDS port that send and read only what the test tells them to.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::{Buf, Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use hyper::http::request::Builder;
use prost::Message;
use tenure_xds::proto::{DiscoveryRequest, DiscoveryResponse};
use tenure_xds::{ADS_PATH, Kind};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::{JoinHandle, spawn_local};
use tonic::Status;

pub(super) struct Connection {
    pub(super) calls: SendRequest<Bytes>,
    /// It ends with the connection.
    pub(super) task: JoinHandle<Result<(), h2::Error>>,
}

pub(super) struct Requests(pub(super) SendStream<Bytes>);

pub(super) struct Responses {
    body: RecvStream,
    received: BytesMut,
}

/// Each socket has its own address. If it had that of a connection in `TIME_WAIT`, the kernel would repeat its SYN in real time.
pub(super) async fn socket(address: SocketAddr) -> Option<TcpStream> {
    static NEXT_IP: AtomicU32 = AtomicU32::new(Ipv4Addr::new(127, 128, 0, 1).to_bits());
    let ip = Ipv4Addr::from_bits(NEXT_IP.fetch_add(1, Ordering::Relaxed));
    let socket = TcpSocket::new_v4().expect("there are free descriptors");
    socket.bind((ip, 0).into()).expect("it is a loopback address");
    let socket = socket.connect(address).await.ok()?;
    // The kernel would wait in real time.
    socket.set_nodelay(true).ok().map(|()| socket)
}

pub(super) fn head() -> Builder {
    hyper::Request::post(format!("http://agent{ADS_PATH}")).header("content-type", "application/grpc")
}

pub(super) fn request(kind: Kind, names: &[&str]) -> DiscoveryRequest {
    let resource_names = names.iter().map(|name| name.to_string()).collect();
    DiscoveryRequest { type_url: kind.type_url().to_owned(), resource_names, ..Default::default() }
}

/// Starts a call on a new connection.
pub(super) async fn call(address: SocketAddr, head: Builder) -> Option<(Requests, Responses)> {
    Connection::open(address).await?.call(head).await
}

impl Connection {
    pub(super) async fn open(address: SocketAddr) -> Option<Connection> {
        Connection::over(socket(address).await?).await
    }

    pub(super) async fn over(socket: impl AsyncRead + AsyncWrite + Unpin + 'static) -> Option<Connection> {
        // The window is so small that the kernel never has to hold data back.
        let mut options = h2::client::Builder::new();
        options.initial_window_size(4096);
        // Many calls can have unread responses.
        options.data_frame_budget(1 << 20);
        let (calls, connection) = options.handshake(socket).await.ok()?;
        Some(Connection { calls, task: spawn_local(connection) })
    }

    pub(super) async fn call(&self, head: Builder) -> Option<(Requests, Responses)> {
        let head = head.body(()).expect("valid headers");
        let (response, requests) = self.calls.clone().ready().await.ok()?.send_request(head, false).ok()?;
        Some((
            Requests(requests),
            Responses { body: response.await.ok()?.into_body(), received: BytesMut::new() },
        ))
    }
}

impl Requests {
    pub(super) fn send(&mut self, request: &DiscoveryRequest) {
        let len = request.encoded_len() as u32;
        // If the call has ended, its responses say why.
        let _ =
            self.0.send_data([&[0][..], &len.to_be_bytes(), &request.encode_to_vec()].concat().into(), false);
    }
}

impl Responses {
    /// The error is the status of the call, or `UNAVAILABLE` if the connection has ended.
    pub(super) async fn next(&mut self) -> Result<DiscoveryResponse, Status> {
        loop {
            let end = self.received.get(1..5).map(|mut len| 5 + len.get_u32() as usize);
            if let Some(end) = end.filter(|end| *end <= self.received.len()) {
                return Ok(DiscoveryResponse::decode(&self.received.split_to(end)[5..]).expect("a response"));
            }
            let Some(Ok(data)) = self.body.data().await else {
                let trailers = self.body.trailers().await.ok().flatten().unwrap_or_default();
                assert!(!format!("{trailers:?}").contains("%20"), "Envoy would log this undecoded");
                return Err(
                    Status::from_header_map(&trailers).unwrap_or_else(|| Status::unavailable("closed"))
                );
            };
            let _ = self.body.flow_control().release_capacity(data.len());
            self.received.extend_from_slice(&data);
        }
    }
}
