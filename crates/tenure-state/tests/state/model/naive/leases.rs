//! The leases of the model. Each rule is written down as directly as possible, and looks at all leases.

use bytes::Bytes;
use tenure_state::FIRST_POSITION;
use tenure_state::applied::{EndCause, EndedKey, EndedLease, Granted, LeaseRow, Renewed, StepReply};
use tenure_state::command::{
    Break, Broken, LEASES_FORMAT, LeaseDetails, LeaseStep, LeaseTerms, NewLease, Put, PutLease, Renewal,
};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

use super::Model;
use super::caches::prefix_of;

/// `locks/orders/2a`, as etcd's clients name it.
pub fn claim_of(lease: LeaseId, resource: &[u8]) -> Bytes {
    let sign = if lease.0 < 0 { "-" } else { "" };
    [resource, format!("/{sign}{:x}", lease.0.unsigned_abs()).as_bytes()].concat().into()
}

impl Model {
    /// The leases above one with this parent, from the bottom up.
    pub fn above(&self, parent: LeaseId) -> Vec<&LeaseRow> {
        let mut above: Vec<&LeaseRow> = self.leases.get(&parent).into_iter().collect();
        while let Some(next) = above.last().and_then(|row| self.leases.get(&row.terms.parent)) {
            above.push(next);
        }
        above
    }

    /// The latest time at which a lease can end.
    fn cap(&self, terms: &LeaseTerms, granted_at: Nanos) -> Nanos {
        let lifetime = terms.details().lifetime;
        let lifetime_end = if lifetime.is_zero() { Nanos::MAX } else { granted_at + lifetime };
        let above = self.above(terms.parent).into_iter().map(|row| row.deadline);
        above.fold(lifetime_end, Nanos::min)
    }

    /// The lease with this renewal ID, or else the same ID.
    pub(super) fn resolve(&self, id: LeaseId) -> LeaseId {
        let mut all = self.leases.values().map(|row| &row.terms);
        all.find(|terms| !id.is_none() && terms.details().renewal_id == id).map_or(id, |terms| terms.id)
    }

    pub(super) fn is_holder_only(&self, id: LeaseId) -> bool {
        self.leases.get(&id).is_some_and(|row| !row.terms.details().renewal_id.is_none())
    }

    fn check_parent(&self, parent: LeaseId) -> Result<(), Refusal> {
        self.check_attach(parent)
            .map_err(|why| if why == Refusal::LeaseNotFound { Refusal::ParentNotFound } else { why })
    }

    pub(super) fn grant(&mut self, terms: &LeaseTerms, at: Nanos) -> Result<(), Refusal> {
        let (id, renewal_id) = (terms.id, terms.details().renewal_id);
        let is_used = |id| self.leases.contains_key(&self.resolve(id));
        if is_used(id) || is_used(renewal_id) || id == renewal_id {
            return Err(Refusal::LeaseExists);
        }
        self.check_parent(terms.parent)?;
        let (cap, grace) = (self.cap(terms, at), terms.details().grace);
        let mut row = LeaseRow::root(terms.clone(), at);
        row.depth = self.above(terms.parent).len() as u32;
        row.base = (at + terms.ttl).min(cap);
        row.deadline = (at + terms.ttl + grace).min(cap);
        if terms.ttl.is_zero() && !terms.parent.is_none() {
            (row.base, row.deadline) = (Nanos::MAX, Nanos::MAX);
        }
        self.leases.insert(terms.id, row);
        Ok(())
    }

