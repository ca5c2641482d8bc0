//! The *manifest* of the saved copy: to which cluster and user the copy belongs, what it contains, and how old each part is.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tenure_client::{Client, ClientError};
use tenure_x509::Certificate;

use super::{
    clock::Reading,
    folder::{Folder, MANIFEST, NODES, SERVERS, SERVICES, UNCONFIRMED, set_file},
};
use crate::{copies::index::SavedIndexes, settings::Settings};

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) cluster: Cluster,
    pub(super) source: Source,
    pub(super) written: Reading,
    /// The services in the file, and when the cluster last confirmed them. `None` stands for all services.
    pub(super) services: Vec<(Option<String>, i64)>,
    /// The same for sets.
    pub(super) sets: BTreeMap<String, i64>,
    pub(super) indexes: Option<SavedIndexes>,
}

/// A restored or reinstalled cluster can keep its ID, but gets another history ID. etcd has none.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Cluster {
    id: String,
    history_id: String,
}

/// Where and as whom the agent reads. Without an answer, nothing else says whether a copy belongs to the cluster.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Source {
    endpoints: BTreeSet<String>,
    /// `None` without credentials, and empty if they do not show the name.
    user: Option<String>,
}

impl Manifest {
    /// `None` if there is no copy that the agent may serve.
    pub(super) async fn read(folder: &Folder, source: &Source) -> Option<Manifest> {
        let found: Manifest = folder.read(MANIFEST, Ok).await?.pop()?;
        let why = if found.source.user != source.user {
            "another user has read it"
        } else if found.source.endpoints.is_disjoint(&source.endpoints) {
            "it comes from other endpoints"
        } else {
            return Some(found);
        };
        tracing::warn!("ignoring the saved copy, because {why}");
        None
    }

    pub(super) fn files(&self) -> Vec<String> {
        let catalog =
            [SERVICES, UNCONFIRMED, NODES, SERVERS].into_iter().filter(|_| !self.services.is_empty());
        catalog
            .chain([MANIFEST])
            .map(str::to_owned)
            .chain(self.sets.keys().map(|name| set_file(name)))
            .collect()
    }
}

impl Cluster {
    /// It needs a quorum, so a member that has lost its data does not count as another cluster.
    pub(super) async fn ask(client: Client) -> Result<Cluster, ClientError> {
        let id = client.member_list(true).await?.header.unwrap_or_default().cluster_id;
        let history_id = match client.upgrade_status().await {
            Err(error) if error.needs_upgrade() => String::new(),
            status => status?.history_id,
        };
        Ok(Cluster { id: format!("{id:016x}"), history_id })
    }
}

impl Source {
    pub(super) fn of(client: &Client, settings: &Settings) -> Source {
        let certified = || Certificate::parse(client.certificates().own.first()?).ok()?.common_name();
        let user = || settings.user.clone().or_else(certified).unwrap_or_default();
        Source {
            endpoints: client.endpoints().map(str::to_owned).collect(),
            user: client.has_credentials().then(user),
        }
    }
}
