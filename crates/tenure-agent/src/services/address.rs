//! Finds the address on which other machines reach this one.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use tenure_client::Client;
use tokio::{
    net::{UdpSocket, lookup_host},
    time::timeout,
};

/// A service must not wait longer than this for a name server.
const LOOKUP_MAX: Duration = Duration::from_secs(1);

/// The address with which this machine connects to the cluster, or its host name if that is unknown. On the machine of a member, this is
/// the address that leads to the URLs which the members advertise.
pub async fn local_address(client: &Client) -> String {
    let host = || rustix::system::uname().nodename().to_string_lossy().into_owned();
    find(client).await.map_or_else(host, |address| address.to_string())
}

async fn find(client: &Client) -> Option<IpAddr> {
    let direct = first_route(client.endpoints().collect(), |_| true).await?;
    if !direct.is_loopback() {
        return Some(direct);
    }
    let members = match client.member_list(false).await {
        Ok(list) => list.members,
        Err(error) => return (!error.is_transient()).then_some(direct),
    };
    let advertised: Vec<_> =
        members.iter().flat_map(|member| &member.client_ur_ls).map(String::as_str).collect();
    Some(first_route(advertised, |address| !address.is_loopback()).await.unwrap_or(direct))
}

async fn first_route(urls: Vec<&str>, is_wanted: fn(&IpAddr) -> bool) -> Option<IpAddr> {
    let found = async {
        for url in urls {
            let place = url.split_once("://").map_or(url, |(_, place)| place);
            for member in lookup_host(place).await.into_iter().flatten() {
                if let Some(address) = route_to(member).await.map(|own| own.ip()).filter(is_wanted) {
                    return Some(address);
                }
            }
        }
        None
    };
    timeout(LOOKUP_MAX, found).await.ok().flatten()
}

/// Connecting a UDP socket sends nothing, but chooses the local address.
async fn route_to(member: SocketAddr) -> Option<SocketAddr> {
    let any = if member.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(any).await.ok()?;
    socket.connect(member).await.ok()?;
    socket.local_addr().ok()
}
