//! Finds late instances in the cluster and rewrites their values as critical, for `tasks/abandoned.rs`. A key keeps its lease, so its
//! agent restores the value when it returns.

use std::{collections::BTreeSet, time::Duration};

use tenure_agent::services::{
    changes::Change,
    check_state::{CheckState, CheckStatus},
    instance::{Health, INSTANCES, InstanceName, State as InstanceState},
    late,
    value::Value,
};
use tenure_client::{
    Client, ClientError, Compare, Get, LeaseId, Put, Txn,
    leases::{Lease, ListRequest, State},
};

use super::node_leases::{find, has_grace_of_agent};

/// For more services, one list of all late leases is cheaper.
const LISTS_MAX: usize = 50;

/// It tells this mark from a failed check.
pub(crate) const OUTPUT: &str = "its agent has stopped or is unreachable";

/// How a late or marked instance was listed while its lease was renewed.
pub(crate) fn before_silence(mut listed: Change) -> Change {
    let record = &mut listed.instance.record;
    if record.health == Health::Critical {
        record.health = Health::Healthy;
        record.output.clear();
        for check in listed.checks.iter_mut().flatten().filter(|check| check.status == CheckStatus::Critical)
        {
            check.status = CheckStatus::Passing;
        }
    }
    listed.instance.state = InstanceState::Healthy;
    listed
}

pub(crate) struct LateInstance {
    name: InstanceName,
    pub(crate) late_for: Duration,
    /// It has the default grace period of agents, or a longer one.
    pub(crate) stays_listed: bool,
}

impl LateInstance {
    /// Those of these services that the user can see, and perhaps others.
    pub(crate) async fn list(
        client: &Client,
        services: BTreeSet<&str>,
    ) -> Result<Vec<LateInstance>, ClientError> {
        let prefixes = match services.len() {
            ..=LISTS_MAX => services.iter().map(|service| format!("{INSTANCES}{service}/")).collect(),
            _ => vec![INSTANCES.to_owned()],
        };
        let mut late = Vec::new();
        for prefix in prefixes {
            let request = ListRequest {
                key_prefix: prefix.into(),
                state: State::Late.into(),
                ..ListRequest::default()
            };
            late.extend(find(client, request, LateInstance::all_of).await?);
        }
        Ok(late)
    }

    fn all_of(lease: &Lease) -> Vec<LateInstance> {
        let late_for = Duration::from_millis(lease.late_ms);
        let names = lease.keys.iter().filter_map(|key| InstanceName::of_key(key, INSTANCES));
        names.map(|name| LateInstance { name, late_for, stays_listed: has_grace_of_agent(lease) }).collect()
    }

    pub(crate) fn service(&self) -> &str {
        &self.name.service
    }

    pub(crate) fn id(&self) -> &str {
        &self.name.id
    }

    /// Does nothing if the instance has recovered or changed.
    pub(crate) async fn mark_as_critical(&self, client: &Client) -> Result<(), ClientError> {
        let Some(key) = client.get(Get::key(self.name.instance_key())).await?.kvs.pop() else {
            return Ok(());
        };
        let mut value = Value::decode(&key.value, &self.name.id);
        if value.record.health == Health::Critical || !late::includes(client, key.lease).await? {
            return Ok(());
        }
        value.record.health = Health::Critical;
        value.record.output = OUTPUT.to_owned();
        // Warnings stay, so that `before_silence` can undo the mark.
        let passes = |check: &&mut CheckState| !check.is_of_node && check.status == CheckStatus::Passing;
        for check in value.checks.iter_mut().flatten().filter(passes) {
            check.status = CheckStatus::Critical;
        }
        let is_unchanged = Compare::mod_revision(key.key.clone()).equal(key.mod_revision);
        let put = Put::new(key.key, value.encode()).lease(LeaseId(key.lease));
        client.txn(Txn::new().when(is_unchanged).then(put)).await.map(drop)
    }
}
