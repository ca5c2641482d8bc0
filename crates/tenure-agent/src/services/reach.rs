//! Limits the addresses to which health checks from untrusted callers may connect. This prevents server-side request forgery (SSRF).

use std::net::IpAddr;

use ipnet::IpNet;

/// The networks that a check may connect to, in addition to this machine.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Reach(pub Vec<IpNet>);

impl Reach {
    pub fn check(&self, address: IpAddr) -> Result<(), String> {
        // The addresses of a machine change, so they are not cached.
        let own = || if_addrs::get_if_addrs().into_iter().flatten().map(|interface| interface.ip()).collect();
        if self.includes(address, own) {
            return Ok(());
        }
        Err(format!("{address} is not this machine; to check it, start the agent with --allow-check-network"))
    }

    fn includes(&self, address: IpAddr, own: impl FnOnce() -> Vec<IpAddr>) -> bool {
        let address = address.to_canonical();
        address.is_loopback()
            || address.is_unspecified()
            || self.0.iter().any(|network| network.contains(&address))
            || own().contains(&address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_and_the_given_networks_are_included() {
        let includes = |reach: &Reach, address: &str| {
            reach.includes(address.parse().expect(address), || vec![[192, 0, 2, 7].into()])
        };
        let wider = Reach(vec!["198.51.100.0/24".parse().expect("valid")]);
        for address in ["127.0.0.1", "127.8.9.1", "::1", "0.0.0.0", "192.0.2.7", "::ffff:192.0.2.7"] {
            assert!(includes(&Reach::default(), address), "{address}");
        }
        for address in ["198.51.100.9", "::ffff:198.51.100.9"] {
            assert!(!includes(&Reach::default(), address) && includes(&wider, address), "{address}");
        }
        for address in ["192.0.2.8", "203.0.113.1", "::ffff:203.0.113.1", "2001:db8::1", "fe80::1"] {
            assert!(!includes(&wider, address), "{address}");
        }
    }
}
