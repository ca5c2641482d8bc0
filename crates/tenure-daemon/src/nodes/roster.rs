//! The decoded keys of all nodes, or of the *selected* ones. `nodes.rs` passes it the changes of its copy, and only the keys that have
//! changed are decoded.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use tenure_agent::services::node::{NODES, Node, NodeRecord, RECORDS};
use tenure_client::mvccpb::KeyValue;

use crate::records::member::{Member, MemberStatus};

/// Each agent knows this many running agents from the start of the list.
pub(super) const FIRST_COUNT: usize = 5;

/// All names are in lower case.
#[derive(Default)]
pub(super) struct Roster {
    entries: BTreeMap<String, (Entry, Arc<Member>)>,
    /// The nodes that the roster has if they exist. `None` stands for all.
    selected: Option<BTreeSet<String>>,
    /// The services whose nodes are all selected, each with the index that it had then.
    pub(super) complete_services: BTreeMap<String, u64>,
}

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
    /// Returns the names of the selected nodes that may have changed. With `is_complete`, all other keys are deleted.
    pub(super) fn update(
        &mut self,
        is_complete: bool,
        written: &[KeyValue],
        deleted: &[Bytes],
    ) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        if is_complete {
            names.extend(std::mem::take(&mut self.entries).into_keys());
        }
        names.extend(deleted.iter().filter_map(|key| self.set(key, None)));
        names.extend(written.iter().filter_map(|stored| self.set(&stored.key, Some(stored))));
        names
    }

    pub(super) fn is_whole(&self) -> bool {
        self.selected.is_none()
    }

    pub(super) fn is_selected(&self, name: &str) -> bool {
        self.selected.as_ref().is_none_or(|selected| selected.contains(name))
    }

    pub(super) fn select_all(&mut self) {
        self.selected = None;
    }

    pub(super) fn select(&mut self, names: impl IntoIterator<Item = String>) {
        self.selected.get_or_insert_default().extend(names);
    }

    /// Forgets all other nodes.
    pub(super) fn keep_only(&mut self, names: &BTreeSet<String>) {
        self.entries.retain(|name, _| names.contains(name));
        self.selected.get_or_insert_default().retain(|name| names.contains(name));
        self.complete_services.clear();
    }

    /// The first running agents.
    pub(super) fn first(&self) -> impl Iterator<Item = (&String, &Entry)> {
        let running = self.entries.iter().filter(|(_, (entry, _))| entry.agent.is_some());
        running.map(|(name, (entry, _))| (name, entry)).take(FIRST_COUNT)
    }

    pub(super) fn is_among_first(&self, name: &str) -> bool {
        self.first().nth(FIRST_COUNT - 1).is_none_or(|(last, _)| name.to_lowercase() <= *last)
    }

    /// Whether one of the first agents comes before this node, and can do the work for the whole cluster: end sessions and reap nodes.
    pub(super) fn has_worker_before(&self, name: &str, has_records: bool) -> bool {
        let can_work = |entry: &Entry| {
            entry.agent.as_ref().is_some_and(|agent| !agent.value.lacks_sessions)
                && (!has_records || entry.record_of_agent().is_some())
        };
        self.first().any(|(other, entry)| *other < name.to_lowercase() && can_work(entry))
    }

    /// Returns the name of the node, if it is selected.
    pub(super) fn set(&mut self, key: &[u8], stored: Option<&KeyValue>) -> Option<String> {
        let name = name_of(key).filter(|name| self.is_selected(name))?;
        let mut entry = self.entries.remove(name).map(|(entry, _)| entry).unwrap_or_default();
        if key.starts_with(NODES.as_bytes()) {
            entry.agent = stored.and_then(|stored| Stored::decode(stored, Node::decode));
        } else {
            entry.record = stored.and_then(|stored| Stored::decode(stored, NodeRecord::decode));
        }
        if let Some(member) = entry.member() {
            self.entries.insert(name.to_owned(), (entry, Arc::new(member)));
        }
        Some(name.to_owned())
    }

    pub(super) fn entry(&self, name: &str) -> Entry {
        self.entries.get(&name.to_lowercase()).map(|(entry, _)| entry.clone()).unwrap_or_default()
    }

    pub(super) fn members(&self) -> Vec<Arc<Member>> {
        self.entries.values().map(|(_, member)| Arc::clone(member)).collect()
    }

    pub(super) fn agents(&self) -> impl Iterator<Item = &Node> {
        self.entries.values().filter_map(|(entry, _)| Some(&entry.agent.as_ref()?.value))
    }

    /// The lease of the first running agent that has written a record, and so can write those of others.
    pub(super) fn reaper(&self) -> Option<i64> {
        self.entries
            .values()
            .find(|(entry, _)| entry.record_of_agent().is_some())
            .map(|(_, member)| member.lease)
    }

    /// The records of stopped agents that do not expire yet.
    pub(super) fn unreaped(&self) -> Vec<Stored<NodeRecord>> {
        let down = self.entries.values().filter(|(_, member)| member.is_down());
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

/// The node to which a key belongs.
pub(super) fn name_of(key: &[u8]) -> Option<&str> {
    let key = str::from_utf8(key).ok()?;
    key.strip_prefix(NODES).or(key.strip_prefix(RECORDS))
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
