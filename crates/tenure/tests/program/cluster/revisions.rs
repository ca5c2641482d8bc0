//! The revision checker. The members' logs define the order of all changes. The responses must be those of a single
//! server that applied the changes in this order, and the order must agree with real time. It checks K1, K2, K3, K7,
//! L3, L10, L11, L12 (for leases with keys) and W1 to W5. It also finds the revisions at which leases ended, for the
//! lease checker.
//!
//! Labels such as L12 name the guarantees in docs/reference/guarantees.md.

use std::collections::{BTreeMap, HashMap};

use super::history::{Call, Change, Held, History, Keys, Operation, Outcome, Timestamp};

#[derive(Debug, Default)]
pub struct Replayed {
    pub complaints: Vec<String>,
    /// The revisions at which leases with keys ended.
    pub ends: HashMap<i64, i64>,
    pub checked: usize,
}

pub fn check(history: &History) -> Replayed {
    let mut replay = Replay::default();
    replay.out.complaints = agreement(history);
    let Some(log) = history.logs.first() else { return replay.out };
    replay.run(log, &history.calls);
    replay.out.complaints.extend(real_time(log, &history.calls));
    replay.out
}

/// All members report the same changes, and their watchers received the same, in order and without gaps.
fn agreement(history: &History) -> Vec<String> {
    let mut complaints = Vec::new();
    let Some(first) = history.logs.first() else { return vec!["there is no log".to_owned()] };
    for pair in first.windows(2) {
        if pair[1].revision != pair[0].revision + 1 {
            complaints.push(format!("after revision {} comes {}", pair[0].revision, pair[1].revision));
        }
    }
    for (at, log) in history.logs.iter().enumerate() {
        if log != first {
            let differ = log.iter().zip(first).find(|(a, b)| a != b);
            complaints.push(format!("member {at} tells another history than member 0: {differ:?}"));
        }
    }
    for (at, watched) in history.watched.iter().enumerate() {
        for (nth, (_, change)) in watched.iter().enumerate() {
            if first.get(nth) != Some(change) {
                complaints.push(format!("the watch at {at} was told {change:?} for {:?}", first.get(nth)));
                break;
            }
        }
    }
    if history.hashes.windows(2).any(|pair| pair[0] != pair[1]) {
        complaints.push(format!("the hashes differ: {:?}", history.hashes));
    }
    complaints
}

/// Simulates a single server that applies the log in order.
#[derive(Default)]
struct Replay<'a> {
    state: BTreeMap<String, Held>,
    /// Acknowledged writes by revision.
    acknowledged: HashMap<i64, Vec<&'a Call>>,
    /// The call that sent each value.
    values: HashMap<&'a str, &'a Call>,
    /// Number of deletes and revokes with an unknown outcome, which may still appear in the log.
    perhaps_deleted: HashMap<&'a str, usize>,
    /// Reads by the revision that they returned.
    reads: BTreeMap<i64, Vec<&'a Call>>,
    out: Replayed,
}

impl<'a> Replay<'a> {
    fn run(&mut self, log: &[Change], calls: &'a [Call]) {
        self.sort(calls);
        let mut reads = std::mem::take(&mut self.reads);
        let last = log.last().map_or(1, |change| change.revision);
        let first = log.first().map_or(2, |change| change.revision);
        // Reads before the first write.
        for (revision, asked) in reads.range(..first) {
            asked.iter().for_each(|call| self.read(*revision, call));
        }
        for change in log {
            self.apply(change);
            for call in reads.remove(&change.revision).into_iter().flatten() {
                self.read(change.revision, call);
            }
        }
        for (revision, asked) in reads.range(last + 1..) {
            self.complain(format!("revision {revision} is in no log, but was told to {:?}", asked[0]));
        }
        for (revision, lost) in std::mem::take(&mut self.acknowledged) {
            self.complain(format!("revision {revision} was acknowledged and is not in the log: {lost:?}"));
        }
    }

