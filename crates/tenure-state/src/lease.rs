//! The lease table: deadlines, parents and keys of all leases.
//!
//! It depends only on the lease clock and does not know the store. `apply` asks it which leases end, and deletes their keys.
//!
//! Each lease is queued in exactly one place. It starts in the timing wheel, which returns it at its deadline or earlier. When the
//! wheel reaches the tick of its deadline, the lease moves to `ready`, which is sorted by the order in which leases end. How far the
//! wheel has turned differs between members, because a leader looks ahead more often. So results must not depend on it: they are
//! always sorted first.

mod broken;
mod check;
mod copy;
mod descent;
mod extend;
mod graced;
mod groups;
mod guards;
mod index;
mod keys;
mod prepare;
mod resources;
mod slab;
mod sorted;
mod wheel;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

pub(crate) use self::descent::Descent;
use self::graced::Graced;
pub use self::groups::Group;
use self::groups::Groups;
use self::guards::Guards;
use self::index::Index;
use self::keys::Keys;
pub use self::resources::Resources;
use self::slab::Slab;
use self::wheel::{Wheel, WheelPosition, tick};
use crate::applied::LeaseRow;
use crate::bugs::{Bug, Bugs};
use crate::claim::claim_key;
use crate::command::LeaseTerms;
use crate::fingerprint::{self, Sum};
use crate::ids::{LeaseId, Nanos};
use crate::quota::lease_bytes;
use crate::refusal::Refusal;
use bytes::Bytes;

/// The maximum depth of a tree. A root has depth 0.
pub const DEPTH_MAX: u32 = 64;

/// The index shrinks when less than one part in this many is used. Shrinking rebuilds it, so it must be rare.
const SPARSE_INDEX: usize = 8;

/// Marks a lease that is in `ready` instead of a bucket of the wheel.
const READY: u16 = u16::MAX;

/// Marks a lease without a deadline of its own. It is in no queue.
const UNTIMED: u16 = u16::MAX - 1;

/// The order in which leases end: by deadline, parents before children, then by id.
type Due = (Nanos, u8, LeaseId);

/// All leases.
pub struct LeaseTable {
    /// The current reading of the lease clock.
    clock: Nanos,
    index: Index,
    slab: Slab,
    /// Has only leases with children.
    children: BTreeMap<LeaseId, BTreeSet<LeaseId>>,
    groups: Groups,
    guards: Guards,
    graced: Graced,
    wheel: Wheel,
    /// The slots of all leases whose deadline the wheel has reached, and of some that are due soon, always with their exact deadlines.
    ready: BTreeMap<Due, u32>,
    /// The fingerprint of all rows.
    fingerprint: Sum,
    /// What all leases cost, for the quota.
    bytes: u64,
    /// The first error that [`LeaseTable::load`] found.
    damage: Option<&'static str>,
    bugs: Bugs,
}

/// The fields of a [`LeaseRow`] in little space, and where the lease is queued.
struct Lease {
    terms: LeaseTerms,
    deadline: Nanos,
    base: Nanos,
    granted_at: Nanos,
    keys: Keys,
    /// The position in `bucket`. Has no meaning if that is [`READY`] or [`UNTIMED`].
    index: u32,
    bucket: u16,
    depth: u8,
    has_children: bool,
}

// A lease without keys may take 101 bytes of memory: these, 4 to 8 in the wheel, and up to 9 · 16/7 = 21 in the index right after it grew.
// Its ID takes about 10 more in `groups`.
#[cfg(target_pointer_width = "64")]
const _: () = assert!(size_of::<Option<Lease>>() <= 72);

/// A lease that just ended, with the keys to delete.
#[derive(Debug)]
pub struct Ended {
    pub row: LeaseRow,
    /// Its deadline. If it has none, that of the lease that it ended with.
    pub due: Nanos,
    /// In ascending order.
    pub keys: Vec<Bytes>,
}

impl LeaseTable {
    pub fn new(clock: Nanos) -> LeaseTable {
        LeaseTable {
            clock,
            index: Index::new(0),
            slab: Slab::default(),
            children: BTreeMap::new(),
            groups: Groups::default(),
            guards: Guards::default(),
            graced: Graced::default(),
            wheel: Wheel::new(tick(clock)),
            ready: BTreeMap::new(),
            fingerprint: Sum::default(),
            bytes: 0,
            damage: None,
            bugs: Bugs::default(),
        }
    }

