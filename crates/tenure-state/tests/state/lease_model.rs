//! Compares the lease table with a simple model.
//!
//! Two tables get the same operations as the model. The second one is also asked much more often which leases are due, looks ahead of its
//! clock, and is sometimes rebuilt from its rows. None of this may change a result.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use tenure_state::applied::{LeaseRow, Renewed};
use tenure_state::claim::claim_key;
use tenure_state::command::{LeaseDetails, LeaseTerms, Renewal};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::lease::{DEPTH_MAX, Ended, LeaseTable};
use tenure_state::refusal::Refusal;

/// What `end` returns, in a form that can be compared.
type Gone = (LeaseId, Nanos, Vec<Bytes>);

struct Model {
    clock: u64,
    rows: BTreeMap<LeaseId, LeaseRow>,
    lease_of: BTreeMap<Bytes, LeaseId>,
}

impl Model {
    /// The latest time at which a lease can end: the first deadline above it, or the end of its lifetime.
    fn cap(&self, row: &LeaseRow) -> Nanos {
        let lifetime = row.terms.details().lifetime;
        let mut cap = if lifetime == Nanos::ZERO { Nanos::MAX } else { row.granted_at + lifetime };
        let mut lease = row;
        while let Some(parent) = self.rows.get(&lease.terms.parent) {
            cap = cap.min(parent.deadline);
            lease = parent;
        }
        cap
    }

    fn grant(&mut self, terms: LeaseTerms, at: Nanos) -> Result<LeaseRow, Refusal> {
        if self.rows.contains_key(&terms.id) {
            return Err(Refusal::LeaseExists);
        }
        let mut depth = 0;
        if !terms.parent.is_none() {
            depth = self.rows.get(&terms.parent).ok_or(Refusal::ParentNotFound)?.depth + 1;
        }
        if depth > DEPTH_MAX {
            return Err(Refusal::TreeTooDeep);
        }
        let mut row = LeaseRow { depth, ..LeaseRow::root(terms, at) };
        if is_untimed(&row) {
            (row.deadline, row.base) = (Nanos::MAX, Nanos::MAX);
        } else {
            let (usable, cap) = (at + row.terms.ttl, self.cap(&row));
            row.deadline = (usable + row.terms.details().grace).min(cap);
            row.base = usable.min(cap);
        }
        self.rows.insert(row.terms.id, row.clone());
        Ok(row)
    }

    /// Leases sorted by (depth, ID).
    fn parents_first(&self) -> Vec<LeaseId> {
        let mut ids: Vec<_> = self.rows.values().map(|row| (row.depth, row.terms.id)).collect();
        ids.sort();
        ids.into_iter().map(|(_, id)| id).collect()
    }

    fn renew(&mut self, renewal: &Renewal, at: Nanos) -> Vec<Renewed> {
        let Renewal { ids, ttl, at_least } = renewal;
        for id in self.parents_first() {
            if ids.contains(&id) && !is_untimed(&self.rows[&id]) {
                let mut row = self.rows[&id].clone();
                row.terms.ttl = ttl.unwrap_or(row.terms.ttl);
                let (usable, grace) = (at + row.terms.ttl.max(*at_least), row.terms.details().grace);
                row.deadline = row.deadline.max((usable + grace).min(self.cap(&row)));
                row.base = row.base.max(usable.min(self.cap(&row))).max(row.deadline.saturating_sub(grace));
                self.rows.insert(id, row);
            }
        }
        let now = at.max(Nanos(self.clock));
        ids.iter().map(|&id| self.renewed(id, *at_least, now)).collect()
    }

    fn renewed(&self, id: LeaseId, at_least: Nanos, now: Nanos) -> Renewed {
        let Some(row) = self.rows.get(&id) else { return Renewed { id, remaining: None, is_whole: false } };
        let mut timing = row;
        while is_untimed(timing) {
            timing = &self.rows[&timing.terms.parent];
        }
        let mut remaining = timing.usable_until().saturating_sub(now);
        if !is_untimed(row) {
            remaining = remaining.min(row.terms.ttl.max(at_least));
        }
        let resource = &row.terms.details().resource;
        let has_claim = resource.is_empty() || self.lease_of.get(&claim_key(resource, id)) == Some(&id);
        Renewed { id, remaining: Some(remaining), is_whole: remaining >= row.terms.ttl && has_claim }
    }

