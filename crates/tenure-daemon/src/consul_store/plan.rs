//! Computes the writes and results of Consul's KV operations, without I/O. `write.rs` reads a snapshot of the keys, gets a plan from
//! here, and commits it.

use std::collections::BTreeMap;

use bytes::Bytes;
use tenure_client::{KeyRange, mvccpb::KeyValue};

use super::{
    delays::Delay,
    entry::Entry,
    keys,
    session::{Behavior, Session, SessionId},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    Set,
    Cas,
    Lock,
    Unlock,
    Delete,
    DeleteCas,
    DeleteTree,
    Get,
    GetOrEmpty,
    GetTree,
    CheckIndex,
    CheckSession,
    CheckNotExists,
}

/// Each verb uses only some of the fields.
#[derive(Debug, Clone)]
pub(crate) struct Operation {
    pub(crate) verb: Verb,
    pub(crate) key: String,
    pub(crate) value: Bytes,
    pub(crate) flags: u64,
    pub(crate) index: u64,
    pub(crate) session: String,
}

/// Why an operation has failed, in Consul's words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The key is not as the operation expects it.
    Unmet(String),
    Session(String),
}

impl Refusal {
    pub(super) fn lock_delay(key: &str) -> Refusal {
        Refusal::Unmet(format!("failed to lock key {key:?} due to lock delay"))
    }
}

/// An operation that has failed, with its place in the transaction.
pub(crate) type Failure = (usize, Refusal);

/// Records of the cluster at one revision, by their keys.
pub(super) type Snapshot = BTreeMap<Bytes, KeyValue>;

/// The effects of a transaction. They count only if it has no failures.
pub(super) struct Plan<'a> {
    snapshot: &'a Snapshot,
    /// The index of the entries that it writes.
    revision: i64,
    /// None of them is inside another.
    pub(super) deleted_trees: Vec<&'a str>,
    /// `None` for a deleted key.
    pub(super) entries: BTreeMap<&'a str, Option<Entry>>,
    /// For each key that gets or loses a holder: the delay after the end of its session, if any.
    pub(super) delays: BTreeMap<&'a str, Option<Delay>>,
    pub(super) results: Vec<Entry>,
    pub(super) failures: Vec<Failure>,
}

impl Verb {
    pub(crate) fn writes(self) -> bool {
        use Verb::*;
        matches!(self, Set | Cas | Lock | Unlock | Delete | DeleteCas | DeleteTree)
    }

    pub(crate) fn is_for_tree(self) -> bool {
        matches!(self, Verb::DeleteTree | Verb::GetTree)
    }
}

