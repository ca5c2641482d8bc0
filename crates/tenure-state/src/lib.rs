//! Internal crate. The replicated state: keys with their history, leases, alarms, members and users.
//!
//! Only [`State::apply`] changes it. The result depends only on the state and the entry: it uses no clock, I/O, randomness or random
//! order. So members that applied the same entries are equal, and [`State::digest`] shows it. This crate knows no wire formats, no
//! Raft and no clients.
//!
//! # Terms
//!
//! - An *entry* is a committed entry of the Raft log. A *refusal* is its error for the client: all members refuse the same entries.
//! - A *record* is one version of a key, or its deletion (a *tombstone*). The *store* has all records.
//! - A *scrub* is an entry that deletes a batch of old records after a compaction.
//! - The *checkpoint* is the copy of the state on disk. It consists of *rows*, such as one for each record and each lease.
//! - An *evicted* value was dropped from memory. Work that needs it must *fetch* it from the checkpoint.
//! - A *turn* is one pass of the member's main loop. Turns must be short, so a large entry is applied in *slices*, one in each turn.
//!   *Effort* measures the work of a slice. Its unit is a *look*: a visit to one key or lease.
//! - The *lease clock* is the replicated time to which all deadlines refer. Only entries advance it. They carry a *stamp*: the leader's
//!   reading of this clock, with its term.
//! - A *lease step*, or *step*, is an entry that renews a batch of leases, and then expires those that are *due* (past their deadlines).
//! - A *take-over* is the entry with which a new leader extends leases that are about to expire, so that their holders can reconnect.
//! - A lease *ends* when it expires or is revoked. Leases form *trees*: children end with their parent.
//! - A *resource* is a name for which leases queue, such as a lock. A *claim* is the key that marks a lease's place in this queue.
//! - A *jump* moves the revision far ahead after a restore or a forced recovery, so that no revision is used twice.
//! - A *receipt* records that a write with an ID was applied or refused, so that a retry does nothing.
//! - The *format* of entries is like etcd's cluster version: it decides which features the log may use.
//!
//! `docs/glossary.md` has the terms that users see, such as *strict cache*, *grace period* and *holder-only lease*.
#![no_std]

extern crate alloc;

mod apply;
mod breaking;
mod ended;
mod ending;
mod fingerprint;
mod forecast;
mod format;
mod grant;
mod invariants;
mod known_keys;
mod loader;
mod lock_wait;
mod memory;
mod mvcc;
mod permission;
mod quota;
mod renew;
mod spans;
mod stats;
mod write;

pub mod applied;
pub mod auth;
pub mod bugs;
mod cache_prefix;
pub mod caches;
pub mod claim;
pub mod command;
pub mod effort;
pub mod fetch;
pub mod ids;
pub mod jump;
pub mod key;
pub mod lease;
pub mod members;
pub mod range;
pub mod receipts;
pub mod record;
pub mod record_check;
pub mod refusal;
pub mod timeline;
pub mod txn;
pub mod value;
pub mod waiter;

pub use crate::ended::{
    ARCHIVED_BYTES_MAX, ARCHIVED_MAX, FIRST_POSITION, Fact, KEPT_BYTES_MAX, KEPT_MAX, Kept, Sketch,
};
pub use crate::fingerprint::FINGERPRINT_FORM;
pub use crate::forecast::Forecast;
pub use crate::loader::Loader;
pub use crate::mvcc::Departed;
pub use crate::permission::{Denial, Need};
pub use crate::quota::cost;
pub use crate::stats::Stats;

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::Cell;

use bytes::Bytes;

use crate::applied::{EndedLease, LeaseRow, Meta, RangeReply, Receipt, Token};
use crate::apply::{Job, SLICE_MAX};
use crate::auth::Auth;
use crate::bugs::Bugs;
use crate::caches::CachePrefix;
use crate::command::{Alarm, LeaseTerms, Range, TokenHash};
use crate::effort::Effort;
use crate::ended::EndedLeases;
use crate::fetch::Fetch;
use crate::ids::{HistoryId, LeaseId, MemberId, Nanos, Revision, RevisionAt};
use crate::jump::Jump;
use crate::key::KeyRange;
use crate::lease::{Group, LeaseTable};
use crate::members::{Member, Members};
use crate::mvcc::Mvcc;
use crate::receipts::Receipts;
use crate::record::{Event, Record};
use crate::refusal::Refusal;
use crate::timeline::Timeline;

