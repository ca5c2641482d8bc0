//! Finds when a service instance entered its current state. Its value has no timestamp, so this reads the history of its keys.

use tenure_agent::services::{
    instance::{Instance, InstanceName, State},
    lease::rows,
    value::Value,
};
use tenure_client::{
    Client, ClientError, Get, Reason, Txn, kv::records, leases::ListRequest, mvccpb::KeyValue,
};

/// By default, servers accept 128 operations in a transaction.
const READS_PER_TXN: usize = 64;

/// Each earlier version takes a request. A state that has outlasted more versions seems younger than it is.
const VERSIONS_MAX: usize = 8;

#[derive(Debug, Clone, Copy)]
pub(crate) enum StateStart {
    Revision(i64),
    /// An instance becomes late without a revision.
    AgoMs(u64),
}

/// Returns when each instance entered its state. For a healthy or critical instance, that is the last change of its health.
pub(crate) async fn state_starts(
    client: &Client,
    instances: &[Instance],
) -> Result<Vec<Option<StateStart>>, ClientError> {
    let mut keys = read(client, instances.iter().map(|one| Get::key(key_of_state(one))).collect()).await?;
    go_back(client, instances, &mut keys).await?;
    let late = instances.iter().zip(&keys).filter(|(one, _)| one.state == State::Late);
    let ids: Vec<_> = late.map(|(_, key)| key.lease).filter(|id| *id != 0).collect();
    let leases = if ids.is_empty() {
        Vec::new()
    } else {
        rows(client, ListRequest { ids, ..ListRequest::default() }).await?
    };
    let state_start = |(one, key): (&Instance, &KeyValue)| match one.state {
        State::Late => {
            leases.iter().find(|lease| lease.id == key.lease).map(|lease| StateStart::AgoMs(lease.late_ms))
        }
        _ if key.version == 0 => None,
        State::Maintenance => Some(StateStart::Revision(key.create_revision)),
        State::Healthy | State::Critical => Some(StateStart::Revision(key.mod_revision)),
    };
    Ok(instances.iter().zip(&keys).map(state_start).collect())
}

fn key_of_state(instance: &Instance) -> String {
    let name = InstanceName { service: instance.service.clone(), id: instance.id.clone() };
    if instance.state == State::Maintenance { name.maintenance_key() } else { name.instance_key() }
}

/// Replaces each key with earlier versions while they have the same health. A second check that fails, for example, only changes the value.
async fn go_back(client: &Client, instances: &[Instance], keys: &mut [KeyValue]) -> Result<(), ClientError> {
    let mut open: Vec<_> = (0..keys.len())
        .filter(|at| matches!(instances[*at].state, State::Healthy | State::Critical))
        .collect();
    for _ in 0..VERSIONS_MAX {
        open.retain(|at| keys[*at].version > 1);
        let gets = open
            .iter()
            .map(|at| Get::key(keys[*at].key.clone()).revision(keys[*at].mod_revision - 1))
            .collect();
        let earlier = match read(client, gets).await {
            // One compacted revision fails all reads, so the newer half tries again.
            Err(error) if error.reason() == Some(Reason::Compacted) => {
                open.sort_by_key(|at| -keys[*at].mod_revision);
                open.truncate(open.len() / 2);
                continue;
            }
            earlier => earlier?,
        };
        for (at, key) in std::mem::take(&mut open).into_iter().zip(earlier) {
            if Value::decode(&key.value, &instances[at].id).record.health == instances[at].record.health {
                keys[at] = key;
                open.push(at);
            }
        }
    }
    Ok(())
}

/// A missing key has version 0.
async fn read(client: &Client, gets: Vec<Get>) -> Result<Vec<KeyValue>, ClientError> {
    let mut keys = Vec::new();
    for part in gets.chunks(READS_PER_TXN) {
        let txn = part.iter().cloned().fold(Txn::new(), Txn::then);
        let response = client.txn(txn).await?;
        keys.extend(
            (0..part.len()).map(|place| records(&response, place).first().cloned().unwrap_or_default()),
        );
    }
    Ok(keys)
}
