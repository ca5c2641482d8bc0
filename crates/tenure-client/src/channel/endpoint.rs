//! The address of a member: parses it, and opens connections to it.

use std::{path::PathBuf, pin::Pin, sync::Arc, time::Duration};

use tonic::transport::{self, Channel};

use super::call_channel::Backoff;
use crate::{
    error::{ClientError, Explanation},
    tls::Tls,
};

/// etcd's port, for endpoints that name only a host.
const DEFAULT_PORT: u16 = 2379;

/// If a connection is silent for this long during a request, it is probed with a ping. It is closed if the ping is not answered.
/// etcd closes connections that send pings more often than every 5 s.
const PROBE_INTERVAL: Duration = Duration::from_secs(6);
/// The ping can wait behind the largest request, on a link of 100 kB/s. Watches and repeatable calls notice silence sooner.
const PROBE_TIMEOUT: Duration = Duration::from_secs(16);

/// h2 counts small frames with up to 256 bytes against half of this window while they are unread, and for good if their call was
/// cancelled. With hyper's default of 5 MiB, it would close the connection after about 10,000. The window of each call limits the memory.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

#[derive(Clone)]
pub struct Endpoint {
    /// The normal form, with scheme and port.
    pub name: String,
    pub(super) multiplex_backoff: Arc<Backoff>,
    transport: transport::Endpoint,
    security: Security,
}

#[derive(Clone)]
enum Security {
    None,
    Tls(Tls),
    /// TLS on a unix socket with this path.
    TlsUnix(Tls, PathBuf),
}

impl Endpoint {
    /// With settings for TLS, endpoints without a scheme use it.
    pub fn parse(text: &str, dial_timeout: Duration, tls: Option<&Tls>) -> Result<Endpoint, ClientError> {
        let refuse = |why: &str| ClientError::Endpoint { endpoint: without_login(text), why: why.to_owned() };
        let invalid = |error: transport::Error| refuse(&Explanation::of_root_cause(&error));
        let name = full_name(text, tls.is_some()).map_err(refuse)?;
        let settings = || tls.cloned().unwrap_or_default();
        // tonic would set up its own TLS for `https:`. So it connects to `http:`, and only its requests say `https:`.
        let (address, origin, security) = if let Some(host) = name.strip_prefix("https:") {
            (format!("http:{host}"), Some(name.as_str()), Security::Tls(settings()))
        } else if let Some(path) = name.strip_prefix("unixs:") {
            let security = Security::TlsUnix(settings(), path.into());
            ("http://localhost".to_owned(), Some("https://localhost"), security)
        } else {
            (name.clone(), None, Security::None)
        };
        let mut transport = transport::Endpoint::from_shared(address)
            .map_err(invalid)?
            .user_agent(crate::program_name::user_agent())
            .map_err(invalid)?
            .connect_timeout(dial_timeout)
            .tcp_nodelay(true)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_max_header_list_size(tenure_proto::multiplex::DIRECT_HEADER_LIST_BYTES)
            // Each frame that crosses a cancellation would count, for the whole life of the connection.
            .http2_max_local_error_reset_streams(None);
        if let Some(origin) = origin {
            transport = transport.origin(origin.parse().map_err(|_| refuse("it is not a URL"))?);
        }
        Ok(Endpoint { name, multiplex_backoff: Arc::default(), transport, security })
    }

    pub fn uses_tls(&self) -> bool {
        !matches!(self.security, Security::None)
    }

    /// Whether it sends data unencrypted over a network.
    pub fn is_open(&self) -> bool {
        self.name.starts_with("http:")
    }

    /// An error says why, without the endpoint.
    pub async fn connect(&self) -> Result<Channel, Explanation> {
        let transport = self.transport.clone();
        let probed = transport.http2_keep_alive_interval(PROBE_INTERVAL).keep_alive_timeout(PROBE_TIMEOUT);
        self.open(probed).await
    }

    /// Connects without HTTP/2 pings. Instead, each request has a timeout.
    pub async fn connect_with_limit(&self, request_timeout: Duration) -> Result<Channel, Explanation> {
        self.open(self.transport.clone().timeout(request_timeout)).await
    }

    /// Why the server closes new connections, if the reason is the client's certificate.
    pub async fn certificate_rejection(&self) -> Option<Explanation> {
        match &self.security {
            Security::Tls(tls) => tls.certificate_rejection(self.transport.uri().clone()).await,
            Security::None | Security::TlsUnix(..) => None,
        }
    }

