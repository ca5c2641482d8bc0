//! Compares the state hashes of all members, and handles a member that differs.
//!
//! Once a second, the leader names the last index of its log. Each member that applies this index sends the fingerprint of its state to
//! all others. The name precedes all later entries, so no member can be past that index already. Each member compares for itself: the
//! fingerprint that a majority of the voters has is right.
//!
//! The leader raises an alarm for each member that differs, itself included. A member exits when it knows of its own alarm, now or after
//! a restart. If there is no majority, it is unknown which state is right. Then the alarm names no member, and writes are refused until
//! an operator decides.

use std::collections::{BTreeMap, BTreeSet};

use tenure_state::command::{Alarm, AlarmAction, Write};
use tenure_state::ids::{MemberId, Nanos};
use tenure_state::{FINGERPRINT_FORM, State};

use crate::cluster::liveness::Liveness;
use crate::config::Config;
use crate::membership::{others, quorum};
use crate::message::Message;

/// How often members are compared if something was applied since.
const EVERY: Nanos = Nanos::from_secs(1);
/// This many indexes are remembered. A member that is further behind is compared when it has caught up.
const POINTS_MAX: usize = 64;
/// As on etcd, the alarm of no member in particular.
const NOBODY: MemberId = MemberId(0);

/// What this member knows about the states of the others.
#[derive(Debug)]
pub(crate) struct Divergence {
    member: MemberId,
    election_timeout: Nanos,
    /// When this member names an index again if it leads.
    next: Nanos,
    /// The index that it named last, and the members that have sent their fingerprint since.
    named: u64,
    told: BTreeSet<MemberId>,
    /// Named indexes that this member has not applied.
    ahead: BTreeSet<u64>,
    /// Own fingerprints that were not sent yet, by index.
    taken: Vec<(u64, u64)>,
    /// The fingerprint of each member at an index.
    points: BTreeMap<u64, BTreeMap<MemberId, u64>>,
    /// The last index at which this member agreed with the majority.
    agreed: u64,
    /// Alarms that were proposed since an index was last due to be named. Proposals can get lost.
    proposed: BTreeSet<(MemberId, Alarm)>,
    /// This member has diverged, and exits then if no alarm stops it before.
    halt_at: Option<Nanos>,
}

/// What the comparison needs to know.
pub(crate) struct View<'a> {
    pub(crate) now: Nanos,
    pub(crate) state: &'a State,
    /// The state is in the middle of an entry, so it has no fingerprint.
    pub(crate) is_in_entry: bool,
    pub(crate) is_active_leader: bool,
    pub(crate) liveness: &'a Liveness,
}

/// What the comparison asks for.
#[derive(Default)]
pub(crate) struct Requests {
    pub(crate) messages: Vec<(MemberId, Message)>,
    /// To be proposed.
    pub(crate) alarms: Vec<Write>,
}

impl Divergence {
    pub(crate) fn new(config: &Config, now: Nanos) -> Divergence {
        Divergence {
            member: config.member,
            election_timeout: config.election_timeout,
            next: now,
            named: 0,
            told: BTreeSet::new(),
            ahead: BTreeSet::new(),
            taken: Vec::new(),
            points: BTreeMap::new(),
            agreed: 0,
            proposed: BTreeSet::new(),
            halt_at: None,
        }
    }

    /// See [`crate::effect::Status::agreed`].
    pub(crate) fn agreed(&self) -> u64 {
        self.agreed
    }

    /// Whether this member must exit because its state is wrong.
    pub(crate) fn must_halt(&self, now: Nanos, state: &State) -> bool {
        state.has_alarm_of(self.member, Alarm::Diverged) || self.halt_at.is_some_and(|at| at <= now)
    }

    /// An entry was applied completely.
    pub(crate) fn applied(&mut self, state: &State) {
        let applied = state.applied();
        // A snapshot may have skipped some.
        while let Some(next) = self.ahead.first().copied().filter(|next| *next <= applied) {
            self.ahead.pop_first();
            if next == applied {
                self.taken.push((next, state.fingerprint()));
            }
        }
    }

    /// The member may have restarted, and is compared again.
    pub(crate) fn connected(&mut self, member: MemberId) {
        self.told.remove(&member);
    }

    /// A snapshot replaced the state of this member, so its earlier fingerprints do not count.
    pub(crate) fn replaced(&mut self) {
        self.halt_at = None;
        for point in self.points.values_mut() {
            point.remove(&self.member);
        }
    }

