//! Writes and deletes keys. Only this file creates records and events, and attaches keys to leases.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;

use crate::State;
use crate::applied::{Change, DeleteReply, EndedLease, PutReply};
use crate::cache_prefix::PrefixChanges;
use crate::command::{DeleteRange, Put, PutLease};
use crate::effort::{self, Effort};
use crate::fetch::Fetch;
use crate::ids::{LeaseId, Revision, RevisionAt, WriteDigest};
use crate::record::{Event, Record};
use crate::refusal::Refusal;
use crate::value::Value;

/// What the current entry has done so far. Its records are already in the store, but invisible until it is done.
pub(crate) struct Draft {
    /// The revision of the next record.
    main: Revision,
    /// How many records this revision has.
    sub: u32,
    /// The work of this turn.
    pub effort: Effort,
    pub fetch: Fetch,
    pub events: Vec<Event>,
    pub changes: Vec<Change>,
    /// The leases that end. They move to `ended` when the state keeps them.
    pub described: VecDeque<EndedLease>,
    pub ended: Vec<Arc<EndedLease>>,
    pub put_bytes: u64,
    /// The date of the entry.
    pub unix_ms: u64,
    /// The user to name in the leases that the entry ends, and in the timeline.
    pub user: Option<Arc<str>>,
    /// Whether the entry deletes keys because their leases expire.
    pub is_expiry: bool,
    pub prefixes: PrefixChanges,
    /// Set if the entry gets a receipt.
    pub digest: Option<WriteDigest>,
}

impl Draft {
    pub fn new(current: Revision, unix_ms: u64, effort: Effort) -> Draft {
        let events = Vec::new();
        let changes = Vec::new();
        let ended = Vec::new();
        Draft {
            main: current.next(),
            sub: 0,
            effort,
            fetch: Fetch::default(),
            events,
            changes,
            described: VecDeque::new(),
            ended,
            put_bytes: 0,
            unix_ms,
            user: None,
            is_expiry: false,
            prefixes: PrefixChanges::default(),
            digest: None,
        }
    }

    /// The current revision as the entry itself sees it. Its first change increases it.
    pub fn revision(&self) -> Revision {
        if self.sub == 0 { self.main.before() } else { self.main }
    }

    /// The revision of the next record.
    pub fn upcoming(&self) -> Revision {
        self.main
    }

    /// Starts a new revision for the next records.
    pub fn next_revision(&mut self) {
        self.main = self.revision().next();
        self.sub = 0;
    }

    /// Makes room for more records and other changes. Otherwise, one turn would have to copy all earlier ones. Growing again also copies
    /// the room that is still unused.
    pub fn reserve(&mut self, record_count: usize, other_count: usize) {
        self.events.reserve(record_count);
        self.changes.reserve(record_count + other_count);
    }
}

/// A range that is being deleted, over several turns if it has many keys.
pub(crate) struct Deleting {
    delete: DeleteRange,
    /// The key to continue with.
    next: Option<Bytes>,
    /// The number of the last event that [`State::forget_overrides`] has looked at.
    last_event: u64,
    reply: DeleteReply,
}

impl Deleting {
    pub(crate) fn new(delete: DeleteRange) -> Deleting {
        Deleting { delete, next: None, last_event: 0, reply: DeleteReply::default() }
    }

    /// Returns the reply once all keys are deleted.
    pub(crate) fn advance(&mut self, state: &mut State, draft: &mut Draft) -> Option<DeleteReply> {
        let range = &self.delete.range;
        if !state.forget_overrides(range, &mut self.last_event, draft) {
            return None;
        }
        let from = self.next.take();
        let mut records = Vec::new();
        let mut planned = draft.effort;
        for (key, record) in state.mvcc.keys_in(range, from.as_ref(), draft.revision()) {
            if planned.is_spent() {
                self.next = Some(key.clone());
                let rest = state.mvcc.count(range, Some(key), draft.revision(), usize::MAX);
                draft.reserve(records.len() + rest.count as usize, 0);
                break;
            }
            planned.spend(effort::of_key(key.len()));
            records.extend(record.cloned());
        }
        records.iter().for_each(|record| state.delete(record, draft));
        self.reply.deleted += records.len() as i64;
        if self.delete.prev {
            self.reply.prevs.extend(records);
        }
        self.reply.revision = draft.revision();
        self.next.is_none().then(|| mem::take(&mut self.reply))
    }
}

