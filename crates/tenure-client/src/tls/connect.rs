//! Opens connections with TLS for tonic. tonic's own TLS reads files only once, cannot skip the verification, and has no unix sockets.

use std::{error::Error, path::Path, sync::Arc, time::Duration};

use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpStream, UnixStream},
    task, time,
};
use tokio_rustls::{TlsConnector, client::TlsStream, rustls::pki_types::ServerName};
use tonic::{
    codegen::http::Uri,
    transport::{self, Channel, Endpoint},
};
use tower::{ServiceExt, service_fn};

use super::{Tls, explain};
use crate::error::{ClientError, Explanation};

/// How long to wait for the alert with which a server rejects the client's certificate. It normally follows the handshake at once.
const ALERT_TIMEOUT: Duration = Duration::from_millis(500);

type Failure = Box<dyn Error + Send + Sync>;

impl Tls {
    /// Reads the certificates and the key without connecting. Fails with [`ClientError::Tls`] if they are unreadable or invalid.
    pub fn validate(&self) -> Result<(), ClientError> {
        self.config().map(drop).map_err(|why| ClientError::Tls { why })
    }

    /// Starts TLS on a connection to any server of HTTP/1.1.
    pub async fn connect_http1(
        &self,
        stream: TcpStream,
        host: &str,
    ) -> Result<impl AsyncRead + AsyncWrite + Unpin + use<>, ClientError> {
        let stream = self.handshake(stream, host, Some(b"http/1.1")).await;
        stream.map_err(|why| ClientError::Tls { why: Explanation::of_root_cause(&*why) })
    }

    /// Completes a handshake with any server, and closes the connection. It offers no protocol (ALPN), because servers refuse those
    /// that they do not speak.
    pub async fn check_handshake(&self, stream: TcpStream, host: &str) -> Result<(), ClientError> {
        let stream = self.handshake(stream, host, None).await;
        let mut stream = stream.map_err(|why| ClientError::Tls { why: Explanation::of_root_cause(&*why) })?;
        // Servers log a connection that ends without `close_notify`.
        let _ = stream.shutdown().await;
        Ok(())
    }

    /// Connects to any gRPC server. The scheme of the endpoint must be `http`: tonic refuses others if its own TLS is not set up.
    pub async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, transport::Error> {
        let tls = Arc::new(self.clone());
        let connector = service_fn(move |uri| {
            let tls = tls.clone();
            async move { tls.dial(uri).await.map(TokioIo::new) }
        });
        endpoint.connect_with_connector(connector).await
    }

    /// Connects to a unix socket. It has no host, so the certificate must be for `localhost`.
    pub(crate) async fn connect_unix(
        &self,
        endpoint: &Endpoint,
        path: &Path,
    ) -> Result<Channel, transport::Error> {
        let (tls, path): (_, Arc<Path>) = (Arc::new(self.clone()), path.into());
        let connector = service_fn(move |_| {
            let tls = tls.clone();
            let path = path.clone();
            async move { tls.secure(UnixStream::connect(path).await?, "localhost").await.map(TokioIo::new) }
        });
        endpoint.connect_with_connector(connector).await
    }

    /// Finds out why a server closes new connections. With TLS 1.3, it checks the client's certificate after the handshake. If the client
    /// has sent a request by then, the reason is often lost, so this sends nothing.
    pub(crate) async fn certificate_rejection(&self, uri: Uri) -> Option<Explanation> {
        let mut stream = self.dial(uri).await.ok()?;
        let answer = time::timeout(ALERT_TIMEOUT, stream.read_u8()).await.ok()?;
        explain::alert(&answer.err()?)
    }

    async fn dial(&self, uri: Uri) -> Result<TlsStream<TcpStream>, Failure> {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        let host = uri.host().unwrap_or_default().to_owned();
        self.secure(tcp.oneshot(uri).await?.into_inner(), &host).await
    }

    async fn secure<S>(&self, stream: S, host: &str) -> Result<TlsStream<S>, Failure>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let stream = self.handshake(stream, host, Some(b"h2")).await?;
        if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
            return Err(explain::no_http2().into());
        }
        Ok(stream)
    }

    async fn handshake<S>(
        &self,
        stream: S,
        host: &str,
        protocol: Option<&[u8]>,
    ) -> Result<TlsStream<S>, Failure>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = self.server_name.as_deref().unwrap_or(host);
        let name = ServerName::try_from(name.trim_matches(['[', ']']).to_owned())
            .map_err(|_| format!("{name:?} is not a host name"))?;
        let tls = self.clone();
        let mut config = task::spawn_blocking(move || tls.current()).await??.config;
        config.alpn_protocols = Vec::from_iter(protocol.map(<[u8]>::to_vec));
        let connecting = TlsConnector::from(Arc::new(config)).connect(name, stream);
        Ok(connecting.await.map_err(|error| explain::handshake(&error))?)
    }
}