    fn take_over(&mut self, grace: Nanos) {
        let clock = Nanos(self.clock);
        for id in self.parents_first() {
            let mut row = self.rows[&id].clone();
            if row.deadline < clock + grace {
                let span = row.terms.ttl.min(grace);
                let latest = row.base + row.terms.details().grace + span + span + span;
                row.deadline = row.deadline.max((clock + span).min(latest).min(self.cap(&row)));
                self.rows.insert(id, row);
            }
        }
    }

    fn next_due(&self, now: Nanos) -> Option<(LeaseId, Nanos)> {
        let due = self.rows.values().filter(|row| row.deadline <= now && !is_untimed(row));
        due.min_by_key(|row| (row.deadline, row.depth, row.terms.id)).map(|row| (row.terms.id, row.deadline))
    }

    fn keys(&self, id: LeaseId) -> Vec<Bytes> {
        self.lease_of.iter().filter(|(_, lease)| **lease == id).map(|(key, _)| key.clone()).collect()
    }

    fn end(&mut self, id: LeaseId) -> Vec<Gone> {
        let mut level: Vec<LeaseId> = self.rows.get(&id).map(|row| row.terms.id).into_iter().collect();
        let mut gone = Vec::new();
        let due = self.rows.get(&id).map_or(Nanos::MAX, |row| row.deadline);
        while !level.is_empty() {
            let below = self
                .rows
                .values()
                .filter(|row| level.contains(&row.terms.parent))
                .map(|row| row.terms.id)
                .collect();
            for id in level {
                gone.push((id, self.rows[&id].deadline.min(due), self.keys(id)));
                self.rows.remove(&id);
            }
            level = below;
        }
        self.lease_of.retain(|_, lease| self.rows.contains_key(lease));
        gone
    }

    fn list(&self) -> Vec<LeaseId> {
        let mut ids: Vec<_> = self.rows.values().map(|row| (row.deadline, row.terms.id)).collect();
        ids.sort();
        ids.into_iter().map(|(_, id)| id).collect()
    }
}

/// Whether a lease has no deadline of its own.
fn is_untimed(row: &LeaseRow) -> bool {
    row.terms.ttl == Nanos::ZERO && !row.terms.parent.is_none()
}

#[derive(Clone, Debug)]
enum Step {
    Grant {
        terms: LeaseTerms,
        off: i64,
    },
    Renew {
        renewal: Renewal,
        off: i64,
    },
    TakeOver {
        grace: Nanos,
    },
    Advance {
        by: u64,
    },
    ExpireSome {
        limit: usize,
    },
    Revoke {
        id: LeaseId,
    },
    Attach {
        key: Bytes,
        lease: LeaseId,
    },
    Detach {
        key: Bytes,
    },
    /// Makes only the second table look this far ahead.
    Look {
        ahead: u64,
    },
    /// Makes only the second table load its rows in another order.
    Reload {
        rotation: usize,
    },
}

const SECOND: u64 = 1_000_000_000;
const DAY: u64 = 86_400 * SECOND;

fn an_id() -> impl Strategy<Value = LeaseId> {
    prop_oneof![8 => 1..16i64, 1 => -3..0i64, 1 => 1..60i64, 1 => prop_oneof![Just(i64::MIN), Just(i64::MAX)]]
        .prop_map(LeaseId)
}

fn a_parent() -> impl Strategy<Value = LeaseId> {
    prop_oneof![1 => Just(LeaseId::NONE), 2 => an_id()]
}

const RESOURCE: &[u8] = b"r";

fn a_key() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        2 => (0..20u8).prop_map(|number| Bytes::from(vec![b'k', number])),
        1 => an_id().prop_map(|id| claim_key(RESOURCE, id)),
    ]
}

/// Some spans are often equal, the others have all sizes.
fn a_span() -> impl Strategy<Value = u64> {
    prop_oneof![
        4 => (1..6u64).prop_map(|n| n * SECOND),
        2 => 0..5 * SECOND,
        2 => (0..20u64).prop_map(|n| n << 20),
        1 => 0..100_000 * SECOND,
        1 => (0..63u32, 0..3u64).prop_map(|(bits, off)| ((1u64 << bits) + off).saturating_sub(1)),
        1 => Just(9_000_000_000 * SECOND),
    ]
}

