//! A model of the state that ignores speed and memory: it has a whole map for every revision.

mod caches;
pub mod leases;
pub mod permission;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use crc::{CRC_32_ISCSI, Crc};
use tenure_state::applied::{
    DeleteReply, EndCause, EndedLease, LeaseRow, OpReply, PutReply, RangeReply, Reply, Shown, TxnReply,
};
use tenure_state::caches::CachePrefix;
use tenure_state::command::{
    Alarm, AlarmAction, Command, Compare, CompareResult, CompareTarget, Entry, Exit, LEASES_FORMAT,
    MemberChange, NewLease, Op, Put, PutLease, Range, SortOrder, SortTarget, Txn, Write,
};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision, RevisionAt};
use tenure_state::key::KeyRange;
use tenure_state::members::Member;
use tenure_state::record::{Event, Record};
use tenure_state::refusal::Refusal;

use self::permission::owned;

pub type Keys = BTreeMap<Bytes, Arc<Record>>;

pub struct Model {
    pub clock: Nanos,
    pub compacted: i64,
    /// The keys at each revision, starting with revision 1.
    pub past: Vec<Keys>,
    /// The events of each revision, starting with revision 1.
    pub events: Vec<Vec<Event>>,
    pub leases: BTreeMap<LeaseId, LeaseRow>,
    /// The leases that the last entry ended.
    pub ended: Vec<EndedLease>,
    /// All ended leases that are kept, oldest first.
    pub kept: Vec<EndedLease>,
    pub prefixes: BTreeMap<Bytes, CachePrefix>,
    pub format: u32,
    pub led_since: Nanos,
    /// `None`: nobody must log in.
    pub permissions: Option<permission::Permissions>,
    /// The date of the last entry.
    unix_ms: u64,
    pub alarms: BTreeSet<(MemberId, Alarm)>,
    pub members: BTreeMap<MemberId, Member>,
    /// The IDs of all current and former members.
    pub member_ids: BTreeSet<MemberId>,
}

/// A running write.
struct Work {
    main: i64,
    keys: Keys,
    events: Vec<Event>,
}

impl Work {
    fn revision(&self) -> Revision {
        Revision(if self.events.is_empty() { self.main - 1 } else { self.main })
    }
}

impl Model {
    /// The state of a cluster with one member.
    pub fn new() -> Model {
        let first = Member {
            id: MemberId(1),
            name: String::new(),
            peer_urls: vec!["a".to_string()],
            client_urls: Vec::new(),
            is_learner: false,
        };
        Model {
            clock: Nanos::ZERO,
            compacted: -1,
            past: vec![Keys::new()],
            events: vec![Vec::new()],
            leases: BTreeMap::new(),
            ended: Vec::new(),
            kept: Vec::new(),
            prefixes: BTreeMap::new(),
            format: 0,
            led_since: Nanos::ZERO,
            permissions: None,
            unix_ms: 0,
            alarms: BTreeSet::new(),
            members: BTreeMap::from([(MemberId(1), first)]),
            member_ids: BTreeSet::from([MemberId(1)]),
        }
    }

    pub fn revision(&self) -> i64 {
        self.past.len() as i64
    }

    pub fn at(&self, revision: i64) -> &Keys {
        &self.past[usize::try_from(revision).expect("asked for revisions that exist") - 1]
    }

    fn now(&self) -> &Keys {
        self.at(self.revision())
    }

    fn begin(&self) -> Work {
        Work { main: self.revision() + 1, keys: self.now().clone(), events: Vec::new() }
    }

    fn commit(&mut self, work: Work) {
        self.note_changes(&work.events);
        if !work.events.is_empty() {
            self.past.push(work.keys);
            self.events.push(work.events);
        }
    }

    pub fn lease_keys(&self, id: LeaseId) -> Vec<Bytes> {
        self.now().values().filter(|record| record.lease == id).map(|record| record.key.clone()).collect()
    }

    /// `bytes` is the size of the state under test. It depends on the progress of scrubs, which the model does not have.
    pub fn apply(&mut self, entry: &Entry, bytes: u64) -> Result<Reply, Refusal> {
        self.ended.clear();
        self.unix_ms = entry.unix_ms;
        let reply = self.reply(entry, bytes);
        self.note_revoked_caches();
        self.keep_ended();
        reply
    }

