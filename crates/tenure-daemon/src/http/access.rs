//! Decides who may call a route. Callers act with the agent's permissions, so they need tokens unless they could reach the cluster
//! themselves. Other websites are always refused.

use std::net::IpAddr;

use hyper::{
    HeaderMap,
    header::{AUTHORIZATION, HOST, HeaderName, ORIGIN},
};

use crate::{
    problem::{Problem, Result},
    settings::{
        Settings,
        tokens::{Role, Roles, Tokens},
    },
};

static TOKEN_HEADERS: [HeaderName; 2] =
    [HeaderName::from_static("tenure-token"), HeaderName::from_static("x-consul-token")];
const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// What a route needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    Nothing,
    /// The route checks the token of a web session itself. Proxies forward the headers of other websites to it.
    SessionToken,
    /// For answers without metadata or the output of checks. Callers on this machine need no token.
    ServiceLists,
    /// The read token or the app token.
    Find,
    App,
    /// The app token. The route acts with the caller's own login for the cluster, which is in `Authorization`.
    OwnLogin,
    Read,
    Sessions,
    /// Consul's KV store, in which only the kv token shows more than configuration sets.
    Keys,
    Kv,
    Admin,
}

/// The rules of the address at which a request has arrived.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ListenerPolicy {
    /// Whether only this machine can connect.
    pub(crate) is_local: bool,
    /// Callers need no token.
    pub(crate) is_open: bool,
    /// A website could point its own name to this address. With TLS or a Unix socket, that does not help it.
    pub(crate) checks_host: bool,
}

