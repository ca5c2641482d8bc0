//! What a DNS name asks for.

use std::net::IpAddr;

use hickory_proto::rr::Name;

const DOMAINS: [&str; 2] = ["tenure", "consul"];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// The ways to read the name, each as a service and a tag. Names of services can contain dots, and can begin with `_`.
    Service(Vec<(String, Option<String>)>),
    /// The target of an SRV record: `HEX.addr.DOMAIN`.
    Address(IpAddr),
    /// A name that exists only because there are names below it.
    Parent,
    Missing,
    /// The name is in none of our domains.
    Foreign,
}

impl Question {
    pub(super) fn of(name: &Name, datacenter: &str) -> Question {
        let labels: Vec<_> =
            name.iter().map(|label| String::from_utf8_lossy(label).to_ascii_lowercase()).collect();
        let labels: Vec<_> = labels.iter().map(String::as_str).collect();
        let rest = match &labels[..] {
            [rest @ .., domain] if DOMAINS.contains(domain) => rest,
            _ => return Question::Foreign,
        };
        let rest = match rest {
            [rest @ .., last] if last.eq_ignore_ascii_case(datacenter) => rest,
            rest => rest,
        };
        match rest {
            [] | ["service" | "addr"] => Question::Parent,
            [tag, "service"] if tag.starts_with('_') => Question::Parent,
            [hex, "addr"] => address(hex).map_or(Question::Missing, Question::Address),
            [labels @ .., "service"] => Question::Service(readings(labels)),
            _ => Question::Missing,
        }
    }
}

fn readings(labels: &[&str]) -> Vec<(String, Option<String>)> {
    let mut readings = Vec::new();
    if let [name @ .., last] = labels
        && let (Some(name), Some(tag)) = (name.join(".").strip_prefix('_'), last.strip_prefix('_'))
    {
        readings.push((name.to_owned(), (tag != "tcp").then(|| tag.to_owned())));
    }
    let tagged = |(tag, name): (&[&str], &[&str])| (name.join("."), (!tag.is_empty()).then(|| tag.join(".")));
    readings.extend((0..labels.len()).map(|at| tagged(labels.split_at(at))));
    readings
}

/// The first label of an address's name.
pub(super) fn label(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("{:08x}", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}", address.to_bits()),
    }
}

fn address(label: &str) -> Option<IpAddr> {
    match label.len() {
        8 => u32::from_str_radix(label, 16).ok().map(|bits| IpAddr::V4(bits.into())),
        32 => u128::from_str_radix(label, 16).ok().map(|bits| IpAddr::V6(bits.into())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(name: &str) -> Question {
        Question::of(&Name::from_labels(name.split('.').map(str::as_bytes)).expect(name), "dc1")
    }

    #[test]
    fn a_name_has_a_service_and_maybe_a_tag() {
        for (name, place, service, tag) in [
            ("Web.Service.Consul", 0, "web", None),
            ("web.service.dc1.tenure", 0, "web", None),
            ("_web._tcp.service.consul", 0, "web", None),
            ("_web._blue.service.consul", 0, "web", Some("blue")),
            ("orders.v1.service.consul", 0, "orders.v1", None),
            ("v1.2.web.service.consul", 2, "web", Some("v1.2")),
        ] {
            let Question::Service(readings) = question(name) else { panic!("{name}") };
            assert_eq!(readings[place], (service.to_owned(), tag.map(str::to_owned)), "{name}");
        }
    }

    #[test]
    fn other_names_are_told_apart() {
        for address in ["10.0.0.7", "2001:db8::1"].map(|text| text.parse().expect(text)) {
            assert_eq!(question(&format!("{}.addr.dc1.consul", label(address))), Question::Address(address));
        }
        let others = ["service.consul", "web.service.dc2.consul", "x.addr.consul", "web.service.example"];
        assert_eq!(
            others.map(question),
            [Question::Parent, Question::Missing, Question::Missing, Question::Foreign]
        );
    }
}
