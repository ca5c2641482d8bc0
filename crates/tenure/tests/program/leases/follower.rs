//! Tests the parts of the Rust client that list leases and follow their changes.

use tenure_client::{LeaseId, leases::ListRequest};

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
