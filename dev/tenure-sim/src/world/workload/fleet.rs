//! Clients of `tenure.v1`. They grant leases in batches, renew and revoke them together, and read pages of the lease table.

use tenure_replica::effect::Answer;
use tenure_replica::input::{Consistency, LeaseQuery, LeaseState, NamePart, Read};
use tenure_state::applied::{Renewed, Reply};
use tenure_state::claim::claim_key;
use tenure_state::command::{DeleteRange, LeaseDetails, LeaseTerms, NewLease, Put, PutLease, Renewal, Write};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;

use super::{Cx, RETRY};
use crate::clock::{MS, SEC};
use crate::history::Ask;

/// All fleets compete for these. The queue for the first one contains the queue for the second one.
const RESOURCES: [&str; 3] = ["r0", "r0/a", "r1"];

/// A page of this size often has all leases, so that its counts can be checked.
const COUNTED_MAX: usize = 200;

pub struct Fleet {
    /// The shortest and longest TTL.
    ttl: (u64, u64),
    /// The leases that may exist. A parent comes before its children.
    leases: Vec<LeaseTerms>,
    /// The next page of the lease table to read.
    page: Option<LeaseQuery>,
    waiting: Option<usize>,
    rounds_left: u64,
    next_renewal: u64,
}

impl Fleet {
    pub fn new(ttl: (u64, u64)) -> Fleet {
        Fleet { ttl, leases: Vec::new(), page: None, waiting: None, rounds_left: 0, next_renewal: 0 }
    }

    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        if self.leases.is_empty() {
            if cx.is_over() {
                return;
            }
            self.rounds_left = cx.rng().below(30);
        }
        let Some(ask) = self.next(cx) else {
            let wait = self.next_renewal.saturating_sub(cx.world.h).max(MS);
            return cx.sleep(wait);
        };
        self.waiting = cx.ask_for(ask, 1);
        if self.waiting.is_none() {
            cx.sleep(RETRY);
        }
    }

    /// The next request. `None`: there is nothing to do until the next renewal.
    fn next(&mut self, cx: &mut Cx<'_>) -> Option<Ask> {
        if self.leases.is_empty() {
            return Some(self.grant(cx));
        }
        if cx.world.h >= self.next_renewal {
            if self.rounds_left == 0 || cx.is_over() {
                return self.leave(cx);
            }
            self.rounds_left -= 1;
            return Some(self.renew(cx));
        }
        if let Some(query) = self.page.take() {
            return Some(Ask::Read(Read::LeaseTable(Box::new(query)), Consistency::Linearizable));
        }
        let lease = cx.rng().pick(&self.leases).clone();
        let claim = claim_key(cx.rng().pick(&RESOURCES).as_bytes(), lease.id);
        match cx.rng().below(12) {
            0 => Some(self.grant(cx)),
            1 | 2 => Some(self.read(cx)),
            // The next two are what etcd's clients do to lock and unlock.
            3 => {
                let lease = PutLease::Set(lease.id);
                Some(Ask::Write(Write::put(Put { key: claim, value: Some(cx.value()), lease, prev: false })))
            }
            4 => {
                Some(Ask::Write(Write::DeleteRange(DeleteRange { range: KeyRange::One(claim), prev: false })))
            }
            _ => None,
        }
    }

    fn grant(&mut self, cx: &mut Cx<'_>) -> Ask {
        let mut above = self.leases.clone();
        let mut leases = Vec::new();
        for _ in 0..cx.rng().between(1, 6) {
            let lease = self.draw(cx, &above);
            above.push(lease.terms.clone());
            leases.push(lease);
        }
        Ask::Write(Write::grant_all(leases))
    }

    /// A new lease. Its parent is one of `above`, if it has one.
    fn draw(&self, cx: &mut Cx<'_>, above: &[LeaseTerms]) -> NewLease {
        let id = cx.lease_id();
        let parent = (!above.is_empty() && cx.rng().chance(400)).then(|| cx.rng().pick(above).id);
        let is_untimed = parent.is_some() && cx.rng().chance(500);
        let ttl = if is_untimed { 0 } else { cx.world.rng.between(self.ttl.0, self.ttl.1) };
        let mut sometimes = |per_mille, shortest, longest| {
            let rng = cx.rng();
            if rng.chance(per_mille) { Nanos(rng.between(shortest, longest)) } else { Nanos::ZERO }
        };
        let grace = sometimes(300, ttl / 4, 2 * ttl);
        let lifetime = sometimes(250, ttl, 5 * ttl);
        let resource = if cx.rng().chance(500) { *cx.rng().pick(&RESOURCES) } else { "" };
        let details = LeaseDetails {
            holder: format!("c{}", cx.client),
            resource: resource.into(),
            grace,
            lifetime,
            forget: cx.rng().chance(100),
            ..LeaseDetails::default()
        };
        // Each key occurs once in a batch, but an earlier lease may have it.
        let first_key = 3 * above.len() as u64;
        let keys = (first_key..first_key + cx.rng().below(3))
            .map(|number| (format!("f{}-{number}", cx.client).into(), cx.value()))
            .collect();
        let parent = parent.unwrap_or(LeaseId::NONE);
        NewLease {
            terms: LeaseTerms { parent, ..LeaseTerms::new(id, Nanos(ttl)).with(details) },
            claim: if resource.is_empty() { "".into() } else { cx.value() },
            only_if_free: !resource.is_empty() && cx.rng().chance(500),
            keys,
        }
    }

    /// Renews all leases that have a TTL, sometimes with another one.
    fn renew(&mut self, cx: &mut Cx<'_>) -> Ask {
        let timed = self.leases.iter().filter(|lease| !lease.is_untimed());
        let ids: Vec<LeaseId> = timed.clone().map(|lease| lease.id).collect();
        let ttl = timed.map(|lease| lease.ttl.0).min().unwrap_or(self.ttl.0);
        // Some renewals come after the TTL, in the grace period.
        let late = cx.rng().chance(50);
        self.next_renewal = cx.world.h + if late { ttl + ttl / 8 } else { ttl / 3 };
        if cx.rng().chance(100) {
            let ttl = Some(Nanos(cx.world.rng.between(self.ttl.0, self.ttl.1)));
            return Ask::Write(Write::renew(Renewal { ids, ttl, at_least: Nanos::ZERO }));
        }
        Ask::Renew(ids)
    }

    /// Revokes some leases, or stops renewing them.
    fn leave(&mut self, cx: &mut Cx<'_>) -> Option<Ask> {
        let leases = std::mem::take(&mut self.leases);
        self.next_renewal = cx.world.h + cx.world.rng.wait(SEC);
        let ids = leases.iter().map(|lease| lease.id).filter(|_| cx.rng().chance(700)).collect();
        let reason = format!("c{} leaves", cx.client);
        cx.rng().chance(600).then_some(Ask::Write(Write::RevokeAll { ids, reason }))
    }

    /// Reads a page of the lease table.
    fn read(&self, cx: &mut Cx<'_>) -> Ask {
        let limit = cx.rng().between(1, 9) as usize;
        let mut query = LeaseQuery { limit, keys: cx.rng().chance(300), ..LeaseQuery::default() };
        match cx.rng().below(5) {
            0 => query.ids = self.leases.iter().map(|lease| lease.id).collect(),
            1 => query.resource = cx.rng().pick(&RESOURCES).as_bytes().into(),
            2 if !query.keys && limit <= 3 => {
                query.holder_prefix = format!("c{}", cx.client);
                query.state = Some([LeaseState::Active, LeaseState::Pending, LeaseState::Late][limit - 1]);
            }
            2 if !query.keys && limit <= 7 => (query.counts, query.limit) = (true, COUNTED_MAX),
            2 if limit.is_multiple_of(2) => {
                (query.part, query.by_deadline) = (NamePart::new(&format!("C{}", cx.client)), true)
            }
            2 => query.holder = format!("c{}", cx.client),
            3 => query.parent = cx.rng().pick(&self.leases).id,
            _ => query.ended = true,
        }
        let is_linearizable = cx.rng().chance(700);
        let consistency = if is_linearizable { Consistency::Linearizable } else { Consistency::Serializable };
        Ask::Read(Read::LeaseTable(Box::new(query)), consistency)
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        if self.waiting.take_if(|waiting| *waiting == op).is_none() {
            return;
        }
        let op = cx.op(op);
        match (&op.ask, op.ok().map(|(_, answer)| answer)) {
            (Ask::Write(Write::GrantAll(leases)), Some(Answer::Applied(Reply::GrantAll { results, .. }))) => {
                let granted = leases.iter().zip(results).filter(|(_, result)| result.is_ok());
                self.leases.extend(granted.map(|(lease, _)| lease.terms.clone()));
            }
            (_, Some(Answer::Renewed(renewed) | Answer::Applied(Reply::Renewed { renewed, .. }))) => {
                self.renewed(renewed);
            }
            // Others need only the first page.
            (Ask::Read(Read::LeaseTable(query), _), Some(Answer::LeaseTable(page))) if query.keys => {
                self.page =
                    page.next.map(|next| LeaseQuery { after: Some(next), ..LeaseQuery::clone(query) });
            }
            _ => {}
        }
        let pause = cx.world.rng.wait(20 * MS);
        cx.sleep(pause);
    }

    /// Forgets the leases that have ended, with their children.
    fn renewed(&mut self, renewed: &[Renewed]) {
        let mut gone: Vec<LeaseId> =
            renewed.iter().filter(|renewed| renewed.remaining.is_none()).map(|renewed| renewed.id).collect();
        self.leases.retain(|lease| {
            let is_gone = gone.contains(&lease.id) || gone.contains(&lease.parent);
            gone.extend(is_gone.then_some(lease.id));
            !is_gone
        });
    }
}
