//! Reads the data of one of the two clusters that `tenure compare` compares. Errors name the cluster.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use serde::Serialize;
use tenure_client::{Client, ClientError, Get, LeaseId, Reason, authpb::Permission, etcdserverpb as pb};

use super::Scope;
use crate::commands::{auth::ROOT, role};

pub struct Side {
    pub name: &'static str,
    client: Client,
    header: pb::ResponseHeader,
    /// Sorted by ID.
    members: Vec<pb::Member>,
}

/// What can be read at once. A part is `None` if it is not compared, or if the user may not read it.
pub struct Overview {
    pub keys: Option<Keys>,
    /// Sorted.
    pub lease_ids: Option<Vec<LeaseId>>,
    pub users: Option<Users>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Keys {
    pub revision: i64,
    pub count: u64,
}

#[derive(PartialEq, Eq)]
pub struct Users {
    pub is_auth_enabled: bool,
    /// With their roles.
    pub users: BTreeMap<String, Names>,
    /// With their permissions.
    pub roles: BTreeMap<String, Names>,
}

pub type Names = BTreeSet<String>;

/// A cluster in the output.
#[derive(Serialize)]
pub struct Summary {
    pub endpoints: Vec<String>,
    pub cluster_id: String,
    pub revision: Option<i64>,
    pub keys: Option<u64>,
    pub leases: Option<usize>,
    pub users: Option<usize>,
    pub roles: Option<usize>,
    /// The parts that changed during the comparison.
    pub changed: Vec<&'static str>,
}

impl Side {
    pub async fn connect(name: &'static str, client: Client) -> Result<Side> {
        let listed =
            client.member_list(false).await.with_context(|| format!("cannot read cluster {name}"))?;
        // While authentication is disabled, etcd 3.4 refuses some requests of clients that have a login. Errors do not matter here: etcd 3.5
        // answers only root.
        let client =
            if let Ok(false) = client.is_auth_enabled().await { client.without_login() } else { client };
        let mut members = listed.members;
        members.sort_by_key(|member| member.id);
        Ok(Side { name, client, header: listed.header.unwrap_or_default(), members })
    }

    /// The ID alone proves nothing: it is a hash of the flags, so all clusters with the default peer URL have the same.
    pub fn seems_same_as(&self, other: &Side) -> bool {
        let marks = |side: &Side| (side.header.cluster_id, side.header.raft_term);
        marks(self) == marks(other) && self.members == other.members
    }

    pub async fn overview(&self, scope: &Scope) -> Result<Overview> {
        self.read_overview(scope).await.with_context(|| self.cannot_read())
    }

    async fn read_overview(&self, scope: &Scope) -> Result<Overview, ClientError> {
        // This comes first, because it lets the member catch up. etcd lists leases without doing so.
        let keys = permitted(self.count_keys(&scope.prefix).await)?;
        let mut overview = Overview { keys, lease_ids: None, users: None };
        if !scope.has_all_leases() && !scope.users {
            return Ok(overview);
        }
        // Only root may list users. For other users, Tenure silently omits some leases from the list.
        let Some(listed) = permitted(self.client.user_list().await)? else { return Ok(overview) };
        if scope.has_all_leases() {
            overview.lease_ids.insert(self.client.leases().await?).sort_unstable();
        }
        if scope.users {
            overview.users = Some(self.users(listed.users).await?);
        }
        Ok(overview)
    }

    async fn count_keys(&self, prefix: &Bytes) -> Result<Keys, ClientError> {
        let counted = self.client.get(Get::prefix(prefix.clone()).count_only()).await?;
        Ok(Keys {
            revision: counted.header.unwrap_or_default().revision,
            count: counted.count.unsigned_abs(),
        })
    }

    async fn users(&self, names: Vec<String>) -> Result<Users, ClientError> {
        let mut users = BTreeMap::new();
        let mut roles = BTreeMap::new();
        for name in names {
            let user = self.client.user_get(&name).await?;
            users.insert(name, Names::from_iter(user.roles));
        }
        // The role root allows everything, whether it exists or not. Versions of etcd show different permissions for it.
        for name in self.client.role_list().await?.roles.into_iter().filter(|name| name != ROOT) {
            let role = self.client.role_get(&name).await?;
            roles.insert(name, role.perm.iter().map(permission_text).collect());
        }
        Ok(Users { is_auth_enabled: self.client.is_auth_enabled().await?, users, roles })
    }