    /// Must be called while the table is empty. See [`index`].
    pub(crate) fn set_index_seed(&mut self, seed: u64) {
        assert!(self.is_empty(), "the leases that are there would not be found any more");
        self.index = Index::new(seed);
    }

    #[cfg(feature = "planted-bugs")]
    pub(crate) fn set_bugs(&mut self, bugs: Bugs) {
        self.bugs = bugs;
    }

    /// Adds a lease from a checkpoint. Parents may come after their children. `finish_load` checks them.
    pub fn load(&mut self, row: LeaseRow) {
        let damage = if row.terms.id.is_none() {
            "a lease has no id"
        } else if self.is_taken(&row.terms) {
            "two leases have the same id"
        } else if row.depth > DEPTH_MAX {
            "a lease is deeper than a tree may grow"
        } else if row.terms.parent.is_none() != (row.depth == 0) {
            "a lease without a parent is not at depth 0, or one with a parent is"
        } else if row.base > row.deadline {
            "a lease ends before its last renewal said"
        } else if row.terms.is_untimed() && row.deadline != Nanos::MAX {
            "a lease without a TTL has a deadline"
        } else {
            self.insert(row);
            return;
        };
        self.damage.get_or_insert(damage);
    }

    pub fn finish_load(&mut self) -> Result<(), &'static str> {
        if let Some(damage) = self.damage {
            return Err(damage);
        }
        for (parent, children) in &self.children {
            let slot = self.slot(*parent).ok_or("the parent of a lease is missing")?;
            let parent = self.slab.get_mut(slot);
            parent.has_children = true;
            let depth = parent.depth;
            for child in children {
                let child = self.living(*child);
                if child.depth != depth + 1 {
                    return Err("the depth of a lease does not match its parent");
                }
            }
        }
        // Only now is it certain that the parents form no cycle.
        if self.slab.iter().any(|lease| lease.bucket != UNTIMED && lease.deadline > self.cap(lease)) {
            return Err("a lease ends after its parent or its lifetime");
        }
        Ok(())
    }

    /// The current reading of the lease clock.
    pub fn clock(&self) -> Nanos {
        self.clock
    }

    /// Advances the lease clock to this time. The clock never goes back.
    pub fn advance(&mut self, c: Nanos) {
        self.clock = self.clock.max(c);
    }

    /// Adds a lease. Its `base` is `at` plus the TTL, and its deadline is one grace period later. The parent's deadline and the end of the
    /// lifetime limit both.
    pub fn grant(&mut self, terms: LeaseTerms, at: Nanos) -> Result<LeaseRow, Refusal> {
        assert!(!terms.id.is_none(), "valid terms have an ID");
        if self.is_taken(&terms) {
            return Err(Refusal::LeaseExists);
        }
        let depth = self.depth_below(terms.parent)?;
        if depth > 0 {
            self.living_mut(terms.parent).has_children = true;
        }
        let (base, deadline) = if terms.is_untimed() {
            (Nanos::MAX, Nanos::MAX)
        } else {
            let cap = self.end_above(terms.parent).min(terms.lifetime_end(at));
            let usable = at + terms.ttl;
            (usable.min(cap), (usable + terms.details().grace).min(cap))
        };
        let row = LeaseRow { terms, deadline, base, granted_at: at, depth };
        self.insert(row.clone());
        Ok(row)
    }

    /// The depth of a new lease with this parent.
    pub(crate) fn depth_below(&self, parent: LeaseId) -> Result<u32, Refusal> {
        if parent.is_none() {
            return Ok(0);
        }
        let parent = self.find(parent).ok_or(Refusal::ParentNotFound)?;
        if parent.terms.is_cache() {
            return Err(Refusal::CacheLease);
        }
        let depth = u32::from(parent.depth);
        if depth < DEPTH_MAX { Ok(depth + 1) } else { Err(Refusal::TreeTooDeep) }
    }

    /// The first lease that is due at `now`, by (deadline, depth, ID). `None` if there is none.
    ///
    /// `now` may be ahead of the lease clock, because this changes nothing that is visible.
    pub fn next_due(&mut self, now: Nanos) -> Option<(LeaseId, Nanos)> {
        if tick(now) > self.wheel.reached() {
            self.turn(tick(now));
        }
        let (&(deadline, _, id), _) = self.ready.first_key_value()?;
        (deadline <= now).then_some((id, deadline))
    }

    /// Turns the wheel to `until`.
    fn turn(&mut self, until: u64) {
        let taken = self.wheel.take(until);
        self.wheel.reach(until);
        let mut due = Vec::new();
        for slot in taken.into_iter().flatten() {
            let lease = self.slab.get_mut(slot);
            if tick(lease.deadline) <= until {
                lease.bucket = READY;
                due.push((lease.due(), slot));
            } else {
                self.queue(slot);
            }
        }
        if due.len() > self.ready.len() {
            // For very many leases it is much faster to sort them and build the tree at once.
            self.ready.append(&mut due.into_iter().collect());
        } else {
            self.ready.extend(due);
        }
    }

    /// A lower bound for the first deadline. It is fast but not exact. `None` without leases.
    pub fn next_due_bound(&self) -> Option<Nanos> {
        let ready = self.ready.first_key_value().map(|(&(deadline, ..), _)| deadline);
        ready.into_iter().chain(self.wheel.next_start()).min()
    }

    /// The leases of `ids` that exist and are not below another of them, sorted by ID.
    pub(crate) fn tops(&self, ids: &[LeaseId]) -> Vec<LeaseId> {
        let found: BTreeSet<LeaseId> = ids.iter().copied().filter(|id| self.contains(*id)).collect();
        let is_top = |id: &LeaseId| !self.ancestors(*id).any(|above| found.contains(&above));
        found.iter().copied().filter(is_top).collect()
    }

    /// The leases above this one, from its parent to the root.
    fn above(&self, id: LeaseId) -> impl Iterator<Item = &Lease> {
        let parent = |lease: &&Lease| self.find(lease.terms.parent);
        core::iter::successors(self.find(id).as_ref().and_then(parent), parent)
    }

    /// The IDs of the leases above this one, from its parent to the root.
    pub(crate) fn ancestors(&self, id: LeaseId) -> impl Iterator<Item = LeaseId> {
        self.above(id).map(|lease| lease.terms.id)
    }

    /// The lease whose times count for this one: itself, or the nearest lease above it that has a TTL.
    pub(crate) fn timing(&self, id: LeaseId) -> Option<LeaseRow> {
        let lease = self.find(id)?;
        let timed = core::iter::once(lease).chain(self.above(id)).find(|lease| lease.bucket != UNTIMED);
        timed.map(Lease::row)
    }

    /// Removes a lease and its descendants. Returns them in the order of a [`Descent`].
    pub fn end(&mut self, id: LeaseId) -> Vec<Ended> {
        let Some(lease) = self.find(id) else { return Vec::new() };
        let parent = lease.terms.parent;
        let deadline = lease.deadline;
        let has_children = lease.has_children;
        if !parent.is_none() {
            self.unlink(id, parent);
        }
        if !has_children {
            return Vec::from([self.remove(id, deadline)]);
        }
        let leases: Vec<LeaseId> = self.subtree(id).collect();
        leases.into_iter().map(|id| self.remove(id, deadline)).collect()
    }

    /// Removes `child` from the children of its parent.
    fn unlink(&mut self, child: LeaseId, parent: LeaseId) {
        let siblings = self.children.get_mut(&parent).expect("a parent knows its children");
        siblings.remove(&child);
        if siblings.is_empty() {
            self.children.remove(&parent);
            self.living_mut(parent).has_children = false;
        }
    }

    /// Removes one lease of a tree that ends completely. `deadline` is that of the tree.
    fn remove(&mut self, id: LeaseId, deadline: Nanos) -> Ended {
        let slot = self.slot(id).expect("a living lease has a slot");
        self.index.remove(id, slot);
        self.unqueue(slot);
        let lease = self.slab.remove(slot);
        self.groups.remove(&lease.terms);
        self.guards.remove(&lease.terms);
        let row = lease.row();
        self.graced.remove(&row);
        self.fingerprint.remove(fingerprint::of_lease(&row));
        self.bytes -= lease_bytes(&lease.terms);
        if lease.has_children {
            self.children.remove(&id);
        }
        self.shrink();
        Ended { due: row.deadline.min(deadline), row, keys: lease.keys.into_vec() }
    }

    /// Releases memory gradually when few of many leases are left.
    fn shrink(&mut self) {
        let LeaseTable { index, slab, wheel, ready, .. } = self;
        slab.shrink(|lease, before, slot| {
            index.replace(lease.terms.id, before, slot);
            match lease.bucket {
                READY => {
                    *ready.get_mut(&lease.due()).expect("a lease that is marked as ready is there") = slot
                }
                UNTIMED => {}
                _ => wheel.replace(lease.place(), slot),
            }
        });
        if index.len() < index.capacity() / SPARSE_INDEX {
            index.shrink_to(index.len() * 2);
        }
    }

    /// Checks that keys can be attached to a lease, or to none.
    pub(crate) fn check_attach(&self, id: LeaseId) -> Result<(), Refusal> {
        let is_cache = !id.is_none() && self.terms(id).ok_or(Refusal::LeaseNotFound)?.is_cache();
        if is_cache { Err(Refusal::CacheLease) } else { Ok(()) }
    }

    /// Attaches `key` to `lease`, and detaches it from the lease `before`. The caller has checked that `lease` exists.
    pub fn attach(&mut self, key: Bytes, before: LeaseId, lease: LeaseId) {
        if before != lease {
            self.detach(&key, before);
        }
        self.groups.attach(&key, lease);
        self.living_mut(lease).keys.insert(key);
    }

    /// Detaches `key` from its lease. Does nothing if the lease has just ended.
    pub fn detach(&mut self, key: &Bytes, lease: LeaseId) {
        if let Some(slot) = self.slot(lease) {
            let found = self.slab.get_mut(slot).keys.remove(key);
            assert!(found, "lease {lease} does not have the key that is taken off it");
            self.groups.detach(key, lease);
        }
    }

    pub fn get(&self, id: LeaseId) -> Option<LeaseRow> {
        self.find(id).map(Lease::row)
    }

    pub fn contains(&self, id: LeaseId) -> bool {
        self.slot(id).is_some()
    }

    /// In ascending order.
    pub fn keys(&self, id: LeaseId) -> Vec<Bytes> {
        self.find(id).map(|lease| lease.keys.to_vec()).unwrap_or_default()
    }

    /// The first `limit` keys after `last` (`None`: from the start) in ascending order.
    pub(crate) fn keys_behind(&self, id: LeaseId, last: Option<&Bytes>, limit: usize) -> Vec<Bytes> {
        self.find(id).map(|lease| lease.keys.behind(last, limit)).unwrap_or_default()
    }

    /// In ascending order.
    pub(crate) fn keys_of(&self, id: LeaseId) -> impl Iterator<Item = &Bytes> {
        self.find(id).into_iter().flat_map(|lease| lease.keys.iter())
    }

    /// The first key of a lease that is `start` or after it.
    pub(crate) fn key_from(&self, id: LeaseId, start: &[u8]) -> Option<&Bytes> {
        self.find(id)?.keys.first_from(start)
    }

    pub(crate) fn terms(&self, id: LeaseId) -> Option<&LeaseTerms> {
        self.find(id).map(|lease| &lease.terms)
    }

    pub(crate) fn key_count(&self, id: LeaseId) -> usize {
        self.find(id).map_or(0, |lease| lease.keys.len())
    }

    /// See [`crate::State::lease_page`].
    pub(crate) fn page(&self, end: usize) -> Option<(usize, impl Iterator<Item = (LeaseId, Nanos)>)> {
        let (number, leases) = self.slab.chunk_before(end)?;
        Some((number, leases.map(|lease| (lease.terms.id, lease.deadline))))
    }

    /// All leases, sorted by deadline, then ID.
    pub fn list(&self) -> Vec<LeaseId> {
        let mut leases: Vec<_> = self.slab.iter().map(|lease| (lease.deadline, lease.terms.id)).collect();
        leases.sort_unstable();
        leases.into_iter().map(|(_, id)| id).collect()
    }

    pub fn len(&self) -> usize {
        self.index.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All rows, sorted by ID. For hashes and checks.
    pub fn rows(&self) -> Vec<LeaseRow> {
        let mut rows: Vec<_> = self.slab.iter().map(Lease::row).collect();
        rows.sort_unstable_by_key(|row| row.terms.id);
        rows
    }

    pub(crate) fn fingerprint(&self) -> Sum {
        self.fingerprint
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    fn find(&self, id: LeaseId) -> Option<&Lease> {
        self.slot(id).map(|slot| self.slab.get(slot))
    }

    fn slot(&self, id: LeaseId) -> Option<u32> {
        self.index.get(&self.slab, id)
    }

    fn living(&self, id: LeaseId) -> &Lease {
        self.find(id).expect("the caller knows that the lease lives")
    }

    fn living_mut(&mut self, id: LeaseId) -> &mut Lease {
        let slot = self.slot(id).expect("the caller knows that the lease lives");
        self.slab.get_mut(slot)
    }

    /// The latest time at which a lease can end.
    fn cap(&self, lease: &Lease) -> Nanos {
        let end_above = self.end_above(lease.terms.parent);
        if self.bugs.has(Bug::LifetimeNotCapped) {
            return end_above;
        }
        end_above.min(lease.terms.lifetime_end(lease.granted_at))
    }

    /// When the leases from `parent` up end, which limits those below.
    fn end_above(&self, mut parent: LeaseId) -> Nanos {
        if self.bugs.has(Bug::ChildNotCapped) {
            return Nanos::MAX;
        }
        while !parent.is_none() {
            let lease = self.find(parent).expect("a parent lives as long as its children");
            if lease.bucket != UNTIMED {
                return lease.deadline;
            }
            parent = lease.terms.parent;
        }
        Nanos::MAX
    }

    /// Adds a lease to all indexes. The caller sets the parent's `has_children`.
    fn insert(&mut self, row: LeaseRow) {
        self.fingerprint.add(fingerprint::of_lease(&row));
        self.bytes += lease_bytes(&row.terms);
        self.graced.insert(&row);
        let LeaseRow { terms, deadline, base, granted_at, depth } = row;
        let id = terms.id;
        self.groups.insert(&terms);
        self.guards.insert(&terms);
        if !terms.parent.is_none() {
            self.children.entry(terms.parent).or_default().insert(id);
        }
        let slot = self.slab.insert(Lease {
            terms,
            deadline,
            base,
            granted_at,
            keys: Keys::default(),
            index: 0,
            bucket: READY,
            depth: u8::try_from(depth).expect("trees are not that deep"),
            has_children: false,
        });
        self.index.insert(id, slot);
        self.queue(slot);
    }

    /// Queues a lease for its deadline. It must not be queued yet.
    fn queue(&mut self, slot: u32) {
        let lease = self.slab.get_mut(slot);
        if lease.terms.is_untimed() {
            lease.bucket = UNTIMED;
            return;
        }
        let due_at = tick(lease.deadline);
        if due_at <= self.wheel.reached() {
            lease.bucket = READY;
            self.ready.insert(lease.due(), slot);
        } else {
            WheelPosition { bucket: lease.bucket, index: lease.index } = self.wheel.insert(slot, due_at);
        }
    }

    /// Removes a lease from its queue. Must happen before its deadline changes.
    fn unqueue(&mut self, slot: u32) {
        let lease = self.slab.get(slot);
        if lease.bucket == READY {
            self.ready.remove(&lease.due()).expect("a lease that is marked as ready is there");
        } else if lease.bucket != UNTIMED {
            let place = lease.place();
            if let Some(moved) = self.wheel.remove(place) {
                self.slab.get_mut(moved).index = place.index;
            }
        }
    }
}

impl Lease {
    fn due(&self) -> Due {
        (self.deadline, self.depth, self.terms.id)
    }

    fn grace(&self) -> Nanos {
        self.terms.details().grace
    }

    /// Whether it still queues for the resource that it was granted with, if there is one.
    fn has_claim(&self) -> bool {
        let resource = &self.terms.details().resource;
        resource.is_empty() || self.keys.contains(&claim_key(resource, self.terms.id))
    }

    fn place(&self) -> WheelPosition {
        WheelPosition { bucket: self.bucket, index: self.index }
    }

    fn row(&self) -> LeaseRow {
        LeaseRow {
            terms: self.terms.clone(),
            deadline: self.deadline,
            base: self.base,
            granted_at: self.granted_at,
            depth: u32::from(self.depth),
        }
    }
}

#[cfg(test)]
mod tests;
