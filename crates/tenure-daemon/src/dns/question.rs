//! Parses the name in a DNS query, such as `web.service.consul`, into the service, node or address that it asks for.

use std::{iter, net::IpAddr};

use hickory_proto::rr::Name;

const DOMAINS: [&str; 2] = ["tenure", "consul"];

/// One of the agent's domains. Both have the same names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Domain(&'static str);

/// Its texts are in lower case.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// The domain itself.
    Apex,
    /// `ns.DOMAIN`
    NameServer,
    /// The labels before `service`; see [`readings`].
    Service(String),
    Node(String),
    /// The target of an SRV record: `HEX.addr.DOMAIN`.
    Address(IpAddr),
    /// A name that exists only because there are names below it.
    Parent,
    Missing,
}

/// One way to read the name of a service.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Reading<'a> {
    pub(super) service: &'a str,
    pub(super) tag: Option<&'a str>,
    /// `_NAME._tcp` or `_NAME._TAG`, as in RFC 2782.
    pub(super) is_for_srv: bool,
}

impl Domain {
    pub(super) const CONSUL: Domain = Domain("consul");

    pub(super) fn of(name: &Name) -> Option<Domain> {
        let last = name.iter().next_back()?;
        DOMAINS.into_iter().find(|domain| domain.as_bytes().eq_ignore_ascii_case(last)).map(Domain)
    }

    /// The name with these labels before the domain.
    pub(super) fn name(self, labels: &[&str]) -> Name {
        self.checked_name(labels.iter().copied()).expect("it is short")
    }

    /// `None` if a label is empty or too long.
    pub(super) fn checked_name<'a>(self, labels: impl Iterator<Item = &'a str>) -> Option<Name> {
        labels.chain([self.0]).try_fold(Name::root(), |name, label| name.append_label(label.as_bytes()).ok())
    }

    pub(super) fn name_server(self) -> Name {
        self.name(&["ns"])
    }
}

impl Question {
    /// The name must be in a [`Domain`].
    pub(super) fn of(name: &Name, datacenter: &str) -> Question {
        let labels: Vec<_> =
            name.iter().map(|label| String::from_utf8_lossy(label).to_ascii_lowercase()).collect();
        let labels: Vec<_> = labels.iter().map(String::as_str).collect();
        match &labels[..labels.len() - 1] {
            [] => Question::Apex,
            ["ns"] => Question::NameServer,
            all @ [rest @ .., last] if last.eq_ignore_ascii_case(datacenter) => match Question::below(rest) {
                // The datacenter can have a name such as `service`.
                Question::Missing => Question::below(all),
                question => question,
            },
            all => Question::below(all),
        }
    }

    fn below(labels: &[&str]) -> Question {
        match labels {
            [] | ["service" | "node" | "addr"] => Question::Parent,
            [hex, "addr"] => address(hex).map_or(Question::Missing, Question::Address),
            [name @ .., "service"] => Question::Service(name.join(".")),
            [name @ .., "node"] => Question::Node(name.join(".")),
            [.., last] if last.starts_with('_') => Question::Service(labels.join(".")),
            _ => Question::Missing,
        }
    }
}

/// In the order of their precedence. Names of services and tags can contain dots, and can begin with `_`.
pub(super) fn readings(name: &str) -> Vec<Reading<'_>> {
    let for_srv = name.rsplit_once('.').and_then(|(service, tag)| {
        let service = service.strip_prefix('_')?;
        let tag = tag.strip_prefix('_')?;
        Some(Reading { service, tag: (tag != "tcp").then_some(tag), is_for_srv: true })
    });
    let tagged = name.match_indices('.').map(|(at, _)| (&name[at + 1..], Some(&name[..at])));
    let plain = iter::once((name, None)).chain(tagged);
    for_srv
        .into_iter()
        .chain(plain.map(|(service, tag)| Reading { service, tag, is_for_srv: false }))
        .collect()
}

/// The names above a name with dots: `b.c` and `c` for `a.b.c`. They must exist, or resolvers do not ask for it (RFC 8020, RFC 9156).
pub(super) fn parents(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('.').map(|(at, _)| &name[at + 1..])
}

/// Current Consul also accepts the datacenter as `NAME.dc`. This removes the label `dc`, if the name has it.
pub(super) fn without_dc_label(name: &Name) -> Option<Name> {
    let labels: Vec<_> = name.iter().collect();
    let [rest @ .., label, domain] = &labels[..] else { return None };
    label.eq_ignore_ascii_case(b"dc").then(|| Name::from_labels([rest, &[*domain]].concat()).ok())?
}

/// The first label of `HEX.addr.DOMAIN`.
pub(super) fn hex(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("{:08x}", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}", address.to_bits()),
    }
}

fn address(hex: &str) -> Option<IpAddr> {
    match hex.len() {
        _ if hex.starts_with('+') => None,
        8 => u32::from_str_radix(hex, 16).ok().map(|bits| IpAddr::V4(bits.into())),
        32 => u128::from_str_radix(hex, 16).ok().map(|bits| IpAddr::V6(bits.into())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> Name {
        Name::from_labels(text.split('.').map(str::as_bytes)).expect(text)
    }

    fn question(text: &str) -> Question {
        Question::of(&name(text), "dc1")
    }

    #[test]
    fn a_name_has_a_service_and_maybe_a_tag() {
        for (name, place, service, tag) in [
            ("Web.Service.Consul", 0, "web", None),
            ("web.service.dc1.tenure", 0, "web", None),
            ("_web._tcp.service.consul", 0, "web", None),
            ("_web._tcp.dc1.consul", 0, "web", None),
            ("_web._blue.service.consul", 0, "web", Some("blue")),
            ("_web.service.consul", 0, "_web", None),
            ("orders.v1.service.consul", 0, "orders.v1", None),
            ("v1.2.web.service.consul", 2, "web", Some("v1.2")),
        ] {
            let Question::Service(labels) = question(name) else { panic!("{name}") };
            let reading = &readings(&labels)[place];
            assert_eq!((reading.service, reading.tag), (service, tag), "{name}");
        }
    }

    #[test]
    fn other_names_are_told_apart() {
        for address in ["10.0.0.7", "2001:db8::1"].map(|text| text.parse().expect(text)) {
            assert_eq!(question(&format!("{}.addr.consul", hex(address))), Question::Address(address));
        }
        assert_eq!(question("0a000007.addr.dc1.consul"), Question::Address([10, 0, 0, 7].into()));
        assert_eq!(question("A.b.node.dc1.consul"), Question::Node("a.b".into()));
        for text in ["service.consul", "dc1.consul", "node.dc1.consul"] {
            assert_eq!(question(text), Question::Parent, "{text}");
        }
        for text in ["web.service.dc2.consul", "x.addr.consul", "+a000007.addr.consul"] {
            assert_eq!(question(text), Question::Missing, "{text}");
        }
        assert_eq!([name("web.service.example"), Name::root()].each_ref().map(Domain::of), [None, None]);
    }

    #[test]
    fn the_name_of_the_datacenter_hides_no_names() {
        for text in ["web.service.consul", "web.service.service.consul"] {
            assert_eq!(Question::of(&name(text), "service"), Question::Service("web".into()), "{text}");
        }
    }
}