    fn reply(&mut self, entry: &Entry, bytes: u64) -> Result<Reply, Refusal> {
        let mut at = self.clock;
        if let Some(stamp) = entry.stamp {
            if stamp.term != entry.term {
                return Err(Refusal::StaleTerm);
            }
            at = stamp.clock;
            self.clock = self.clock.max(at);
        }
        self.authorize(entry)?;
        self.admit(entry, bytes)?;
        match &entry.command {
            Command::Nothing => Ok(Reply::Nothing),
            Command::Write(write) => self.write(write, entry, at),
            Command::Invalid(_) => unreachable!("the model knows only valid commands"),
            Command::Scrub { .. } => Ok(Reply::Scrub { more: false }),
            Command::LeaseStep(step) => {
                self.forget_prefixes();
                Ok(Reply::LeaseStep(self.step(step, at)))
            }
            Command::TakeOver { grace } => {
                self.take_over(*grace);
                Ok(Reply::TakeOver)
            }
            Command::Leadership(_) => unreachable!("the model has no timeline"),
            Command::WaitForHolders => unreachable!("the model is never restored"),
            Command::Jump { .. } => unreachable!("the model has no gaps between revisions"),
            Command::UseFormat { format, .. } => {
                if self.format < LEASES_FORMAT {
                    self.led_since = at;
                }
                self.format = self.format.max(*format);
                Ok(Reply::Nothing)
            }
        }
    }

    fn write(&mut self, write: &Write, entry: &Entry, at: Nanos) -> Result<Reply, Refusal> {
        let mut work = self.begin();
        let reply = match write {
            Write::Put(put) => {
                if let PutLease::Set(id) = put.lease {
                    self.check_attach(id)?;
                }
                Reply::Put(self.put(put, &mut work)?)
            }
            Write::DeleteRange(delete) => {
                Reply::DeleteRange(self.delete(&delete.range, delete.prev, &mut work))
            }
            Write::Txn(txn) => {
                let decided = self.decide(txn, &mut Vec::new())?;
                Reply::Txn(self.execute(&decided, &mut work))
            }
            Write::Enqueue(_) => unreachable!("the model gets no such writes"),
            Write::Compact { revision, .. } => {
                if revision.0 <= self.compacted {
                    return Err(Refusal::Compacted);
                }
                if revision.0 > self.revision() {
                    return Err(Refusal::FutureRevision);
                }
                self.compacted = revision.0;
                Reply::Compact { revision: Revision(self.revision()) }
            }
            Write::Grant(terms) => {
                self.grant(&owned(terms, entry), at)?;
                Reply::Grant { id: terms.id, ttl: terms.ttl, revision: Revision(self.revision()) }
            }
            Write::GrantAll(leases) => {
                let owned =
                    |lease: &NewLease| NewLease { terms: owned(&lease.terms, entry), ..lease.clone() };
                let results = leases.iter().map(|lease| self.grant_with_keys(&owned(lease), at)).collect();
                return Ok(Reply::GrantAll { results, revision: Revision(self.revision()) });
            }
            Write::Renew(renewal) => {
                if renewal.ids.iter().any(|id| self.is_holder_only(*id)) {
                    return Err(Refusal::PermissionDenied);
                }
                let before = self.leases.clone();
                let renewed = self.renew(renewal, at);
                let has_changed = |id: &LeaseId| before[id].terms.ttl != self.leases[id].terms.ttl;
                let ttl_changes = before.keys().copied().filter(has_changed).collect();
                Reply::Renewed { renewed, ttl_changes, revision: Revision(self.revision()) }
            }
            Write::Revoke { id } => {
                self.leases.get(id).ok_or(Refusal::LeaseNotFound)?;
                self.revoke(&[*id], &EndCause::Revoked { reason: "".into() });
                return Ok(Reply::Revoke { revision: Revision(self.revision()) });
            }
            Write::RevokeAll { ids, reason } => {
                let not_found = self.revoke(ids, &EndCause::Revoked { reason: reason.as_str().into() });
                return Ok(Reply::RevokeAll { not_found, revision: Revision(self.revision()) });
            }
            Write::Release { ids, reason, renewal_ids } => {
                let not_found = self.release(ids, reason, renewal_ids);
                return Ok(Reply::RevokeAll { not_found, revision: Revision(self.revision()) });
            }
            Write::Exit(Exit { id, release_hash, machine }) => {
                let hash = self.leases.get(id).and_then(|row| row.terms.details().release_hash);
                let not_found = match hash == Some(*release_hash) {
                    true => self.revoke(&[*id], &EndCause::Exited { machine: machine.as_str().into() }),
                    false => vec![*id],
                };
                return Ok(Reply::RevokeAll { not_found, revision: Revision(self.revision()) });
            }
            Write::Break(claim) => {
                let is_broken = self.break_claim(claim, entry.user.as_deref());
                return Ok(Reply::Break { is_broken, revision: Revision(self.revision()) });
            }
            Write::AllowCaches { prefix, is_allowed } => {
                self.allow_caches(prefix, *is_allowed)?;
                Reply::AllowCaches { revision: Revision(self.revision()) }
            }
            Write::Alarm { action, member, alarm } => {
                match action {
                    AlarmAction::Activate => self.alarms.insert((*member, *alarm)),
                    AlarmAction::Deactivate => {
                        let alike: &[Alarm] = match alarm {
                            Alarm::NoSpace => &[Alarm::DiskFull, Alarm::Quota],
                            Alarm::Corrupt => &[Alarm::Diverged],
                            _ => &[],
                        };
                        self.alarms.retain(|(of, raised)| {
                            of != member || (raised != alarm && !alike.contains(raised))
                        });
                        true
                    }
                };
                let shown = |alarm| match alarm {
                    Alarm::DiskFull | Alarm::Quota => Alarm::NoSpace,
                    Alarm::Diverged => Alarm::Corrupt,
                    shown => shown,
                };
                let mut alarms: Vec<_> =
                    self.alarms.iter().map(|(member, alarm)| (*member, shown(*alarm))).collect();
                alarms.sort();
                alarms.dedup();
                Reply::Alarms { alarms, revision: Revision(self.revision()) }
            }
            Write::Member(change) => {
                self.change_member(change)?;
                let members = self.members.values().cloned().collect();
                Reply::Members { members, revision: Revision(self.revision()) }
            }
            Write::Auth(_) => panic!("the users and roles of the model never change"),
        };
        self.commit(work);
        Ok(reply)
    }

