//! Checks that all members get the same results from their entries. Records these results in the history: which key versions were written,
//! and which leases ended.
//!
//! After a restart, a member applies again what its checkpoint did not contain. The result must be the same as the first time.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tenure_replica::effect::Checkpoint;
use tenure_state::State;
use tenure_state::applied::Change;
use tenure_state::command::{CLAIMS_FORMAT, LEASES_FORMAT};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;

use crate::history::{Commit, Finding, History, Lease, LeaseEnd, LeaseLife};

#[derive(Default)]
pub struct DivergenceCheck {
    members: BTreeMap<u64, Side>,
    lives: Lives,
    /// The greatest index that any member applied.
    front: u64,
    clock: Nanos,
    /// When an applied entry last advanced the lease clock.
    pub stamped_at: u64,
}

/// What one member has applied.
#[derive(Default)]
struct Side {
    /// The lease of each current key.
    on_lease: BTreeMap<Bytes, LeaseId>,
    alive: BTreeMap<LeaseId, (u32, Nanos)>,
    clock: Nanos,
}

#[derive(Default)]
struct Lives {
    /// Numbers the lives of a lease ID. The lease clock at the grant identifies a life.
    lives: BTreeMap<(LeaseId, Nanos), u32>,
    life_count: BTreeMap<LeaseId, u32>,
}

impl DivergenceCheck {
    /// A member starts with this state.
    pub fn restarted(&mut self, member: u64, state: &State) {
        let mut side = Side { clock: state.clock(), ..Side::default() };
        let all = KeyRange::From(Bytes::from_static(&[0]));
        let page = state.range_page(&all, None, state.revision(), usize::MAX);
        for record in page.expect("the present can be read").records {
            side.on_lease.insert(record.key.clone(), record.lease);
        }
        for id in state.leases() {
            let granted_at = state.lease(id).expect("it was just listed").granted_at;
            side.alive.insert(id, (self.lives.life(id, granted_at), granted_at));
        }
        self.members.insert(member, side);
    }
}

impl Lives {
    fn life(&mut self, id: LeaseId, granted_at: Nanos) -> u32 {
        if let Some(nth) = self.lives.get(&(id, granted_at)) {
            return *nth;
        }
        let count = self.life_count.entry(id).or_default();
        *count += 1;
        self.lives.insert((id, granted_at), *count);
        *count
    }
}

impl DivergenceCheck {
    pub fn applied(&mut self, h: u64, member: u64, checkpoint: &Checkpoint, history: &mut History) {
        let side = self.members.entry(member).or_default();
        let clock = checkpoint.meta.clock;
        if clock < side.clock {
            history.findings.push(Finding::ClockWentBack { before: side.clock, after: clock });
        }
        side.clock = clock;
        if clock > self.clock {
            self.clock = clock;
            self.stamped_at = h;
        }
        let is_first = checkpoint.meta.applied > self.front;
        self.front = self.front.max(checkpoint.meta.applied);
        if checkpoint.meta.format >= LEASES_FORMAT {
            history.keeps_ended_since.get_or_insert(h);
        }
        if checkpoint.meta.format >= CLAIMS_FORMAT {
            history.counts_claims_after.get_or_insert(checkpoint.meta.revision.0);
        }
        if checkpoint.meta.pending_jump.is_none() {
            history.ids.extend(checkpoint.meta.history_id);
        }
        // Deleted keys that had a lease, with the revision of the deletion.
        let mut buried: Vec<(LeaseId, i64)> = Vec::new();
        for change in &checkpoint.changes {
            match change {
                Change::Record(record) => {
                    let revision = record.at.main.0;
                    let commit = history
                        .commits
                        .entry(revision)
                        .or_insert_with(|| Commit { at: h, ..Commit::default() });
                    match commit.records.get(record.at.sub as usize) {
                        None => commit.records.push(record.clone()),
                        Some(known) if known == record => {}
                        Some(known) => {
                            let what = format!("{known:?} became {record:?}");
                            history.findings.push(Finding::Fork { revision, what });
                        }
                    }
                    let before = if record.is_tombstone() {
                        side.on_lease.remove(&record.key)
                    } else {
                        side.on_lease.insert(record.key.clone(), record.lease)
                    };
                    if let Some(lease) = before.filter(|_| record.is_tombstone()) {
                        buried.push((lease, revision));
                    }
                }
                Change::Lease(row) => {
                    let nth = self.lives.life(row.terms.id, row.granted_at);
                    side.alive.insert(row.terms.id, (nth, row.granted_at));
                    let lease =
                        history.leases.entry(LeaseLife { id: row.terms.id, nth }).or_insert_with(|| Lease {
                            parent: row.terms.parent,
                            details: row.terms.details().clone(),
                            granted: h,
                            granted_clock: row.granted_at,
                            ..Lease::default()
                        });
                    // After a restart, a member applies old entries again. A take-over does not change the base.
                    let is_new = row.base > lease.base;
                    lease.base = lease.base.max(row.base);
                    if lease.end.is_none() && is_first {
                        lease.ttl = row.terms.ttl;
                        lease.ttl_max = lease.ttl_max.max(row.terms.ttl);
                        if is_new {
                            lease.renewed = h;
                            lease.renewals.push(h);
                        }
                    }
                }
                Change::LeaseEnded(lease) => {
                    let id = lease.terms.id;
                    let life = LeaseLife { id, nth: self.lives.life(id, lease.granted_at) };
                    let (_, known) =
                        history.ended.entry(lease.number).or_insert_with(|| (life, Arc::clone(lease)));
                    if known != lease {
                        history.findings.push(Finding::EndedDiffer { number: lease.number });
                    }
                }
                Change::Event(event) => {
                    let versions = history.timeline.entry(event.number).or_default();
                    if !versions.contains(event) {
                        versions.push(Arc::clone(event));
                    }
                }
                Change::EndedGone(number) => history.last_dropped = history.last_dropped.max(Some(*number)),
                Change::LeaseGone(id) => {
                    let Some((nth, _)) = side.alive.remove(id) else { continue };
                    let life = LeaseLife { id: *id, nth };
                    let revision =
                        buried.iter().filter(|(lease, _)| lease == id).map(|(_, revision)| *revision).max();
                    if let Some(commit) = revision.and_then(|revision| history.commits.get_mut(&revision))
                        && !commit.ended.contains(&life)
                        && commit.records.iter().all(|record| record.is_tombstone())
                    {
                        commit.ended.push(life);
                    }
                    let lease = history.leases.entry(life).or_default();
                    lease.end.get_or_insert(LeaseEnd { at: h, revision });
                }
                Change::MemberGone(id) => {
                    if !history.removed.iter().any(|(gone, _)| *gone == id.0) {
                        history.removed.push((id.0, h));
                    }
                }
                Change::RecordGone(_)
                | Change::Member(_)
                | Change::Auth(_)
                | Change::Receipt(_)
                | Change::EventGone(_)
                | Change::Archived(_)
                | Change::ArchivedGone(_) => {}
            }
        }
    }
}
