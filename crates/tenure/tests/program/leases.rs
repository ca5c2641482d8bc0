//! The `lease` commands, run against real servers: their output in each format, and what they do on servers with only etcd's API.

mod ends;
mod etcd_server;
mod follower;
mod grace;
mod holder_only;
mod keys;
mod live;
mod renewals;
mod table;

use tenure_client::{
    LeaseId,
    leases::{Lease, ListRequest},
};

use crate::harness::{Endpoints, Server, block_on, eventually, is_secured};

/// Grants a lease and returns its ID.
fn grant(server: &Server, arguments: &[&str]) -> String {
    server.done(&[&["lease", "grant", "-o", "name"], arguments].concat()).trim().to_owned()
}

/// How messages name the user of the tests.
fn revoker() -> &'static str {
    if is_secured() { "user app" } else { "a client" }
}

/// Waits until a lease has ended.
fn ended(endpoint: &str, id: &str) -> Lease {
    let id: LeaseId = id.parse().expect("an ID");
    let request = ListRequest { ids: vec![id.0], ended: true, ..ListRequest::default() };
    let client = endpoint.client();
    block_on(eventually(&format!("lease {id} ends"), async || {
        client.list_leases(request.clone()).await.expect("it is listed").leases.pop()
    }))
}