/// The replicated state of one member.
pub struct State {
    /// Index of the last entry that was applied.
    applied: u64,
    mvcc: Mvcc,
    leases: LeaseTable,
    ended: EndedLeases,
    timeline: Timeline,
    alarms: BTreeSet<(MemberId, Alarm)>,
    members: Members,
    auth: Auth,
    receipts: Receipts,
    /// See [`command::Command::UseFormat`].
    format: u32,
    /// When the last leader took over.
    led_since: Nanos,
    pending_jump: Option<Jump>,
    locks_wait_until: Option<Nanos>,
    history_id: Option<HistoryId>,
    cache_prefixes: Arc<[CachePrefix]>,
    /// The unfinished entry, if there is one.
    job: Option<Job>,
    slice_max: usize,
    /// The last denial, which is not replicated. See [`State::take_denial`].
    denial: Cell<Option<Denial>>,
    bugs: Bugs,
}

impl State {
    /// An empty store at revision 1 without members. A member that joins a cluster starts with it.
    pub fn new() -> State {
        State {
            applied: 0,
            mvcc: Mvcc::new(Revision::FRESH, Revision::NEVER_COMPACTED, RevisionAt::default()),
            leases: LeaseTable::new(Nanos::ZERO),
            ended: EndedLeases::default(),
            timeline: Timeline::default(),
            alarms: BTreeSet::new(),
            members: Members::default(),
            auth: Auth::default(),
            receipts: Receipts::default(),
            format: 0,
            led_since: Nanos::ZERO,
            pending_jump: None,
            locks_wait_until: None,
            history_id: None,
            cache_prefixes: Arc::default(),
            job: None,
            slice_max: SLICE_MAX,
            denial: Cell::default(),
            bugs: Bugs::default(),
        }
    }

    /// The first state of a new cluster with these members. It counts as entry 1, which is in no log. So members that join later
    /// receive a snapshot, which has the list of members.
    pub fn first(members: impl IntoIterator<Item = Member>) -> State {
        let mut state = State { applied: 1, ..State::new() };
        for member in members {
            state.members.load(member).expect("the members of a new cluster were checked");
        }
        assert!(state.members.iter().any(|member| !member.is_learner), "a cluster has a member that votes");
        state
    }

    /// Enables a deliberate bug.
    #[cfg(feature = "planted-bugs")]
    pub fn set_bugs(&mut self, bugs: Bugs) {
        self.bugs = bugs;
        self.leases.set_bugs(bugs);
    }

    /// Sets how much [`effort`] an entry may take in one turn. The default is 500. It does not change results, so members may have
    /// different values. Tests use small values to reach [`Progress::Unfinished`](applied::Progress::Unfinished) quickly.
    pub fn set_slice_max(&mut self, units: usize) {
        assert!(units > 0, "a slice of nothing never ends");
        self.slice_max = units;
    }

    pub fn slice_max(&self) -> usize {
        self.slice_max
    }

    /// Sets the seed of the hash that finds leases. Clients must not know it, or they could choose IDs that collide. Must be called
    /// while there are no leases. It does not change results, so members may have different seeds.
    pub fn set_index_seed(&mut self, seed: u64) {
        self.leases.set_index_seed(seed);
    }

    /// Starts to load a state from the rows of a checkpoint.
    pub fn load(meta: Meta) -> Loader {
        Loader::new(meta)
    }

    /// Reads a whole range, for tools and tests. It cannot sort by evicted values. For long ranges use [`State::range_page`].
    pub fn range(&self, range: &Range) -> Result<RangeReply, Refusal> {
        let mut reading = self.mvcc.read(range.clone(), self.mvcc.revision())?;
        let reply = reading.advance(&self.mvcc, &mut { Effort::UNLIMITED }, &mut Fetch::default());
        Ok(reply.expect("the effort is not limited, and no value must be fetched"))
    }

    /// The revision at which a read of revision `asked` reads. 0 or less is the current one.
    pub fn resolve(&self, asked: i64) -> Result<Revision, Refusal> {
        self.mvcc.resolve(asked, self.mvcc.revision())
    }