    /// `None` if the response is too large, or takes too long and may be too large. Without `bytes_max`, it is never `None`.
    pub async fn page(&self, get: Get, bytes_max: Option<usize>) -> Result<Option<pb::RangeResponse>> {
        let page = match self.client.get_at_most(get, bytes_max.unwrap_or(usize::MAX)).await {
            Err(ClientError::Timeout { .. }) if bytes_max.is_some() => Ok(None),
            Err(error) if error.reason() == Some(Reason::Compacted) => Err(anyhow!(
                "it was written to and compacted during the comparison; stop all writes, and try again"
            )),
            Ok(Some(page))
                if page.header.is_some_and(|header| header.cluster_id != self.header.cluster_id) =>
            {
                Err(anyhow!("its endpoints belong to different clusters"))
            }
            page => page.map_err(anyhow::Error::from),
        };
        page.with_context(|| self.cannot_read())
    }

    /// In seconds; `None` for a lease that does not exist. All requests are sent at once.
    pub async fn granted_ttls(&self, ids: &[LeaseId]) -> Result<Vec<Option<i64>>> {
        let ask = |&id| {
            let client = self.client.clone();
            tokio::spawn(async move { client.time_to_live(id, false).await })
        };
        let mut ttls = Vec::with_capacity(ids.len());
        for task in Vec::from_iter(ids.iter().map(ask)) {
            ttls.push(match task.await? {
                Err(error) if error.is_lease_not_found() => None,
                lease => Some(lease.with_context(|| self.cannot_read())?.granted_ttl),
            });
        }
        Ok(ttls)
    }

    /// Takes the overviews from before and after the comparison.
    pub fn summary(&self, before: &Overview, after: &Overview) -> Summary {
        let changes = [
            (before.keys != after.keys, "keys"),
            (before.lease_ids != after.lease_ids, "leases"),
            (before.users != after.users, "users"),
        ];
        Summary {
            endpoints: self.client.endpoints().map(str::to_owned).collect(),
            cluster_id: format!("{:016x}", self.header.cluster_id),
            revision: before.keys.map(|keys| keys.revision),
            keys: before.keys.map(|keys| keys.count),
            leases: before.lease_ids.as_ref().map(Vec::len),
            users: before.users.as_ref().map(|all| all.users.len()),
            roles: before.users.as_ref().map(|all| all.roles.len()),
            changed: changes
                .into_iter()
                .filter_map(|(is_changed, part)| is_changed.then_some(part))
                .collect(),
        }
    }

    fn cannot_read(&self) -> String {
        format!("cannot read cluster {}", self.name)
    }
}

impl Overview {
    /// The parts of the scope that the user may not read, each with what to do.
    pub fn denied(&self, scope: &Scope) -> impl Iterator<Item = (&'static str, &'static str)> {
        [
            (self.keys.is_none(), "keys", "use --prefix with a prefix that the user may read"),
            (
                scope.has_all_leases() && self.lease_ids.is_none(),
                "leases without keys",
                "use --ignore leases",
            ),
            (scope.users && self.users.is_none(), "users and roles", "use --ignore users"),
        ]
        .into_iter()
        .filter_map(|(is_denied, what, remedy)| is_denied.then_some((what, remedy)))
    }
}

/// `None` if the user lacks a permission.
fn permitted<T>(answer: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match answer {
        Err(error) if error.is_permission_denied() => Ok(None),
        answer => answer.map(Some),
    }
}

/// The same text for all encodings of a range, and different texts for different ranges.
fn permission_text(permission: &Permission) -> String {
    match role::row(permission) {
        [allowed, key, range] if range.is_empty() => format!("{allowed} '{key}'"),
        [allowed, key, range] => format!("{allowed} '{key}' ({range})"),
    }
}
