//! Reads the parts of an external node that a request concerns, changes them in memory, and writes them in one transaction.
//!
//! The keys of instances begin with their service, but requests name only a node and an ID. So each node has an *index*:
//!
//! | key below `/consul/external/NODE/` | value |
//! |---|---|
//! | `instances/KEY` | the service of the instance `KEY@NODE` |
//! | `checks/ID` | the `KEY` of the instance that has this check |
//! | `version` | none; its revision shows whether another agent has written to the node |
//!
//! `tenure service deregister` does not know the index, so an entry can point to an instance that is gone.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tenure_agent::services::{
    CheckState, CheckStatus, check_name,
    node::{self, NodeRecord},
};
use tenure_client::{
    Client, Compare, Delete, Get, KeyRange, Put, Txn, etcdserverpb::RequestOp, mvccpb::KeyValue,
};

use super::request::{Part, Registration, WrittenCheck};
use crate::{
    consul_store::{
        Prepared,
        batches::{OPERATIONS_MAX, all_records, revision, txn},
    },
    copies::instance::record_details,
    local::{CHECKS_MAX, instance_key, stored_id},
    problem::{Problem, Result},
    records::external::{ExternalInstance, InstanceKeys},
};

const INDEXES: &str = "/consul/external/";
const INSTANCES: &str = "instances/";
const CHECKS: &str = "checks/";
const VERSION: &str = "version";

/// Four levels of such groups stay within [`OPERATIONS_MAX`].
const GROUP_LEN_MAX: usize = 30;

/// The checks of an external node and of its instances, by their IDs.
pub(crate) type Statuses = BTreeMap<String, CheckStatus>;

/// Who has the name of a node. The strongest claim is the greatest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Nobody,
    Catalog,
    FailedAgent,
    LiveAgent,
}

pub(super) struct Draft {
    client: Client,
    /// The first spelling stays, because it is part of the keys of instances.
    name: String,
    pub(super) owner: Owner,
    /// All reads use this revision.
    read_at: i64,
    conditions: Vec<Compare>,
    node_revision: i64,
    old_node: Option<NodeRecord>,
    node: Option<NodeRecord>,
    /// The instances that were read, by their keys.
    slots: BTreeMap<String, Slot>,
}

#[derive(Default)]
struct Slot {
    old: Option<(ExternalInstance, KeyValue)>,
    new: Option<ExternalInstance>,
    /// The reason for its maintenance, if that must move to another service.
    maintenance: Option<Bytes>,
}

/// What the agent's copies show once they have caught up with a transaction.
pub(super) struct Written {
    pub(super) revision: i64,
    pub(super) node_id: String,
    pub(super) node_revision: i64,
    /// The service, the ID and the last revision of each instance. A removed instance has no revision.
    pub(super) instances: Vec<(String, String, Option<i64>)>,
}

impl Draft {
    pub(super) async fn read(client: Client, name: &str) -> Result<Draft> {
        let keys = [node::key(name), node::record_key(name), index_key(name, VERSION, "")];
        let response = client.txn(txn(keys.clone().map(|key| Get::key(key).into()))).await?;
        let read_at = revision(&response);
        let all = all_records(response);
        let found = keys.each_ref().map(|key| all.iter().find(|stored| stored.key == *key));
        let conditions = keys.into_iter().zip(found).map(|(key, stored)| is_unchanged(key, stored)).collect();
        let [running, stored, _] = found;
        let record = stored.and_then(NodeRecord::decode).filter(|record| !record.has_left);
        let owner = match &record {
            _ if running.is_some() => Owner::LiveAgent,
            Some(record) if record.is_external => Owner::Catalog,
            Some(_) => Owner::FailedAgent,
            None => Owner::Nobody,
        };
        Ok(Draft {
            client,
            name: record.as_ref().map_or(name, |record| &record.name).to_owned(),
            owner,
            read_at,
            conditions,
            node_revision: stored.map_or(0, |stored| stored.mod_revision),
            old_node: record.clone(),
            node: record,
            slots: BTreeMap::new(),
        })
    }

    pub(super) fn node_id(&self) -> &str {
        self.node.as_ref().map_or("", |node| &node.id)
    }