impl<'a> Plan<'a> {
    /// As in Consul, the operations after a failed one are tried too.
    pub(super) fn of(operations: &'a [Operation], snapshot: &'a Snapshot, revision: i64) -> Plan<'a> {
        let (deleted_trees, entries, delays, results, failures) = Default::default();
        let mut plan = Plan { snapshot, revision, deleted_trees, entries, delays, results, failures };
        for (place, operation) in operations.iter().enumerate() {
            if let Err(refusal) = plan.apply(operation) {
                plan.failures.push((place, refusal));
            }
        }
        plan
    }

    pub(super) fn has_writes(&self) -> bool {
        !self.entries.is_empty() || !self.deleted_trees.is_empty()
    }

    fn apply(&mut self, operation: &'a Operation) -> Result<(), Refusal> {
        let Operation { verb, key, index, session, .. } = operation;
        let old = self.entry(key);
        let (current, holder) = old.as_ref().map_or((0, None), |old| (old.modify_index as u64, old.session));
        let holds = holder.is_some() && holder == session.parse().ok();
        let unmet = |text: String| Err(Refusal::Unmet(text));
        match (verb, old) {
            (Verb::Cas, _) if *index != current => {
                return unmet(format!("failed to set key {key:?}, index is stale"));
            }
            (Verb::Set | Verb::Cas, old) => {
                let is_ephemeral = old.is_some_and(|old| old.is_ephemeral);
                self.write(operation, Entry { session: holder, is_ephemeral, ..Entry::default() });
            }
            (Verb::Lock, old) => self.lock(operation, old.unwrap_or_default())?,
            (Verb::Unlock, _) if session.is_empty() => {
                return Err(Refusal::Session("missing session".into()));
            }
            (Verb::Unlock, Some(old)) if holds => {
                self.delays.insert(key, None);
                self.write(operation, Entry { lock_index: old.lock_index, ..Entry::default() });
            }
            (Verb::Unlock, _) => {
                return unmet(format!(
                    "failed to unlock key {key:?}, lock isn't held, or is held by another session"
                ));
            }

            (Verb::DeleteCas, Some(_)) if *index != current => {
                return unmet(format!("failed to delete key {key:?}, index is stale"));
            }
            (Verb::Delete | Verb::DeleteCas, Some(_)) => {
                self.delays.extend(holder.map(|_| (&**key, None)));
                self.entries.insert(key, None);
            }
            (Verb::Delete | Verb::DeleteCas | Verb::CheckNotExists, None) => {}
            (Verb::DeleteTree, _) => {
                self.entries.retain(|other, _| !other.starts_with(key));
                self.delays
                    .iter_mut()
                    .filter(|(other, _)| other.starts_with(key))
                    .for_each(|(_, delay)| *delay = None);
                if !self.is_in_deleted_tree(key) {
                    self.deleted_trees.retain(|other| !other.starts_with(key));
                    self.deleted_trees.push(key);
                }
            }

            (Verb::Get | Verb::GetOrEmpty, Some(old)) => self.results.push(old),
            (Verb::Get, None) => return unmet(format!("key {key:?} doesn't exist")),
            (Verb::GetOrEmpty, None) => self.results.push(Entry { key: key.clone(), ..Entry::default() }),
            (Verb::GetTree, _) => self.results.extend(self.tree(key)),

            (Verb::CheckNotExists, Some(_)) => return unmet(format!("key {key:?} exists")),
            (Verb::CheckIndex, None) => {
                return unmet(format!("failed to check index, key {key:?} doesn't exist"));
            }
            (Verb::CheckIndex, Some(_)) if *index != current => {
                return unmet(format!(
                    "failed index check for key {key:?}, current modify index {current} != {index}"
                ));
            }
            (Verb::CheckSession, None) => {
                return unmet(format!("failed to check session, key {key:?} doesn't exist"));
            }
            (Verb::CheckSession, Some(_)) if !(holds || holder.is_none() && session.is_empty()) => {
                let holder = holder.map(|holder| holder.to_string()).unwrap_or_default();
                return unmet(format!(
                    "failed session check for key {key:?}, current session {holder:?} != {session:?}"
                ));
            }
            (Verb::CheckIndex | Verb::CheckSession, Some(old)) => {
                self.results.push(Entry { value: Bytes::new(), ..old })
            }
        }
        Ok(())
    }

    fn lock(&mut self, operation: &'a Operation, old: Entry) -> Result<(), Refusal> {
        let key = &*operation.key;
        if self.snapshot.get(&keys::delay(key)).is_some_and(Delay::is_running) {
            return Err(Refusal::lock_delay(key));
        }
        let id: SessionId = operation.session.parse().map_err(|why: &str| Refusal::Session(why.into()))?;
        let session = self.snapshot.get(id.key().as_bytes()).and_then(Session::decode);
        let session =
            session.ok_or_else(|| Refusal::Session(format!("invalid session {:?}", operation.session)))?;
        match old.session {
            Some(holder) if holder == id => {}
            Some(_) => {
                return Err(Refusal::Unmet(format!("failed to lock key {key:?}, lock is already held")));
            }
            None => drop(self.delays.insert(key, Delay::of(&session))),
        }
        let lock_index = old.lock_index + u64::from(old.session.is_none());
        let is_ephemeral = session.terms.behavior == Behavior::Delete;
        self.write(operation, Entry { lock_index, session: Some(id), is_ephemeral, ..Entry::default() });
        Ok(())
    }

    /// `lock` has the fields that do not come from the operation. If nothing changes, the key keeps its index.
    fn write(&mut self, Operation { key, value, flags, .. }: &'a Operation, lock: Entry) {
        let create_index = self.stored(key).map_or(self.revision, |stored| stored.create_index);
        let old = self.entry(key);
        let modify_index = old.as_ref().map_or(0, |old| old.modify_index);
        let mut new = Entry {
            key: key.clone(),
            value: value.clone(),
            flags: *flags,
            create_index,
            modify_index,
            ..lock
        };
        if old.as_ref() != Some(&new) {
            new.modify_index = self.revision;
            self.entries.insert(key, Some(new.clone()));
        }
        self.results.push(Entry { value: Bytes::new(), ..new });
    }

    fn entry(&self, key: &str) -> Option<Entry> {
        let stored = || self.stored(key).filter(|_| !self.is_in_deleted_tree(key));
        self.entries.get(key).cloned().unwrap_or_else(stored)
    }

    fn tree(&self, prefix: &str) -> Vec<Entry> {
        let is_unchanged =
            |entry: &Entry| !self.entries.contains_key(&*entry.key) && !self.is_in_deleted_tree(&entry.key);
        let written = self.entries.values().flatten().filter(|entry| entry.key.starts_with(prefix));
        let mut all: Vec<_> =
            decode(self.snapshot, keys::tree(prefix)).filter(is_unchanged).chain(written.cloned()).collect();
        all.sort_by(|one, other| one.key.cmp(&other.key));
        all
    }

    fn stored(&self, key: &str) -> Option<Entry> {
        decode(self.snapshot, keys::entry(key)).next()
    }

    fn is_in_deleted_tree(&self, key: &str) -> bool {
        self.deleted_trees.iter().any(|prefix| key.starts_with(prefix))
    }
}

pub(super) fn decode(snapshot: &Snapshot, range: KeyRange) -> impl Iterator<Item = Entry> {
    Entry::decode(snapshot.range(range.key..range.range_end).map(|(_, record)| record))
}