impl State {
    /// Applies a put. `None` if it keeps a value that must be fetched first.
    pub(crate) fn try_put(&mut self, put: &Put, draft: &mut Draft) -> Result<Option<PutReply>, Refusal> {
        // As in etcd, a missing lease is reported before a missing key.
        if let PutLease::Set(id) = put.lease {
            self.leases.check_attach(id)?;
        }
        // The entry sees its own changes, so the latest version counts.
        if (put.value.is_none() || put.lease == PutLease::Keep) && self.mvcc.latest(&put.key).is_none() {
            return Err(Refusal::KeyNotFound);
        }
        // The key and the value are copied. Otherwise, they would keep their whole log entry in memory.
        let value = if let Some(value) = &put.value {
            Bytes::copy_from_slice(value)
        } else {
            let latest = self.mvcc.latest(&put.key).expect("the key was just found");
            let Some(kept) = draft.fetch.get(latest) else {
                draft.fetch.want([latest]);
                return Ok(None);
            };
            kept.value.inline().clone()
        };
        self.record_override_end(&put.key, "replaced", draft);
        let (record, before) = self.record(&put.key, draft, |last, at| {
            let before = last.filter(|last| !last.is_tombstone());
            let kept = || before.expect("the key was just found");
            Record {
                key: last.map_or_else(|| Bytes::copy_from_slice(&put.key), |last| last.key.clone()),
                value: value.into(),
                create: before.map_or(at.main, |before| before.create),
                at,
                version: before.map_or(1, |before| before.version + 1),
                lease: if let PutLease::Set(id) = put.lease { id } else { kept().lease },
            }
        });
        let lease_before = before.as_ref().map_or(LeaseId::NONE, |before| before.lease);
        self.move_key(&record.key, lease_before, record.lease);
        self.record_put(&record, before.as_deref(), draft);
        Ok(Some(PutReply { revision: draft.revision(), prev: before.filter(|_| put.prev) }))
    }

    /// Deletes a key. `record` is its current version.
    pub(crate) fn delete(&mut self, record: &Record, draft: &mut Draft) {
        self.record_override_end(&record.key, if draft.is_expiry { "expired" } else { "ended_early" }, draft);
        self.move_key(&record.key, record.lease, LeaseId::NONE);
        self.add_tombstone(&record.key, draft);
    }

    /// Deletes a key without detaching it, because its lease ends too.
    pub(crate) fn add_tombstone(&mut self, key: &Bytes, draft: &mut Draft) {
        self.record(key, draft, |_, at| Record {
            key: key.clone(),
            value: Value::EMPTY,
            create: Revision::ZERO,
            at,
            version: 0,
            lease: LeaseId::NONE,
        });
    }

    fn move_key(&mut self, key: &Bytes, from: LeaseId, to: LeaseId) {
        if from == to {
            return;
        }
        if to.is_none() {
            self.leases.detach(key, from);
        } else {
            self.leases.attach(key.clone(), from, to);
        }
    }

    /// Adds the record that `make` makes from the last one of its key, and from its position. Returns it, and the last one unless that is a
    /// tombstone.
    fn record(
        &mut self,
        key: &[u8],
        draft: &mut Draft,
        make: impl FnOnce(Option<&Record>, RevisionAt) -> Record,
    ) -> (Arc<Record>, Option<Arc<Record>>) {
        self.note_cached_key(key, draft);
        let at = RevisionAt { main: draft.main, sub: draft.sub };
        draft.sub =
            draft.sub.checked_add(1).expect("an entry that makes 2^32 records does not fit into memory");
        let (record, before) = self.mvcc.append(key, |last| make(last, at));
        // If this revision changes the key twice, both events have the version before the revision.
        let is_again = before.as_ref().is_some_and(|before| before.at.main == draft.main);
        let before = before.filter(|before| !before.is_tombstone());
        let prev = if is_again { self.mvcc.get(key, draft.main.before()).cloned() } else { before.clone() };
        draft.effort.spend(effort::of_record(&record));
        if !record.is_tombstone() {
            draft.put_bytes += (record.key.len() + record.value.len()) as u64;
        }
        draft.changes.push(Change::Record(record.inlined().expect("a new value is in memory")));
        draft.events.push(Event { record: Arc::clone(&record), prev });
        (record, before)
    }
}
