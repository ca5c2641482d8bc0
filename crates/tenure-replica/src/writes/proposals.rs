//! Handles writes from their arrival to their response: limits, numbers, and the requests that wait.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::command::{
    AuthChange, Command, Compare, CompareTarget, LeaseDetails, LeaseTerms, MemberChange, NewLease, Op, Put,
    RECEIPTS_FORMAT, Txn, Write,
};
use tenure_state::ids::{LeaseId, MemberId, Nanos, WriteId};
use tenure_state::key::KeyRange;

use crate::cluster::stalls::Timeouts;
use crate::consensus::USER_UNCOMMITTED_MAX;
use crate::effect::Failure;
use crate::entry::{self, FromLeader, Proposal};
use crate::ids::{ProposalId, Ticket};
use crate::input::ClientTimeout;
use crate::message::Why;
use crate::space_limit;

/// The number of writes that can wait at the same time. etcd has the same limit for entries that are committed but not applied.
const PENDING_MAX: usize = 5000;
/// Several of the largest usual requests can wait, however small the memory is.
const BYTES_MAX_FLOOR: u64 = 8 << 20;
/// The weight of an entry without its keys and values.
const ENTRY_OVERHEAD: usize = 128;

/// A write as it arrives.
#[derive(Debug)]
pub(crate) struct Submitted {
    pub(crate) write: Write,
    pub(crate) user: Option<Arc<str>>,
    pub(crate) id: Option<WriteId>,
}

impl Submitted {
    /// The format of entries since which members can apply it.
    pub(crate) fn format(&self) -> u32 {
        let format = entry::format_of_write(&self.write, self.user.as_ref());
        if self.id.is_some() { format.max(RECEIPTS_FORMAT) } else { format }
    }
}

/// A write without a response.
#[derive(Debug)]
pub(crate) struct Pending {
    /// `None` if the replica itself proposed it.
    pub(crate) ticket: Option<Ticket>,
    pub(crate) since: Nanos,
    pub(crate) timeout: ClientTimeout,
    is_renewal: bool,
    is_login: bool,
    /// A physical compaction. Its response is sent once the old versions are deleted, also in the checkpoint.
    pub(crate) physical: bool,
    bytes: usize,
}

impl Pending {
    fn fails_at(&self, timeouts: Timeouts) -> Nanos {
        self.since + if self.is_renewal { timeouts.renewal } else { timeouts.write(self.timeout) }
    }
}

#[derive(Debug)]
pub(crate) struct Proposals {
    member: MemberId,
    life: u64,
    next_number: u64,
    /// Writes that are in no log yet. They wait for the next leader.
    outgoing: VecDeque<(u64, Outgoing)>,
    /// Writes that Raft dropped, so they are not in its log. Their stamps stay valid during this term: the clock in them is only older.
    dropped: Vec<(u64, Bytes)>,
    /// Writes that were sent to another member, which leads, and have no response.
    forwarded: BTreeMap<u64, Bytes>,
    /// The writes that an earlier leader got, and until when they wait for their outcome.
    kept: BTreeMap<u64, Nanos>,
    /// Writes of other members. In this turn, each is proposed or refused.
    foreign: Vec<(ProposalId, Bytes)>,
    /// All writes without a response, in the order in which they arrived.
    pending: BTreeMap<u64, Pending>,
    pending_bytes: usize,
    bytes_max: usize,
    /// The checkpoint is so far behind that writes that add data are refused.
    checkpoint_behind: bool,
}

#[derive(Debug)]
enum Outgoing {
    New(Submitted),
    /// Returned by a leader. It is an entry without the values that only a leader knows.
    Returned(Bytes),
}

/// The writes to propose in one turn.
#[derive(Debug, Default)]
pub(crate) struct Taken {
    /// Writes of this member.
    pub(crate) own: Vec<(u64, Bytes)>,
    /// Writes of other members.
    pub(crate) foreign: Vec<(ProposalId, Bytes)>,
    /// A membership change, which is proposed separately.
    pub(crate) change: Option<(ProposalId, Bytes)>,
    /// Writes of other members that are not proposed now.
    pub(crate) refused: Vec<(ProposalId, Why)>,
}

impl Proposals {
    pub(crate) fn new(member: MemberId, life: u64, memory_bytes: u64) -> Proposals {
        // A waiting write is in memory several times: as a request, as an entry, and in the buffers of the log and the peers.
        let share = space_limit::share(memory_bytes, 32).max(BYTES_MAX_FLOOR);
        Proposals {
            member,
            life,
            next_number: 1,
            outgoing: VecDeque::new(),
            dropped: Vec::new(),
            forwarded: BTreeMap::new(),
            kept: BTreeMap::new(),
            foreign: Vec::new(),
            pending: BTreeMap::new(),
            pending_bytes: 0,
            bytes_max: share.min(USER_UNCOMMITTED_MAX as u64) as usize,
            checkpoint_behind: false,
        }
    }