    /// A single key at a revision that [`State::resolve`] has returned.
    pub fn get(&self, key: &[u8], at: Revision) -> Option<&Arc<Record>> {
        self.mvcc.get(key, at)
    }

    /// Up to `limit` keys of `range` at revision `at`, in key order, starting with `from` (`None`: the first key). Looks at no more
    /// than a small multiple of `limit` index entries. A read in pages that started before a compaction can continue until the first
    /// scrub after it.
    pub fn range_page(
        &self,
        range: &KeyRange,
        from: Option<&Bytes>,
        at: Revision,
        limit: usize,
    ) -> Result<Page, Refusal> {
        self.mvcc.page(range, from, at, limit)
    }

    /// Counts keys like [`State::range_page`]. Looks at about `limit` index entries at most.
    pub fn count_page(
        &self,
        range: &KeyRange,
        from: Option<&Bytes>,
        at: Revision,
        limit: usize,
    ) -> Result<CountPage, Refusal> {
        self.mvcc.count_page(range, from, at, limit)
    }

    /// All changes from this position on, in order. Fails if it is below the compact revision.
    pub fn history(&self, from: RevisionAt) -> Result<impl Iterator<Item = &Arc<Record>>, Refusal> {
        self.mvcc.history(from)
    }

    /// The event for a change in [`State::history`]. It needs a search in the index, which costs much more than skipping a change.
    pub fn event_of(&self, record: &Arc<Record>) -> Event {
        self.mvcc.event_of(record)
    }

    /// The first revision from `from` on that has changed a key in `range`, or else the one after the current revision. `None` if the range
    /// has had more than `keys_max` keys since then. `from` must not be below the compact revision.
    ///
    /// It passes over unwanted changes, but only a few for each key.
    pub fn next_change(
        &self,
        range: &KeyRange,
        from: Revision,
        keys_max: usize,
        is_wanted: impl Fn(&Record) -> bool,
    ) -> Option<Revision> {
        self.mvcc.next_change(range, from, keys_max, is_wanted)
    }

    /// Whether an entry is unfinished. The state has no digest and no fingerprint then.
    pub fn is_in_entry(&self) -> bool {
        self.job.is_some()
    }

    /// Whether an unfinished entry has begun to add or remove leases. Unlike its other changes, this is visible. So until the entry is done,
    /// a new lease may lack its keys, a missing lease may still have keys, and an ended one may have a future revision.
    pub fn is_changing_leases(&self) -> bool {
        self.job.as_ref().is_some_and(Job::is_changing_leases)
    }

    /// The events of the unfinished entry so far.
    pub fn unfinished_events(&self) -> &[Event] {
        self.job.as_ref().map_or(&[], Job::events)
    }

