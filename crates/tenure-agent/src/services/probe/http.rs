//! HTTP checks.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{HttpRequest, ProbeOptions, READ_BYTES_MAX, Server, connect};

/// Browsers accept these characters in URLs, and encode them, like all that are not ASCII.
const ENCODED: &AsciiSet = &CONTROLS.add(b'"').add(b'<').add(b'>').add(b'`');

pub(super) async fn check(
    server: &Server,
    options: &ProbeOptions,
    path: &str,
    parts: &HttpRequest,
) -> Result<String, String> {
    let request = request(server, path, parts).map_err(|error| format!("invalid path {path}: {error}"))?;
    let stream = connect(server, options).await?;
    let shows_body = options.reach.is_none();
    if server.uses_tls {
        let stream =
            options.tls.connect_http1(stream, &server.host).await.map_err(|error| error.to_string())?;
        send(stream, request, shows_body).await
    } else {
        send(stream, request, shows_body).await
    }
}

fn request(server: &Server, path: &str, parts: &HttpRequest) -> hyper::http::Result<Request<Full<Bytes>>> {
    let mut request = Request::get(utf8_percent_encode(path, ENCODED).to_string())
        .method(parts.method.clone())
        .header(header::HOST, server.endpoint())
        .header(header::USER_AGENT, "tenure")
        .header(header::CONNECTION, "close");
    if let Some(login) = &server.login {
        request = request.header(header::AUTHORIZATION, format!("Basic {}", BASE64_STANDARD.encode(login)));
    }
    let mut request = request.body(Full::new(parts.body.clone()))?;
    request.headers_mut().extend(parts.headers.clone());
    Ok(request)
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
    shows_body: bool,
) -> Result<String, String> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(failed)?;
    let exchange = async {
        let response = sender.send_request(request).await.map_err(failed)?;
        let status = response.status();
        if status.is_success() {
            return Ok(format!("HTTP {status}"));
        }
        let mut body = response.into_body();
        let mut text = Vec::new();
        // The rest of a long body is not needed, and neither is one that breaks off.
        while shows_body
            && text.len() < READ_BYTES_MAX
            && let Some(Ok(frame)) = body.frame().await
        {
            text.extend_from_slice(frame.data_ref().unwrap_or(&Bytes::new()));
        }
        Err(format!("HTTP {status}\n{}", String::from_utf8_lossy(&text)))
    };
    // The connection makes progress only here, so it ends with this future.
    tokio::pin!(exchange);
    tokio::select! {
        done = &mut exchange => done,
        _ = connection => exchange.await,
    }
}

fn failed(error: hyper::Error) -> String {
    match std::error::Error::source(&error) {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}