    /// The size of the writes that a leader may propose now. The last one may exceed the share of the memory, so that any write can pass.
    pub(crate) fn room(&self, uncommitted_bytes: usize) -> usize {
        if uncommitted_bytes < self.bytes_max { USER_UNCOMMITTED_MAX - uncommitted_bytes } else { 0 }
    }

    pub(crate) fn checkpoint_behind(&mut self, behind: bool) {
        self.checkpoint_behind = behind;
    }

    /// Accepts a write, or refuses it because too many are waiting. `kept_bytes` are stored values that it writes again.
    pub(crate) fn add(
        &mut self,
        ticket: Option<Ticket>,
        submitted: Submitted,
        kept_bytes: usize,
        now: Nanos,
        timeout: ClientTimeout,
    ) -> Result<(), Failure> {
        let Submitted { write, user, id: _ } = &submitted;
        let bytes = weight(write) + user.as_deref().map_or(0, str::len);
        // Its entry might not fit into a message to the other members.
        if bytes > USER_UNCOMMITTED_MAX {
            return Err(Failure::TooLarge);
        }
        let own = ticket.is_none();
        let too_many = self.pending.len() >= PENDING_MAX
            || self.pending_bytes >= self.bytes_max
            || self.pending_bytes + bytes > USER_UNCOMMITTED_MAX;
        if !own && (too_many || (self.checkpoint_behind && adds(write))) {
            return Err(Failure::TooManyRequests);
        }
        let number = self.next_number;
        self.next_number += 1;
        let bytes = bytes + kept_bytes;
        let physical = matches!(write, Write::Compact { physical: true, .. });
        let is_renewal = matches!(write, Write::Renew(_));
        let is_login = matches!(write, Write::Auth(AuthChange::Login { .. }));
        self.pending
            .insert(number, Pending { ticket, since: now, timeout, is_renewal, is_login, physical, bytes });
        self.pending_bytes += bytes;
        self.outgoing.push_back((number, Outgoing::New(submitted)));
        Ok(())
    }

    /// Encodes a proposal of the replica itself, which has no waiting request.
    pub(crate) fn anonymous(
        &mut self,
        leader: FromLeader,
        command: Command,
        batches: Vec<ProposalId>,
    ) -> Bytes {
        let number = self.next_number;
        self.next_number += 1;
        let FromLeader { stamp, quota_bytes, unix_ms } = leader;
        let origin = self.origin(number);
        Proposal { origin, quota_bytes, stamp, unix_ms, batches, ..Proposal::new(command) }.encode()
    }

    /// Accepts writes of another member.
    pub(crate) fn add_foreign(&mut self, entries: Vec<(ProposalId, Bytes)>) {
        self.foreign.extend(entries);
    }

    /// Removes the writes of other members, because this member does not lead.
    pub(crate) fn take_foreign(&mut self) -> Vec<(ProposalId, Bytes)> {
        std::mem::take(&mut self.foreign)
    }

    /// The writes to propose now, up to `room` bytes, with the values that only the leader knows. Contains at most one membership change,
    /// and none if `change` is false. Writes that need a newer `format` of entries wait.
    pub(crate) fn take(&mut self, leader: FromLeader, mut room: usize, change: bool, format: u32) -> Taken {
        let mut taken = Taken { own: std::mem::take(&mut self.dropped), ..Taken::default() };
        room = room.saturating_sub(taken.own.iter().map(|(_, data)| data.len()).sum());
        let mut later = VecDeque::new();
        while let Some((number, outgoing)) = self.outgoing.pop_front() {
            let is_change = outgoing.is_change();
            let is_too_new = outgoing.format() > format;
            if room == 0 || is_too_new || (is_change && (!change || taken.change.is_some())) {
                later.push_back((number, outgoing));
                continue;
            }
            let data = match outgoing {
                Outgoing::New(submitted) => self.encode(number, submitted, leader),
                Outgoing::Returned(data) => entry::adopt(&data, leader),
            };
            room = room.saturating_sub(data.len());
            if is_change {
                taken.change = Some((self.origin(number), data));
            } else {
                taken.own.push((number, data));
            }
        }
        self.outgoing = later;
        for (origin, data) in std::mem::take(&mut self.foreign) {
            let is_change = entry::change_of(&data).is_some();
            if is_change && (!change || taken.change.is_some()) {
                taken.refused.push((origin, Why::ChangePending));
            } else if entry::format_of(&data) > format {
                // The member tries again.
                taken.refused.push((origin, Why::NotLeader));
            } else if data.len() > room || (self.checkpoint_behind && entry::adds(&data)) {
                taken.refused.push((origin, Why::TooMany));
            } else {
                room -= data.len();
                let data = entry::adopt(&data, leader);
                if is_change {
                    taken.change = Some((origin, data));
                } else {
                    taken.foreign.push((origin, data));
                }
            }
        }
        taken
    }

