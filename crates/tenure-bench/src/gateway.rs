//! Renews leases through the JSON gateway, with one HTTP/1.1 request each.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{
    Request,
    client::conn::http1::{SendRequest, handshake},
    header::{CONTENT_TYPE, HOST},
};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpSocket;

/// The address of the first client that needs one of its own.
const FIRST_SOURCE: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);

pub struct Gateway {
    server: SocketAddr,
    source: Option<Ipv4Addr>,
    keeps_connection: bool,
    connection: Option<SendRequest<Full<Bytes>>>,
}

impl Gateway {
    /// Clients without a lasting connection look like different machines, if the server is on loopback.
    pub fn new(server: SocketAddr, number: u32, keeps_connection: bool) -> Gateway {
        let needs_source = !keeps_connection && server.is_ipv4() && server.ip().is_loopback();
        let source = needs_source.then(|| Ipv4Addr::from_bits(FIRST_SOURCE.to_bits() + number));
        Gateway { server, source, keeps_connection, connection: None }
    }

    /// Returns whether the lease exists.
    pub async fn renew(&mut self, id: i64) -> Result<bool> {
        let mut connection = match self.connection.take().filter(|connection| !connection.is_closed()) {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        let request = Request::post("/v3/lease/keepalive")
            .header(HOST, self.server.to_string())
            .header(CONTENT_TYPE, "application/json")
            .body(format!(r#"{{"ID":"{id}"}}"#).into())?;
        connection.ready().await?;
        let (head, body) = connection.send_request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        ensure!(answer["result"].is_object(), "{}: {}", head.status, String::from_utf8_lossy(&body));
        self.connection = self.keeps_connection.then_some(connection);
        // JSON leaves out a TTL of 0.
        Ok(answer["result"]["TTL"].is_string())
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>> {
        let socket = if self.server.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        if let Some(source) = self.source {
            socket.bind((source, 0).into()).with_context(|| format!("cannot use the address {source}"))?;
        }
        let stream = socket.connect(self.server).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        tokio::task::spawn_local(connection);
        Ok(sender)
    }
}
