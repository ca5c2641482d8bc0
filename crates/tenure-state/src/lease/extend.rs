//! How leases get more time: from renewals, and from a new leader.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::mem;

use super::wheel::tick;
use super::{Lease, LeaseTable, READY, UNTIMED};
use crate::applied::{LeaseRow, Renewed};
use crate::bugs::Bug;
use crate::command::Renewal;
use crate::fingerprint;
use crate::ids::{LeaseId, Nanos};

/// How many leases are looked up before the first of them is renewed. So their cache misses overlap.
const BLOCK: usize = 32;

/// How long a renewal lasts. By default as long as the TTL of the lease.
#[derive(Clone, Copy, Default)]
struct Span<'a> {
    /// The new TTL of the lease.
    ttl: Option<Nanos>,
    /// The leases that keep their TTL instead, in ascending order.
    protected: &'a [LeaseId],
    at_least: Nanos,
}

impl LeaseTable {
    /// Renews each of `ids` for its TTL. See [`LeaseTable::renew_as`].
    pub fn renew(&mut self, ids: &[LeaseId], at: Nanos, changed: &mut Vec<LeaseRow>) -> Vec<Renewed> {
        self.renew_all(ids, Span::default(), at, changed)
    }

    /// Renews each lease: moves its `base` to `at` plus the TTL, and its deadline to one grace period later. Neither moves back. The
    /// parent's deadline and the end of the lifetime limit both, so parents are renewed before their children.
    ///
    /// Returns results in the order of the IDs, and adds new rows to `changed`. A holder-only lease is found only by its renewal ID, which
    /// is also in its result.
    pub fn renew_as(&mut self, renewal: &Renewal, at: Nanos, changed: &mut Vec<LeaseRow>) -> Vec<Renewed> {
        self.renew_protecting(renewal, &[], at, changed)
    }

    /// The same, but the `protected` leases keep their TTL. They are in ascending order.
    pub(crate) fn renew_protecting(
        &mut self,
        renewal: &Renewal,
        protected: &[LeaseId],
        at: Nanos,
        changed: &mut Vec<LeaseRow>,
    ) -> Vec<Renewed> {
        let Renewal { ids, ttl, at_least } = renewal;
        self.renew_all(ids, Span { ttl: *ttl, protected, at_least: *at_least }, at, changed)
    }

    /// The leases of a renewal that do not have the TTL that it asks for.
    pub(crate) fn with_other_ttl(&self, renewal: &Renewal) -> BTreeSet<LeaseId> {
        let Some(ttl) = renewal.ttl else { return BTreeSet::new() };
        let leases = renewal.ids.iter().filter_map(|id| self.terms(self.resolve(*id)));
        leases.filter(|terms| terms.ttl != ttl).map(|terms| terms.id).collect()
    }

    fn renew_all(
        &mut self,
        ids: &[LeaseId],
        span: Span<'_>,
        at: Nanos,
        changed: &mut Vec<LeaseRow>,
    ) -> Vec<Renewed> {
        // Roots can be renewed in any order. The others are renewed after them, sorted by depth.
        let mut nested = Vec::new();
        let mut renewed = Vec::with_capacity(ids.len());
        changed.reserve(ids.len());
        for block in ids.chunks(BLOCK) {
            let mut found = [None; BLOCK];
            for (slot, id) in found.iter_mut().zip(block) {
                *slot = self.index.guess(*id);
            }
            for (slot, id) in found.iter_mut().zip(block) {
                if slot.is_some_and(|slot| self.slab.get(slot).terms.id != *id) {
                    *slot = self.slot(*id);
                }
            }
            if !self.guards.is_empty() {
                for (slot, id) in found.iter_mut().zip(block) {
                    *slot = match *slot {
                        None => self.slot(self.resolve(*id)),
                        Some(slot) => {
                            let is_guarded = self.slab.get(slot).terms.details().is_holder_only();
                            (!is_guarded || self.bugs.has(Bug::SecretUnchecked)).then_some(slot)
                        }
                    };
                }
            }
            let roots = found.map(|slot| slot.is_some_and(|slot| self.slab.get(slot).terms.parent.is_none()));
            for ((&id, slot), is_root) in block.iter().zip(found).zip(roots) {
                let missing = Renewed { id, remaining: None, is_whole: false };
                renewed.push(match slot {
                    None => missing,
                    Some(slot) if is_root => {
                        Renewed { id, ..self.renew_slot(slot, Nanos::MAX, span, at, changed) }
                    }
                    Some(slot) => {
                        nested.push((self.slab.get(slot).depth, renewed.len(), slot));
                        missing
                    }
                });
            }
        }
        nested.sort_unstable();
        for (_, position, slot) in nested {
            let lease = self.slab.get(slot);
            let result = if lease.bucket == UNTIMED {
                self.follow(lease, at)
            } else {
                let end_above = self.end_above(lease.terms.parent);
                self.renew_slot(slot, end_above, span, at, changed)
            };
            renewed[position] = Renewed { id: renewed[position].id, ..result };
        }
        renewed
    }

