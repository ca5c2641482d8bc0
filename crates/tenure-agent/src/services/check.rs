//! The model of a check: what it does, how often, and how many results in a row change the health.
//!
//! Its fields are private to the crate, so it can grow. A new kind of check needs an [`Action`] with a constructor here, and a probe that
//! runs it. `notation.rs` and the daemon's `local/check.rs` read checks from text and from Consul's format.

mod destination;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use hyper::{
    HeaderMap, Method,
    header::{HeaderName, HeaderValue},
};
use tenure_client::Tls;

pub(crate) use self::destination::{Destination, Server};
use super::reach::Reach;

/// A health check of a [`Service`](super::Service). It also parses texts such as `http=/health,every=5s`.
///
/// ```
/// # use std::time::Duration;
/// # use tenure_agent::services::Check;
/// let check = Check::https(":8443/health")?
///     .method("POST".parse()?)
///     .header("x-probe".parse()?, "1".parse()?)
///     .every(Duration::from_secs(2));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone)]
#[must_use = "a check does nothing until its service is registered"]
pub struct Check {
    #[doc(hidden)]
    pub action: Action,
    #[doc(hidden)]
    pub schedule: Schedule,
    /// `None` for the settings of [`Services`](super::Services).
    pub(super) tls: Option<Tls>,
}

/// Another name for [`Check`].
pub type CheckSpec = Check;

#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    Http(Destination, Box<HttpRequest>),
    Tcp(Destination),
    Grpc(Destination),
    Command(String),
    Report,
}

/// What an HTTP check sends.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HttpRequest {
    pub method: Method,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// `None` if a redirect is a failure.
    pub redirects: Option<Redirects>,
}

/// How an HTTP check follows redirects.
#[derive(Debug, Clone, PartialEq)]
pub struct Redirects {
    /// Where they may lead, besides the host of the check. The author of a check may be trusted, but a response never is.
    pub reach: Arc<Reach>,
    /// The name that all certificates must have. By default, each must have the name of its host.
    pub server_name: Option<String>,
}

/// When a check runs, and how its results count. The setters of [`Check`] explain the fields.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Schedule {
    #[doc(hidden)]
    pub every: Duration,
    #[doc(hidden)]
    pub timeout: Duration,
    pub(crate) fail: u32,
    /// This many failures in a row are a warning, until they reach `fail`.
    #[doc(hidden)]
    pub warn: u32,
    pub(super) pass: u32,
    #[doc(hidden)]
    pub drop_after: Option<Duration>,
    /// The age of the report that a check continues with. It counts toward the first TTL.
    #[doc(hidden)]
    pub report_age: Duration,
    /// It can only lower the limit that all outputs have.
    #[doc(hidden)]
    pub output_bytes_max: u16,
    /// Set for a check in Consul's format. Exit code 1 and HTTP status 429 are then warnings. The first result and the timeout of a
    /// command count without the thresholds.
    #[doc(hidden)]
    pub has_consul_rules: bool,
}

impl Action {
    /// In Consul's words.
    pub fn kind(&self) -> &'static str {
        match self {
            Action::Http(..) => "http",
            Action::Tcp(_) => "tcp",
            Action::Grpc(_) => "grpc",
            Action::Command(_) => "script",
            Action::Report => "ttl",
        }
    }
}

/// The error for an invalid health check.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CheckError {
    /// The address or URL cannot be parsed.
    #[error("invalid target {target:?}: {why}")]
    Target { target: String, why: &'static str },
    /// Neither the check nor its service has a port.
    #[error("the check needs a port, because the service has none")]
    NoPort,
    /// The interval, the timeout or a threshold is zero.
    #[error("a time between two checks, a timeout and thresholds must be more than 0")]
    Zero,
    /// The instance has more than one check that waits for reports.
    #[error("a service can have only one check that waits for reports")]
    TwoReports,
}

impl Check {
    fn new(action: Action) -> Check {
        Check { action, schedule: Schedule::DEFAULT, tls: None }
    }