    fn encode(&self, number: u64, submitted: Submitted, leader: FromLeader) -> Bytes {
        let Submitted { write, user, id: write_id } = submitted;
        let FromLeader { stamp, quota_bytes, unix_ms } = leader;
        let origin = self.origin(number);
        Proposal { origin, quota_bytes, stamp, unix_ms, user, write_id, ..Proposal::new(write) }.encode()
    }

    /// The waiting writes, to be sent to the leader if it is another member. The leader adds the stamp.
    pub(crate) fn forward(&mut self) -> Vec<Bytes> {
        let mut entries = Vec::new();
        for (number, outgoing) in std::mem::take(&mut self.outgoing) {
            let data = match outgoing {
                Outgoing::New(submitted) => self.encode(number, submitted, FromLeader::default()),
                Outgoing::Returned(data) => data,
            };
            self.forwarded.insert(number, data.clone());
            entries.push(data);
        }
        entries
    }

    /// The leader did not propose these writes. They can be retried.
    pub(crate) fn returned(&mut self, numbers: Vec<u64>) {
        for number in numbers.into_iter().rev() {
            self.kept.remove(&number);
            if let Some(data) = self.forwarded.remove(&number) {
                self.outgoing.push_front((number, Outgoing::Returned(data)));
            }
        }
    }

    /// Fails these writes: for example, because the leader refused them.
    pub(crate) fn refused(&mut self, numbers: Vec<u64>, mut give_up: impl FnMut(Ticket)) {
        for number in numbers {
            self.forwarded.remove(&number);
            if let Some(pending) = self.pending.remove(&number) {
                self.pending_bytes -= pending.bytes;
                pending.ticket.map(&mut give_up);
            }
        }
    }

    /// Raft accepted none of these. The next turn proposes them again, before newer writes.
    pub(crate) fn put_back(&mut self, dropped: Vec<(u64, Bytes)>) {
        self.dropped = dropped;
    }

    /// Raft did not accept this membership change.
    pub(crate) fn put_back_change(&mut self, number: u64, data: Bytes) {
        self.outgoing.push_front((number, Outgoing::Returned(data)));
    }

    /// The forwarded writes of clients outlast [`Proposals::give_up_unknown`] until this time.
    pub(crate) fn keep_forwarded(&mut self, until: Nanos) {
        for number in self.forwarded.keys() {
            if self.pending.get(number).is_some_and(|pending| pending.ticket.is_some()) {
                self.kept.entry(*number).or_insert(until);
            }
        }
    }

    /// The same for the writes that this member has in its log, because it led.
    pub(crate) fn keep_proposed(&mut self, until: Nanos) {
        let outgoing = self.outgoing.iter().map(|(number, _)| *number);
        let unproposed: BTreeSet<u64> =
            outgoing.chain(self.dropped.iter().map(|(number, _)| *number)).collect();
        for (number, pending) in &self.pending {
            if pending.ticket.is_some() && !unproposed.contains(number) {
                self.kept.entry(*number).or_insert(until);
            }
        }
    }

    pub(crate) fn keep_none(&mut self) {
        self.kept.clear();
    }

    pub(crate) fn kept_until(&self) -> Option<Nanos> {
        self.kept.values().copied().min()
    }

    /// Fails the kept writes whose time is over.
    pub(crate) fn give_up_kept(&mut self, now: Nanos, give_up: impl FnMut(Ticket)) {
        let over = self.kept.iter().filter(|(_, until)| **until <= now).map(|(number, _)| *number).collect();
        self.kept.retain(|_, until| *until > now);
        self.refused(over, give_up);
    }

    /// The leader or the term changed. The outcome of writes that were sent to the old leader, or proposed in the old term, is unknown.
    pub(crate) fn give_up_unknown(&mut self, mut give_up: impl FnMut(Ticket)) {
        self.dropped.clear();
        self.forwarded.retain(|number, _| self.kept.contains_key(number));
        let mut known = BTreeMap::new();
        for number in self.outgoing.iter().map(|(number, _)| number).chain(self.kept.keys()) {
            if let Some(pending) = self.pending.remove(number) {
                known.insert(*number, pending);
            }
        }
        for (_, pending) in std::mem::replace(&mut self.pending, known) {
            self.pending_bytes -= pending.bytes;
            pending.ticket.map(&mut give_up);
        }
    }