    /// Checks that the registration does not mention stay.
    pub(super) async fn register(&mut self, registration: &Registration) -> Result<()> {
        if self.node.is_none() || !registration.skips_node_update {
            let checks = self.node.take().unwrap_or_default().checks;
            self.node = Some(NodeRecord { name: self.name.clone(), checks, ..registration.node.clone() });
        }
        if let Some((key, instance)) = &registration.instance {
            self.set_instance(key, instance.clone()).await?;
        }
        for check in &registration.checks {
            self.set_check(check, None).await?;
        }
        Ok(())
    }

    async fn set_instance(&mut self, key: &str, mut instance: ExternalInstance) -> Result<()> {
        let target = self.keys(&instance.service, key).value;
        let stored = self.get(Get::key(target.clone())).await?.pop();
        if stored.as_ref().is_some_and(|stored| stored.lease != 0) {
            return Err(Problem::conflict(format!("a process has registered {target:?}; use another Node")));
        }
        self.conditions.push(is_unchanged(target, stored.as_ref()));
        if let Some((old, stored)) = self.slot(key).await?.old.clone() {
            instance.checks = old.checks;
            if old.service != instance.service {
                let keys = self.keys(&old.service, key);
                self.conditions.push(is_unchanged(keys.value, Some(&stored)));
                let reason = self.get(Get::key(keys.maintenance)).await?.pop();
                self.slot(key).await?.maintenance = reason.map(|stored| stored.value);
            }
        }
        self.slot(key).await?.new = Some(instance);
        Ok(())
    }

    /// The IDs of checks are unique within a node, so this can move a check. `since` is 0 for a check that must be new.
    pub(super) async fn set_check(&mut self, check: &WrittenCheck, since: Option<i64>) -> Result<()> {
        let id = &check.state.id;
        let changed_at = self.remove_check(id).await?;
        if since.is_some_and(|since| changed_at.map_or(since != 0, |changed_at| changed_at > since)) {
            let node = &self.name;
            return Err(Problem::conflict(format!(
                "failed to set check {id:?} on node {node:?}, index is stale"
            )));
        }
        let checks = match &check.service_id {
            None => {
                &mut self.node.as_mut().ok_or_else(|| Problem::invalid("Missing node registration"))?.checks
            }
            Some(service_id) => {
                let missing =
                    || Problem::invalid(format!("Unknown service ID {service_id:?} for check ID {id:?}"));
                let key = instance_key(service_id, &self.name);
                &mut self.slot(&key).await?.new.as_mut().ok_or_else(missing)?.checks
            }
        };
        if checks.len() >= CHECKS_MAX {
            return Err(Problem::invalid(format!(
                "an instance or a node can have at most {CHECKS_MAX} checks"
            )));
        }
        checks.insert(checks.partition_point(|other| other.id < *id), check.state.clone());
        Ok(())
    }

    /// Fails if there is a revision, and the node is gone or has changed since then.
    pub(super) async fn remove_node(&mut self, since: Option<i64>) -> Result<()> {
        if since.is_some_and(|since| self.node.is_none() || self.node_revision > since) {
            return Err(Problem::conflict(format!("failed to delete node {:?}, index is stale", self.name)));
        }
        self.remove(&Part::Node).await
    }

    pub(super) async fn has_instance(&mut self, id: &str) -> Result<bool> {
        Ok(self.slot(&instance_key(id, &self.name)).await?.old.is_some())
    }

    pub(super) async fn remove(&mut self, part: &Part) -> Result<()> {
        match part {
            Part::Node => {
                self.load_all().await?;
                self.slots.values_mut().for_each(|slot| slot.new = None);
                self.node = None;
            }
            Part::Instance(id) => self.slot(&instance_key(id, &self.name)).await?.new = None,
            Part::Check(id) => _ = self.remove_check(id).await?,
        }
        Ok(())
    }

    /// Returns the last revision of the node or the instance that had the check.
    async fn remove_check(&mut self, id: &str) -> Result<Option<i64>> {
        let remove = |checks: &mut Vec<CheckState>| {
            checks.iter().position(|check| *check.id == *id).map(|at| checks.remove(at))
        };
        if self.node.as_mut().and_then(|node| remove(&mut node.checks)).is_some() {
            return Ok(Some(self.node_revision));
        }
        self.load_instance_of_check(id).await?;
        Ok(self.slots.values_mut().find_map(|slot| {
            remove(&mut slot.new.as_mut()?.checks)?;
            Some(slot.old.as_ref()?.1.mod_revision)
        }))
    }

