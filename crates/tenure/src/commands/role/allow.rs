//! `tenure role allow`: grants a role the permissions that a feature needs, such as a lock or a service. The libraries define which keys
//! each feature uses.

use std::collections::BTreeMap;

use anyhow::Result;
use bytes::Bytes;
use tenure_agent::{
    config::{self, ConfigSet},
    cron, services, web_session,
};
use tenure_client::{
    Client, KeyRange,
    authpb::{Permission, permission::Type},
    lock_key_ranges,
};
use tenure_daemon::CONSUL_PREFIX;

use super::print_permissions;
use crate::{
    cli::{Features, Listed, RoleAllow},
    commands::auth::ensure_role,
    exit::Failure,
    print::{self, Out, shown},
};

/// A role has one permission for each start and end of a range.
type Permissions = BTreeMap<(Bytes, Bytes), Type>;

pub async fn allow(client: &Client, args: RoleAllow, out: &mut Out) -> Result<()> {
    let RoleAllow { role, features, read_only } = args;
    let needed = needed(client, &features, if read_only { Type::Read } else { Type::Readwrite }).await?;
    if ensure_role(client, &role).await? {
        print::note(&format!("created the role {}", shown(role.as_bytes())));
    }
    let before = client.role_get(&role).await?;
    let entry = |old: &Permission| ((old.key.clone(), old.range_end.clone()), old.perm_type());
    let existing: Permissions = before.perm.iter().map(entry).collect();

    let mut header = before.header;
    let mut granted = Vec::new();
    for (range, needed) in needed {
        let old = existing.get(&range).copied();
        let new = if old.is_none_or(|old| old == needed) { needed } else { Type::Readwrite };
        let (key, range_end) = range;
        if old != Some(new) {
            let keys = KeyRange::between(key.clone(), range_end.clone());
            header = client.role_grant_permission(&role, new, keys).await?.header;
        }
        granted.push(Permission { perm_type: new.into(), key, range_end });
    }
    print_permissions(&role, header.into(), granted, out)
}

async fn needed(client: &Client, features: &Features, access: Type) -> Result<Permissions> {
    let used = used_keys(features).map_err(|bad_name| Failure::Usage(bad_name.to_string()))?;
    let mut read = Vec::new();
    for kind in &features.list {
        read.extend(match kind {
            Listed::Service => services::key_ranges(None)?,
            Listed::Config => config::key_ranges(None)?,
            Listed::Job => cron::key_ranges(None)?,
            Listed::Pool => vec![tenure_client::pool::key_range(None)?],
        });
    }
    read.extend(features.node.iter().map(|name| services::node_key_ranges(name).1));
    for set in &features.config {
        read.extend(ConfigSet::new(client, set)?.inherited_key_ranges().await?);
    }
    // Later entries replace earlier ones: a set can be both extended and used.
    let all =
        read.into_iter().map(|keys| (keys, Type::Read)).chain(used.into_iter().map(|keys| (keys, access)));
    Ok(all.map(|(keys, access)| ((keys.key, keys.range_end), access)).collect())
}

fn used_keys(features: &Features) -> Result<Vec<KeyRange>> {
    let Features { service, config, job, lock, election, pool, session_namespace, node, consul, list: _ } =
        features;
    let mut keys = Vec::new();
    for name in service {
        keys.extend(services::key_ranges(Some(name))?);
    }
    for name in config {
        keys.extend(config::key_ranges(Some(name))?);
    }
    for name in job {
        keys.extend(cron::key_ranges(Some(name))?);
    }
    for name in lock.iter().chain(election) {
        keys.extend(lock_key_ranges(name.as_encoded_bytes()));
    }
    for name in pool {
        keys.push(tenure_client::pool::key_range(Some(name))?);
    }
    for name in session_namespace {
        keys.push(web_session::namespace_key_range(name)?);
    }
    for name in node {
        services::check_name(name)?;
        keys.extend(services::node_key_ranges(name).0);
    }
    if *consul {
        keys.push(KeyRange::prefix(CONSUL_PREFIX));
    }
    Ok(keys)
}