    pub(crate) fn has_outgoing(&self) -> bool {
        !self.outgoing.is_empty() || !self.dropped.is_empty() || !self.foreign.is_empty()
    }

    /// Whether this process proposed an entry.
    pub(crate) fn is_own(&self, origin: ProposalId) -> bool {
        origin.member == self.member && origin.life == self.life
    }

    /// The waiting request of an applied entry, if this process proposed it.
    pub(crate) fn applied(&mut self, origin: ProposalId) -> Option<Pending> {
        if !self.is_own(origin) {
            return None;
        }
        self.forwarded.remove(&origin.number);
        let pending = self.pending.remove(&origin.number)?;
        self.pending_bytes -= pending.bytes;
        Some(pending)
    }

    /// No write times out before this.
    pub(crate) fn next_timeout(&self, now: Nanos, timeouts: Timeouts) -> Option<Nanos> {
        let earliest = self.waiting_since()? + timeouts.shortest();
        if earliest > now {
            return Some(earliest);
        }
        self.pending.values().map(|pending| pending.fails_at(timeouts)).min()
    }

    /// Times out the requests that have waited too long. Their entries may still be applied.
    pub(crate) fn expire(&mut self, now: Nanos, timeouts: Timeouts, mut give_up: impl FnMut(Ticket)) {
        let old = self.pending.iter().take_while(|(_, pending)| pending.since + timeouts.shortest() <= now);
        let over = old.filter(|(_, pending)| pending.fails_at(timeouts) <= now);
        for number in over.map(|(number, _)| *number).collect::<Vec<u64>>() {
            let pending = self.pending.remove(&number).expect("it was just found");
            self.pending_bytes -= pending.bytes;
            self.forwarded.remove(&number);
            // Writes that are not proposed yet must not be proposed after the request has timed out.
            self.outgoing.retain(|(outgoing, _)| *outgoing != number);
            self.dropped.retain(|(dropped, _)| *dropped != number);
            if let Some(ticket) = pending.ticket {
                give_up(ticket);
            }
        }
    }

    /// Fails the logins. Unlike other writes, they do no harm if they are applied twice.
    pub(crate) fn give_up_logins(&mut self, give_up: impl FnMut(Ticket)) {
        let logins = self.pending.iter().filter(|(_, pending)| pending.is_login);
        self.refused(logins.map(|(number, _)| *number).collect(), give_up);
    }

    /// Fails the writes that are in no log, because there is no leader.
    pub(crate) fn give_up_outgoing(&mut self, mut give_up: impl FnMut(Ticket)) {
        let outgoing = std::mem::take(&mut self.outgoing);
        for (number, outgoing) in outgoing {
            match self.pending.get(&number).map(|pending| pending.ticket) {
                // Proposals of the replica itself stay valid under any leader.
                Some(None) => self.outgoing.push_back((number, outgoing)),
                Some(Some(ticket)) => {
                    let pending = self.pending.remove(&number).expect("it was just looked at");
                    self.pending_bytes -= pending.bytes;
                    give_up(ticket);
                }
                None => {}
            }
        }
    }

    pub(crate) fn waiting_since(&self) -> Option<Nanos> {
        self.pending.first_key_value().map(|(_, pending)| pending.since)
    }

    pub(crate) fn waiting_bytes(&self) -> usize {
        self.pending_bytes
    }

    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    fn origin(&self, number: u64) -> ProposalId {
        ProposalId { member: self.member, life: self.life, number }
    }
}

impl Outgoing {
    fn is_change(&self) -> bool {
        match self {
            Outgoing::New(Submitted { write: Write::Member(change), .. }) => change.changes_votes(),
            Outgoing::New(_) => false,
            Outgoing::Returned(data) => entry::change_of(data).is_some(),
        }
    }

    /// The format of entries since which members can apply it.
    fn format(&self) -> u32 {
        match self {
            Outgoing::New(submitted) => submitted.format(),
            Outgoing::Returned(data) => entry::format_of(data),
        }
    }
}

