//! Checks whether the history of a run violates a guarantee. There is one file for each guarantee.
//!
//! All limits are in favour of the server, so each violation is a bug. Each file also tests its check with a history that violates the
//! guarantee and one that does not.
//!
//! Each file is named after the code of its guarantee in `docs/reference/guarantees.md`, such as L1 or K2.

mod a1_permissions;
mod a2_tokens;
mod a3_reserved;
mod a4_holder_only;
#[cfg(test)]
mod example;
mod h1_never_stale;
mod h2_bounded_wait;
mod k1_serializable;
mod k2_durable;
mod k3_at_most_once;
mod k4_past_state;
mod k5_never_back;
mod k6_compaction;
mod k7_equal;
mod k8_headers;
mod k9_slow_disks;
mod l10_attach_is_atomic;
mod l11_last_put_owns;
mod l12_revoke;
mod l13_holder_liveness;
mod l14_no_immortal_leases;
mod l15_minority;
mod l16_mass_expiry;
mod l17_clock;
mod l18_pause;
mod l19_only_if_free;
mod l1_never_early;
mod l20_grace_period;
mod l21_lifetime;
mod l22_ended_leases;
mod l23_lease_watch;
mod l24_guarded_writes;
mod l25_lease_states;
mod l26_lease_comparisons;
mod l27_timeline;
mod l28_stated_delays;
mod l2_bounded_lateness;
mod l3_vanish_at_once;
mod l4_no_zombie;
mod l5_fencing_tokens;
mod l6_children;
mod l7_lock_holders;
mod l8_time_to_live;
mod l9_no_resurrection;
mod liveness;
mod m1_members;
mod m2_upgrades;
mod m3_restore;
mod m4_histories;
mod s5_agreement;
mod w10_never_back;
mod w1_ordered;
mod w2_unique;
mod w3_reliable;
mod w4_atomic;
mod w5_resumable;
mod w6_bookmark;
mod w7_start;
mod w8_prev;
mod w9_no_silent_gap;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tenure_replica::effect::{Answer, LeasePage};
use tenure_replica::input::{Consistency, LeaseQuery, Read, WatchCreate};
use tenure_state::applied::{Renewed, Reply};
use tenure_state::claim::{claim_key, queue_of};
use tenure_state::command::{NewLease, Op as TxnOp, Put, Write};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;
use tenure_state::record::Record;

use crate::history::{Ask, History, LeaseLife, Op, Versions};

/// A violated guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub promise: &'static str,
    pub what: String,
}

/// A history, with indexes that several checks need.
pub struct Evidence<'a> {
    pub history: &'a History,
    pub versions: Versions,
    /// What responses said about each lease, in the order of the requests.
    pub told: BTreeMap<LeaseLife, Vec<Told>>,
    /// Who held each resource, in the order of revisions.
    pub holds: BTreeMap<&'a Bytes, Vec<Hold>>,
    /// The ranges that clients asked to delete and when, by the revision in the response. `None`: the outcome is unknown.
    deletes: BTreeMap<Option<i64>, Vec<(u64, Vec<&'a KeyRange>)>>,
}

/// A claim that is the oldest one in the queue for a resource from this revision on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    pub revision: i64,
    /// The revision that created the key.
    pub token: i64,
    pub lease: LeaseId,
}

