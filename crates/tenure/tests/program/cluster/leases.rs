//! The lease checker. It checks L1, L2 (with L14), L4, L9, L12 and L13 from the responses that clients received. All
//! tolerances favour the server, so each complaint is a bug. The checker also reports the remaining slack, which shows
//! whether it could still find errors.
//!
//! Labels such as L12 name the guarantees in docs/reference/guarantees.md.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use super::history::{Call, History, Operation, Outcome, Timestamp};

/// The allowed difference between two clocks. Rounding adds nothing, because TTLs in responses are rounded down.
const RATE_PPM: u32 = 500;

/// The B of L2: the time to stamp, batch and commit. On an idle machine it is 300 ms. This value allows for slow
/// machines.
const COMMIT: Duration = Duration::from_secs(1);

/// The lease clock does not count the time in which a process got no CPU for longer than the clock's cap. On a busy
/// machine, up to 1/`STARVED` of the time may be lost this way.
const STARVED: u32 = 4;

/// The longest normal time without a commit, because there are always writes. After a longer one, the cluster has a problem, and the lease
/// clock may stand still: during a stall, and at each change of the leader.
const GAP: Duration = Duration::from_millis(50);

const GRACE: Duration = Duration::from_millis(750);

#[derive(Debug, Default)]
pub struct Checked {
    pub complaints: Vec<String>,
    pub leases: usize,
    /// The shortest time by which a lease outlived its promised end.
    pub early_slack: Option<Duration>,
    /// The shortest time that was left before a lease had to be gone.
    pub late_slack: Option<Duration>,
}

/// All facts about one lease.
#[derive(Debug, Default)]
struct Lease<'a> {
    /// Successful grants and renewals: when they were sent and answered, and the TTL.
    acks: Vec<(Timestamp, Timestamp, Duration)>,
    /// When the last grant or renewal with an unknown outcome was sent.
    unknown: Option<Timestamp>,
    revokes: Vec<&'a Call>,
    /// The first response that said that the lease does not exist.
    gone: Option<Timestamp>,
    /// When a watcher first saw that its keys were deleted.
    ended: Option<Timestamp>,
}

impl Lease<'_> {
    /// When the lease was first known to be gone. `None` if a client may have revoked it before.
    fn over_unasked(&self) -> Option<Timestamp> {
        let revoke = self.revokes.iter().map(|call| call.sent).min();
        let end = self.ended.into_iter().chain(self.gone).min()?;
        revoke.is_none_or(|revoke| end < revoke).then_some(end)
    }
}

/// `ends` holds the revisions at which leases with keys ended. The revision checker returns them.
pub fn check(history: &History, ends: &HashMap<i64, i64>) -> Checked {
    let mut leases = gather(history, ends);
    let commits = Commits::of(&history.calls);
    let mut out = Checked { leases: leases.len(), ..Checked::default() };
    for (id, lease) in &mut leases {
        lease.acks.sort();
        let complain = |text: String| out.complaints.push(format!("lease {id}: {text}: {lease:?}"));
        let mut complaints = Vec::new();
        let (found, slack) = never_early(lease);
        complaints.extend(found);
        out.early_slack = out.early_slack.into_iter().chain(slack).min();
        if lease.revokes.is_empty() {
            let (found, slack) = not_late(*id, lease, history, ends, &commits);
            complaints.extend(found);
            out.late_slack = out.late_slack.into_iter().chain(slack).min();
        }
        complaints.extend(stays_gone(lease));
        if history.kept.contains(id) && lease.over_unasked().is_some() {
            complaints.push("it was renewed all the time and is gone".to_owned());
        }
        complaints.into_iter().for_each(complain);
    }
    out
}

fn gather<'a>(history: &'a History, ends: &HashMap<i64, i64>) -> BTreeMap<i64, Lease<'a>> {
    let mut leases: BTreeMap<i64, Lease<'a>> = BTreeMap::new();
    for call in &history.calls {
        let (Operation::Grant { lease: id, .. }
        | Operation::Renew { lease: id }
        | Operation::Revoke { lease: id }
        | Operation::Put { lease: id @ 1.., .. }) = call.operation
        else {
            continue;
        };
        let lease = leases.entry(id).or_default();
        match (&call.operation, &call.outcome) {
            (Operation::Revoke { .. }, _) => lease.revokes.push(call),
            (_, Outcome::Lives { ttl }) => lease.acks.push((call.sent, call.received, *ttl)),
            (_, Outcome::Gone) => lease.gone = lease.gone.into_iter().chain([call.received]).min(),
            (Operation::Grant { .. } | Operation::Renew { .. }, Outcome::Unknown) => {
                lease.unknown = lease.unknown.max(Some(call.received));
            }
            _ => {}
        }
    }
    let by_revision: HashMap<i64, i64> = ends.iter().map(|(id, revision)| (*revision, *id)).collect();
    for (at, change) in history.watched.iter().flatten() {
        if let Some(lease) = by_revision.get(&change.revision).and_then(|id| leases.get_mut(id)) {
            lease.ended = lease.ended.into_iter().chain([*at]).min();
        }
    }
    leases
}

