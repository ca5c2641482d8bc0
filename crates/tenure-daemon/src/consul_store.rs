//! Stores Consul's keys and sessions as keys and leases of the cluster. Reads go to the cluster, and never to a cache.
//!
//! An *entry* is one key as Consul's clients see it. It is stored in several *records*, which are keys of the cluster; see `keys.rs`.
//! The HTTP routes are in `consul/`. This module is separate, because `api/`, `context.rs` and `nodes.rs` use it too.
//!
//! docs/internals/decisions/0028-consul-keys.md explains the design.

pub(super) mod batches;
mod delays;
mod entry;
pub(super) mod keys;
mod own_writes;
mod plan;
mod read;
mod recent;
mod session;
mod watches;
mod write;

use std::sync::Arc;

use tenure_client::Client;

use self::{batches::BatchingClient, own_writes::OwnWrites, recent::Recent, watches::Watches};
pub(super) use self::{
    entry::Entry,
    plan::{Operation, Refusal, Verb},
    read::{Found, Selection},
    session::{Behavior, Listed, ServiceCheck, Session, SessionId, Terms},
    write::Prepared,
};

pub(super) struct Store {
    client: Client,
    usual: BatchingClient,
    /// For releases of locks, which the cluster's rate limit does not refuse.
    releases: BatchingClient,
    recent: Recent,
    pub(super) own_writes: OwnWrites,
    pub(super) watches: Arc<Watches>,
}

impl Store {
    pub(super) fn new(client: Client) -> Store {
        Store {
            usual: BatchingClient::new(client.clone()),
            releases: BatchingClient::new(client.for_releases()),
            recent: Recent::default(),
            own_writes: OwnWrites::default(),
            watches: Watches::new(client.clone()),
            client,
        }
    }
}