    /// Index of the last entry that was applied.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    pub fn revision(&self) -> Revision {
        self.mvcc.revision()
    }

    pub fn compacted(&self) -> Revision {
        self.mvcc.compacted()
    }

    /// The current reading of the lease clock.
    pub fn clock(&self) -> Nanos {
        self.leases.clock()
    }

    pub fn lease(&self, id: LeaseId) -> Option<LeaseRow> {
        self.leases.get(id)
    }

    /// All leases, sorted by remaining time, then ID.
    pub fn leases(&self) -> Vec<LeaseId> {
        self.leases.list()
    }

    /// About a thousand leases with their deadlines, in no particular order. Pass `usize::MAX` first, then the number that the
    /// previous page returned, until there is no page. A lease that exists all the time is in one or two of the pages.
    pub fn lease_page(&self, end: usize) -> Option<(usize, impl Iterator<Item = (LeaseId, Nanos)>)> {
        self.leases.page(end)
    }

    /// The keys of a lease in ascending order. Empty if there is no such lease.
    pub fn lease_keys(&self, id: LeaseId) -> Vec<Bytes> {
        let mut keys = self.leases.keys(id);
        // An unfinished entry has moved keys already, but that is not visible yet.
        if self.job.is_some() {
            keys.extend(self.unfinished_events().iter().map(|event| event.record.key.clone()));
            keys.retain(|key| self.key(key).is_some_and(|record| record.lease == id));
            keys.sort_unstable();
            keys.dedup();
        }
        keys
    }

    /// The first `limit` keys of a lease after `last` (`None`: from the start) in ascending order. It includes the changes of an
    /// unfinished entry.
    pub fn lease_keys_page(&self, id: LeaseId, last: Option<&Bytes>, limit: usize) -> Vec<Bytes> {
        self.leases.keys_behind(id, last, limit)
    }

    /// An upper bound for the number of keys on a lease. It is exact unless an entry is unfinished.
    pub fn lease_key_count(&self, id: LeaseId) -> usize {
        self.leases.key_count(id) + self.unfinished_events().len()
    }

    /// The lease whose times count for this one: itself, or the nearest lease above it that has a TTL.
    pub fn lease_timing(&self, id: LeaseId) -> Option<LeaseRow> {
        self.leases.timing(id)
    }

    pub fn release_hash(&self, id: LeaseId) -> Option<ids::ReleaseHash> {
        self.leases.terms(id)?.details().release_hash
    }

    /// The lease that a renewal of this ID means: the one with this [renewal ID](command::LeaseDetails::renewal_id), if there is one.
    pub fn resolve_renewal(&self, id: LeaseId) -> LeaseId {
        self.leases.resolve(id)
    }

    /// Whether a lease is below `ancestor` in a tree.
    pub fn is_lease_below(&self, id: LeaseId, ancestor: LeaseId) -> bool {
        self.leases.ancestors(id).any(|above| above == ancestor)
    }

    /// The current version of a key.
    pub fn key(&self, key: &[u8]) -> Option<&Arc<Record>> {
        self.mvcc.get(key, self.mvcc.revision())
    }

    /// What a lease was granted with.
    pub fn lease_terms(&self, id: LeaseId) -> Option<&LeaseTerms> {
        self.leases.terms(id)
    }

    /// The leases of a group after `last` (`None`: from the start) in ascending order.
    pub fn lease_group(
        &self,
        group: Group<'_>,
        last: Option<LeaseId>,
    ) -> impl Iterator<Item = LeaseId> + use<'_> {
        self.leases.group(group, last)
    }

    /// The leases that have a holder, sorted by it and then by ID. Starts with this pair.
    pub fn leases_by_holder(
        &self,
        holder: &str,
        id: LeaseId,
    ) -> impl Iterator<Item = (&str, LeaseId)> + use<'_> {
        self.leases.by_holder(holder, id)
    }

    /// The resources that have claims.
    pub fn resources(&self) -> &lease::Resources {
        self.leases.resources()
    }

    /// Like [`State::lease_keys_page`], but only the keys that are claims.
    pub fn lease_claims_page(&self, id: LeaseId, last: Option<&Bytes>, limit: usize) -> Vec<Bytes> {
        self.leases.claims_behind(id, last, limit)
    }

    pub fn has_lease_children(&self, id: LeaseId) -> bool {
        self.leases.has_children(id)
    }

    /// How many leases have a claim.
    pub fn claiming_count(&self) -> usize {
        self.leases.claiming_count()
    }

    pub fn lease_claim_count(&self, id: LeaseId) -> usize {
        self.leases.claim_count(id)
    }

    /// The leases that ended before the one with this number, newest first.
    pub fn ended_before(&self, number: u64) -> impl Iterator<Item = &Kept> {
        self.ended.before(number)
    }

    /// The leases that ended after the one with this number. Some are missing unless [`State::reaches_ended`].
    pub fn ended_after(&self, number: u64) -> impl Iterator<Item = &Arc<EndedLease>> {
        self.ended.after(number)
    }

    /// The same with the archive.
    pub fn kept_after(&self, number: u64) -> impl Iterator<Item = &Kept> {
        self.ended.kept_after(number)
    }

    /// Whether all leases that ended after the one with this number are still there.
    pub fn reaches_ended(&self, number: u64) -> bool {
        self.ended.reaches(number)
    }

    /// The number of the lease that ended last.
    pub fn last_ended(&self) -> u64 {
        self.ended.last()
    }

    /// About how much memory the kept and the archived ended leases take. All members agree on it.
    pub fn ended_bytes(&self) -> u64 {
        self.ended.bytes()
    }

    /// The receipts that are kept, oldest first.
    pub fn receipts(&self) -> impl Iterator<Item = Receipt> {
        self.receipts.iter()
    }

    /// How many [`receipts`] were ever issued.
    pub fn receipt_count(&self) -> u64 {
        self.receipts.count()
    }

    /// The format of entries in use. See [`command::Command::UseFormat`].
    pub fn format(&self) -> u32 {
        self.format
    }

    /// `None` before [`command::HISTORY_FORMAT`], and from a restore or a forced recovery until the leader has logged a new one.
    pub fn history_id(&self) -> Option<HistoryId> {
        self.history_id
    }

    /// When the last leader took over, on the lease clock.
    pub fn led_since(&self) -> Nanos {
        self.led_since
    }

    pub fn lease_count(&self) -> usize {
        self.leases.len()
    }

    /// Whether anything has a deadline. If so, the leader must keep advancing the lease clock.
    pub fn needs_clock(&self) -> bool {
        self.lease_count() > 0
            || self.auth.has_tokens()
            || self.has_revoked_caches()
            || self.locks_wait_until.is_some()
    }

    /// The earliest deadline, if it is at or before `now`.
    pub fn lease_due(&mut self, now: Nanos) -> Option<Nanos> {
        self.leases.next_due(now).map(|(_, deadline)| deadline)
    }

    /// Prepares the end of up to `limit` leases that are due soon. Returns whether there may be more to prepare now. Changes no result.
    pub fn prepare_leases(&mut self, limit: usize) -> bool {
        self.leases.prepare(limit)
    }

    /// A lower bound for the earliest deadline. It is fast but not exact. `None` without leases.
    pub fn next_lease_due(&self) -> Option<Nanos> {
        self.leases.next_due_bound()
    }

    /// All members of the cluster, sorted by ID.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter()
    }

    /// All voters, sorted by ID.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.voters()
    }

    /// The members with the rules for changes. A copy of it shows the result of a change before it is made.
    pub fn membership(&self) -> &Members {
        &self.members
    }

    pub fn member(&self, id: MemberId) -> Option<&Member> {
        self.members.get(id)
    }

    /// Whether this member was removed from the cluster.
    pub fn was_removed(&self, id: MemberId) -> bool {
        self.members.was_removed(id)
    }

    /// All users and roles.
    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    /// `None` if there is no such token, or it has expired.
    pub fn token(&self, hash: &TokenHash) -> Option<&Token> {
        self.auth.token(hash, self.clock())
    }

    /// As of the last finished entry. If a checkpoint had a part of the next one, a restart would apply that part twice.
    pub fn meta(&self) -> Meta {
        if let Some(job) = &self.job {
            return job.meta_before().clone();
        }
        Meta {
            applied: self.applied,
            clock: self.leases.clock(),
            revision: self.mvcc.revision(),
            compacted: self.mvcc.compacted(),
            scrubbed: self.mvcc.scrubbed(),
            alarms: self.alarms.iter().copied().collect(),
            format: self.format,
            led_since: self.led_since,
            auth: self.auth.settings(),
            pending_jump: self.pending_jump,
            locks_wait_until: self.locks_wait_until,
            history_id: self.history_id,
            cache_prefixes: Arc::clone(&self.cache_prefixes),
            timeline: self.timeline.head.into(),
        }
    }
}

impl Default for State {
    fn default() -> State {
        State::new()
    }
}

/// The rows of a checkpoint contradict each other.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LoadError(pub String);

/// One page of a long read.
#[derive(Debug, Default)]
pub struct Page {
    pub records: Vec<Arc<Record>>,
    /// Where the next page starts. `None` at the end of the range.
    pub next: Option<Bytes>,
    /// How many index entries were looked at.
    pub looks: usize,
}

/// One page of a long count.
#[derive(Debug, Default)]
pub struct CountPage {
    pub count: u64,
    /// Where the next page starts. `None` at the end of the range.
    pub next: Option<Bytes>,
    /// How many index entries were looked at.
    pub looks: usize,
}

/// The progress of a HashKV request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HashKv {
    /// The requested revision. After the first page, the one that is hashed.
    pub at: Revision,
    /// The compact revision that etcd would return.
    pub compacted: Revision,
    pub hash: u32,
    pub done: bool,
    /// The key to continue with. Only for [`State::hash_kv`].
    pub next: Option<Bytes>,
}