    pub(super) fn grant_with_keys(&mut self, lease: &NewLease, at: Nanos) -> Result<Granted, Refusal> {
        let NewLease { terms, claim, only_if_free, keys } = lease;
        let LeaseTerms { id, ttl, .. } = *terms;
        match self.leases.get(&id) {
            Some(row) if as_granted(&row.terms) == as_granted(terms) => {
                return Ok(Granted { id, ttl, existed: true });
            }
            Some(_) => return Err(Refusal::LeaseDiffers),
            None => {}
        }
        self.check_parent(terms.parent)?;
        prefix_of(terms).map_or(Ok(()), |prefix| self.check_allowed(prefix))?;
        let resource = &terms.details().resource;
        let mut pairs = keys.clone();
        if !resource.is_empty() {
            let queue = [resource, &b"/"[..]].concat();
            if *only_if_free && self.now().keys().any(|key| key.starts_with(&queue)) {
                return Err(Refusal::ResourceHeld);
            }
            let key = claim_of(id, resource);
            if self.now().contains_key(&key) {
                return Err(Refusal::ClaimExists);
            }
            pairs.insert(0, (key, claim.clone()));
        }
        self.grant(terms, at)?;
        let mut work = self.begin();
        for (key, value) in pairs {
            let put = Put { key, value: Some(value), lease: PutLease::Set(id), prev: false };
            self.put(&put, &mut work).expect("it has a value");
        }
        self.commit(work);
        Ok(Granted { id, ttl, existed: false })
    }

    pub(super) fn renew(&mut self, renewal: &Renewal, at: Nanos) -> Vec<Renewed> {
        let meant = |id: &LeaseId| if self.is_holder_only(*id) { LeaseId::NONE } else { self.resolve(*id) };
        let meant: Vec<LeaseId> = renewal.ids.iter().map(meant).collect();
        let mut ids = meant.clone();
        ids.sort_by_key(|id| self.leases.get(id).map_or(0, |lease| lease.depth));
        for id in &ids {
            let Some(mut row) = self.leases.get(id).cloned().filter(|row| !row.terms.is_untimed()) else {
                continue;
            };
            let mut lasting = row.terms.ttl;
            if !row.terms.is_cache() {
                row.terms.ttl = renewal.ttl.unwrap_or(row.terms.ttl);
                lasting = row.terms.ttl.max(renewal.at_least);
            }
            let usable = at + lasting;
            let (cap, grace) = (self.cap(&row.terms, row.granted_at), row.terms.details().grace);
            row.deadline = row.deadline.max(cap.min(usable + grace));
            row.base = row.base.max(cap.min(usable)).max(row.deadline.saturating_sub(grace));
            self.leases.insert(*id, row);
        }
        let result = |(id, meant): (&LeaseId, LeaseId)| Renewed {
            id: *id,
            ..self.renewed(meant, renewal.at_least, self.clock.max(at))
        };
        renewal.ids.iter().zip(meant).map(result).collect()
    }

    fn renewed(&self, id: LeaseId, at_least: Nanos, now: Nanos) -> Renewed {
        let Some(row) = self.leases.get(&id) else { return Renewed { id, remaining: None, is_whole: false } };
        let LeaseTerms { ttl, .. } = row.terms;
        let remaining = match self.timing(id) {
            timing if timing.terms.id == id => row.base.saturating_sub(now).min(ttl.max(at_least)),
            above => above.usable_until().saturating_sub(now),
        };
        let resource = &row.terms.details().resource;
        let has_claim = resource.is_empty() || self.lease_keys(id).contains(&claim_of(id, resource));
        Renewed {
            id,
            remaining: Some(remaining),
            is_whole: remaining >= ttl && has_claim && !row.terms.is_cache(),
        }
    }

    /// A lease, or the first one above it with a TTL.
    pub fn timing(&self, id: LeaseId) -> &LeaseRow {
        let row = self.above(id).into_iter().find(|row| !row.terms.ttl.is_zero());
        row.expect("the root of a tree has a TTL")
    }