/// What one response says about a lease.
#[derive(Clone, Copy, Debug)]
pub struct Told {
    pub op: usize,
    pub send: u64,
    pub recv: u64,
    pub what: Said,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Said {
    /// Granted or renewed, with this TTL.
    Acked(Nanos),
    /// The remaining time.
    Left(Nanos),
    Gone,
    Revoked {
        revision: i64,
    },
    /// The outcome of a grant or renewal is unknown.
    MaybeAcked,
}

pub type Report = Vec<Violation>;

/// Runs the only check that applies once a majority has lost its disks.
pub fn check_after_data_loss(history: &History) -> Report {
    let mut report = Report::new();
    m4_histories::check(history, &mut report);
    report
}

/// Runs all other checks.
pub fn check(history: &History) -> Report {
    let evidence = Evidence::of(history);
    let mut report = Report::new();
    for check in [
        liveness::check,
        k1_serializable::check,
        k2_durable::check,
        k3_at_most_once::check,
        k4_past_state::check,
        k5_never_back::check,
        k6_compaction::check,
        k7_equal::check,
        k8_headers::check,
        k9_slow_disks::check,
        l1_never_early::check,
        l2_bounded_lateness::check,
        l3_vanish_at_once::check,
        l4_no_zombie::check,
        l5_fencing_tokens::check,
        l6_children::check,
        l7_lock_holders::check,
        l8_time_to_live::check,
        l9_no_resurrection::check,
        l10_attach_is_atomic::check,
        l11_last_put_owns::check,
        l12_revoke::check,
        l13_holder_liveness::check,
        l14_no_immortal_leases::check,
        l15_minority::check,
        l16_mass_expiry::check,
        l17_clock::check,
        l18_pause::check,
        l19_only_if_free::check,
        l20_grace_period::check,
        l21_lifetime::check,
        l22_ended_leases::check,
        l23_lease_watch::check,
        l24_guarded_writes::check,
        l25_lease_states::check,
        l26_lease_comparisons::check,
        l27_timeline::check,
        l28_stated_delays::check,
        h1_never_stale::check,
        h2_bounded_wait::check,
        w1_ordered::check,
        w2_unique::check,
        w3_reliable::check,
        w4_atomic::check,
        w5_resumable::check,
        w6_bookmark::check,
        w7_start::check,
        w8_prev::check,
        w9_no_silent_gap::check,
        w10_never_back::check,
        m1_members::check,
        m2_upgrades::check,
        m3_restore::check,
        s5_agreement::check,
        a1_permissions::check,
        a2_tokens::check,
        a3_reserved::check,
        a4_holder_only::check,
    ] {
        check(&evidence, &mut report);
    }
    report
}

fn broken(report: &mut Report, promise: &'static str, what: String) {
    // One bug causes many violations. The first few are enough.
    if report.iter().filter(|violation| violation.promise == promise).count() < 3 {
        report.push(Violation { promise, what });
    }
}

impl<'a> Evidence<'a> {
    pub fn of(history: &'a History) -> Evidence<'a> {
        let mut told: BTreeMap<LeaseLife, Vec<Told>> = BTreeMap::new();
        for (index, op) in history.ops.iter().enumerate() {
            // The ID of a child is granted only once.
            let is_child = |position| matches!(&op.ask, Ask::Renew(ids) if ids.len() == 2 && position == 1);
            let mut say = |id, position: usize, what| {
                let recv = op.recv.unwrap_or(u64::MAX);
                let nth = if is_child(position) { 1 } else { op.nth.max(1) };
                told.entry(LeaseLife { id, nth }).or_default().push(Told {
                    op: index,
                    send: op.send,
                    recv,
                    what,
                });
            };
            let mut renewed = |renewed: &[Renewed]| {
                for (position, renewed) in renewed.iter().enumerate() {
                    say(renewed.id, position, renewed.remaining.map_or(Said::Gone, Said::Acked));
                }
            };
            match (&op.ask, op.ok()) {
                // A child may get less than its TTL, and the response does not say so.
                (Ask::Write(Write::Grant(terms)), Some((_, Answer::Applied(Reply::Grant { ttl, .. }))))
                    if terms.parent.is_none() =>
                {
                    say(terms.id, 0, Said::Acked(*ttl))
                }
                (
                    Ask::Write(Write::GrantAll(leases)),
                    Some((_, Answer::Applied(Reply::GrantAll { results, .. }))),
                ) => {
                    for (terms, _) in leases
                        .iter()
                        .map(|lease| &lease.terms)
                        .zip(results)
                        .filter(|(_, result)| result.is_ok())
                    {
                        if terms.parent.is_none() {
                            say(terms.id, 0, Said::Acked(terms.ttl.min(terms.lifetime_end(Nanos::ZERO))));
                        }
                    }
                }
                (Ask::Renew(_), Some((_, Answer::Renewed(answer)))) => renewed(answer),
                (
                    Ask::Write(Write::Renew(_)),
                    Some((_, Answer::Applied(Reply::Renewed { renewed: answer, .. }))),
                ) => {
                    renewed(answer);
                }
                (Ask::Read(Read::TimeToLive { id, .. }, _), Some((_, Answer::TimeToLive(left)))) => {
                    say(*id, 0, left.as_ref().map_or(Said::Gone, |left| Said::Left(left.remaining)));
                }
                (
                    Ask::Read(Read::LeaseTable(query), Consistency::Linearizable),
                    Some((_, Answer::LeaseTable(page))),
                ) => {
                    // A list can have the leases of other clients. If their ID is granted again, it is unknown which life it shows.
                    let is_reused = |id| history.leases.contains_key(&LeaseLife { id, nth: 2 });
                    for lease in page.live.iter().filter(|lease| !is_reused(lease.row.terms.id)) {
                        say(lease.row.terms.id, 0, Said::Left(lease.usable_until.saturating_sub(page.clock)));
                    }
                    missing(query, page).for_each(|id| say(id, 0, Said::Gone));
                }
                (
                    Ask::Write(Write::Revoke { id }),
                    Some((_, Answer::Applied(Reply::Revoke { revision }))),
                ) => {
                    say(*id, 0, Said::Revoked { revision: revision.0 });
                }
                (
                    Ask::Write(Write::RevokeAll { ids, .. } | Write::Release { ids, .. }),
                    Some((_, Answer::Applied(Reply::RevokeAll { not_found, revision }))),
                ) => {
                    for id in ids {
                        let revoked = Said::Revoked { revision: revision.0 };
                        say(*id, 0, if not_found.contains(id) { Said::Gone } else { revoked });
                    }
                }
                (
                    Ask::Write(Write::Exit(exit)),
                    Some((_, Answer::Applied(Reply::RevokeAll { not_found, revision }))),
                ) => {
                    say(
                        exit.id,
                        0,
                        if not_found.is_empty() {
                            Said::Revoked { revision: revision.0 }
                        } else {
                            Said::Gone
                        },
                    );
                }
                (Ask::Write(Write::Grant(terms)), None) if op.is_unknown() => {
                    say(terms.id, 0, Said::MaybeAcked);
                }
                (Ask::Write(Write::GrantAll(leases)), None) if op.is_unknown() => {
                    let timed = leases.iter().filter(|lease| !lease.terms.is_untimed());
                    timed.for_each(|lease| say(lease.terms.id, 0, Said::MaybeAcked));
                }
                (Ask::Renew(ids), None) if op.is_unknown() => {
                    ids.iter().zip(0..).for_each(|(id, position)| say(*id, position, Said::MaybeAcked));
                }
                (Ask::Write(Write::Renew(renewal)), None) if op.is_unknown() => {
                    renewal.ids.iter().for_each(|id| say(*id, 0, Said::MaybeAcked));
                }
                _ => {}
            }
        }
        let versions = Versions::of(history);
        let holds = holds(history);
        let deletes = deletes(history);
        Evidence { history, versions, told, holds, deletes }
    }

    /// The lease and its ancestors.
    pub fn lineage(&self, life: LeaseLife) -> Vec<LeaseLife> {
        let mut lineage = vec![life];
        let mut at = life;
        while let Some(lease) = self.history.leases.get(&at).filter(|lease| !lease.parent.is_none()) {
            let life = |nth| LeaseLife { id: lease.parent, nth };
            let lives = self.history.leases.range(life(0)..=life(u32::MAX));
            // The ID of the parent may have been granted again later.
            let Some((parent, _)) = lives.take_while(|(_, above)| above.granted <= lease.granted).last()
            else {
                break;
            };
            at = *parent;
            lineage.push(at);
        }
        lineage
    }

    /// Whether a client may have revoked the lease or an ancestor.
    pub fn is_voluntary(&self, life: LeaseLife, at: u64) -> bool {
        self.lineage(life).into_iter().any(|life| self.history.may_be_revoked(life, at))
    }

    /// Whether a client's request, which may have been executed, explains the deletions in this revision.
    pub fn deleted_by_client(&self, revision: i64) -> bool {
        let Some(commit) = self.history.commits.get(&revision) else { return false };
        let answered = self.deletes.get(&Some(revision)).into_iter().flatten();
        let unknown = self.deletes.get(&None).into_iter().flatten();
        answered.chain(unknown).filter(|(send, _)| *send <= commit.at).any(|(_, ranges)| {
            commit.records.iter().all(|record| ranges.iter().any(|range| range.contains(&record.key)))
        })
    }

    /// The last revision that was applied at this time.
    pub fn revision_at(&self, at: u64) -> i64 {
        let applied = self.history.commits.iter().rev().find(|(_, commit)| commit.at <= at);
        applied.map_or(1, |(revision, _)| *revision)
    }

    /// The events of these revisions that a watch must receive.
    pub fn events(&self, watch: &WatchCreate, from: i64, to: i64) -> Vec<&Arc<Record>> {
        if from > to {
            return Vec::new();
        }
        self.history
            .commits
            .range(from..=to)
            .flat_map(|(_, commit)| &commit.records)
            .filter(|record| watch.range.contains(&record.key))
            .filter(|record| if record.is_tombstone() { watch.deletes } else { watch.puts })
            .collect()
    }

    /// The highest compact revision that is possible at this time.
    pub fn compacted_at_most(&self, by: u64) -> i64 {
        let compactions = self.history.ops.iter().filter(|op| op.send <= by && op.may_have_happened());
        // The jump after a restore compacts everything before the first write.
        let first = self.history.commits.keys().next().unwrap_or(&i64::MAX);
        let jump = self.history.lost_revision.map(|_| first - 1);
        compactions
            .filter_map(|op| match op.ask {
                Ask::Write(Write::Compact { revision, .. }) => Some(revision.0),
                _ => None,
            })
            .chain(jump)
            .max()
            .unwrap_or(-1)
    }
}

/// The requested leases that this page would have if they existed. Queries with IDs have no other condition.
fn missing(query: &LeaseQuery, page: &LeasePage) -> impl Iterator<Item = LeaseId> {
    let on_page = |id: &LeaseId| {
        query.after.is_none_or(|after| id.0 > after.rank) && page.next.is_none_or(|next| id.0 <= next.rank)
    };
    let is_live = |id: &LeaseId| page.live.iter().any(|lease| lease.row.terms.id == *id);
    query.ids.iter().copied().filter(on_page).filter(move |id| !is_live(id))
}

fn holds(history: &History) -> BTreeMap<&Bytes, Vec<Hold>> {
    let resources = history.leases.values().map(|lease| &lease.details.resource);
    let resources: BTreeSet<&Bytes> = resources.filter(|resource| !resource.is_empty()).collect();
    let holds = |resource| {
        let range = queue_of(resource);
        let mut queue: BTreeMap<(i64, &Bytes), LeaseId> = BTreeMap::new();
        let mut holds: Vec<Hold> = Vec::new();
        for (revision, commit) in &history.commits {
            for record in commit.records.iter().filter(|record| range.contains(&record.key)) {
                if record.lease.is_none() || record.key != claim_key(resource, record.lease) {
                    queue.retain(|(_, key), _| **key != record.key);
                } else {
                    queue.insert((record.create.0, &record.key), record.lease);
                }
            }
            if let Some(((token, _), lease)) = queue.first_key_value() {
                let hold = Hold { revision: *revision, token: *token, lease: *lease };
                if holds.last().is_none_or(|last| (last.token, last.lease) != (hold.token, hold.lease)) {
                    holds.push(hold);
                }
            }
        }
        holds
    };
    resources.into_iter().map(|resource| (resource, holds(resource))).collect()
}

/// The keys and values that a request writes, or would write.
pub fn puts(op: &Op) -> Vec<(Bytes, &Bytes)> {
    fn pair(put: &Put) -> Option<(Bytes, &Bytes)> {
        Some((put.key.clone(), put.value.as_ref()?))
    }
    match &op.ask {
        Ask::Write(Write::Put(put)) => pair(put).into_iter().collect(),
        Ask::Write(Write::Txn(txn)) => {
            let ops = txn.success.iter().chain(&txn.failure);
            ops.filter_map(|op| if let TxnOp::Put(put) = op { pair(put) } else { None }).collect()
        }
        Ask::Write(Write::GrantAll(leases)) => leases.iter().flat_map(|lease| puts_of_lease(lease)).collect(),
        _ => Vec::new(),
    }
}

/// The claim and the keys that a new lease writes.
pub fn puts_of_lease(lease: &NewLease) -> impl Iterator<Item = (Bytes, &Bytes)> {
    let resource = &lease.terms.details().resource;
    let claim = (!resource.is_empty()).then(|| (claim_key(resource, lease.terms.id), &lease.claim));
    claim.into_iter().chain(lease.keys.iter().map(|(key, value)| (key.clone(), value)))
}

fn deletes(history: &History) -> BTreeMap<Option<i64>, Vec<(u64, Vec<&KeyRange>)>> {
    let mut deletes: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for op in history.ops.iter().filter(|op| op.may_have_happened()) {
        let ranges: Vec<&KeyRange> = match &op.ask {
            Ask::Write(Write::DeleteRange(delete)) => vec![&delete.range],
            Ask::Write(Write::Txn(txn)) => {
                let ops = txn.success.iter().chain(&txn.failure);
                ops.filter_map(|op| match op {
                    TxnOp::DeleteRange(delete) => Some(&delete.range),
                    _ => None,
                })
                .collect()
            }
            _ => Vec::new(),
        };
        if !ranges.is_empty() {
            deletes.entry(revision_of(op)).or_default().push((op.send, ranges));
        }
    }
    deletes
}

/// The revision of a successful request.
pub fn revision_of(op: &Op) -> Option<i64> {
    let (header, answer) = op.ok()?;
    Some(match answer {
        Answer::Applied(Reply::Put(reply)) => reply.revision.0,
        Answer::Applied(Reply::DeleteRange(reply)) => reply.revision.0,
        Answer::Applied(Reply::Txn(reply)) => reply.revision.0,
        Answer::Txn(page) => page.at.0,
        Answer::Applied(
            Reply::Grant { revision, .. }
            | Reply::GrantAll { revision, .. }
            | Reply::Renewed { revision, .. }
            | Reply::Revoke { revision }
            | Reply::RevokeAll { revision, .. },
        ) => revision.0,
        Answer::Applied(_) => return None,
        Answer::Page(_) if matches!(&op.ask, Ask::Read(Read::Range(range), _) if range.revision > 0) => {
            header.revision.0
        }
        Answer::Page(page) => page.at.0,
        _ => return None,
    })
}
