//! What a check does, how often, and how many results in a row change the health.

use std::time::Duration;

use percent_encoding::percent_decode_str;

use super::instance::endpoint;

const HTTPS: &str = "https://";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    pub kind: Kind,
    /// The pause between two checks. The first check runs at once, and the second after a random part of this time, so that services that
    /// started together are not checked together.
    pub every: Duration,
    /// A check without a result after this time has failed. For reports, this is the longest time between two of them.
    pub timeout: Duration,
    /// This many failures in a row make a healthy instance critical.
    pub fail: u32,
    /// This many successes in a row make a critical instance healthy.
    pub pass: u32,
    /// An instance whose check has failed for this time leaves the list. It returns when its checks pass.
    pub drop_after: Option<Duration>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// A GET request must return a status from 200 to 299.
    Http(Target),
    /// The port must accept a connection.
    Tcp(Target),
    /// The standard health service, `grpc.health.v1`, must report SERVING. The path is the name of a gRPC service, or empty for the server.
    Grpc(Target),
    /// A shell command must exit with code 0.
    Command(String),
    /// The service reports its health itself; see [`Registration::report`](super::Registration::report).
    Report,
}

/// Where to check. What is missing is taken from the service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Target {
    /// As in a URL, `https://` and `user:password@` may precede the host, which may then be empty.
    pub host: Option<String>,
    pub port: Option<u16>,
    /// Without the first slash, and with the query.
    pub path: String,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CheckError {
    #[error("invalid target {target:?}: {why}")]
    Target { target: String, why: &'static str },
    #[error("the check needs a port, because the service has none")]
    NoPort,
    #[error("a time between two checks, a timeout and thresholds must be more than 0")]
    Zero,
    #[error("a service can have only one check that waits for reports")]
    TwoReports,
}

impl Check {
    pub fn new(kind: Kind) -> Check {
        Check {
            kind,
            every: Duration::from_secs(10),
            timeout: Duration::from_secs(5),
            fail: 3,
            pass: 1,
            drop_after: None,
        }
    }

    /// `/path`, `:port/path`, `host:port/path` or a URL. For `https://`, see [`Services::check_tls`](super::Services::check_tls). A user and
    /// a password in the URL are sent with basic authentication.
    pub fn http(target: &str) -> Result<Check, CheckError> {
        let parsed = Target::parse(target, "http")?;
        if !target.is_empty() && !target.contains('/') && parsed.port.is_none() {
            return Err(invalid(target, "write a path with a slash, such as /health"));
        }
        Ok(Check::new(Kind::Http(parsed)))
    }

    /// The same with TLS, unless the target starts with `http://`.
    pub fn https(target: &str) -> Result<Check, CheckError> {
        let mut check = Check::http(target)?;
        if let (Kind::Http(Target { host, .. }), None) = (&mut check.kind, split_scheme(target)) {
            host.get_or_insert_default().insert_str(0, HTTPS);
        }
        Ok(check)
    }

    /// Nothing for the port of the service, `:port` or `host:port`.
    pub fn tcp(target: &str) -> Result<Check, CheckError> {
        let parsed = Target::parse(target, "tcp")?;
        if !parsed.path.is_empty() {
            return Err(invalid(target, "use HOST:PORT, without a path"));
        }
        Ok(Check::new(Kind::Tcp(parsed)))
    }

    /// Nothing for the whole server, or the name of a gRPC service: `orders.v1.Orders`, `:port/orders.v1.Orders`. With TLS:
    /// `https://host:port/orders.v1.Orders`.
    pub fn grpc(target: &str) -> Result<Check, CheckError> {
        let is_name = !target.contains(['/', ':']);
        let target = if is_name {
            Target { path: target.to_owned(), ..Target::default() }
        } else {
            Target::parse(target, "grpc")?
        };
        Ok(Check::new(Kind::Grpc(target)))
    }

    pub fn command(command: impl Into<String>) -> Check {
        Check::new(Kind::Command(command.into()))
    }

    /// The service must report at least this often that it is healthy. Each report counts at once.
    pub fn reports(at_least_every: Duration) -> Check {
        Check { timeout: at_least_every, fail: 1, ..Check::new(Kind::Report) }
    }

    pub(super) fn validate(&self) -> Result<(), CheckError> {
        let is_zero = self.every.is_zero() || self.timeout.is_zero() || self.fail == 0 || self.pass == 0;
        if is_zero { Err(CheckError::Zero) } else { Ok(()) }
    }
}

impl Target {
    fn parse(text: &str, scheme: &str) -> Result<Target, CheckError> {
        let (secure, default_port, rest) = match split_scheme(text) {
            Some((found, rest)) if found.eq_ignore_ascii_case(scheme) => {
                ("", (scheme == "http").then_some(80), rest)
            }
            Some((found, rest)) if found.eq_ignore_ascii_case("https") && scheme != "tcp" => {
                (HTTPS, Some(443), rest)
            }
            Some(_) => return Err(invalid(text, "the scheme does not belong to this check")),
            None => ("", None, text),
        };
        let rest = rest.split_once('#').map_or(rest, |(rest, _fragment)| rest);
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (login, authority) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        if !login.is_empty() && scheme != "http" {
            return Err(invalid(text, "only HTTP checks can have a user and a password"));
        }
        let is_number = !authority.is_empty() && authority.bytes().all(|byte| byte.is_ascii_digit());
        // A colon inside of brackets belongs to an IPv6 address.
        let (host, port) = match authority.rsplit_once(':') {
            _ if is_number => ("", Some(authority)),
            Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
            _ => (authority, None),
        };
        let port = match port {
            None | Some("") if default_port.is_some() && !host.is_empty() => default_port,
            Some(port) => {
                let port = port.parse().ok().filter(|port| *port != 0);
                Some(port.ok_or_else(|| invalid(text, "the port must be a number from 1 to 65535"))?)
            }
            None => None,
        };
        if text.contains(|one: char| one.is_whitespace() || one.is_control()) {
            return Err(invalid(text, "it must not contain spaces"));
        }
        let host = Some(format!("{secure}{login}{host}")).filter(|host| !host.is_empty());
        Ok(Target { host, port, path: path.strip_prefix('/').unwrap_or(path).to_owned() })
    }

    /// Completes the target with the address and port of the service.
    pub(crate) fn server(&self, address: &str, port: Option<u16>) -> Result<Server, CheckError> {
        let text = self.host.as_deref().unwrap_or_default();
        let rest = text.strip_prefix(HTTPS).unwrap_or(text);
        let (login, host) = rest.rsplit_once('@').unwrap_or(("", rest));
        let host =
            if host.is_empty() { address.into() } else { percent_decode_str(host).decode_utf8_lossy() };
        let colon = (!login.contains(':')).then_some(b':');
        Ok(Server {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: self.port.or(port).ok_or(CheckError::NoPort)?,
            uses_tls: text.starts_with(HTTPS),
            login: (!login.is_empty()).then(|| percent_decode_str(login).chain(colon).collect()),
        })
    }
}

/// What a check connects to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Server {
    /// Without brackets.
    pub(crate) host: String,
    pub(super) port: u16,
    pub(super) uses_tls: bool,
    /// `user:password`
    pub(super) login: Option<Vec<u8>>,
}

impl Server {
    /// `host:port`
    pub(super) fn endpoint(&self) -> String {
        endpoint(&self.host, self.port)
    }
}

/// A path or a query can also contain `://`.
fn split_scheme(text: &str) -> Option<(&str, &str)> {
    text.split_once("://").filter(|(scheme, _)| !scheme.contains(['/', '?', '#']))
}

fn invalid(target: &str, why: &'static str) -> CheckError {
    CheckError::Target { target: target.to_owned(), why }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let Kind::Http(target) = Check::http(text).expect(text).kind else { panic!("not HTTP") };
            let found = target.server("10.0.0.7", Some(8080)).map(|server| server.endpoint());
            assert_eq!((found.as_deref(), target.path.as_str()), (Ok(endpoint), path), "{text}");
        }
        let grpc = |text: &str| match Check::grpc(text).expect(text).kind {
            Kind::Grpc(Target { port, path, .. }) => (port, path),
            other => panic!("{other:?}"),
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
        assert_eq!(Target::default().server("10.0.0.7", None), Err(CheckError::NoPort));
    }
}