    fn change_member(&mut self, change: &MemberChange) -> Result<(), Refusal> {
        let (id, is_new) = match change {
            MemberChange::Add { id, .. } => (*id, true),
            MemberChange::Remove { id }
            | MemberChange::Promote { id }
            | MemberChange::Update { id, .. }
            | MemberChange::Publish { id, .. } => (*id, false),
        };
        match (self.members.get(&id), self.member_ids.contains(&id), is_new) {
            (None, true, _) => return Err(Refusal::MemberRemoved),
            (None, false, false) => return Err(Refusal::MemberNotFound),
            (Some(_), _, true) => return Err(Refusal::MemberExists),
            _ => {}
        }
        let mut after = self.members.clone();
        let old = after.remove(&id);
        let fresh = Member {
            id,
            name: String::new(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            is_learner: false,
        };
        let mut member = old.clone().unwrap_or(fresh);
        match change {
            MemberChange::Add { peer_urls, is_learner, .. } => {
                member.peer_urls.clone_from(peer_urls);
                member.is_learner = *is_learner;
            }
            MemberChange::Remove { .. } => {}
            MemberChange::Promote { .. } if !member.is_learner => return Err(Refusal::NotALearner),
            MemberChange::Promote { .. } => member.is_learner = false,
            MemberChange::Update { peer_urls, .. } => member.peer_urls.clone_from(peer_urls),
            MemberChange::Publish { name, client_urls, .. } => {
                member.name.clone_from(name);
                member.client_urls.clone_from(client_urls);
            }
        }
        let taken: BTreeSet<_> = after.values().flat_map(|other| &other.peer_urls).collect();
        if member.peer_urls.iter().any(|url| taken.contains(url)) {
            return Err(Refusal::PeerUrlExists);
        }
        if !matches!(change, MemberChange::Remove { .. }) {
            after.insert(id, member);
        }
        let learners = after.values().filter(|member| member.is_learner).count();
        if let MemberChange::Add { is_learner: true, learners_max, .. } = change
            && learners > *learners_max as usize
        {
            return Err(Refusal::TooManyLearners);
        }
        if learners == after.len() && old.is_some_and(|old| !old.is_learner) {
            return Err(Refusal::LastVoter);
        }
        if matches!(change, MemberChange::Remove { .. }) {
            self.alarms.retain(|(of, _)| *of != id);
        }
        self.members = after;
        self.member_ids.insert(id);
        Ok(())
    }

    fn admit(&self, entry: &Entry, bytes: u64) -> Result<(), Refusal> {
        let active = |alarm| self.alarms.iter().any(|(_, active)| *active == alarm);
        let Command::Write(write) = &entry.command else { return Ok(()) };
        let changes_data = match write {
            Write::Txn(txn) => {
                let ops = txn.success.iter().chain(&txn.failure);
                ops.clone().any(|op| !matches!(op, Op::Range(_)))
            }
            write => matches!(
                write,
                Write::Put(_)
                    | Write::DeleteRange(_)
                    | Write::Compact { .. }
                    | Write::Grant(_)
                    | Write::GrantAll(_)
                    | Write::Revoke { .. }
                    | Write::RevokeAll { .. }
                    | Write::Release { .. }
                    | Write::Exit(_)
                    | Write::Break(_)
                    | Write::AllowCaches { .. }
            ),
        };
        if changes_data && active(Alarm::Corrupt) {
            return Err(Refusal::Corrupt);
        }
        let cost = match write {
            Write::Put(put) => put_cost(put),
            Write::Txn(txn) => txn_cost(txn),
            Write::Grant(terms) => leases::lease_cost(terms),
            Write::GrantAll(leases) => leases.iter().map(|lease| leases::new_lease_cost(lease)).sum(),
            _ => return Ok(()),
        };
        let over = entry.quota_bytes != 0 && bytes + cost > entry.quota_bytes;
        let voters: Vec<_> = self.members.values().filter(|member| !member.is_learner).collect();
        let full = voters.iter().filter(|voter| self.alarms.contains(&(voter.id, Alarm::DiskFull))).count();
        let is_majority_full = active(Alarm::DiskFull) && voters.len() - full < voters.len() / 2 + 1;
        if cost > 0 && (over || active(Alarm::NoSpace) || active(Alarm::Quota) || is_majority_full) {
            Err(Refusal::NoSpace)
        } else {
            Ok(())
        }
    }

    fn put(&self, put: &Put, work: &mut Work) -> Result<PutReply, Refusal> {
        let before = work.keys.get(&put.key).cloned();
        let kept = before.as_ref().ok_or(Refusal::KeyNotFound);
        let value = match &put.value {
            Some(value) => value.clone(),
            None => kept.map(|kept| kept.value.inline().clone())?,
        };
        let lease = match put.lease {
            PutLease::Set(id) => id,
            PutLease::Keep => kept.map(|kept| kept.lease)?,
        };
        let record = Arc::new(Record {
            key: put.key.clone(),
            value: value.into(),
            create: before.as_ref().map_or(Revision(work.main), |before| before.create),
            at: RevisionAt { main: Revision(work.main), sub: work.events.len() as u32 },
            version: before.as_ref().map_or(0, |before| before.version) + 1,
            lease,
        });
        work.keys.insert(put.key.clone(), Arc::clone(&record));
        work.events.push(Event { prev: self.now().get(&put.key).cloned(), record });
        Ok(PutReply { revision: Revision(work.main), prev: before.filter(|_| put.prev) })
    }

    fn delete(&self, range: &KeyRange, prev: bool, work: &mut Work) -> DeleteReply {
        let gone: Vec<_> = work.keys.values().filter(|record| range.contains(&record.key)).cloned().collect();
        for record in &gone {
            work.keys.remove(&record.key);
            let record = Arc::new(Record {
                key: record.key.clone(),
                value: "".into(),
                create: Revision::ZERO,
                at: RevisionAt { main: Revision(work.main), sub: work.events.len() as u32 },
                version: 0,
                lease: LeaseId::NONE,
            });
            work.events.push(Event { prev: self.now().get(&record.key).cloned(), record });
        }
        let deleted = gone.len() as i64;
        DeleteReply { revision: work.revision(), deleted, prevs: if prev { gone } else { Vec::new() } }
    }

    pub fn range(&self, range: &Range) -> Result<RangeReply, Refusal> {
        self.range_at(range, self.now(), self.revision())
    }

    fn range_at(&self, range: &Range, now: &Keys, current: i64) -> Result<RangeReply, Refusal> {
        if range.revision > current {
            return Err(Refusal::FutureRevision);
        }
        if range.revision > 0 && range.revision < self.compacted {
            return Err(Refusal::Compacted);
        }
        let past = range.revision > 0 && range.revision < current;
        let keys = if past { self.at(range.revision) } else { now };
        let mut found: Vec<_> =
            keys.values().filter(|record| range.range.contains(&record.key)).cloned().collect();
        let count = found.len() as i64;
        let (target, order) = (range.sort.target, range.sort.order);
        let bounds = [range.mod_min, range.mod_max, range.create_min, range.create_max];
        let limit = if range.limit > 0 { range.limit as usize } else { usize::MAX };
        if order == SortOrder::None && bounds == [0; 4] && limit < usize::MAX {
            found.truncate(limit + 1);
        }
        found.retain(|record| {
            let (modified, created) = (record.at.main.0, record.create.0);
            let bound = |is_met: bool, bound: i64| bound == 0 || is_met;
            bound(modified >= range.mod_min, range.mod_min)
                && bound(modified <= range.mod_max, range.mod_max)
                && bound(created >= range.create_min, range.create_min)
                && bound(created <= range.create_max, range.create_max)
        });
        let rank = |record: &Record| match target {
            SortTarget::Key => (0, record.key.clone()),
            SortTarget::Version => (record.version, Bytes::new()),
            SortTarget::Create => (record.create.0, Bytes::new()),
            SortTarget::Mod => (record.at.main.0, Bytes::new()),
            SortTarget::Value => (0, record.value.inline().clone()),
        };
        if order == SortOrder::Descend {
            found.sort_by_key(|record| std::cmp::Reverse(rank(record)));
        } else {
            found.sort_by_key(|record| rank(record));
        }
        let mut more = found.len() > limit;
        found.truncate(limit);
        if range.count_only {
            found.clear();
            more = false;
        }
        let shown = match (range.keys_only, target) {
            (false, _) => Shown::All,
            (true, SortTarget::Value) => Shown::NoValue,
            (true, _) => Shown::KeyOnly,
        };
        Ok(RangeReply { revision: Revision(current), records: found, count, more, shown })
    }

    pub fn read_txn(&self, txn: &Txn) -> Result<TxnReply, Refusal> {
        let decided = self.decide(txn, &mut Vec::new())?;
        Ok(self.execute(&decided, &mut self.begin()))
    }

    /// Replaces each transaction by its chosen branch, based on the state before it. Adds the ranges that it deletes to `gone`.
    fn decide<'a>(&self, txn: &'a Txn, gone: &mut Vec<&'a KeyRange>) -> Result<Decided<'a>, Refusal> {
        let succeeded = txn.compare.iter().all(|compare| self.holds(compare));
        let mut ops = Vec::new();
        for op in if succeeded { &txn.success } else { &txn.failure } {
            match op {
                Op::Range(range) if range.revision > self.revision() => {
                    return Err(Refusal::FutureRevision);
                }
                Op::Range(range) if range.revision != 0 && range.revision < self.compacted => {
                    return Err(Refusal::Compacted);
                }
                Op::Put(put) => {
                    if let PutLease::Set(id) = put.lease {
                        self.check_attach(id)?;
                    }
                    let keeps = put.value.is_none() || put.lease == PutLease::Keep;
                    let is_gone = gone.iter().any(|range| range.contains(&put.key));
                    if keeps && (is_gone || !self.now().contains_key(&put.key)) {
                        return Err(Refusal::KeyNotFound);
                    }
                }
                Op::DeleteRange(delete) => gone.push(&delete.range),
                _ => {}
            }
            ops.push(match op {
                Op::Txn(nested) => DecidedOp::Txn(self.decide(nested, gone)?),
                op => DecidedOp::Plain(op),
            });
        }
        Ok(Decided { succeeded, ops })
    }

    fn holds(&self, compare: &Compare) -> bool {
        let living: Vec<_> =
            self.now().values().filter(|record| compare.range.contains(&record.key)).collect();
        let wanted = |order: std::cmp::Ordering| match compare.result {
            CompareResult::Equal => order.is_eq(),
            CompareResult::NotEqual => order.is_ne(),
            CompareResult::Greater => order.is_gt(),
            CompareResult::Less => order.is_lt(),
        };
        match &compare.target {
            CompareTarget::Value(value) => {
                !living.is_empty() && living.iter().all(|record| wanted(record.value.inline().cmp(value)))
            }
            number => {
                let (numbers, than): (Vec<i64>, i64) = match number {
                    CompareTarget::Version(than) => (living.iter().map(|it| it.version).collect(), *than),
                    CompareTarget::Create(than) => (living.iter().map(|it| it.create.0).collect(), *than),
                    CompareTarget::Mod(than) => (living.iter().map(|it| it.at.main.0).collect(), *than),
                    CompareTarget::Lease(than) => (living.iter().map(|it| it.lease.0).collect(), *than),
                    CompareTarget::Value(_) => unreachable!("the outer match took it"),
                };
                let numbers = if numbers.is_empty() { vec![0] } else { numbers };
                numbers.iter().all(|number| wanted(number.cmp(&than)))
            }
        }
    }

    fn execute(&self, decided: &Decided<'_>, work: &mut Work) -> TxnReply {
        let mut responses = Vec::new();
        for op in &decided.ops {
            responses.push(match op {
                DecidedOp::Txn(nested) => OpReply::Txn(self.execute(nested, work)),
                DecidedOp::Plain(Op::Range(range)) => {
                    let reply = self.range_at(range, &work.keys, work.revision().0);
                    OpReply::Range(reply.expect("it was checked"))
                }
                DecidedOp::Plain(Op::Put(put)) => OpReply::Put(self.put(put, work).expect("it was checked")),
                DecidedOp::Plain(Op::DeleteRange(delete)) => {
                    OpReply::DeleteRange(self.delete(&delete.range, delete.prev, work))
                }
                DecidedOp::Plain(Op::Txn(_)) => unreachable!("it was decided"),
            });
        }
        TxnReply { revision: work.revision(), succeeded: decided.succeeded, responses }
    }

    /// The HashKV of the keys at a revision that can be read.
    pub fn hash_kv(&self, at: i64) -> u32 {
        let crc = Crc::<u32>::new(&CRC_32_ISCSI);
        let mut digest = crc.digest();
        digest.update(&at.to_le_bytes());
        for record in self.at(at).values() {
            let numbers =
                [record.at.main.0, i64::from(record.at.sub), record.create.0, record.version, record.lease.0];
            for number in numbers {
                digest.update(&number.to_le_bytes());
            }
            for bytes in [&record.key, record.value.inline()] {
                digest.update(&(bytes.len() as u64).to_le_bytes());
                digest.update(bytes);
            }
        }
        digest.finalize()
    }

    /// The records that are left after all scrubs.
    pub fn kept(&self) -> Vec<Arc<Record>> {
        let records = self.events.iter().flatten().map(|event| &event.record);
        let kept = records.filter(|record| {
            let lives = |keys: &Keys| keys.get(&record.key).is_some_and(|living| living == *record);
            record.at.main.0 >= self.compacted || (self.compacted > 0 && lives(self.at(self.compacted)))
        });
        kept.cloned().collect()
    }
}

/// A transaction with its chosen branch.
struct Decided<'a> {
    succeeded: bool,
    ops: Vec<DecidedOp<'a>>,
}

enum DecidedOp<'a> {
    Plain(&'a Op),
    Txn(Decided<'a>),
}

fn put_cost(put: &Put) -> u64 {
    128 + put.key.len() as u64 + put.value.as_ref().map_or(0, |value| value.len() as u64)
}

fn txn_cost(txn: &Txn) -> u64 {
    let cost = |ops: &[Op]| -> u64 {
        let costs = ops.iter().map(|op| match op {
            Op::Put(put) => put_cost(put),
            Op::Txn(nested) => txn_cost(nested),
            _ => 0,
        });
        costs.sum()
    };
    cost(&txn.success).max(cost(&txn.failure))
}