    /// The statuses of the node's own checks, and of the checks of those instances that have a `wanted` one. `None` unless it is external.
    pub(super) async fn into_statuses(mut self, wanted: BTreeSet<&str>) -> Result<Option<Statuses>> {
        let Some(node) = self.node.take().filter(|node| node.is_external) else { return Ok(None) };
        for id in wanted.into_iter().filter(|id| !node.checks.iter().any(|check| *check.id == **id)) {
            self.load_instance_of_check(id).await?;
        }
        let of_instances = self.slots.into_values().filter_map(|slot| slot.new).flat_map(|one| one.checks);
        Ok(Some(of_instances.chain(node.checks).map(|check| (check.id.into(), check.status)).collect()))
    }

    async fn load_instance_of_check(&mut self, id: &str) -> Result<()> {
        for entry in self.get(Get::key(index_key(&self.name, CHECKS, id))).await? {
            self.slot(&String::from_utf8_lossy(&entry.value)).await?;
        }
        Ok(())
    }

    /// `None` if another write came first. The transaction includes `extra`.
    pub(super) async fn commit(mut self, extra: Option<&Prepared<'_>>) -> Result<Option<Written>> {
        self.spread_node().await?;
        let mut writes = Vec::new();
        let mut changed = BTreeSet::new();
        for (key, slot) in &self.slots {
            if let Some(write) = self.instance_write(key, slot) {
                writes.push(write.into());
                changed.insert(key);
            }
        }
        let changes_node = self.node != self.old_node;
        let mut written_at = self.read_at;
        if changes_node || !writes.is_empty() {
            writes.extend(self.node_writes(changed.iter().any(|key| self.slots[*key].new.is_some())));
        }
        if let Some(extra) = extra {
            self.conditions.extend_from_slice(&extra.conditions);
            writes.extend_from_slice(&extra.writes);
        }
        if !writes.is_empty() {
            while writes.len() > GROUP_LEN_MAX {
                writes = writes.chunks(GROUP_LEN_MAX).map(|group| txn(group.to_vec()).into()).collect();
            }
            let response = self.client.txn(self.conditions.drain(..).fold(txn(writes), Txn::when)).await?;
            if !response.succeeded {
                return Ok(None);
            }
            written_at = revision(&response);
        }
        let mut instances = Vec::new();
        for (key, slot) in &self.slots {
            let id = stored_id(key, &self.name);
            let kept = slot.old.as_ref().filter(|_| !changed.contains(key));
            let last = kept.map_or(written_at, |(_, stored)| stored.mod_revision);
            instances.extend(slot.new.iter().map(|new| (new.service.clone(), id.clone(), Some(last))));
            instances.extend(slot.former_service().map(|service| (service.to_owned(), id, None)));
        }
        let node_revision = if changes_node { written_at } else { self.node_revision };
        Ok(Some(Written {
            revision: written_at,
            node_id: self.node_id().to_owned(),
            node_revision,
            instances,
        }))
    }

    /// Instances have copies of their node's address and checks.
    async fn spread_node(&mut self) -> Result<()> {
        let Some(node) = self.node.clone() else { return Ok(()) };
        if self.old_node.as_ref().is_none_or(|old| old.address != node.address || old.checks != node.checks) {
            self.load_all().await?;
        }
        for instance in self.slots.values_mut().filter_map(|slot| slot.new.as_mut()) {
            if record_details(&instance.record).uses_node_address {
                instance.record.address.clone_from(&node.address);
            }
        }
        Ok(())
    }

    /// `None` if the instance stays as it is. The condition spares an instance that was removed or taken over since the read.
    fn instance_write(&self, key: &str, slot: &Slot) -> Option<Txn> {
        let stored = slot.old.as_ref().map(|(_, stored)| stored);
        let mut writes = Vec::<RequestOp>::new();
        if let Some(service) = slot.former_service() {
            let InstanceKeys { value, maintenance } = self.keys(service, key);
            writes.extend([value, maintenance].map(|key| RequestOp::from(Delete::key(key))));
        }
        if let Some((new, node)) = slot.new.as_ref().zip(self.node.as_ref()) {
            let keys = self.keys(&new.service, key);
            let value = new.encode(&node.checks);
            if stored.is_none_or(|stored| stored.key != keys.value || stored.value != value) {
                writes.push(Put::new(keys.value, value).into());
            }
            writes.extend(
                slot.maintenance.clone().map(|reason| RequestOp::from(Put::new(keys.maintenance, reason))),
            );
        }
        let condition = stored.map(|stored| is_unchanged(stored.key.clone(), Some(stored)));
        (!writes.is_empty()).then(|| condition.into_iter().fold(txn(writes), Txn::when))
    }