    fn sort(&mut self, calls: &'a [Call]) {
        for call in calls {
            if let Operation::Put { value, .. } | Operation::Swap { value, .. } = &call.operation
                && self.values.insert(value, call).is_some()
            {
                self.complain(format!("the test sent {value} twice"));
            }
            match (&call.operation, &call.outcome) {
                (Operation::Delete { key }, Outcome::Unknown) => {
                    *self.perhaps_deleted.entry(key).or_default() += 1
                }
                (Operation::Revoke { .. }, Outcome::Done { revision, .. }) => {
                    // The revoke has deleted the keys, so check it like a read that finds none.
                    self.reads.entry(*revision).or_default().push(call);
                }
                (
                    Operation::Put { .. } | Operation::Swap { .. } | Operation::Delete { .. },
                    Outcome::Done { revision, done: true },
                ) => self.acknowledged.entry(*revision).or_default().push(call),
                (
                    Operation::Swap { .. } | Operation::Delete { .. },
                    Outcome::Done { revision, done: false },
                )
                | (Operation::Read { .. }, Outcome::Read { revision, .. }) => {
                    self.reads.entry(*revision).or_default().push(call);
                }
                _ => {}
            }
        }
    }

    fn apply(&mut self, change: &Change) {
        let Change { revision, keys } = change;
        let acknowledged = self.acknowledged.remove(revision).unwrap_or_default();
        if acknowledged.len() > 1 {
            self.complain(format!("revision {revision} was acknowledged to several: {acknowledged:?}"));
        }
        if let Some(call) = acknowledged.first() {
            self.out.checked += 1;
            let [(key, held)] = &keys[..] else {
                return self.complain(format!("{call:?} was acknowledged, {change:?} was done"));
            };
            let is_it = match (&call.operation, held) {
                (Operation::Put { key: asked, value, lease }, Some(held)) => {
                    asked == key && *value == held.value && *lease == held.lease
                }
                (Operation::Swap { key: asked, value, .. }, Some(held)) => {
                    asked == key && *value == held.value
                }
                (Operation::Delete { key: asked }, None) => asked == key,
                _ => false,
            };
            if !is_it {
                self.complain(format!("{call:?} was acknowledged, {change:?} was done"));
            }
        }
        let is_deletion = keys.iter().all(|(_, held)| held.is_none());
        if is_deletion && acknowledged.is_empty() {
            self.deleted_unasked(change);
        }
        for (key, held) in keys {
            match held {
                Some(held) => self.written(*revision, key, held),
                None => {
                    if self.state.remove(key).is_none() {
                        self.complain(format!("{key} is deleted at {revision} and was not there"));
                    }
                }
            }
        }
    }

    fn written(&mut self, revision: i64, key: &str, held: &Held) {
        let before = self.state.insert(key.to_owned(), held.clone());
        let (created, version) = before.as_ref().map_or((revision, 1), |old| (old.created, old.version + 1));
        if (held.created, held.modified, held.version) != (created, revision, version) {
            self.complain(format!("{key} is {held:?} at {revision} after {before:?}"));
        }
        if let Some(end) = self.out.ends.get(&held.lease) {
            self.complain(format!("{key} was put at {revision} on a lease that ended at {end}"));
        }
        match self.values.remove(held.value.as_str()).map(|call| &call.operation) {
            Some(Operation::Put { key: asked, .. }) if asked == key => {}
            Some(Operation::Swap { key: asked, seen, .. }) if asked == key => {
                if before.as_ref().map_or(0, |old| old.modified) != *seen {
                    self.complain(format!("{key} was swapped for {seen} at {revision}, but was {before:?}"));
                }
            }
            other => self.complain(format!("at {revision} {key} becomes {held:?}, which is of {other:?}")),
        }
    }

