//! Decides which request an HTTP check sends after a redirect, without I/O. The rules are those of Consul, which uses Go's HTTP client.

use bytes::Bytes;
use hyper::{
    Method, StatusCode,
    header::{self, HeaderName, HeaderValue},
};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};

use super::{Destination, HttpRequest, Server};

/// Servers send spaces and bytes outside of ASCII in `Location`, although a URL cannot contain them.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ');

/// These are sent only to the host of the check, and to its subdomains.
const CREDENTIALS: [HeaderName; 4] =
    [header::AUTHORIZATION, header::PROXY_AUTHORIZATION, header::WWW_AUTHENTICATE, header::COOKIE];

const BODY_HEADERS: [HeaderName; 3] =
    [header::CONTENT_LENGTH, header::CONTENT_TYPE, header::CONTENT_ENCODING];

/// One request of a check.
#[derive(Debug, Clone)]
pub(super) struct Hop {
    pub(super) server: Server,
    /// With the first slash and the query.
    pub(super) path: String,
    pub(super) request: HttpRequest,
}

pub(super) fn is_redirect(status: StatusCode) -> bool {
    matches!(status.as_u16(), 301..=303 | 307 | 308)
}

impl Hop {
    /// The next request, or `None` if `location` is not an HTTP or HTTPS URL. `first_host` is the host of the check.
    pub(super) fn follow(
        mut self,
        status: StatusCode,
        location: &HeaderValue,
        first_host: &str,
    ) -> Option<Hop> {
        let location = percent_encode(location.as_bytes(), ENCODED).to_string();
        let location = location.split('#').next()?;
        let has_scheme = location.split(['/', '?']).next()?.contains(':');
        if has_scheme {
            self.move_to(location)?;
        } else if location.starts_with("//") {
            let scheme = if self.server.uses_tls { "https" } else { "http" };
            self.move_to(&format!("{scheme}:{location}"))?;
        } else {
            self.path = resolve_path(&self.path, location);
        }
        if !is_within(&self.server.host, first_host) {
            self.remove_headers(&CREDENTIALS);
        }
        if ![StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT].contains(&status) {
            self.request.body = Bytes::new();
            self.remove_headers(&BODY_HEADERS);
            if self.request.method != Method::HEAD {
                self.request.method = Method::GET;
            }
        }
        Some(self)
    }

    /// The login of the earlier URL and the check's `Host` header do not apply to another URL.
    fn move_to(&mut self, url: &str) -> Option<()> {
        let has_authority = url.split_once(':')?.1.starts_with("//");
        let to = Destination::http(url).ok().filter(|to| has_authority && !to.host.is_empty())?;
        self.server = to.server("", None).ok()?;
        self.path = resolve_path("/", &format!("/{}", to.path));
        self.remove_headers(&[header::HOST]);
        Some(())
    }

    fn remove_headers(&mut self, names: &[HeaderName]) {
        for name in names {
            self.request.headers.remove(name);
        }
    }
}

/// Whether `host` is `domain`, or one of its subdomains. The zone of an IPv6 address can end like a domain.
fn is_within(host: &str, domain: &str) -> bool {
    let suffix = format!(".{}", domain.to_ascii_lowercase());
    host.eq_ignore_ascii_case(domain) || (!host.contains(':') && host.to_ascii_lowercase().ends_with(&suffix))
}

/// Resolves a reference without a host, as in section 5.2 of RFC 3986.
fn resolve_path(base: &str, reference: &str) -> String {
    let (base_path, _) = split_query(base);
    let (path, query) = split_query(reference);
    let merged = match path {
        "" if query.is_empty() => return base.to_owned(),
        "" => base_path.to_owned(),
        _ if path.starts_with('/') => path.to_owned(),
        _ => format!("{}{path}", base_path.trim_end_matches(|one| one != '/')),
    };
    let mut segments = Vec::new();
    for segment in merged.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    if merged.ends_with("/.") || merged.ends_with("/..") {
        segments.push("");
    }
    format!("/{}{query}", segments.join("/"))
}

/// The query keeps its question mark.
fn split_query(text: &str) -> (&str, &str) {
    text.split_at(text.find('?').unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(status: u16, location: &str) -> Option<Hop> {
        let server = Destination::http("https://me@shop.test:8443").unwrap().server("", None).unwrap();
        let names = [header::AUTHORIZATION, header::HOST, header::CONTENT_TYPE];
        let headers = names.into_iter().map(|name| (name, HeaderValue::from_static("a"))).collect();
        let request = HttpRequest { method: Method::POST, headers, body: "b".into(), redirects: None };
        let first = Hop { server, path: "/a/b?c=/d".to_owned(), request };
        first.follow(status.try_into().unwrap(), &location.as_bytes().try_into().unwrap(), "shop.test")
    }

    #[test]
    fn a_location_is_resolved_against_the_last_url() {
        for (location, expected) in [
            ("/x", "shop.test:8443/x"),
            ("x?to=http://y/../z#top", "shop.test:8443/a/x?to=http://y/../z"),
            ("../../x/./y/..", "shop.test:8443/x/"),
            ("?x", "shop.test:8443/a/b?x"),
            ("#top", "shop.test:8443/a/b?c=/d"),
            ("/é x", "shop.test:8443/%C3%A9%20x"),
            ("//other.test", "other.test:443/"),
            ("HTTP://[::1]?x", "[::1]:80/?x"),
        ] {
            let Hop { server, path, .. } = after(302, location).expect(location);
            assert_eq!(server.endpoint() + &path, expected);
        }
        for location in
            ["ftp://other.test/", "other.test:80/", "http:///x", "http://:80/", "http://a:b/", "//"]
        {
            assert!(after(302, location).is_none(), "{location}");
        }
    }

    #[test]
    fn credentials_stay_with_their_host() {
        for (location, has_header, has_login_and_host) in [
            ("/x", true, true),
            ("https://SHOP.test/", true, false),
            ("https://www.shop.test/", true, false),
            ("https://myshop.test/", false, false),
            ("https://[::1%25.shop.test]/", false, false),
        ] {
            let Hop { server, request, .. } = after(307, location).expect(location);
            assert_eq!(request.headers.contains_key(header::AUTHORIZATION), has_header, "{location}");
            assert_eq!(
                [server.login.is_some(), request.headers.contains_key(header::HOST)],
                [has_login_and_host; 2]
            );
        }
    }

    #[test]
    fn only_307_and_308_keep_the_method_and_the_body() {
        for status in [301, 302, 303, 307, 308] {
            let HttpRequest { method, headers, body, .. } = after(status, "/").unwrap().request;
            assert_eq!(
                [method == Method::POST, body == "b", headers.contains_key(header::CONTENT_TYPE)],
                [status > 303; 3]
            );
        }
    }
}
