//! Where a check connects: reads a target as people write it, and completes it with the address of the service.

use percent_encoding::percent_decode_str;

use super::CheckError;
use crate::services::instance::endpoint;

/// The parts of a target. Its texts are percent-encoded, as in a URL.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Destination {
    pub(in crate::services) uses_tls: bool,
    /// `user` or `user:password`
    pub(in crate::services) login: Option<String>,
    /// Empty for the address of the service.
    pub(in crate::services) host: String,
    /// `None` for the port of the service.
    pub(in crate::services) port: Option<u16>,
    /// Without the first slash, and with the query. For gRPC, it is the name of a service.
    pub(in crate::services) path: String,
}

/// What a check connects to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// Without brackets.
    pub host: String,
    pub(in crate::services) port: u16,
    pub(in crate::services) uses_tls: bool,
    /// `user:password`
    pub(in crate::services) login: Option<Vec<u8>>,
}

impl Destination {
    pub(in crate::services) fn http(text: &str) -> Result<Destination, CheckError> {
        let parsed = Destination::parse(text, "http")?;
        if !text.is_empty() && !text.contains('/') && parsed.port.is_none() {
            return Err(invalid(text, "write a path with a slash, such as /health"));
        }
        Ok(parsed)
    }

    pub(in crate::services) fn https(text: &str) -> Result<Destination, CheckError> {
        let parsed = Destination::http(text)?;
        Ok(Destination { uses_tls: parsed.uses_tls || split_scheme(text).is_none(), ..parsed })
    }

    pub(in crate::services) fn tcp(text: &str) -> Result<Destination, CheckError> {
        let parsed = Destination::parse(text, "tcp")?;
        if !parsed.path.is_empty() {
            return Err(invalid(text, "use HOST:PORT, without a path"));
        }
        Ok(parsed)
    }

    pub(in crate::services) fn grpc(text: &str) -> Result<Destination, CheckError> {
        match text.contains(['/', ':']) {
            true => Destination::parse(text, "grpc"),
            false => Ok(Destination { path: text.to_owned(), ..Destination::default() }),
        }
    }

    /// Any scheme is ignored, because the caller has chosen the protocol.
    pub(super) fn grpc_with_tls(text: &str) -> Result<Destination, CheckError> {
        let rest = split_scheme(text).map_or(text, |(_, rest)| rest);
        Destination::grpc(&format!("https://{rest}"))
    }

    /// `scheme` is that of the check without TLS.
    fn parse(text: &str, scheme: &str) -> Result<Destination, CheckError> {
        let (uses_tls, default_port, rest) = match split_scheme(text) {
            Some((found, rest)) if found.eq_ignore_ascii_case(scheme) => {
                (false, (scheme == "http").then_some(80), rest)
            }
            Some((found, rest)) if found.eq_ignore_ascii_case("https") && scheme != "tcp" => {
                (true, Some(443), rest)
            }
            Some(_) => return Err(invalid(text, "the scheme does not belong to this check")),
            None => (false, None, text),
        };
        let rest = rest.split_once('#').map_or(rest, |(rest, _fragment)| rest);
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (login, authority) = Destination::split_login(authority);
        if login.is_some() && scheme != "http" {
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
        let path = path.strip_prefix('/').unwrap_or(path).to_owned();
        Ok(Destination { uses_tls, login, host: host.to_owned(), port, path })
    }

    /// The two parts of `user:password@host`.
    pub(in crate::services) fn split_login(text: &str) -> (Option<String>, &str) {
        text.rsplit_once('@').map_or((None, text), |(login, rest)| (Some(login.to_owned()), rest))
    }

    /// Completes the destination with the address and port of the service.
    pub fn server(&self, address: &str, port: Option<u16>) -> Result<Server, CheckError> {
        let host = match &*self.host {
            "" => address.into(),
            host => percent_decode_str(host).decode_utf8_lossy(),
        };
        let decode =
            |login: &str| percent_decode_str(login).chain((!login.contains(':')).then_some(b':')).collect();
        Ok(Server {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: self.port.or(port).ok_or(CheckError::NoPort)?,
            uses_tls: self.uses_tls,
            login: self.login.as_deref().filter(|login| !login.is_empty()).map(decode),
        })
    }
}

impl Server {
    /// `host:port`
    pub fn endpoint(&self) -> String {
        endpoint(&self.host, self.port)
    }
}

/// The scheme of a URL, and the rest. A path or a query can also contain `://`.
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
    fn grpc_with_tls_reads_a_target_as_an_https_url() {
        for text in ["db", "db:90", ":90/a.B", "db/a.B", "[::1]:90", "90"] {
            assert_eq!(
                Destination::grpc_with_tls(text),
                Destination::grpc(&format!("https://{text}")),
                "{text}"
            );
        }
        for scheme in ["grpc", "https", "http", "dns"] {
            assert_eq!(
                Destination::grpc_with_tls(&format!("{scheme}://db:90")),
                Destination::grpc("https://db:90")
            );
        }
    }
}