/// Most leases have none.
fn details() -> impl Strategy<Value = LeaseDetails> {
    let time = || prop_oneof![3 => Just(0), 1 => a_span()].prop_map(Nanos);
    (time(), time(), prop::bool::weighted(0.1)).prop_map(|(grace, lifetime, has_resource)| LeaseDetails {
        grace,
        lifetime,
        resource: Bytes::from_static(if has_resource { RESOURCE } else { b"" }),
        ..LeaseDetails::default()
    })
}

fn a_renewal() -> impl Strategy<Value = Renewal> {
    let ttl = prop_oneof![4 => Just(None), 1 => a_span().prop_map(|ttl| Some(Nanos(ttl.max(1))))];
    let at_least = prop_oneof![4 => Just(0), 1 => a_span()].prop_map(Nanos);
    (btree_set(an_id(), 0..25), ttl, at_least).prop_map(|(ids, ttl, at_least)| Renewal {
        ids: Vec::from_iter(ids),
        ttl,
        at_least,
    })
}

fn a_step() -> impl Strategy<Value = Step> {
    // Most stamps are at C. Some are before it or ahead of it.
    let off = prop_oneof![4 => Just(0), 1 => -3_000_000_000..1_000_000_000i64];
    prop_oneof![
        10 => (an_id(), prop_oneof![6 => a_span(), 1 => Just(0)], a_parent(), details(), off.clone())
            .prop_map(|(id, ttl, parent, details, off)| {
                let terms = LeaseTerms { parent, ..LeaseTerms::new(id, Nanos(ttl)).with(details) };
                Step::Grant { terms, off }
            }),
        4 => (a_renewal(), off).prop_map(|(renewal, off)| Step::Renew { renewal, off }),
        2 => a_span().prop_map(|grace| Step::TakeOver { grace: Nanos(grace) }),
        4 => prop_oneof![0..2 * SECOND, (0..30u64).prop_map(|n| n << 19)].prop_map(|by| Step::Advance { by }),
        1 => prop_oneof![a_span(), 0..4000 * DAY].prop_map(|by| Step::Advance { by }),
        3 => (0..4usize).prop_map(|limit| Step::ExpireSome { limit }),
        1 => an_id().prop_map(|id| Step::Revoke { id }),
        3 => (a_key(), an_id()).prop_map(|(key, lease)| Step::Attach { key, lease }),
        1 => a_key().prop_map(|key| Step::Detach { key }),
        3 => a_span().prop_map(|ahead| Step::Look { ahead }),
        1 => (0..50usize).prop_map(|rotation| Step::Reload { rotation }),
    ]
}

fn gone(ended: Vec<Ended>) -> Vec<Gone> {
    ended.into_iter().map(|ended| (ended.row.terms.id, ended.due, ended.keys)).collect()
}

fn reload(table: &LeaseTable, rotation: usize) -> LeaseTable {
    let mut rows = table.rows();
    if !rows.is_empty() {
        let by = rotation % rows.len();
        rows.rotate_left(by);
    }
    let mut loaded = LeaseTable::new(table.clock());
    for row in &rows {
        loaded.load(row.clone());
    }
    loaded.finish_load().expect("the rows of a sound table are sound");
    for row in &rows {
        for key in table.keys(row.terms.id) {
            loaded.attach(key, LeaseId::NONE, row.terms.id);
        }
    }
    loaded
}

/// `changed` must have exactly the rows that differ between before and after.
fn check_changed(
    before: &BTreeMap<LeaseId, LeaseRow>,
    after: &BTreeMap<LeaseId, LeaseRow>,
    changed: &[LeaseRow],
) {
    let told: BTreeMap<_, _> = changed.iter().map(|row| (row.terms.id, row)).collect();
    let real =
        after.iter().filter(|(id, row)| before.get(id) != Some(row)).map(|(id, row)| (*id, row)).collect();
    assert_eq!(told, real);
}

fn compare(model: &Model, table: &LeaseTable) {
    table.assert_invariants();
    assert_eq!(table.clock(), Nanos(model.clock));
    assert_eq!(table.rows(), model.rows.values().cloned().collect::<Vec<_>>());
    assert_eq!(table.list(), model.list());
    assert_eq!(table.len(), model.rows.len());
    for (&id, row) in &model.rows {
        assert_eq!(table.get(id).as_ref(), Some(row));
        assert_eq!(table.keys(id), model.keys(id));
    }
    let earliest = model.rows.values().map(|row| row.deadline).min();
    assert_eq!(table.next_due_bound().is_some(), earliest.is_some());
    assert!(table.next_due_bound() <= earliest);
}

