//! The address of an agent without `--address`: the one from which it reaches the cluster. The state directory keeps it for a start
//! without a route to the cluster, or without DNS.

use std::net::IpAddr;

use tenure_client::Client;

use crate::{serve::state_dir::StateDir, services::local_address};

const FILE: &str = "address";

pub(super) async fn find(client: &Client, dir: &StateDir) -> String {
    choose(local_address(client).await, dir)
}

/// `found` is the host name if there is no route. The last address counts only if the machine still has it.
fn choose(found: String, dir: &StateDir) -> String {
    let read = || String::from_utf8(dir.read(FILE).ok()??).ok()?.parse::<IpAddr>().ok();
    let is_own =
        |address| if_addrs::get_if_addrs().is_ok_and(|all| all.iter().any(|one| one.ip() == address));
    match (found.parse::<IpAddr>(), read()) {
        (Ok(address), last) if last == Some(address) => {}
        (Ok(_), _) => {
            if let Err(error) = dir.write(FILE, found.as_bytes()) {
                tracing::warn!(%error, "the agent's address was not saved");
            }
        }
        (Err(_), Some(last)) if is_own(last) => return last.to_string(),
        (Err(_), Some(last)) => {
            tracing::warn!(%last, "there is no route to the cluster, and the last address is gone; using the host name; set --address");
        }
        (Err(_), None) => {}
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_route_the_last_address_counts_while_the_machine_has_it() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = StateDir::open(temporary.path()).unwrap();
        let chosen =
            ["host", "127.0.0.1", "host", "203.0.113.77", "host"].map(|found| choose(found.into(), &dir));
        assert_eq!(chosen, ["host", "127.0.0.1", "127.0.0.1", "203.0.113.77", "host"]);
    }
}