/// Whether the entry of this write can add rows to the checkpoint, as in [`entry::adds`].
fn adds(write: &Write) -> bool {
    match write {
        Write::Put(_)
        | Write::Txn(_)
        | Write::Enqueue(_)
        | Write::Grant(_)
        | Write::GrantAll(_)
        | Write::Auth(_) => true,
        Write::DeleteRange(_)
        | Write::Compact { .. }
        | Write::Renew(_)
        | Write::Revoke { .. }
        | Write::RevokeAll { .. }
        | Write::Release { .. }
        | Write::Exit(_)
        | Write::Break(_)
        | Write::AllowCaches { .. }
        | Write::Alarm { .. }
        | Write::Member(_) => false,
    }
}

fn weight(write: &Write) -> usize {
    ENTRY_OVERHEAD
        + match write {
            Write::Put(put) => put_weight(put),
            Write::Txn(txn) | Write::Enqueue(txn) => txn_weight(txn),
            Write::Member(change) => member_weight(change),
            Write::Auth(change) => auth_weight(change),
            Write::Grant(terms) => terms_weight(terms),
            Write::GrantAll(leases) => leases.iter().map(|lease| new_lease_weight(lease)).sum(),
            Write::Renew(renewal) => renewal.ids.len() * size_of::<LeaseId>(),
            Write::RevokeAll { ids, reason } => ids.len() * size_of::<LeaseId>() + reason.len(),
            Write::Release { ids, reason, renewal_ids } => {
                (ids.len() + renewal_ids.len()) * size_of::<LeaseId>() + reason.len()
            }
            Write::Exit(exit) => exit.machine.len(),
            Write::Break(claim) => claim.resource.len() + claim.reason.len(),
            Write::AllowCaches { prefix, is_allowed: _ } => prefix.len(),
            Write::DeleteRange(delete) => range_weight(&delete.range),
            Write::Compact { .. } | Write::Revoke { .. } | Write::Alarm { .. } => 0,
        }
}

fn terms_weight(terms: &LeaseTerms) -> usize {
    let LeaseTerms { id: _, ttl: _, parent: _, details } = terms;
    details.as_deref().map_or(0, LeaseDetails::text_bytes)
}

fn new_lease_weight(lease: &NewLease) -> usize {
    let NewLease { terms, claim, only_if_free: _, keys } = lease;
    let keys = keys.iter().map(|(key, value)| ENTRY_OVERHEAD + key.len() + value.len());
    ENTRY_OVERHEAD + terms_weight(terms) + claim.len() + keys.sum::<usize>()
}

fn put_weight(put: &Put) -> usize {
    put.key.len() + put.value.as_ref().map_or(0, Bytes::len)
}

fn member_weight(change: &MemberChange) -> usize {
    let texts = |texts: &[String]| texts.iter().map(String::len).sum();
    match change {
        MemberChange::Add { peer_urls, .. } | MemberChange::Update { peer_urls, .. } => texts(peer_urls),
        MemberChange::Publish { name, client_urls, .. } => name.len() + texts(client_urls),
        MemberChange::Remove { .. } | MemberChange::Promote { .. } => 0,
    }
}

fn range_weight(range: &KeyRange) -> usize {
    match range {
        KeyRange::One(key) | KeyRange::From(key) => key.len(),
        KeyRange::Span { start, end } => start.len() + end.len(),
    }
}

fn auth_weight(change: &AuthChange) -> usize {
    match change {
        AuthChange::Enable | AuthChange::Disable => 0,
        AuthChange::AddUser { name, password } => {
            name.len() + password.as_ref().map_or(0, |password| password.0.len())
        }
        AuthChange::SetPassword { name, password }
        | AuthChange::Login { user: name, password, token: _, ttl: _ } => name.len() + password.0.len(),
        AuthChange::RenewToken { token: _ } => 0,
        AuthChange::DeleteUser { name } | AuthChange::AddRole { name } | AuthChange::DeleteRole { name } => {
            name.len()
        }
        AuthChange::GrantRole { user, role } | AuthChange::RevokeRole { user, role } => {
            user.len() + role.len()
        }
        AuthChange::GrantPermission { role, range, access: _ }
        | AuthChange::RevokePermission { role, range } => role.len() + range_weight(range),
    }
}

fn txn_weight(txn: &Txn) -> usize {
    let compares = txn.compare.iter().map(|Compare { range, target, .. }| {
        range_weight(range) + if let CompareTarget::Value(value) = target { value.len() } else { 0 }
    });
    let ops = txn.success.iter().chain(&txn.failure).map(|op| match op {
        Op::Put(put) => put_weight(put),
        Op::Txn(txn) => txn_weight(txn),
        Op::Range(range) => range_weight(&range.range),
        Op::DeleteRange(delete) => range_weight(&delete.range),
    });
    compares.chain(ops).map(|bytes| ENTRY_OVERHEAD + bytes).sum()
}
