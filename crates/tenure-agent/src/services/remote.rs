//! Lists an instance for a program that renews its lease through the agent's API for holds. Unlike `reconcile.rs`, it keeps no state: the
//! program registers again when it has lost the key, and says whether it is a stand-in.

use std::time::Duration;

use tenure_client::{Client, ClientError, Delete, LeaseId, Put, mvccpb::KeyValue};
use tokio::time::{Instant, sleep};

use super::{
    instance::{Health, InstanceName, Record},
    instance_key::{self, swap},
    late, lease,
    outcome::Outcome,
    takeover::{Rival, Role},
    value::Value,
};

/// A rival can become late without a change of the key, so a watch would not be enough.
const PAUSE: Duration = Duration::from_secs(1);

/// Attaches the instance's key to the lease. It waits while another process has the better right to the key, and returns false if
/// that takes longer than `wait`.
pub async fn list(
    client: &Client,
    name: &InstanceName,
    value: &Value,
    lease: LeaseId,
    wait: Option<Duration>,
) -> Result<bool, ClientError> {
    let began = Instant::now();
    let role = if value.is_stand_in { Role::StandIn } else { Role::Newcomer };
    let is_healthy = value.record.health == Health::Healthy;
    loop {
        let (found, _) = instance_key::read(client, name).await?;
        let rival = rival(client, name, &found).await?;
        if rival.is_some_and(|rival| !role.displaces(is_healthy, rival)) {
            match wait.map_or(PAUSE, |wait| wait.saturating_sub(began.elapsed())) {
                Duration::ZERO => return Ok(false),
                left => sleep(left.min(PAUSE)).await,
            }
        } else if swap(client, &found, Put::new(found.key.clone(), value.encode()).lease(lease))
            .await?
            .is_some()
        {
            if rival.is_some() && is_healthy && !value.is_stand_in {
                lease::replace(client, LeaseId(found.lease)).await;
            }
            return Ok(true);
        }
    }
}

async fn rival(client: &Client, name: &InstanceName, key: &KeyValue) -> Result<Option<Rival>, ClientError> {
    if key.lease == 0 {
        return Ok(None);
    }
    let Value { record, is_stand_in, .. } = Value::decode(&key.value, &name.id);
    let is_healthy = record.health == Health::Healthy && !late::includes(client, key.lease).await?;
    Ok(Some(Rival { is_healthy, is_stand_in }))
}

/// What has become of a report of health.
pub enum Reported {
    Stored,
    /// The key has changed since it was read, or had to be deleted.
    KeyChanged,
    /// The instance keeps its old health, and must still be renewed.
    Refused(ClientError),
}

/// Stores the health in the instance's key.
pub async fn report(
    client: &Client,
    name: &InstanceName,
    key: &KeyValue,
    outcome: Outcome,
) -> Result<Reported, ClientError> {
    let listed = Value::decode(&key.value, &name.id);
    let (health, output) = outcome.encode();
    let must_withdraw = (listed.record.health, health) == (Health::Healthy, Health::Critical);
    let value = Value { record: Record { health, output, ..listed.record }, ..listed }.encode();
    if key.value == value {
        return Ok(Reported::Stored);
    }
    match swap(client, key, Put::new(key.key.clone(), value).lease(LeaseId(key.lease))).await {
        Ok(Some(_)) => Ok(Reported::Stored),
        Ok(None) => Ok(Reported::KeyChanged),
        Err(error) if error.is_transient() => Err(error),
        // A full store still accepts deletions.
        Err(_) if must_withdraw => {
            swap(client, key, Delete::key(key.key.clone())).await.map(|_| Reported::KeyChanged)
        }
        Err(error) => Ok(Reported::Refused(error)),
    }
}