    /// The writes of the record and the index. The removal of an instance or a node only deletes, so it works in a full store.
    fn node_writes(&self, puts_instances: bool) -> Vec<RequestOp> {
        let record_key = node::record_key(&self.name);
        if self.node.is_none() && self.old_node.is_some() {
            return vec![
                Delete::key(record_key).into(),
                Delete::new(KeyRange::prefix(index_key(&self.name, "", ""))).into(),
            ];
        }
        let changed_node = self.node.as_ref().filter(|_| self.node != self.old_node);
        let old = self.index(|slot| slot.old.as_ref().map(|(old, _)| old));
        let new = self.index(|slot| slot.new.as_ref());
        let added = new.iter().filter(|(key, value)| old.get(*key) != Some(*value));
        let puts = added
            .map(|(key, value)| Put::new(key.clone(), value.clone()))
            .chain(changed_node.map(|node| Put::new(record_key, node.encode())))
            .chain(puts_instances.then(|| Put::new(index_key(&self.name, VERSION, ""), "")));
        let deletes = old.keys().filter(|key| !new.contains_key(*key)).map(|key| Delete::key(key.clone()));
        puts.map(RequestOp::from).chain(deletes.map(RequestOp::from)).collect()
    }

    fn index(&self, side: fn(&Slot) -> Option<&ExternalInstance>) -> BTreeMap<String, String> {
        let mut entries = BTreeMap::new();
        for (key, instance) in self.slots.iter().filter_map(|(key, slot)| Some((key, side(slot)?))) {
            entries.insert(index_key(&self.name, INSTANCES, key), instance.service.clone());
            entries.extend(
                instance.checks.iter().map(|check| (index_key(&self.name, CHECKS, &check.id), key.clone())),
            );
        }
        entries
    }

    async fn slot(&mut self, key: &str) -> Result<&mut Slot> {
        if !self.slots.contains_key(key) {
            self.load(Get::key(index_key(&self.name, INSTANCES, key))).await?;
        }
        Ok(self.slots.entry(key.to_owned()).or_default())
    }

    async fn load_all(&mut self) -> Result<()> {
        self.load(Get::prefix(index_key(&self.name, INSTANCES, ""))).await
    }

    /// Reads the instances to which these entries of the index point.
    async fn load(&mut self, entries: Get) -> Result<()> {
        let prefix_len = index_key(&self.name, INSTANCES, "").len();
        for entries in self.get(entries).await?.chunks(OPERATIONS_MAX) {
            let mut names = BTreeMap::new();
            for entry in entries {
                let key = String::from_utf8_lossy(&entry.key[prefix_len..]).into_owned();
                let service = String::from_utf8_lossy(&entry.value).into_owned();
                if !self.slots.contains_key(&key) && check_name(&service).is_ok() {
                    names.insert(Bytes::from(self.keys(&service, &key).value), (key, service));
                }
            }
            let reads = txn(names.keys().map(|key| Get::key(key.clone()).revision(self.read_at).into()));
            for stored in all_records(self.client.txn(reads).await?) {
                let Some((key, service)) = names.remove(&stored.key) else { continue };
                let new = ExternalInstance::decode(service, &stored);
                self.slots.insert(key, Slot { old: new.clone().zip(Some(stored)), new, maintenance: None });
            }
        }
        Ok(())
    }

    async fn get(&self, get: Get) -> Result<Vec<KeyValue>> {
        Ok(self.client.get(get.revision(self.read_at)).await?.kvs)
    }

    fn keys(&self, service: &str, key: &str) -> InstanceKeys {
        InstanceKeys::of(service, &stored_id(key, &self.name))
    }
}

impl Slot {
    /// The service that the instance leaves.
    fn former_service(&self) -> Option<&str> {
        let (old, _) = self.old.as_ref()?;
        self.new.as_ref().is_none_or(|new| new.service != old.service).then_some(&old.service)
    }
}

fn index_key(node: &str, kind: &str, name: &str) -> String {
    format!("{INDEXES}{}/{kind}{name}", node.to_lowercase())
}

fn is_unchanged(key: impl Into<Bytes>, stored: Option<&KeyValue>) -> Compare {
    Compare::mod_revision(key).equal(stored.map_or(0, |stored| stored.mod_revision))
}
