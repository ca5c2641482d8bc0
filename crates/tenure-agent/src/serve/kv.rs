//! Consul's KV store and sessions, as keys and leases of the cluster. The agent answers from no copy of them.
//!
//! docs/internals/decisions/0028-consul-keys.md explains the design.

mod batches;
mod delays;
mod entry;
pub(super) mod keys;
mod plan;
mod read;
mod recent;
mod session;
mod watches;
mod write;

use std::sync::Arc;

use tenure_client::Client;

use self::{batches::Lane, recent::Recent, watches::Watches};
pub(super) use self::{
    entry::Entry,
    plan::{Operation, Refusal, Verb},
    read::{Found, Selection},
    session::{Behavior, Listed, ServiceCheck, Session, SessionId, Terms},
};

pub(super) struct Store {
    client: Client,
    usual: Lane,
    /// The cluster's rate limit does not refuse these requests.
    releases: Lane,
    recent: Recent,
    pub(super) watches: Arc<Watches>,
}

impl Store {
    pub(super) fn new(client: Client) -> Store {
        Store {
            usual: Lane::new(client.clone()),
            releases: Lane::new(client.for_releases()),
            recent: Recent::default(),
            watches: Watches::new(client.clone()),
            client,
        }
    }
}