/// L1: a lease does not expire before the time that the last response promised.
fn never_early(lease: &Lease<'_>) -> (Vec<String>, Option<Duration>) {
    let mut complaints = Vec::new();
    let mut slack = None;
    let Some(end) = lease.over_unasked() else { return (complaints, slack) };
    for (sent, _, ttl) in &lease.acks {
        let until = *sent + *ttl - *ttl * RATE_PPM / 1_000_000;
        if *sent > end {
            // L4 covers this case.
            continue;
        }
        match end.checked_sub(until) {
            None => complaints.push(format!("gone at {end:?}, but promised until {until:?}")),
            left => slack = slack.into_iter().chain(left).min(),
        }
    }
    (complaints, slack)
}

/// L4, L9, L12: a lease that is gone cannot be renewed.
fn stays_gone(lease: &Lease<'_>) -> Vec<String> {
    let revoked = lease.revokes.iter().filter(|call| !matches!(call.outcome, Outcome::Unknown));
    let gone = lease.ended.into_iter().chain(lease.gone).chain(revoked.map(|call| call.received)).min();
    let Some(gone) = gone else { return Vec::new() };
    let zombies = lease.acks.iter().filter(|(sent, ..)| *sent > gone);
    zombies
        .map(|(sent, ..)| format!("gone at {gone:?}, but acknowledged what was sent at {sent:?}"))
        .collect()
}

/// L2 and L14: a read that is sent after the limit does not find the lease's keys.
fn not_late(
    id: i64,
    lease: &Lease<'_>,
    history: &History,
    ends: &HashMap<i64, i64>,
    commits: &Commits,
) -> (Vec<String>, Option<Duration>) {
    let Some((sent, received, ttl)) = lease.acks.last() else { return (Vec::new(), None) };
    if lease.unknown.is_some_and(|unknown| unknown > *sent) || history.kept.contains(&id) {
        return (Vec::new(), None);
    }
    // Responses round the TTL down by less than a second. The first one is exact: it returns the requested TTL.
    let rounded = if lease.acks.len() > 1 { Duration::from_secs(1) } else { Duration::ZERO };
    let seen = history.calls.iter().filter(|call| match (&call.operation, &call.outcome) {
        (Operation::Read { serializable: false, .. }, Outcome::Read { found, .. }) => {
            found.values().any(|held| held.lease == id)
        }
        _ => false,
    });
    let Some(last) = seen.map(|call| call.sent).max() else { return (Vec::new(), None) };
    let grace = GRACE.min(*ttl) * commits.take_overs(*sent, last).min(3);
    let slow = COMMIT + last.saturating_sub(*sent) / STARVED;
    let until = *received + *ttl + rounded + slow + commits.outage(*sent, last) + grace;
    if last > until {
        let complaint = format!("found at {last:?}, but was to end until {until:?}");
        return (vec![complaint], None);
    }
    (Vec::new(), ends.contains_key(&id).then(|| until - last))
}

/// When entries were committed, as far as clients can know, and in which terms.
struct Commits {
    /// Periods without a commit that were longer than [`GAP`].
    gaps: Vec<(Timestamp, Timestamp)>,
    /// When clients first and last saw each term.
    terms: BTreeMap<u64, (Timestamp, Timestamp)>,
}

impl Commits {
    fn of(calls: &[Call]) -> Commits {
        let writes = |call: &&Call| match call.outcome {
            Outcome::Done { done, .. } => done,
            Outcome::Lives { .. } => true,
            _ => false,
        };
        let mut committed: Vec<(Timestamp, Timestamp)> =
            calls.iter().filter(writes).map(|call| (call.received, call.sent)).collect();
        committed.sort();
        let mut gaps = Vec::new();
        let mut last_sent = Timestamp::ZERO;
        // One commit happened after `last_sent`, and the next before `received`.
        for (received, sent) in committed {
            if received.saturating_sub(last_sent) > GAP {
                gaps.push((last_sent, received));
            }
            last_sent = last_sent.max(sent);
        }
        gaps.push((last_sent, Timestamp::MAX));
        let mut terms: BTreeMap<u64, (Timestamp, Timestamp)> = BTreeMap::new();
        for call in calls.iter().filter(|call| call.term > 0) {
            let (first, last) = terms.entry(call.term).or_insert((call.sent, call.received));
            *first = (*first).min(call.sent);
            *last = (*last).max(call.received);
        }
        Commits { gaps, terms }
    }

    /// U: the longest time in which nothing may have been committed.
    fn outage(&self, from: Timestamp, to: Timestamp) -> Duration {
        let within =
            |(begin, end): &(Timestamp, Timestamp)| (*end).min(to).saturating_sub((*begin).max(from));
        self.gaps.iter().map(within).sum()
    }

    /// The largest possible number of leader changes.
    fn take_overs(&self, from: Timestamp, to: Timestamp) -> u32 {
        let low = self.terms.iter().filter(|(_, (_, last))| *last >= from).map(|(term, _)| *term).min();
        let high = self.terms.iter().filter(|(_, (first, _))| *first <= to).map(|(term, _)| *term).max();
        // A change may have begun before clients saw its term.
        let known = high.unwrap_or(0).saturating_sub(low.unwrap_or(0));
        let unheard = self.terms.values().any(|(first, _)| *first > to && *first < to + COMMIT);
        u32::try_from(known).unwrap_or(u32::MAX).saturating_add(u32::from(unheard))
    }
}