    /// A request must return a status from 200 to 299. `target` is `/path`, `:port/path`, `host:port/path` or a URL. What
    /// is missing is taken from the service. A user and a password in the URL are sent with basic authentication.
    pub fn http(target: &str) -> Result<Check, CheckError> {
        Ok(Check::new(Action::Http(Destination::http(target)?, Box::default())))
    }

    /// Like [`Check::http`] with TLS, unless the target starts with `http://`.
    pub fn https(target: &str) -> Result<Check, CheckError> {
        Ok(Check::new(Action::Http(Destination::https(target)?, Box::default())))
    }

    /// The port must accept a connection. `target` is `:port`, `host:port`, or empty for the port of the service.
    pub fn tcp(target: &str) -> Result<Check, CheckError> {
        Ok(Check::new(Action::Tcp(Destination::tcp(target)?)))
    }

    /// Like [`Check::tcp`], and a TLS handshake must succeed.
    pub fn tcp_with_tls(target: &str) -> Result<Check, CheckError> {
        Ok(Check::new(Action::Tcp(Destination { uses_tls: true, ..Destination::tcp(target)? })))
    }

    /// `grpc.health.v1` must report SERVING. `target` is empty for the whole server, or names a gRPC service: `orders.v1.Orders` or
    /// `:port/orders.v1.Orders`.
    pub fn grpc(target: &str) -> Result<Check, CheckError> {
        Ok(Check::new(Action::Grpc(Destination::grpc(target)?)))
    }

    /// Like [`Check::grpc`] with TLS. The target is `host:port/service`, and each part is optional. A host has the default port 443.
    pub fn grpc_with_tls(target: &str) -> Result<Check, CheckError> {
        Ok(Check::new(Action::Grpc(Destination::grpc_with_tls(target)?)))
    }

    /// A shell command must exit with code 0.
    pub fn command(command: impl Into<String>) -> Check {
        Check::new(Action::Command(command.into()))
    }

    /// The service must [report](super::Registration::report) at least this often that it is healthy. Each report counts at once.
    pub fn reports(at_least_every: Duration) -> Check {
        Check::new(Action::Report).timeout(at_least_every).fail(1)
    }

    /// The pause between two checks; 10 s by default. The first check runs at once, and the second after a random part of the pause, so
    /// that services that started together are not checked together.
    pub fn every(mut self, pause: Duration) -> Check {
        self.schedule.every = pause;
        self
    }

    /// A check without a result after this time has failed; 5 s by default.
    pub fn timeout(mut self, timeout: Duration) -> Check {
        self.schedule.timeout = timeout;
        self
    }

    /// This many failures in a row make a healthy instance critical; 3 by default.
    pub fn fail(mut self, count: u32) -> Check {
        self.schedule.fail = count;
        self
    }

    /// This many successes in a row make a critical instance healthy; 1 by default.
    pub fn pass(mut self, count: u32) -> Check {
        self.schedule.pass = count;
        self
    }

    /// An instance whose check has failed for this time leaves the list until its checks pass. By default, it stays.
    pub fn drop_after(mut self, time: Duration) -> Check {
        self.schedule.drop_after = Some(time);
        self
    }

    /// The settings if this check uses TLS, instead of those of [`Services::check_tls`](super::Services::check_tls).
    pub fn tls(self, tls: Tls) -> Check {
        Check { tls: Some(tls), ..self }
    }

    /// The method of an HTTP check; GET by default. Other kinds ignore it.
    pub fn method(self, method: Method) -> Check {
        self.request(|request| request.method = method)
    }

    /// Adds a header to an HTTP check. It replaces a default header such as `Host`. Other kinds ignore it.
    pub fn header(self, name: HeaderName, value: HeaderValue) -> Check {
        self.request(|request| _ = request.headers.append(name, value))
    }

    /// The body of the request of an HTTP check. Other kinds ignore it.
    pub fn body(self, body: impl Into<Bytes>) -> Check {
        self.request(|request| request.body = body.into())
    }

    #[doc(hidden)]
    pub fn request(mut self, change: impl FnOnce(&mut HttpRequest)) -> Check {
        if let Action::Http(_, request) = &mut self.action {
            change(request);
        }
        self
    }