impl ListenerPolicy {
    pub(crate) fn new(settings: &Settings, is_local: bool) -> ListenerPolicy {
        ListenerPolicy { is_local, is_open: is_local && !settings.requires_tokens, checks_host: false }
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Caller {
    pub(crate) roles: Roles,
    has_unknown_token: bool,
    /// Whether it is certainly on this machine.
    pub(crate) is_local: bool,
}

impl Caller {
    pub(crate) fn may(self, need: Need) -> bool {
        match need {
            Need::Nothing | Need::SessionToken => true,
            Need::ServiceLists if self.is_local => true,
            _ => need.roles().iter().chain([&Role::Admin]).any(|role| self.roles.contains(*role)),
        }
    }

    pub(crate) fn require(self, need: Need) -> Result<()> {
        if self.may(need) { Ok(()) } else { Err(self.refusal(need)) }
    }

    fn refusal(self, need: Need) -> Problem {
        let needed: Vec<_> = need.roles().iter().chain([&Role::Admin]).map(Role::to_string).collect();
        let needed = format!("this request needs the agent's {} token", needed.join(" or "));
        Problem::forbidden(match &self.roles.names()[..] {
            [] if self.has_unknown_token => format!("permission denied: the token is unknown; {needed}"),
            [] => format!(
                "permission denied: {needed} in the header Tenure-Token or X-Consul-Token. By default, tokens are in STATE_DIR/tokens"
            ),
            names => format!("permission denied: {needed}, not the {} token", names.join(" or ")),
        })
    }
}

impl Need {
    /// The tokens that are enough, apart from the admin token.
    fn roles(self) -> &'static [Role] {
        match self {
            Need::Nothing | Need::SessionToken | Need::Admin => &[],
            Need::ServiceLists | Need::Find => &[Role::App, Role::Read],
            Need::App | Need::OwnLogin => &[Role::App],
            Need::Read => &[Role::Read],
            Need::Sessions => &[Role::Sessions],
            Need::Keys => &[Role::Kv, Role::App, Role::Read],
            Need::Kv => &[Role::Kv],
        }
    }
}

pub(crate) fn authorize(
    headers: &HeaderMap,
    need: Need,
    policy: ListenerPolicy,
    tokens: &Tokens,
) -> Result<Caller> {
    authorize_token(token(headers, need), need, policy, tokens)
}

pub(crate) fn authorize_token(
    token: Option<&[u8]>,
    need: Need,
    policy: ListenerPolicy,
    tokens: &Tokens,
) -> Result<Caller> {
    let known = token.and_then(|token| tokens.roles(token));
    let roles = known.or(policy.is_open.then(|| Roles::default().with(Role::Admin)));
    let caller = Caller {
        roles: roles.unwrap_or_default(),
        has_unknown_token: token.is_some() && roles.is_none(),
        is_local: policy.is_local,
    };
    if caller.has_unknown_token && need == Need::ServiceLists {
        return Err(caller.refusal(need));
    }
    caller.require(need).map(|()| caller)
}

/// On the routes of web sessions, `Authorization` belongs to the session. On those of holds, it has a login for the cluster.
pub(crate) fn token(headers: &HeaderMap, need: Need) -> Option<&[u8]> {
    let own = TOKEN_HEADERS.iter().filter_map(|name| headers.get(name));
    let bearer =
        || bearer(headers).filter(|_| !matches!(need, Need::Sessions | Need::SessionToken | Need::OwnLogin));
    own.map(|value| value.as_bytes()).find(|token| !token.is_empty()).or_else(|| bearer().map(str::as_bytes))
}

pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Refuses requests that a page of another website has caused. `hosts` are the names of this machine.
pub(crate) fn check_site(
    headers: &HeaderMap,
    need: Need,
    policy: ListenerPolicy,
    hosts: &[String],
) -> Result<()> {
    if need == Need::SessionToken {
        return Ok(());
    }
    let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    let host = text(HOST);
    if let Some(host) = host.filter(|host| policy.checks_host && !is_own(host, hosts)) {
        return Err(Problem::forbidden(format!(
            "the header Host is {host:?}, which is not a name of this agent; add it with --allow-host"
        )));
    }
    let is_same = |origin: &str| {
        origin
            .split_once("://")
            .zip(host)
            .is_some_and(|((_, origin), host)| origin.eq_ignore_ascii_case(host))
    };
    // Browsers send no `Origin` for images, scripts and links. A link may lead to a public page.
    let is_link = need == Need::Nothing && text(FETCH_MODE) == Some("navigate");
    let is_embedded = matches!(text(FETCH_SITE), Some("cross-site" | "same-site")) && !is_link;
    if is_embedded || text(ORIGIN).is_some_and(|origin| !is_same(origin)) {
        return Err(Problem::forbidden(
            "the request comes from another website, which must not use the agent. A proxy must forward the header Host, with its port",
        ));
    }
    Ok(())
}

/// A website cannot have an IP address of this machine as its name.
fn is_own(host: &str, names: &[String]) -> bool {
    let without_port = host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let name = without_port.map_or(host, |(name, _)| name).trim_end_matches('.');
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || names.iter().any(|own| own.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(need: Need, headers: &[(&'static str, &'static str)]) -> bool {
        let header =
            |(name, value): &(&str, &str)| (name.parse().expect("valid"), value.parse().expect("valid"));
        let policy = ListenerPolicy { is_local: true, is_open: true, checks_host: true };
        check_site(&headers.iter().map(header).collect(), need, policy, &["node-1".to_owned()]).is_ok()
    }

    #[test]
    fn only_addresses_and_own_names_are_hosts() {
        for host in ["127.0.0.1:8500", "[::1]:8500", "[::1]", "LOCALHOST:1", "node-1.:8500", "192.0.2.1"] {
            assert!(passes(Need::Read, &[("host", host)]), "{host}");
        }
        for host in ["other.example:8500", "127.0.0.1.other.example", "localhost.other.example", ""] {
            assert!(!passes(Need::Nothing, &[("host", host)]), "{host}");
            assert!(passes(Need::SessionToken, &[("host", host)]), "{host}");
        }
    }

    #[test]
    fn other_websites_may_only_link_to_public_pages() {
        let host = ("host", "localhost:8500");
        assert!(passes(Need::Admin, &[host, ("origin", "http://localhost:8500")]));
        for origin in ["http://localhost:3000", "https://other.example", "null"] {
            assert!(!passes(Need::Nothing, &[host, ("origin", origin)]), "{origin}");
        }
        let cross = ("sec-fetch-site", "cross-site");
        let link = ("sec-fetch-mode", "navigate");
        assert!(passes(Need::Nothing, &[host, cross, link]));
        assert!(!passes(Need::Nothing, &[host, cross]) && !passes(Need::Read, &[host, cross, link]));
    }

    #[test]
    fn only_callers_on_this_machine_list_services_without_a_token() {
        let may = |role: Option<Role>, is_local| {
            let roles = role.into_iter().fold(Roles::default(), Roles::with);
            Caller { roles, has_unknown_token: false, is_local }.may(Need::ServiceLists)
        };
        assert!(may(None, true) && may(Some(Role::App), false) && may(Some(Role::Read), false));
        assert!(!may(None, false) && !may(Some(Role::Sessions), false));
    }
}