    /// Not `async`, so that the HTTP/2 connection is compiled with this crate and its optimizations, not with each caller.
    fn open(
        &self,
        transport: transport::Endpoint,
    ) -> Pin<Box<dyn Future<Output = Result<Channel, Explanation>> + Send + '_>> {
        Box::pin(async move {
            let opened = match &self.security {
                Security::None => transport.connect().await,
                Security::Tls(tls) => tls.connect(&transport).await,
                Security::TlsUnix(tls, path) => tls.connect_unix(&transport, path).await,
            };
            opened.map_err(|error| Explanation::of_root_cause(&error))
        })
    }
}

/// For errors, which must not repeat a password.
fn without_login(text: &str) -> String {
    text.rsplit_once('@').map_or_else(|| text.to_owned(), |(_, host)| format!("…@{host}"))
}

/// The endpoint in its normal form, with scheme and port.
fn full_name(text: &str, has_tls: bool) -> Result<String, &'static str> {
    let text = text.trim();
    let after = |scheme: &str| {
        let (start, rest) = text.split_at_checked(scheme.len())?;
        start.eq_ignore_ascii_case(scheme).then_some(rest)
    };
    for scheme in ["unix:", "unixs:"] {
        if let Some(path) = after(scheme) {
            let path = path.strip_prefix("//").unwrap_or(path);
            return if path.is_empty() {
                Err("the path of the socket is missing")
            } else {
                Ok(format!("{scheme}{path}"))
            };
        }
    }
    let (scheme, host) = match text.split_once("://") {
        Some((scheme, host)) if scheme.eq_ignore_ascii_case("http") => ("http", host),
        Some((scheme, host)) if scheme.eq_ignore_ascii_case("https") => ("https", host),
        Some(_) => return Err("the scheme must be http, https, unix or unixs"),
        None => (if has_tls { "https" } else { "http" }, text),
    };
    if host.rsplit_once('@').is_some_and(|(login, _)| login.contains(':')) {
        return Err("an endpoint cannot have a user and a password; set the login separately");
    }
    let host = host.strip_suffix('/').unwrap_or(host);
    if host.is_empty() {
        return Err("the host is missing");
    }
    if host.contains('/') {
        return Err("an endpoint must not have a path");
    }
    // The colons of an IPv6 address stand within brackets; what follows them is the port.
    let Some((name, port)) = host.rsplit_once(':').filter(|(_, port)| !port.contains(']')) else {
        return Ok(format!("{scheme}://{host}:{DEFAULT_PORT}"));
    };
    match port.parse::<u16>() {
        _ if name.is_empty() => Err("the host is missing"),
        _ if name.contains(':') && !name.ends_with(']') => {
            Err("write an IPv6 address in brackets, as in [::1]:2379")
        }
        // `parse` would accept a leading plus sign.
        Ok(1..) if !port.starts_with('+') => Ok(format!("{scheme}://{host}")),
        _ => Err("the port must be a number from 1 to 65535"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_get_scheme_and_port() {
        for (text, name) in [
            ("127.0.0.1:2379", "http://127.0.0.1:2379"),
            ("http://a:1/", "http://a:1"),
            ("HTTP://a:1", "http://a:1"),
            (" node-1 ", "http://node-1:2379"),
            ("[::1]", "http://[::1]:2379"),
            ("[::1]:9", "http://[::1]:9"),
            ("https://a", "https://a:2379"),
            ("Https://[::1]:9/", "https://[::1]:9"),
            ("unix:///run/t.sock", "unix:/run/t.sock"),
            ("unix:t.sock", "unix:t.sock"),
            ("unixs:///run/t.sock", "unixs:/run/t.sock"),
        ] {
            assert_eq!(full_name(text, false).as_deref(), Ok(name));
        }
    }

    #[test]
    fn settings_for_tls_apply_to_endpoints_without_a_scheme() {
        for (text, name) in [
            ("a:1", "https://a:1"),
            ("a", "https://a:2379"),
            ("http://a:1", "http://a:1"),
            ("unix:t", "unix:t"),
        ] {
            let endpoint = Endpoint::parse(text, Duration::MAX, Some(&Tls::default())).expect("well formed");
            assert_eq!(endpoint.name, name);
            assert_eq!(endpoint.uses_tls(), name.starts_with("https:"), "{text}");
        }
    }
}
