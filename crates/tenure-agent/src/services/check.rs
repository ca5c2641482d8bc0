//! The simple public types for health checks. New fields or variants would break users' code, so the crate converts these types to a
//! [`CheckSpec`], and uses only that.

use std::{str::FromStr, time::Duration};

use super::spec::{Action, CheckError, CheckSpec, Destination, Schedule};

const HTTPS: &str = "https://";

/// A check with the common options. [`CheckSpec`] has more.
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

/// How a [`Check`] tests the health of an instance.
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

impl Check {
    /// Creates a check that runs every 10 s, with a timeout of 5 s. Three failures make the instance critical, and one success makes it
    /// healthy.
    pub fn new(kind: Kind) -> Check {
        Check::with(kind, Schedule::DEFAULT)
    }

    fn with(kind: Kind, Schedule { every, timeout, fail, pass, drop_after, .. }: Schedule) -> Check {
        Check { kind, every, timeout, fail, pass, drop_after }
    }

    /// Creates an HTTP check. `target` is `/path`, `:port/path`, `host:port/path` or a URL. For `https://`, see
    /// [`Services::check_tls`](super::Services::check_tls). A user and a password in the URL are sent with basic authentication.
    pub fn http(target: &str) -> Result<Check, CheckError> {
        Ok(Check::new(Kind::Http(pack(Destination::http(target)?))))
    }

    /// Like [`Check::http`] with TLS, unless the target starts with `http://`.
    pub fn https(target: &str) -> Result<Check, CheckError> {
        Ok(Check::new(Kind::Http(pack(Destination::https(target)?))))
    }

    /// Creates a TCP check. `target` is `:port`, `host:port`, or empty for the port of the service.
    pub fn tcp(target: &str) -> Result<Check, CheckError> {
        Ok(Check::new(Kind::Tcp(pack(Destination::tcp(target)?))))
    }

    /// Creates a gRPC check. `target` is empty for the whole server, or names a gRPC service: `orders.v1.Orders` or
    /// `:port/orders.v1.Orders`. With TLS, it is `https://host:port/orders.v1.Orders`.
    pub fn grpc(target: &str) -> Result<Check, CheckError> {
        Ok(Check::new(Kind::Grpc(pack(Destination::grpc(target)?))))
    }

    /// Creates a check that runs a shell command, which must exit with code 0.
    pub fn command(command: impl Into<String>) -> Check {
        Check::new(Kind::Command(command.into()))
    }

    /// The service must report at least this often that it is healthy. Each report counts at once.
    pub fn reports(at_least_every: Duration) -> Check {
        Check::with(Kind::Report, CheckSpec::reports(at_least_every).schedule)
    }
}

impl From<Check> for CheckSpec {
    fn from(Check { kind, every, timeout, fail, pass, drop_after }: Check) -> CheckSpec {
        let action = match kind {
            Kind::Http(target) => Action::Http(unpack(target), Box::default()),
            Kind::Tcp(target) => Action::Tcp(Destination { uses_tls: false, ..unpack(target) }),
            Kind::Grpc(target) => Action::Grpc(unpack(target)),
            Kind::Command(command) => Action::Command(command),
            Kind::Report => Action::Report,
        };
        CheckSpec {
            action,
            schedule: Schedule { every, timeout, fail, pass, drop_after, ..Schedule::DEFAULT },
            tls: None,
        }
    }
}

impl FromStr for Check {
    type Err = String;

    fn from_str(text: &str) -> Result<Check, String> {
        // If the notation gains a kind or an option that `Check` lacks, it must be an error here.
        let CheckSpec { action, schedule, tls: _ } = text.parse()?;
        let kind = match action {
            Action::Http(destination, _) => Kind::Http(pack(destination)),
            Action::Tcp(destination) => Kind::Tcp(pack(destination)),
            Action::Grpc(destination) => Kind::Grpc(pack(destination)),
            Action::Command(command) => Kind::Command(command),
            Action::Report => Kind::Report,
        };
        Ok(Check::with(kind, schedule))
    }
}

/// A [`Target`] has no fields for TLS and the login, so its host begins with them.
fn pack(Destination { uses_tls, login, host, port, path }: Destination) -> Target {
    let scheme = if uses_tls { HTTPS } else { "" };
    let login = login.map(|login| login + "@").unwrap_or_default();
    Target { host: Some(format!("{scheme}{login}{host}")).filter(|host| !host.is_empty()), port, path }
}

fn unpack(Target { host, port, path }: Target) -> Destination {
    let text = host.unwrap_or_default();
    let (login, host) = Destination::split_login(text.strip_prefix(HTTPS).unwrap_or(&text));
    Destination { uses_tls: text.starts_with(HTTPS), login, host: host.to_owned(), port, path }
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
            let target = unpack(target);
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
        assert_eq!(unpack(Target::default()).server("10.0.0.7", None), Err(CheckError::NoPort));
    }

    #[test]
    fn tls_and_the_login_in_a_public_host_keep_their_meaning() {
        for (check, host, uses_tls, login) in [
            (Check::http("http://db/"), Some("db"), false, None),
            (Check::http("/a"), None, false, None),
            (Check::https("/a"), Some("https://"), true, None),
            (Check::https("http://me@db/"), Some("me@db"), false, Some("me:")),
            (Check::http("https://me:p%40@s@db/"), Some("https://me:p%40@s@db"), true, Some("me:p@@s")),
            (Check::http("http://@db/"), Some("@db"), false, None),
        ] {
            let Kind::Http(target) = check.unwrap().kind else { panic!("not HTTP") };
            assert_eq!(target.host.as_deref(), host);
            let server = unpack(target).server("db", Some(80)).unwrap();
            assert_eq!(
                (&*server.host, server.uses_tls, server.login),
                ("db", uses_tls, login.map(Vec::from))
            );
        }
    }
}