    pub(super) fn step(&mut self, step: &LeaseStep, clock: Nanos) -> StepReply {
        let renewal = Renewal { ids: step.renew.clone(), ttl: None, at_least: Nanos::ZERO };
        let renewed = self.renew(&renewal, clock);
        let mut reply = StepReply { renewed, ended: Vec::new(), more: false };
        let mut left = step.limit as usize;
        while let Some(root) = self.first_due(clock).filter(|_| step.may_expire) {
            let tree = self.tree(root);
            let weight: usize = tree.iter().map(|id| 1 + self.lease_keys(*id).len()).sum();
            if !reply.ended.is_empty() && weight > left {
                break;
            }
            left = left.saturating_sub(weight);
            let LeaseRow { terms, deadline, granted_at, .. } = self.leases[&root].clone();
            let due = |id| (id, self.leases[&id].deadline.min(deadline));
            reply.ended.extend(tree.into_iter().map(due));
            let lifetime = terms.details().lifetime;
            let is_over = !lifetime.is_zero() && granted_at + lifetime == deadline;
            self.end(&[root], &if is_over { EndCause::LifetimeOver } else { EndCause::NotRenewed });
        }
        reply.more = self.first_due(clock).is_some();
        reply
    }

    fn first_due(&self, clock: Nanos) -> Option<LeaseId> {
        let due = self.leases.values().filter(|lease| lease.deadline <= clock);
        due.min_by_key(|lease| (lease.deadline, lease.depth, lease.terms.id)).map(|lease| lease.terms.id)
    }

    /// Level by level, each sorted by ID.
    fn tree(&self, root: LeaseId) -> Vec<LeaseId> {
        let mut tree = vec![root];
        let mut level = vec![root];
        while !level.is_empty() {
            let below = self.leases.values().filter(|lease| level.contains(&lease.terms.parent));
            level = below.map(|lease| lease.terms.id).collect();
            tree.extend(&level);
        }
        tree
    }

    pub(super) fn release(&mut self, ids: &[LeaseId], reason: &str, renewal_ids: &[LeaseId]) -> Vec<LeaseId> {
        let is_proven = |id: &LeaseId| {
            !self.is_holder_only(*id) || renewal_ids.contains(&self.leases[id].terms.details().renewal_id)
        };
        let reason = reason.into();
        let why = if ids.iter().all(is_proven) {
            EndCause::Released { reason }
        } else {
            EndCause::Revoked { reason }
        };
        self.revoke(ids, &why)
    }

    /// Returns whether the claim existed.
    pub(super) fn break_claim(&mut self, claim: &Break, user: Option<&str>) -> bool {
        let Break { resource, lease, token, reason, .. } = claim.clone();
        let key = claim_of(lease, &resource);
        let Some(record) = self.now().get(&key).filter(|record| record.create == token).cloned() else {
            return false;
        };
        let mut work = self.begin();
        self.delete(&KeyRange::One(key), false, &mut work);
        self.commit(work);
        let broken = Broken { resource, token, reason, by: user.unwrap_or_default().into(), at: self.clock };
        if let Some(row) = self.leases.get_mut(&record.lease) {
            row.terms = with_broken(&row.terms, Some(broken));
        }
        true
    }

    /// Revokes leases. Returns those that do not exist.
    pub(super) fn revoke(&mut self, ids: &[LeaseId], why: &EndCause) -> Vec<LeaseId> {
        let (found, missing): (Vec<LeaseId>, _) = ids.iter().partition(|id| self.leases.contains_key(id));
        let is_top = |id: &&LeaseId| {
            let parent = self.leases[id].terms.parent;
            !self.above(parent).iter().any(|above| found.contains(&above.terms.id))
        };
        let mut tops: Vec<LeaseId> = found.iter().filter(is_top).copied().collect();
        tops.sort();
        tops.dedup();
        self.end(&tops, why);
        missing
    }

    /// Ends leases with their descendants in one revision.
    fn end(&mut self, roots: &[LeaseId], why: &EndCause) {
        let mut work = self.begin();
        let mut all = Vec::new();
        for root in roots {
            for id in self.tree(*root) {
                let cause = match why {
                    why if id == *root => why.clone(),
                    EndCause::Revoked { .. } | EndCause::Released { .. } | EndCause::Exited { .. } => {
                        EndCause::ParentRevoked
                    }
                    _ => EndCause::ParentExpired,
                };
                let lease = self.describe(id, cause);
                self.ended.push(lease);
                all.push(id);
            }
        }
        for record in self.now().values() {
            if all.contains(&record.lease) {
                self.delete(&KeyRange::One(record.key.clone()), false, &mut work);
            }
        }
        self.leases.retain(|id, _| !all.contains(id));
        self.commit(work);
    }