/// Ends up to `limit` due trees and compares each.
fn expire(model: &mut Model, tables: &mut [LeaseTable; 2], limit: usize) {
    let now = Nanos(model.clock);
    for _ in 0..limit {
        let due = model.next_due(now);
        for table in tables.iter_mut() {
            assert_eq!(table.next_due(now), due);
        }
        let Some((id, _)) = due else { break };
        let weights = tables.each_ref().map(|table| table.weight(id, usize::MAX));
        let expected = model.end(id);
        for (table, weight) in tables.iter_mut().zip(weights) {
            let ended = gone(table.end(id));
            assert_eq!(weight, ended.iter().map(|(_, _, keys)| 1 + keys.len()).sum::<usize>());
            assert_eq!(ended, expected);
        }
    }
}

fn run(start: u64, steps: Vec<Step>) {
    let mut model = Model { clock: start, rows: BTreeMap::new(), lease_of: BTreeMap::new() };
    let mut tables = [LeaseTable::new(Nanos(start)), LeaseTable::new(Nanos(start))];
    for step in steps {
        let clock = model.clock;
        match step {
            Step::Grant { terms, off } => {
                let at = Nanos(clock.saturating_add_signed(off));
                let expected = model.grant(terms.clone(), at);
                for table in &mut tables {
                    assert_eq!(table.grant(terms.clone(), at), expected);
                }
            }
            Step::Renew { renewal, off } => {
                let at = Nanos(clock.saturating_add_signed(off));
                let before = model.rows.clone();
                let expected = model.renew(&renewal, at);
                for table in &mut tables {
                    let mut changed = Vec::new();
                    assert_eq!(table.renew_as(&renewal, at, &mut changed), expected);
                    check_changed(&before, &model.rows, &changed);
                }
            }
            Step::TakeOver { grace } => {
                let before = model.rows.clone();
                model.take_over(grace);
                let mut changed = [Vec::new(), Vec::new()];
                for (table, changed) in tables.iter_mut().zip(&mut changed) {
                    table.take_over(grace, changed);
                    check_changed(&before, &model.rows, changed);
                }
                assert_eq!(changed[0], changed[1], "the order of the rows depends on the past");
            }
            Step::Advance { by } => {
                model.clock = clock.saturating_add(by);
                for table in &mut tables {
                    table.advance(Nanos(model.clock));
                    table.advance(Nanos(clock));
                }
            }
            Step::ExpireSome { limit } => expire(&mut model, &mut tables, limit),
            Step::Revoke { id } => {
                let expected = model.end(id);
                for table in &mut tables {
                    assert_eq!(gone(table.end(id)), expected);
                }
            }
            Step::Attach { key, lease } => {
                if model.rows.contains_key(&lease) {
                    let before = model.lease_of.insert(key.clone(), lease).unwrap_or_default();
                    for table in &mut tables {
                        table.attach(key.clone(), before, lease);
                    }
                }
            }
            Step::Detach { key } => {
                if let Some(lease) = model.lease_of.remove(&key) {
                    for table in &mut tables {
                        table.detach(&key, lease);
                    }
                }
            }
            Step::Look { ahead } => {
                let now = Nanos(clock.saturating_add(ahead));
                assert_eq!(tables[1].next_due(now), model.next_due(now));
            }
            Step::Reload { rotation } => tables[1] = reload(&tables[1], rotation),
        }
        for table in &tables {
            compare(&model, table);
        }
        // The second table works ahead, and is asked all the time, at its clock and somewhat ahead of it.
        tables[1].prepare(3);
        for ahead in [0, SECOND / 50] {
            let now = Nanos(model.clock.saturating_add(ahead));
            assert_eq!(tables[1].next_due(now), model.next_due(now));
        }
    }

    // At the end, all leases end in the same order.
    model.clock = u64::MAX;
    for table in &mut tables {
        table.advance(Nanos::MAX);
    }
    expire(&mut model, &mut tables, usize::MAX);
    for table in &tables {
        compare(&model, table);
        assert!(table.is_empty());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn behaves_like_the_model(start in prop_oneof![Just(0), a_span()], steps in vec(a_step(), 0..100)) {
        run(start, steps);
    }
}