    /// The answer for a lease without a TTL, which has as much time as the one above it.
    fn follow(&self, lease: &Lease, at: Nanos) -> Renewed {
        let id = lease.terms.id;
        let until = self.timing(id).map_or(Nanos::ZERO, |above| above.usable_until());
        let remaining = until.saturating_sub(self.clock.max(at));
        Renewed { id, remaining: Some(remaining), is_whole: lease.has_claim() }
    }

    /// `end_above` is when the leases above it end.
    fn renew_slot(
        &mut self,
        slot: u32,
        end_above: Nanos,
        span: Span<'_>,
        at: Nanos,
        changed: &mut Vec<LeaseRow>,
    ) -> Renewed {
        let now = self.clock.max(at);
        let lease = self.slab.get_mut(slot);
        let id = lease.terms.id;
        let is_cache = lease.terms.is_cache();
        let span = if is_cache { Span::default() } else { span };
        let is_protected = span.protected.binary_search(&id).is_ok();
        let ttl = span.ttl.filter(|_| !is_protected).unwrap_or(lease.terms.ttl);
        // Nearly all leases have no details, so they are looked at only once.
        let (grace, cap, has_claim) = match &lease.terms.details {
            None => (Nanos::ZERO, end_above, true),
            Some(details) => {
                let is_capped = !self.bugs.has(Bug::LifetimeNotCapped);
                let lifetime_end =
                    if is_capped { lease.terms.lifetime_end(lease.granted_at) } else { Nanos::MAX };
                let grace = if self.bugs.has(Bug::RenewalWithoutGrace) { Nanos::ZERO } else { details.grace };
                (grace, end_above.min(lifetime_end), lease.has_claim())
            }
        };
        let lasting = ttl.max(span.at_least);
        let usable = at + lasting;
        let deadline = lease.deadline.max((usable + grace).min(cap));
        let base = lease.base.max(usable.min(cap)).max(deadline.saturating_sub(grace));
        let remaining = base.saturating_sub(now).min(lasting);
        // A cache needs the revision of its prefix with each renewal.
        let is_whole = remaining >= ttl && has_claim && !is_protected && !is_cache;
        let renewed = Renewed { id, remaining: Some(remaining), is_whole };
        if (deadline, base, ttl) == (lease.deadline, lease.base, lease.terms.ttl) {
            return renewed;
        }
        let mut row = lease.row();
        self.graced.renewed(&row, base, self.clock);
        self.fingerprint.remove(fingerprint::of_lease(&row));
        row.deadline = deadline;
        row.base = base;
        row.terms.ttl = ttl;
        self.fingerprint.add(fingerprint::of_lease(&row));
        lease.base = base;
        lease.terms.ttl = ttl;
        if lease.bucket == READY {
            self.unqueue(slot);
            self.slab.get_mut(slot).deadline = deadline;
            self.queue(slot);
        } else {
            // The lease stays where it is in the wheel. The wheel checks the deadline when it returns the lease.
            lease.deadline = deadline;
        }
        changed.push(row);
        renewed
    }

    /// Gives holders time to find a new leader. `grace` is the failover allowance (`--lease-grace`), not the grace period of a lease.
    ///
    /// Each lease is extended until it has `min(ttl, grace)` left. All take-overs since its last renewal add at most three times that. The
    /// parent's deadline and the end of the lifetime still limit it, and the leases of strict caches are not extended. Adds new rows to
    /// `changed`, sorted by depth, then ID.
    pub fn take_over(&mut self, grace: Nanos, changed: &mut Vec<LeaseRow>) {
        let end = self.clock + grace;
        let not_ready = self.ready.split_off(&(end, 0, LeaseId(i64::MIN)));
        let early = mem::replace(&mut self.ready, not_ready);
        let mut found: Vec<(u8, LeaseId, u32)> =
            early.into_iter().map(|((_, depth, id), slot)| (depth, id, slot)).collect();

        let taken = self.wheel.take(tick(end));
        self.wheel.reach(tick(self.clock));
        for slot in taken.into_iter().flatten() {
            let lease = self.slab.get(slot);
            if lease.deadline < end {
                found.push((lease.depth, lease.terms.id, slot));
            } else {
                self.queue(slot);
            }
        }

        found.sort_unstable();
        for (_, _, slot) in found {
            let cap = self.cap(self.slab.get(slot));
            let lease = self.slab.get_mut(slot);
            let span = lease.terms.ttl.min(grace);
            let bounded_from = if self.bugs.has(Bug::TakeOverWithoutBase) {
                lease.deadline
            } else {
                lease.base + lease.grace()
            };
            let extended = (self.clock + span).min(bounded_from + span.saturating_mul(3)).min(cap);
            let extended = if self.bugs.has(Bug::TakeOverRefills) {
                (self.clock + lease.terms.ttl).min(cap)
            } else {
                extended
            };
            // The time that a cache has left must not exceed what writes wait for.
            if extended > lease.deadline && !lease.terms.is_cache() {
                self.fingerprint.remove(fingerprint::of_lease(&lease.row()));
                lease.deadline = extended;
                let row = lease.row();
                self.fingerprint.add(fingerprint::of_lease(&row));
                changed.push(row);
            }
            self.queue(slot);
        }
    }
}
