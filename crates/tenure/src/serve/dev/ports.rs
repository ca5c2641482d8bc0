//! Chooses and reserves the ports of the members of `tenure dev --members`.

use std::{collections::BTreeMap, io, net::Ipv4Addr};

use anyhow::{Context, Result};
use tokio::net::TcpSocket;

use crate::os;

#[derive(Debug, Clone, Copy)]
pub struct Ports {
    pub client: u16,
    pub peer: u16,
}

/// Sockets that are bound, but do not listen. While a member starts or is down, the system does not choose its ports for another program.
/// A program that asks for one of them can still get it. Without [`os::CAN_RESERVE_PORTS`], nothing is reserved.
#[derive(Debug, Default)]
pub struct Reservation(BTreeMap<u16, TcpSocket>);

impl Reservation {
    fn add(&mut self, port: u16) -> io::Result<u16> {
        if self.0.contains_key(&port) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
        let port = socket.local_addr()?.port();
        self.0.insert(port, socket);
        Ok(port)
    }
}

/// The first member's clients use the port `first`. All other ports are the next free ones, except for the peer ports that an existing
/// cluster has `kept`. If `first` is 0, the system chooses.
pub fn choose(first: u16, member_count: usize, kept: &[u16]) -> Result<(Vec<Ports>, Reservation)> {
    let mut reservation = Reservation::default();
    let mut bind = |port| reservation.add(port);
    for &port in kept {
        bind(port).with_context(|| {
            format!(
                "cannot listen on port {port}, which the cluster in this --data-dir needs for its members"
            )
        })?;
    }
    let first_client =
        bind(first).with_context(|| format!("cannot listen on port {first}; choose another with --port"))?;
    let mut candidates = (first..=u16::MAX).skip(1).take_while(|_| first != 0);
    let mut free = || match candidates.find_map(|port| bind(port).ok()) {
        Some(port) => Ok(port),
        None => bind(0).context("cannot find a free port"),
    };
    let member = |index| {
        let client = if index == 0 { first_client } else { free()? };
        Ok(Ports { client, peer: kept.get(index).map_or_else(&mut free, |port: &u16| Ok(*port))? })
    };
    let ports = (0..member_count).map(member).collect::<Result<_>>()?;
    Ok((ports, if os::CAN_RESERVE_PORTS { reservation } else { Reservation::default() }))
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, net::TcpListener};

    use super::*;

    #[test]
    fn further_ports_are_free_and_distinct() {
        // These ports are above those that the system assigns.
        let taken =
            (65_000..65_400).step_by(20).find_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok());
        let taken = taken.expect("a free port");
        let taken = taken.local_addr().unwrap().port();
        let flat = |(ports, _): (Vec<Ports>, Reservation)| {
            ports.iter().flat_map(|ports| [ports.client, ports.peer]).collect::<Vec<_>>()
        };
        assert_eq!(flat(choose(taken - 2, 2, &[]).unwrap()), [taken - 2, taken - 1, taken + 1, taken + 2]);
        assert_eq!(
            flat(choose(taken + 1, 2, &[taken + 3, taken + 2]).unwrap()),
            [1, 3, 4, 2].map(|n| taken + n)
        );
        for first in [0, u16::MAX] {
            assert_eq!(BTreeSet::from_iter(flat(choose(first, 3, &[]).unwrap())).len(), 6);
        }
        assert!(choose(taken, 2, &[]).unwrap_err().to_string().contains("choose another with --port"));
        assert!(
            choose(0, 2, &[taken, 0]).unwrap_err().to_string().contains("the cluster in this --data-dir")
        );
    }

    #[test]
    fn a_port_stays_reserved_while_its_member_is_down() {
        let (ports, _reservation) = choose(0, 1, &[]).unwrap();
        for port in [ports[0].client, ports[0].peer] {
            let address = std::net::SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            drop(TcpListener::bind(address).expect("a member can listen"));
            assert!(TcpSocket::new_v4().unwrap().bind(address).is_err() || !os::CAN_RESERVE_PORTS);
        }
    }
}
