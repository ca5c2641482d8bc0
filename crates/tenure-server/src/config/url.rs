//! URLs that servers listen on and advertise. Schemes can have any case.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

/// Where to listen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenUrl {
    Tcp { host: Host, port: u16, is_tls: bool },
    Unix(PathBuf),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    Ip(IpAddr),
    /// The name for both 127.0.0.1 and ::1, whichever the system has.
    Localhost,
}

impl ListenUrl {
    /// Whether only processes on this machine can connect.
    pub fn is_local(&self) -> bool {
        match self {
            ListenUrl::Tcp { host: Host::Ip(ip), .. } => ip.is_loopback(),
            ListenUrl::Tcp { host: Host::Localhost, .. } | ListenUrl::Unix(_) => true,
        }
    }
}

impl ListenUrl {
    /// Whether connections are encrypted.
    pub fn is_tls(&self) -> bool {
        matches!(self, ListenUrl::Tcp { is_tls: true, .. })
    }
}

impl fmt::Display for ListenUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls() { "https" } else { "http" };
        match self {
            ListenUrl::Tcp { host: Host::Ip(IpAddr::V6(ip)), port, .. } => {
                write!(f, "{scheme}://[{ip}]:{port}")
            }
            ListenUrl::Tcp { host: Host::Ip(ip), port, .. } => write!(f, "{scheme}://{ip}:{port}"),
            ListenUrl::Tcp { host: Host::Localhost, port, .. } => write!(f, "{scheme}://localhost:{port}"),
            ListenUrl::Unix(path) => write!(f, "unix://{}", path.display()),
        }
    }
}

/// The host must be an IP address. As in etcd, `localhost` is the only allowed name.
pub(crate) fn listen_url(url: &str) -> Result<ListenUrl, String> {
    match scheme(url)? {
        (scheme @ ("http" | "https"), rest) => {
            let (host, port) = host_and_port(url, rest)?;
            let host = if host.eq_ignore_ascii_case("localhost") {
                Host::Localhost
            } else {
                Host::Ip(host.parse::<IpAddr>().map_err(|_| {
                    format!("{url}: cannot listen on a host name; use an IP address or localhost")
                })?)
            };
            Ok(ListenUrl::Tcp { host, port, is_tls: scheme == "https" })
        }
        ("unix", "") => Err(format!("{url} has no path")),
        ("unix", path) => Ok(ListenUrl::Unix(PathBuf::from(path))),
        _ => Err(format!("{url}: TLS works over TCP only; use unix:// or https://")),
    }
}

/// A URL where others reach a server. The host can be any name.
pub(crate) fn public_url(url: &str) -> Result<String, String> {
    match scheme(url)? {
        (scheme @ ("http" | "https"), rest) => match host_and_port(url, rest)? {
            ("", _) => Err(format!("the host is missing in {url}; use {scheme}://HOST:PORT")),
            _ => Ok(format!("{scheme}://{}", rest.trim_end_matches('/'))),
        },
        (_, "") => Err(format!("{url} has no path")),
        (scheme, path) => Ok(format!("{scheme}://{path}")),
    }
}

/// A URL where members reach each other.
pub fn peer_url(url: &str) -> Result<String, String> {
    match scheme(url)? {
        ("http" | "https", _) => public_url(url),
        _ => Err(format!("{url}: members connect over TCP only: http://HOST:PORT")),
    }
}

/// The host in a URL of [`public_url`], without brackets.
pub(crate) fn host_of(url: &str) -> Option<&str> {
    let (_, rest) = scheme(url).ok()?;
    host_and_port(url, rest).ok().map(|(host, _)| host)
}

/// The scheme in lower case, and what follows it.
fn scheme(url: &str) -> Result<(&'static str, &str), String> {
    let known = url.split_once("://").and_then(|(scheme, rest)| {
        let schemes = ["http", "https", "unix", "unixs"];
        Some((schemes.into_iter().find(|known| scheme.eq_ignore_ascii_case(known))?, rest))
    });
    known.ok_or_else(|| format!("{url:?} must begin with http:// or unix://, as in http://HOST:PORT"))
}

fn host_and_port<'a>(url: &str, rest: &'a str) -> Result<(&'a str, u16), String> {
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    if rest.contains(['/', '?', '#', '@']) {
        return Err(format!("{url} must end after the port; use http://HOST:PORT"));
    }
    // The colons of an IPv6 address stand within brackets.
    let (host, port) = rest
        .rsplit_once(':')
        .filter(|(_, port)| !port.contains(']'))
        .ok_or_else(|| format!("{url} has no port; use http://HOST:PORT"))?;
    let is_number = port.bytes().all(|byte| byte.is_ascii_digit());
    let port = port.parse::<u16>().ok().filter(|_| is_number);
    let port = port.ok_or_else(|| format!("{url} needs a port from 0 to 65535; use http://HOST:PORT"))?;
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(host) => Ok((host, port)),
        None if host.contains(':') => {
            Err(format!("{url}: write an IPv6 address in brackets, as in http://[::1]:{port}"))
        }
        None => Ok((host, port)),
    }
}
