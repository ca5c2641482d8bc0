//! The agent's *node*: the name and the defaults that all its instances share. Consul's IDs are unique only on one agent, so an
//! instance has the ID `ID@NODE` in the cluster.

use std::{fs, sync::Arc, time::Duration};

use sha2::{Digest, Sha256};
use tenure_client::{Client, Tls};

use crate::{
    serve::{
        settings::{Settings, StartError},
        state_dir::StateDir,
    },
    services::{NAME_BYTES_MAX, Reach, check_name, local_address},
};

pub(in crate::serve) struct Node {
    pub(in crate::serve) name: String,
    pub(in crate::serve) address: String,
    pub(super) ttl: Duration,
    pub(super) grace: Duration,
    pub(super) reach: Arc<Reach>,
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
            None => local_address(client).await,
        };
        Ok(Node {
            name: name(settings, dir)?,
            address,
            ttl: settings.ttl,
            grace: settings.grace,
            reach: Arc::new(Reach(settings.check_networks.clone())),
            check_tls: settings.check_tls.clone(),
        })
    }

    pub(super) fn stored_id(&self, key: &str) -> String {
        format!("{key}@{}", self.name)
    }

    /// Converts an ID to the form that the cluster stores. It stays the same unless libraries and older agents would not list it:
    /// `pg/1` becomes `pg-1~HASH`. Converting the result again does not change it.
    pub(super) fn key(&self, id: &str) -> String {
        if check_name(id).and(check_name(&self.stored_id(id))).is_ok() {
            return id.to_owned();
        }
        let hash = format!("~{:.16x}", Sha256::digest(id));
        let room = NAME_BYTES_MAX.saturating_sub(self.stored_id(&hash).len());
        let mut readable = id.replace(|one: char| one == '/' || one.is_whitespace() || one.is_control(), "-");
        readable.truncate((0..=room).rfind(|end| readable.is_char_boundary(*end)).unwrap_or(0));
        readable + &hash
    }
}

/// The ID and the node of an instance. Instances that no agent has registered have no node.
pub(in crate::serve) fn split_id(stored: &str) -> (&str, Option<&str>) {
    stored.rsplit_once('@').map_or((stored, None), |(id, node)| (id, Some(node)))
}

/// The name of the node. The state directory keeps it, because its leases belong to it, and because the host name of a container changes.
fn name(settings: &Settings, dir: &StateDir) -> Result<String, StartError> {
    let wanted = settings.node.clone().unwrap_or_else(host_name);
    let why = check_name(&wanted).err().map(|error| error.why());
    if let Some(why) = why.or(wanted.contains('@').then_some("must not contain @")) {
        return Err(StartError::Invalid(format!("--node {wanted:?} {why}")));
    }
    let path = dir.create_once("node", &wanted).map_err(StartError::System)?;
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

pub(in crate::serve) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