    /// Once a second, the active leader compares what it knows, and names the last index of its log.
    pub(crate) fn turn(&mut self, view: &View<'_>, last: u64, requests: &mut Requests) {
        if view.now < self.next || !view.is_active_leader {
            return;
        }
        self.next = view.now + EVERY;
        self.proposed.clear();
        let points: Vec<u64> = self.points.keys().copied().collect();
        for index in points {
            self.judge(view, index, requests);
        }
        let others = || others(view.state, self.member);
        let has_told =
            |other: MemberId| self.told.contains(&other) || !view.liveness.is_reachable(view.now, other);
        if last == self.named && others().all(has_told) {
            return;
        }
        requests.messages.extend(others().map(|to| (to, Message::Compare { index: last })));
        self.named = last;
        self.told.clear();
        self.compare_at(view, last, requests);
    }

    /// The leader named an index.
    pub(crate) fn compare_at(&mut self, view: &View<'_>, index: u64, requests: &mut Requests) {
        let applied = view.state.applied();
        if index > applied {
            if self.ahead.len() < POINTS_MAX {
                self.ahead.insert(index);
            }
        } else if index == applied && !view.is_in_entry {
            self.taken.push((index, view.state.fingerprint()));
            self.send_taken(view, requests);
        }
    }

    /// Sends the fingerprints of this member at the named indexes that it has applied.
    pub(crate) fn send_taken(&mut self, view: &View<'_>, requests: &mut Requests) {
        for (index, fingerprint) in std::mem::take(&mut self.taken) {
            let message = Message::Fingerprint { index, form: FINGERPRINT_FORM, fingerprint };
            requests.messages.extend(others(view.state, self.member).map(|to| (to, message.clone())));
            self.heard(view, self.member, index, fingerprint, requests);
        }
    }

    /// A member sent its fingerprint at an index.
    pub(crate) fn heard(
        &mut self,
        view: &View<'_>,
        from: MemberId,
        index: u64,
        fingerprint: u64,
        requests: &mut Requests,
    ) {
        self.points.entry(index).or_default().insert(from, fingerprint);
        if self.points.len() > POINTS_MAX {
            self.points.pop_first();
        }
        if index == self.named {
            self.told.insert(from);
        }
        self.judge(view, index, requests);
    }

    /// Compares the fingerprints at an index.
    fn judge(&mut self, view: &View<'_>, index: u64, requests: &mut Requests) {
        let Some(point) = self.points.get(&index) else { return };
        let voters: Vec<MemberId> = view.state.voters().map(|voter| voter.id).collect();
        let mut votes: BTreeMap<u64, usize> = BTreeMap::new();
        for fingerprint in voters.iter().filter_map(|voter| point.get(voter)) {
            *votes.entry(*fingerprint).or_default() += 1;
        }
        let has_told =
            |voter: &MemberId| point.contains_key(voter) || !view.liveness.is_reachable(view.now, *voter);
        let right = votes.iter().find(|(_, count)| **count >= quorum(voters.len()));
        if let Some((&right, _)) = right {
            let wrong: Vec<MemberId> =
                point.iter().filter(|(_, had)| **had != right).map(|(member, _)| *member).collect();
            if point.get(&self.member) == Some(&right) {
                self.agreed = self.agreed.max(index);
            }
            for member in wrong {
                self.found_wrong(view, member, index, requests);
            }
        } else if votes.len() > 1
            && voters.iter().all(has_told)
            && self.raise(view, NOBODY, Alarm::Corrupt, requests)
        {
            tracing::error!(
                index,
                "the data of members differs, and there is no majority: it is unknown which data is correct, and all \
                 writes are refused"
            );
        }
    }

    fn found_wrong(&mut self, view: &View<'_>, member: MemberId, index: u64, requests: &mut Requests) {
        if member == self.member && self.halt_at.is_none() {
            tracing::error!(index, "the state of this member differs from the majority");
            // Until then, the others can learn of it from the alarm.
            self.halt_at = Some(view.now + self.election_timeout);
        }
        if view.state.member(member).is_some() && self.raise(view, member, Alarm::Diverged, requests) {
            tracing::error!(%member, index, "the state of a member differs from the majority; it must stop");
        }
    }

    /// Proposes an alarm if this member leads and the alarm is new. Returns whether it did.
    fn raise(&mut self, view: &View<'_>, member: MemberId, alarm: Alarm, requests: &mut Requests) -> bool {
        let is_known = view.state.has_alarm_of(member, alarm);
        let raises = view.is_active_leader && !is_known && self.proposed.insert((member, alarm));
        if raises {
            requests.alarms.push(Write::Alarm { action: AlarmAction::Activate, member, alarm });
        }
        raises
    }
}