    fn describe(&self, id: LeaseId, cause: EndCause) -> EndedLease {
        let LeaseRow { terms, deadline, base, granted_at, depth: _ } = self.leases[&id].clone();
        let keys: Vec<EndedKey> = self
            .now()
            .values()
            .filter(|record| record.lease == id)
            .map(|record| {
                let is_claim = record.key.ends_with(&claim_of(id, b"")) && record.key != claim_of(id, b"");
                let token = if is_claim { record.create } else { Revision::ZERO };
                EndedKey { key: record.key.clone(), token }
            })
            .collect();
        EndedLease {
            number: 0,
            terms,
            granted_at,
            base,
            deadline,
            ended_at: self.clock,
            unix_ms: self.unix_ms,
            revision: Revision(self.revision() + i64::from(!keys.is_empty())),
            cause,
            revoked_by: None,
            led_since: self.led_since,
            key_count: keys.len() as u64,
            keys,
        }
    }

    /// Keeps the leases that the last entry ended.
    pub(super) fn keep_ended(&mut self) {
        for lease in &mut self.ended {
            if self.format >= LEASES_FORMAT && !lease.terms.details().forget {
                lease.number = FIRST_POSITION + 1 + self.kept.len() as u64;
                self.kept.push(lease.clone());
            }
        }
    }

    pub(super) fn take_over(&mut self, grace: Nanos) {
        if self.format >= LEASES_FORMAT {
            self.led_since = self.clock;
        }
        let mut early: Vec<_> =
            self.leases.values().filter(|lease| lease.deadline < self.clock + grace).cloned().collect();
        early.sort_by_key(|lease| (lease.depth, lease.terms.id));
        for lease in early.into_iter().filter(|lease| !lease.terms.is_cache()) {
            let span = lease.terms.ttl.min(grace);
            let latest = lease.base + lease.terms.details().grace + span + span + span;
            let extended = (self.clock + span).min(latest).min(self.cap(&lease.terms, lease.granted_at));
            let row = self.leases.get_mut(&lease.terms.id).expect("it lives");
            row.deadline = row.deadline.max(extended);
        }
    }
}

fn with_broken(terms: &LeaseTerms, broken: Option<Broken>) -> LeaseTerms {
    terms.clone().with(LeaseDetails { broken: broken.map(Into::into), ..terms.details().clone() })
}

/// What a lease counts towards the quota, without its keys.
pub fn lease_cost(terms: &LeaseTerms) -> u64 {
    let details = terms.details();
    let text = details.holder.len()
        + details.user.len()
        + details.resource.len()
        + details.release_hash.map_or(0, |_| 16);
    let broken = details
        .broken
        .as_ref()
        .map_or(0, |broken| broken.resource.len() + broken.reason.len() + broken.by.len());
    let text = text + broken + prefix_of(terms).map_or(0, <[u8]>::len);
    150 + if terms.details.is_some() { 100 + text as u64 } else { 0 }
}

pub(super) fn new_lease_cost(lease: &NewLease) -> u64 {
    let resource = &lease.terms.details().resource;
    // The longest name of a claim is a slash, a sign and 16 digits.
    let claim = if resource.is_empty() { 0 } else { 128 + resource.len() + 18 + lease.claim.len() };
    let keys: usize = lease.keys.iter().map(|(key, value)| 128 + key.len() + value.len()).sum();
    lease_cost(&lease.terms) + (claim + keys) as u64
}

/// What a repeated grant must have in common with the first.
fn as_granted(terms: &LeaseTerms) -> LeaseTerms {
    terms.clone().with(LeaseDetails { broken: None, release_hash: None, ..terms.details().clone() })
}
