//! The library's readers of the lease table.

use tenure_client::{
    LeaseFollower, LeaseId,
    leases::{ListRequest, State},
};

use super::grant;
use crate::harness::{Endpoints, Server, block_on};

#[test]
fn pages_contain_each_lease_once() {
    let server = Server::start();
    let mut granted = [(); 5].map(|()| grant(&server, &["1h"]));
    let pages = server.client().lease_pages(ListRequest { limit: 2, ..ListRequest::default() });
    let listed = block_on(pages.collect()).expect("three pages");
    let mut listed: Vec<_> = listed.iter().map(|lease| LeaseId(lease.id).to_string()).collect();
    granted.sort();
    listed.sort();
    assert_eq!(listed, granted);
}

#[test]
fn a_follower_lists_again_after_a_lost_connection() {
    async fn next(follower: &mut LeaseFollower) -> (bool, Vec<(String, State)>) {
        loop {
            let update = follower.next().await.expect("an update");
            if !update.leases.is_empty() {
                let leases = update.leases.iter().map(|lease| (LeaseId(lease.id).to_string(), lease.state()));
                return (update.is_complete, leases.collect());
            }
        }
    }
    let mut server = Server::start();
    let first = grant(&server, &["1h"]);
    block_on(async {
        let mut follower = server.client().follow_leases("");
        assert_eq!(next(&mut follower).await, (true, vec![(first.clone(), State::Active)]));
        server.done(&["lease", "revoke", &first]);
        assert_eq!(next(&mut follower).await, (false, vec![(first, State::Revoked)]));
        server.restart();
        let second = grant(&server, &["1h"]);
        assert_eq!(next(&mut follower).await, (true, vec![(second, State::Active)]));
    });
}
