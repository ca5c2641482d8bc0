//! The agent's *node*: the name and the defaults that all its instances share. Consul's IDs are unique only on one agent, so an
//! instance has the ID `ID@NODE` in the cluster.

use std::{collections::BTreeMap, fs, sync::Arc, time::Duration};

use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};
use tenure_agent::services::{NAME_BYTES_MAX, Reach, check_name, node::NodeRecord};
use tenure_client::{Client, Tls};

use super::{
    address::Address,
    identity::{Identity, NAME_FILE},
};
use crate::settings::{Settings, StartError, state_dir::StateDir};

pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) address: Address,
    pub(crate) identity: Identity,
    pub(crate) meta: BTreeMap<String, String>,
    /// The terms of the instances' leases.
    pub(super) ttl: Duration,
    pub(super) grace: Duration,
    pub(crate) reach: Arc<Reach>,
    pub(super) check_tls: Tls,
}

impl Node {
    pub(super) async fn new(
        client: &Client,
        settings: &Settings,
        dir: &StateDir,
    ) -> Result<Node, StartError> {
        let address = match &settings.address {
            Some(address) => address.clone(),
            None => super::address::find(client, dir).await,
        };
        let identity = Identity::load(dir).map_err(StartError::System)?;
        let ttl = settings.critical_after.map_or(settings.ttl, |time| time.min(settings.ttl));
        Ok(Node {
            name: name(settings, dir)?,
            address: Address::new(address),
            identity,
            meta: settings.node_meta.clone(),
            ttl,
            grace: settings.grace.saturating_add(settings.ttl - ttl),
            reach: Arc::new(Reach(settings.check_networks.clone())),
            check_tls: settings.check_tls.clone(),
        })
    }

    pub(crate) fn record(&self) -> NodeRecord {
        NodeRecord {
            id: self.identity.id.clone(),
            name: self.name.clone(),
            address: self.address.get().to_owned(),
            meta: self.meta.clone(),
            outlives_agent: true,
            ..NodeRecord::default()
        }
    }

    pub(super) fn stored_id(&self, key: &str) -> String {
        stored_id(key, &self.name)
    }

    /// See [`instance_key`].
    pub(super) fn key(&self, id: &str) -> String {
        instance_key(id, &self.name)
    }
}

pub(crate) fn stored_id(key: &str, node: &str) -> String {
    format!("{key}@{node}")
}

/// Converts an ID to the form that the cluster stores. It stays the same unless libraries and older agents would not list it:
/// `pg/1` becomes `pg-1~HASH`. Converting the result again does not change it.
pub(crate) fn instance_key(id: &str, node: &str) -> String {
    if check_name(id).and(check_name(&stored_id(id, node))).is_ok() {
        return id.to_owned();
    }
    let hash = format!("~{}", HEXLOWER.encode(&Sha256::digest(id)[..8]));
    let room = NAME_BYTES_MAX.saturating_sub(stored_id(&hash, node).len());
    let mut readable = id.replace(|one: char| one == '/' || one.is_whitespace() || one.is_control(), "-");
    readable.truncate((0..=room).rfind(|end| readable.is_char_boundary(*end)).unwrap_or(0));
    readable + &hash
}

/// The ID and the node of an instance. Instances that no agent has registered have no node.
pub(crate) fn split_id(stored: &str) -> (&str, Option<&str>) {
    stored.rsplit_once('@').map_or((stored, None), |(id, node)| (id, Some(node)))
}

/// The name of the node. The state directory keeps it, because its leases belong to it, and because the host name of a container changes.
fn name(settings: &Settings, dir: &StateDir) -> Result<String, StartError> {
    let wanted = settings.node.clone().unwrap_or_else(host_name);
    let why = check_name(&wanted).err().map(|error| error.why());
    if let Some(why) = why.or(wanted.contains('@').then_some("must not contain @")) {
        return Err(StartError::Invalid(format!("--node {wanted:?} {why}")));
    }
    let path = dir.create_once(NAME_FILE, &wanted).map_err(StartError::System)?;
    let name = fs::read_to_string(&path)
        .map_err(|error| StartError::system(format!("read {}", path.display()), error))?;
    let name = name.trim();
    if settings.node.is_some() && name != wanted {
        let dir = settings.state_dir.display();
        return Err(StartError::Invalid(format!(
            "{dir} belongs to the node {name:?}; use that --node, or another --state-dir"
        )));
    }
    Ok(name.to_owned())
}

pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