    /// A delete with an unknown outcome, or the end of a lease, which deletes all of the lease's keys and nothing else.
    fn deleted_unasked(&mut self, change: &Change) {
        let Change { revision, keys } = change;
        if let [(key, _)] = &keys[..]
            && let Some(count @ 1..) = self.perhaps_deleted.get_mut(key.as_str())
            && self.state.get(key).is_some_and(|held| held.lease == 0)
        {
            *count -= 1;
            return;
        }
        let lease = keys.first().and_then(|(key, _)| self.state.get(key)).map_or(0, |held| held.lease);
        let of_lease: Vec<_> =
            self.state.iter().filter(|(_, held)| held.lease == lease).map(|(key, _)| key).collect();
        if lease == 0 || of_lease != keys.iter().map(|(key, _)| key).collect::<Vec<_>>() {
            let text = format!("{change:?} was asked for by nobody, and lease {lease} has {of_lease:?}");
            return self.complain(text);
        }
        if let Some(before) = self.out.ends.insert(lease, *revision) {
            self.complain(format!("lease {lease} ended at {before} and at {revision}"));
        }
    }

    fn read(&mut self, revision: i64, call: &Call) {
        self.out.checked += 1;
        let is_so = match (&call.operation, &call.outcome) {
            (Operation::Read { keys, .. }, Outcome::Read { found, .. }) => {
                let wanted = |(key, _): &(&String, &Held)| keys.contain(key);
                self.state.iter().filter(wanted).eq(found.iter())
            }
            (Operation::Delete { key }, _) => !self.state.contains_key(key),
            (Operation::Swap { key, seen, .. }, _) => {
                self.state.get(key).map_or(0, |held| held.modified) != *seen
            }
            (Operation::Revoke { lease }, _) => self.state.values().all(|held| held.lease != *lease),
            _ => true,
        };
        if !is_so {
            let about = |keys: &Keys| -> Vec<_> {
                self.state.iter().filter(|(key, _)| keys.contain(key)).map(|(_, held)| held).collect()
            };
            let state = match &call.operation {
                Operation::Read { keys, .. } => about(keys),
                Operation::Delete { key } | Operation::Swap { key, .. } => about(&Keys::One(key.clone())),
                _ => Vec::new(),
            };
            self.complain(format!("at {revision} there is {state:?}, but this was told: {call:?}"));
        }
    }

    fn complain(&mut self, text: String) {
        self.out.complaints.push(text);
    }
}

/// A response must not be older than any response that was received before its request was sent. It must not contain a
/// change that was requested only later.
fn real_time(log: &[Change], calls: &[Call]) -> Vec<String> {
    let mut complaints = Vec::new();
    let revision = |call: &Call| match (&call.operation, &call.outcome) {
        (Operation::Read { serializable: true, .. }, _) => None,
        (_, Outcome::Done { revision, .. } | Outcome::Read { revision, .. }) => Some(*revision),
        _ => None,
    };
    let mut answered: Vec<(Timestamp, i64)> =
        calls.iter().filter_map(|call| Some((call.received, revision(call)?))).collect();
    answered.sort();
    let mut asked: Vec<(&Call, i64)> =
        calls.iter().filter_map(|call| Some((call, revision(call)?))).collect();
    asked.sort_by_key(|(call, _)| call.sent);
    let (mut newest, mut answers) = (0, answered.iter().peekable());
    for (call, revision) in &asked {
        while let Some((_, answered_revision)) = answers.next_if(|(received, _)| *received < call.sent) {
            newest = newest.max(*answered_revision);
        }
        if *revision < newest {
            complaints.push(format!("{newest} had been told before this was asked: {call:?}"));
        }
    }
    let sent: HashMap<&str, Timestamp> = calls
        .iter()
        .filter_map(|call| match &call.operation {
            Operation::Put { value, .. } | Operation::Swap { value, .. } => Some((value.as_str(), call.sent)),
            _ => None,
        })
        .collect();
    let mut begun: BTreeMap<i64, Timestamp> = BTreeMap::new();
    for Change { revision, keys } in log {
        if let [(_, Some(held))] = &keys[..]
            && let Some(at) = sent.get(held.value.as_str())
        {
            begun.insert(*revision, *at);
        }
    }
    for (call, revision) in &asked {
        if begun.get(revision).is_some_and(|at| *at > call.received) {
            complaints.push(format!("the write at {revision} was asked for after this was told: {call:?}"));
        }
    }
    complaints
}