    #[doc(hidden)]
    pub fn waits_for_reports(&self) -> bool {
        matches!(self.action, Action::Report)
    }
}

impl Schedule {
    pub(super) const DEFAULT: Schedule = Schedule {
        every: Duration::from_secs(10),
        timeout: Duration::from_secs(5),
        fail: 3,
        warn: u32::MAX,
        pass: 1,
        drop_after: None,
        report_age: Duration::ZERO,
        output_bytes_max: u16::MAX,
        has_consul_rules: false,
    };

    pub(super) fn validate(&self) -> Result<(), CheckError> {
        let is_zero = self.every.is_zero() || self.timeout.is_zero() || self.fail == 0 || self.pass == 0;
        if is_zero { Err(CheckError::Zero) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn destination(check: Result<Check, CheckError>) -> Destination {
        match check.expect("valid").action {
            Action::Http(destination, _) | Action::Tcp(destination) | Action::Grpc(destination) => {
                destination
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn targets_are_read_as_people_write_them() {
        for (text, endpoint, path) in [
            ("/health", "10.0.0.7:8080", "health"),
            (":9000/health?all=1", "10.0.0.7:9000", "health?all=1"),
            ("9000/", "10.0.0.7:9000", ""),
            ("http://localhost:9000/a/b", "localhost:9000", "a/b"),
            ("HTTP://example.com", "example.com:80", ""),
            ("[::1]:9000/", "[::1]:9000", ""),
            ("https://example.com?a=1,2#top", "example.com:443", "?a=1,2"),
            ("http://me:a:b@[::1]:/a@b", "[::1]:80", "a@b"),
            ("http://[fe80::1%25eth0]", "[fe80::1%eth0]:80", ""),
            ("/probe?of=http://db/", "10.0.0.7:8080", "probe?of=http://db/"),
            ("https://:8443/", "10.0.0.7:8443", ""),
            ("", "10.0.0.7:8080", ""),
        ] {
            let target = destination(Check::http(text));
            let found = target.server("10.0.0.7", Some(8080)).map(|server| server.endpoint());
            assert_eq!((found.as_deref(), target.path.as_str()), (Ok(endpoint), path), "{text}");
        }
        let grpc = |text: &str| {
            let Destination { port, path, .. } = destination(Check::grpc(text));
            (port, path)
        };
        assert_eq!(grpc("orders.v1.Orders"), (None, "orders.v1.Orders".to_owned()));
        assert_eq!(grpc(":90/orders.v1.Orders"), (Some(90), "orders.v1.Orders".to_owned()));
    }

    #[test]
    fn wrong_targets_are_explained() {
        let said = |check: Result<Check, CheckError>| check.expect_err("invalid").to_string();
        assert!(said(Check::http("health")).contains("such as /health"));
        assert!(said(Check::grpc("me@localhost:1")).contains("only HTTP checks"));
        assert!(said(Check::http("/a b")).contains("spaces"));
        assert!(said(Check::tcp("localhost:http")).contains("from 1 to 65535"));
        assert!(said(Check::tcp("http://localhost:80")).contains("does not belong"));
        assert!(said(Check::tcp(":80/a")).contains("without a path"));
        assert_eq!(destination(Check::tcp("")).server("10.0.0.7", None), Err(CheckError::NoPort));
    }

    #[test]
    fn a_target_can_have_tls_and_a_login() {
        for (check, uses_tls, login) in [
            (Check::http("http://db/"), false, None),
            (Check::http("/a"), false, None),
            (Check::https("/a"), true, None),
            (Check::https("http://me@db/"), false, Some("me:")),
            (Check::http("https://me:p%40@s@db/"), true, Some("me:p@@s")),
            (Check::http("http://@db/"), false, None),
        ] {
            let server = destination(check).server("db", Some(80)).unwrap();
            assert_eq!(
                (&*server.host, server.uses_tls, server.login),
                ("db", uses_tls, login.map(Vec::from))
            );
        }
    }
}
