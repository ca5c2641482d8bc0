//! Shows the slots and the workers of pools, and removes a pool.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::Serialize;
use tenure_client::{
    Client, ClientError, Compare, Delete, Get, KeyRange, LeaseId, Txn, leases::ListRequest, pool::key_range,
};
use tenure_pool::{Entry, Key, Keys, Order, PREFIX, Pool};

use crate::ReportError;

/// A pool in a list.
#[derive(Debug, Clone, Serialize)]
pub struct Summary {
    pub name: String,
    pub slot_count: u32,
    pub held_count: usize,
    pub reserved_count: usize,
    pub worker_count: usize,
    pub return_delay_ms: u64,
    /// All workers so far have asked for one slot, so it is normal that some slots are free.
    pub is_for_ids: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct Details {
    #[serde(flatten)]
    pub summary: Summary,
    /// The oldest first, and the draining ones last.
    pub workers: Vec<Worker>,
    /// In their order. After a resize, it also has the removed slots that are still held.
    pub slots: Vec<Slot>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Worker {
    pub lease: String,
    /// The holder of the lease.
    pub holder: String,
    pub name: Option<String>,
    pub address: String,
    pub wants_one: bool,
    pub state: WorkerState,
    pub slot_count: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkerState {
    Active,
    /// An older worker has the same name.
    Standby,
    Draining,
}

#[derive(Debug, Clone, Serialize)]
pub struct Slot {
    pub slot: u32,
    pub state: SlotState,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<i64>,
    /// The name of the worker for which a free slot waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reserved_for: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SlotState {
    Held,
    /// Its holder has been told to give it up.
    Stopping,
    /// Someone has taken its lock who is no worker.
    Locked,
    Reserved,
    Free,
}

/// Up to `limit` pools whose names sort at or after `first`, and the name with which the next page starts.
pub async fn page(
    client: &Client,
    first: &str,
    limit: usize,
) -> Result<(Vec<Summary>, Option<String>), ClientError> {
    let mut pools = Vec::new();
    let mut names = Names::from(first);
    while let Some(name) = names.next(client).await? {
        if pools.len() == limit {
            return Ok((pools, Some(name)));
        }
        pools.extend(summary(&name, &read(client, &name).await?));
    }
    Ok((pools, None))
}

pub async fn details(client: &Client, name: &str) -> Result<Details, ReportError> {
    let pool = read(client, name).await?;
    let summary = summary(name, &pool).ok_or_else(|| ReportError::NoPool(name.to_owned()))?;
    let beyond = pool.claims.range(summary.slot_count..).map(|(number, _)| *number);
    let slots = (0..summary.slot_count).chain(beyond).map(|number| slot(&pool, number)).collect();
    Ok(Details { summary, workers: workers(&pool, &holders(client, &pool).await?), slots })
}

/// It fails while the pool has workers, or anyone has a claim on a slot.
pub async fn remove(client: &Client, name: &str) -> Result<(), ReportError> {
    let all = key_range(Some(name))?;
    let keys = Keys::new(name);
    let is_empty = |prefix| {
        let KeyRange { key, range_end } = KeyRange::prefix(prefix);
        Compare::create_revision(key).equal(0).up_to(range_end)
    };
    let txn = Txn::new()
        .when(Compare::create_revision(keys.slot_count()).greater(0))
        .when(is_empty(keys.workers()))
        .when(is_empty(keys.slot_count() + "/"))
        .then(Delete::new(all))
        .otherwise(Get::key(keys.slot_count()));
    let response = client.txn(txn).await?;
    match response.succeeded {
        true => Ok(()),
        false if tenure_client::kv::records(&response, 0).is_empty() => {
            Err(ReportError::NoPool(name.to_owned()))
        }
        false => Err(ReportError::PoolInUse(name.to_owned())),
    }
}

/// Finds the pools in the order of their keys, without reading all keys.
pub(crate) struct Names(KeyRange);

impl From<&str> for Names {
    fn from(first: &str) -> Names {
        let start = if first.is_empty() { PREFIX.to_owned() } else { Keys::new(first).prefix() };
        Names(KeyRange::between(start, KeyRange::prefix(PREFIX).range_end))
    }
}

impl Names {
    pub(crate) async fn next(&mut self, client: &Client) -> Result<Option<String>, ClientError> {
        while let Some(kv) = client.get(Get::new(self.0.clone()).keys_only().limit(1)).await?.kvs.pop() {
            let Some(len) = kv.key[PREFIX.len()..].iter().position(|byte| *byte == b'/') else {
                self.0.key = Bytes::from([&kv.key[..], b"\0"].concat());
                continue;
            };
            self.0.key = KeyRange::prefix(kv.key.slice(..=PREFIX.len() + len)).range_end;
            if let Ok(name) = str::from_utf8(&kv.key[PREFIX.len()..][..len])
                && tenure_pool::check_name(name).is_ok()
            {
                return Ok(Some(name.to_owned()));
            }
        }
        Ok(None)
    }
}

pub(crate) async fn read(client: &Client, name: &str) -> Result<Pool, ClientError> {
    let mut pool = Pool::default();
    for kv in client.get(Get::new(key_range(Some(name))?)).await?.kvs {
        if let Some((_, key)) = Key::parse(&kv.key) {
            pool.apply(
                key,
                Some(Entry {
                    value: &kv.value,
                    lease: kv.lease,
                    create_revision: kv.create_revision,
                    mod_revision: kv.mod_revision,
                }),
            );
        }
    }
    Ok(pool)
}

/// The holder of each worker's lease.
pub(crate) async fn holders(client: &Client, pool: &Pool) -> Result<BTreeMap<i64, String>, ClientError> {
    if pool.workers.is_empty() {
        return Ok(BTreeMap::new());
    }
    let request = ListRequest { ids: pool.workers.keys().copied().collect(), ..ListRequest::default() };
    Ok(client.list_leases(request).await?.leases.into_iter().map(|lease| (lease.id, lease.holder)).collect())
}

fn slot(pool: &Pool, number: u32) -> Slot {
    let Some(claim) = pool.claims.get(&number).and_then(|queue| queue.first()) else {
        let reserved_for = pool.reservations.get(&number).cloned();
        let state = if reserved_for.is_some() { SlotState::Reserved } else { SlotState::Free };
        return Slot { slot: number, state, lease: None, token: None, reserved_for };
    };
    let assignment = pool.workers.get(&claim.lease).and_then(|worker| worker.assignments.get(&number));
    let state = match assignment.filter(|assignment| assignment.token == claim.token) {
        Some(assignment) if assignment.order == Order::Work => SlotState::Held,
        Some(_) => SlotState::Stopping,
        None => SlotState::Locked,
    };
    let lease = (claim.lease != 0).then(|| LeaseId(claim.lease).to_string());
    Slot { slot: number, state, lease, token: Some(claim.token), reserved_for: None }
}

fn summary(name: &str, pool: &Pool) -> Option<Summary> {
    let slot_count = pool.slot_count?;
    Some(Summary {
        name: name.to_owned(),
        slot_count,
        held_count: pool.claims.range(..slot_count).count(),
        reserved_count: pool
            .reservations
            .range(..slot_count)
            .filter(|(slot, _)| !pool.claims.contains_key(slot))
            .count(),
        worker_count: pool.workers.len(),
        return_delay_ms: pool.return_delay.as_millis() as u64,
        is_for_ids: !pool.is_shared,
    })
}

fn workers(pool: &Pool, holders: &BTreeMap<i64, String>) -> Vec<Worker> {
    let active: BTreeSet<_> = pool.active_workers().into_iter().map(|(lease, _)| lease).collect();
    let mut workers: Vec<_> = pool.workers.iter().collect();
    workers.sort_by_key(|(_, worker)| worker.ready.map_or(i64::MAX, |ready| ready.since));
    let show = |(lease, worker): (&i64, &tenure_pool::Worker)| Worker {
        lease: LeaseId(*lease).to_string(),
        holder: holders.get(lease).cloned().unwrap_or_default(),
        name: worker.name.clone(),
        address: worker.address.clone().unwrap_or_default(),
        wants_one: worker.ready.is_some_and(|ready| ready.wants_one),
        state: match worker.ready {
            Some(_) if active.contains(lease) => WorkerState::Active,
            Some(_) => WorkerState::Standby,
            None => WorkerState::Draining,
        },
        slot_count: worker
            .assignments
            .iter()
            .filter(|(slot, own)| pool.has_claim(**slot, *lease, own.token))
            .count(),
    };
    workers.into_iter().map(show).collect()
}
