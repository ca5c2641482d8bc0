//! HTTP checks.

use std::{borrow::Cow, sync::Arc};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{
    Request, StatusCode,
    client::conn::http1,
    header::{self, HeaderValue},
};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{
    HttpRequest, Level, Outcome, ProbeOptions, READ_BYTES_MAX, Redirects, Server, connect,
    redirect::{Hop, is_redirect},
    request_first::RequestFirst,
};

/// Browsers accept these characters in URLs, and encode them, like all that are not ASCII.
const ENCODED: &AsciiSet = &CONTROLS.add(b'"').add(b'<').add(b'>').add(b'`');

/// As in Consul, the tenth redirect is a failure.
const REQUESTS_MAX: usize = 10;

/// Consul limits only the size of the headers. hyper allows 100 by default, and reserves 64 bytes for each while it parses.
const HEADER_COUNT_MAX: usize = 4096;

struct Reply {
    status: StatusCode,
    location: Option<HeaderValue>,
    /// The start of the body of a failure, if the output may contain it.
    body: Vec<u8>,
}

pub(super) async fn check(
    server: &Server,
    options: &ProbeOptions,
    path: &str,
    request: &HttpRequest,
) -> Result<Outcome, String> {
    let mut hop = Hop { server: server.clone(), path: path.to_owned(), request: request.clone() };
    let mut hop_options = Cow::Borrowed(options);
    for _ in 0..REQUESTS_MAX {
        let reply = fetch(&hop, &hop_options).await?;
        let status = reply.status;
        let location = reply.location.as_ref().filter(|_| is_redirect(status));
        let Some((redirects, location)) = request.redirects.as_ref().zip(location) else {
            return Ok(outcome(&reply, options));
        };
        let next = hop.follow(status, location, &server.host);
        hop = next.ok_or_else(|| format!("HTTP {status}, and its Location is not an HTTP or HTTPS URL"))?;
        hop_options = Cow::Owned(options_after_redirect(options, redirects, &server.host, &hop.server.host));
    }
    Err(format!("stopped after {REQUESTS_MAX} redirects"))
}

/// Even a trusted check has named only its first host, so each other one must be within the reach.
fn options_after_redirect(
    first: &ProbeOptions,
    redirects: &Redirects,
    first_host: &str,
    host: &str,
) -> ProbeOptions {
    let is_first_host = host.eq_ignore_ascii_case(first_host);
    ProbeOptions {
        tls: first.tls.clone().server_name(redirects.server_name.as_deref().unwrap_or(host)),
        reach: if is_first_host { first.reach.clone() } else { Some(Arc::clone(&redirects.reach)) },
        has_consul_rules: first.has_consul_rules,
    }
}

fn outcome(Reply { status, body, .. }: &Reply, options: &ProbeOptions) -> Outcome {
    let level = match *status {
        _ if status.is_success() => Level::Passing,
        StatusCode::TOO_MANY_REQUESTS if options.has_consul_rules => Level::Warning,
        _ => Level::Critical,
    };
    Outcome::new(level, &format!("HTTP {status}\n{}", String::from_utf8_lossy(body)))
}

async fn fetch(hop: &Hop, options: &ProbeOptions) -> Result<Reply, String> {
    let Hop { server, path, .. } = hop;
    let request = request(hop, options).map_err(|error| format!("invalid path {path}: {error}"))?;
    let stream = connect(server, options).await?;
    let shows_body = options.reach.is_none() && !options.has_consul_rules;
    if server.uses_tls {
        let stream =
            options.tls.connect_http1(stream, &server.host).await.map_err(|error| error.to_string())?;
        send(stream, request, shows_body).await
    } else {
        send(stream, request, shows_body).await
    }
}

fn request(hop: &Hop, options: &ProbeOptions) -> hyper::http::Result<Request<Full<Bytes>>> {
    let Hop { server, path, request: parts } = hop;
    let endpoint = server.endpoint();
    let mut request =
        Request::get(utf8_percent_encode(path, ENCODED).to_string()).method(parts.method.clone());
    request = if options.has_consul_rules {
        // Some servers redirect until the host is spelled without its default port, or admit checks by their user agent.
        let default_port = if server.uses_tls { ":443" } else { ":80" };
        request
            .header(header::HOST, endpoint.strip_suffix(default_port).unwrap_or(&endpoint))
            .header(header::USER_AGENT, "Consul Health Check")
            .header(header::ACCEPT, "text/plain, text/*, */*")
    } else {
        request.header(header::HOST, endpoint).header(header::USER_AGENT, "tenure")
    };
    request = request.header(header::CONNECTION, "close");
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
) -> Result<Reply, String> {
    // A check is about the status, so it tolerates the headers that browsers and Consul tolerate.
    let (mut sender, connection) = http1::Builder::new()
        .allow_obsolete_multiline_headers_in_responses(true)
        .allow_spaces_after_header_name_in_responses(true)
        .ignore_invalid_headers_in_responses(true)
        .max_headers(HEADER_COUNT_MAX)
        .handshake(TokioIo::new(RequestFirst::new(stream)))
        .await
        .map_err(failed)?;
    let exchange = async {
        let response = sender.send_request(request).await.map_err(failed)?;
        let status = response.status();
        let location = response.headers().get(header::LOCATION).cloned();
        let mut body = response.into_body();
        let mut text = Vec::new();
        // The rest of a long body is not needed, and neither is one that breaks off.
        while shows_body
            && !status.is_success()
            && text.len() < READ_BYTES_MAX
            && let Some(Ok(frame)) = body.frame().await
        {
            text.extend_from_slice(frame.data_ref().unwrap_or(&Bytes::new()));
        }
        Ok(Reply { status, location, body: text })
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

#[cfg(test)]
mod tests {
    use tenure_client::Tls;
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    /// The server has sent its response before the check starts.
    async fn status_of(response: &str, has_closed: bool) -> Result<u16, String> {
        let (client, mut server) = duplex(1 << 20);
        server.write_all(response.as_bytes()).await.unwrap();
        let _open = (!has_closed).then_some(server);
        send(client, Request::new(Full::default()), true).await.map(|reply| reply.status.as_u16())
    }

    #[tokio::test]
    async fn a_server_can_answer_and_close_without_reading() {
        for has_closed in [false, true] {
            assert_eq!(status_of("HTTP/1.1 200 OK\r\n\r\n", has_closed).await, Ok(200));
        }
        for response in ["", "HTTP/1.1 200", "SSH-2.0-OpenSSH\r\n"] {
            assert!(status_of(response, true).await.is_err(), "{response}");
        }
    }

    #[tokio::test]
    async fn odd_headers_do_not_fail_a_check() {
        for headers in ["A: b;\r\n c\r\n", "A : b\r\n", "A b: c\r\n", "A: b\n", &"A: b\r\n".repeat(2000)] {
            assert_eq!(status_of(&format!("HTTP/1.1 200 OK\r\n{headers}\r\n"), false).await, Ok(200));
        }
    }

    #[test]
    fn only_the_own_host_of_a_trusted_check_is_exempt_from_the_reach() {
        let redirects = Redirects { reach: Arc::default(), server_name: None };
        let is_limited = |reach, host| {
            let first = ProbeOptions { tls: Tls::default(), reach, has_consul_rules: true };
            options_after_redirect(&first, &redirects, "shop.test", host).reach.is_some()
        };
        assert!(!is_limited(None, "shop.test"));
        assert!(is_limited(None, "www.shop.test"));
        assert!(is_limited(Some(Arc::default()), "shop.test"));
    }
}
