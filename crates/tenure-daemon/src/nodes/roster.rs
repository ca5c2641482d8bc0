//! The decoded keys of all nodes. `nodes.rs` passes it the changes of its copy, and only the keys that have changed are decoded.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tenure_agent::services::node::{NODES, Node, NodeRecord, RECORDS};
use tenure_client::{CacheUpdate, mvccpb::KeyValue};

use crate::records::member::{Member, MemberStatus};

/// By the names in lower case.
#[derive(Default)]
pub(super) struct Roster(BTreeMap<String, (Entry, Arc<Member>)>);

/// The two keys of a node. An invalid value counts as missing.
#[derive(Clone, Default)]
pub(super) struct Entry {
    pub(super) agent: Option<Stored<Node>>,
    pub(super) record: Option<Stored<NodeRecord>>,
}

#[derive(Clone)]
pub(super) struct Stored<T> {
    pub(super) value: T,
    pub(super) lease: i64,
    create_revision: i64,
    pub(super) mod_revision: i64,
}

impl<T> Stored<T> {
    fn decode(key: &KeyValue, decode: fn(&KeyValue) -> Option<T>) -> Option<Stored<T>> {
        let KeyValue { lease, create_revision, mod_revision, .. } = *key;
        Some(Stored { value: decode(key)?, lease, create_revision, mod_revision })
    }
}

impl Roster {
    /// Returns the names of the nodes that may have changed.
    pub(super) fn update(&mut self, update: &CacheUpdate) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        if update.is_complete {
            names.extend(std::mem::take(&mut self.0).into_keys());
        }
        names.extend(update.deleted.iter().filter_map(|key| self.set(key, None)));
        names.extend(update.written.iter().filter_map(|stored| self.set(&stored.key, Some(stored))));
        names
    }

    fn set(&mut self, key: &[u8], stored: Option<&KeyValue>) -> Option<String> {
        let key = str::from_utf8(key).ok()?;
        let name = key.strip_prefix(NODES).or(key.strip_prefix(RECORDS))?;
        let mut entry = self.0.remove(name).map(|(entry, _)| entry).unwrap_or_default();
        if key.starts_with(NODES) {
            entry.agent = stored.and_then(|stored| Stored::decode(stored, Node::decode));
        } else {
            entry.record = stored.and_then(|stored| Stored::decode(stored, NodeRecord::decode));
        }
        if let Some(member) = entry.member() {
            self.0.insert(name.to_owned(), (entry, Arc::new(member)));
        }
        Some(name.to_owned())
    }

    pub(super) fn entry(&self, name: &str) -> Entry {
        self.0.get(&name.to_lowercase()).map(|(entry, _)| entry.clone()).unwrap_or_default()
    }

    pub(super) fn members(&self) -> Vec<Arc<Member>> {
        self.0.values().map(|(_, member)| Arc::clone(member)).collect()
    }

    pub(super) fn agents(&self) -> impl Iterator<Item = &Node> {
        self.0.values().filter_map(|(entry, _)| Some(&entry.agent.as_ref()?.value))
    }

    /// The lease of the first running agent that has written a record, and so can write those of others.
    pub(super) fn reaper(&self) -> Option<i64> {
        self.0.values().find(|(entry, _)| entry.record_of_agent().is_some()).map(|(_, member)| member.lease)
    }

    /// The records of stopped agents that do not expire yet.
    pub(super) fn unreaped(&self) -> Vec<Stored<NodeRecord>> {
        let down = self.0.values().filter(|(_, member)| member.is_down());
        down.filter_map(|(entry, _)| entry.record.as_ref()).filter(|one| one.lease == 0).cloned().collect()
    }
}

impl Entry {
    /// An agent that writes no record can have the name of one that did.
    fn record_of_agent(&self) -> Option<&Stored<NodeRecord>> {
        let agent = &self.agent.as_ref()?.value;
        self.record.as_ref().filter(|record| !record.value.is_external && record.value.id == agent.id)
    }

    fn member(&self) -> Option<Member> {
        let Some(agent) = &self.agent else { return self.record.clone().map(without_agent) };
        let Node { id, name, address, version, checks, lease, .. } = agent.value.clone();
        let (record, create_revision) = match self.record_of_agent() {
            Some(record) => (record.value.clone(), record.create_revision),
            None => (NodeRecord { id, name, address, ..NodeRecord::default() }, agent.create_revision),
        };
        let mod_revision = agent.mod_revision.max(self.record.as_ref().map_or(0, |one| one.mod_revision));
        Some(Member {
            record,
            status: MemberStatus::Alive,
            version,
            checks,
            lease,
            create_revision,
            mod_revision,
        })
    }
}

fn without_agent(Stored { value: record, create_revision, mod_revision, .. }: Stored<NodeRecord>) -> Member {
    let status = match record {
        NodeRecord { is_external: true, .. } => MemberStatus::External,
        NodeRecord { has_left: true, .. } => MemberStatus::Left,
        _ => MemberStatus::Failed,
    };
    let checks = record.checks.clone();
    Member { record, status, version: String::new(), checks, lease: 0, create_revision, mod_revision }
}
