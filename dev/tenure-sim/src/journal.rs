//! Compares the logs of all members. Entries with the same index and term must be equal, and so must committed entries with the same index,
//! and states with the same applied index.

use std::collections::{BTreeMap, BTreeSet};

use tenure_replica::effect::Effect;
use tenure_replica::entry::{EntryKind, LogEntry, Proposal};
use tenure_state::applied::Meta;
use tenure_state::command::{Command, MemberChange, Write};
use tenure_state::ids::Nanos;
use tenure_state::members::Members;

use crate::history::{Finding, History, Outage, Stamp};
use crate::trace::Trace;

#[derive(Default)]
pub struct Journal {
    /// By index and term, as the leader proposed it.
    proposed: BTreeMap<(u64, u64), Proposed>,
    /// The term of each committed entry.
    committed: BTreeMap<u64, u64>,
    members: BTreeMap<u64, Log>,
    /// Members that lost their disks.
    lost: BTreeSet<u64>,
    roll: Roll,
    digests: BTreeMap<u64, u64>,
    metas: BTreeMap<u64, Meta>,
}

struct Proposed {
    at: u64,
    member: u64,
    hash: u64,
    what: What,
}

#[derive(Clone)]
enum What {
    Stamp(Nanos),
    TakeOver,
    Change(MemberChange),
    Other,
}

/// The members of the cluster according to the committed entries.
#[derive(Default)]
struct Roll {
    members: Members,
    /// The voters before the last change.
    voters_before: BTreeSet<u64>,
}

impl Roll {
    fn change(&mut self, change: &MemberChange) {
        let voters = voters(&self.members);
        // A refused change has no effect.
        let _ = self.members.change(change);
        if voters != self::voters(&self.members) {
            self.voters_before = voters;
        }
    }

    /// Whether `holders` are enough to commit the next entry: a majority of the voters before or after the last change, which some members
    /// may not have applied yet. `change` is a change in the log that may also count. Then a majority of the voters after it is enough.
    fn suffices(&self, holders: &BTreeSet<u64>, change: Option<&MemberChange>) -> bool {
        let mut after = self.members.clone();
        let _ = change.map(|change| after.change(change));
        [&voters(&self.members), &self.voters_before, &voters(&after)]
            .into_iter()
            .any(|voters| 2 * voters.intersection(holders).count() > voters.len())
    }
}

fn voters(members: &Members) -> BTreeSet<u64> {
    members.voters().map(|voter| voter.id.0).collect()
}

/// The log of a member.
#[derive(Default)]
struct Log {
    terms: BTreeMap<u64, u64>,
    applied: u64,
}

impl Journal {
    /// A member starts with this log, or continues after a snapshot.
    pub fn restarted(&mut self, member: u64, applied: u64, entries: &[LogEntry]) {
        let terms = entries.iter().map(|entry| (entry.index, entry.term)).collect();
        self.members.insert(member, Log { terms, applied });
    }

    /// Records the entries that a turn appends, before they are written.
    pub fn proposed(&mut self, h: u64, member: u64, effects: &[Effect], history: &mut History) {
        for effect in effects {
            if let Effect::InstallSnapshot { applied, .. } = effect {
                self.restarted(member, *applied, &[]);
            }
            let Effect::Append(append) = effect else { continue };
            let log = self.members.entry(member).or_default();
            if let Some(first) = append.entries.first() {
                drop(log.terms.split_off(&first.index));
            }
            for entry in &append.entries {
                log.terms.insert(entry.index, entry.term);
                let hash = hash(entry);
                let seen = || Proposed { at: h, member, hash, what: what(entry) };
                let known = self.proposed.entry((entry.index, entry.term)).or_insert_with(seen);
                if known.hash != hash && known.member == member {
                    // A single voter may lose a term that no other member knows, and start the same term again.
                    *known = seen();
                } else if known.hash != hash {
                    history.findings.push(Finding::LogsDiffer { index: entry.index, term: entry.term });
                }
            }
        }
    }

    /// Sets the first members of the cluster.
    pub fn found(&mut self, first: &Members) {
        self.roll.members = first.clone();
    }

    /// The membership change that decides which voters can commit the entry at `index`. It is the entry itself. With two voters, it may
    /// also be a later entry that removes one of them: the other voter has everything that either of them acknowledged, and does not wait
    /// for the removed one.
    fn change_at(&self, member: u64, index: u64) -> Option<&MemberChange> {
        let is_one_of_two = self.roll.members.voters().count() == 2;
        let behind = self.members[&member].terms.range(index..);
        let mut behind = behind.take(if is_one_of_two { usize::MAX } else { 1 });
        behind.find_map(|(index, term)| match &self.proposed.get(&(*index, *term))?.what {
            What::Change(change) if change.changes_votes() => Some(change),
            _ => None,
        })
    }

    /// A member lost its disk. The entries that it had still count.
    pub fn lost(&mut self, member: u64) {
        self.lost.insert(member);
    }

    /// A member applied all entries up to `applied`.
    pub fn applied(&mut self, h: u64, member: u64, applied: u64, stamped_at: u64, history: &mut History) {
        let from = self.members.entry(member).or_default().applied;
        for index in from + 1..=applied {
            let Some(term) = self.members[&member].terms.get(&index).copied() else { continue };
            match self.committed.get(&index) {
                Some(known) if *known == term => {}
                Some(known) => {
                    history.findings.push(Finding::CommitsDiffer { index, terms: (*known, term) });
                }
                None => {
                    self.committed.insert(index, term);
                    let has_it = |(_, log): &(&u64, &Log)| log.terms.get(&index) == Some(&term);
                    let holders = self.members.iter().filter(has_it).map(|(id, _)| *id);
                    let holders: BTreeSet<u64> =
                        holders.chain([member]).chain(self.lost.iter().copied()).collect();
                    if !self.roll.suffices(&holders, self.change_at(member, index)) {
                        let voters = voters(&self.roll.members);
                        let count = voters.intersection(&holders).count();
                        let voters = voters.len();
                        history.findings.push(Finding::Minority { index, term, count, voters });
                    }
                    let Some(proposed) = self.proposed.get(&(index, term)) else { continue };
                    history.proposers.insert(proposed.member);
                    match &proposed.what {
                        What::Stamp(clock) => history.stamps.push(Stamp { at: proposed.at, clock: *clock }),
                        What::Change(change) => self.roll.change(change),
                        What::TakeOver => {
                            history.take_overs.push(h);
                            if history.is_cluster && !history.transfers_only {
                                // The log has no stamp for the time before the leader failed.
                                history.outages.push((stamped_at.min(h), h, Outage::Unstamped));
                            }
                        }
                        What::Other => {}
                    }
                }
            }
        }
        let log = self.members.entry(member).or_default();
        log.applied = log.applied.max(applied);
        let keep = log.applied.saturating_sub(1);
        log.terms = log.terms.split_off(&keep);
    }

    /// Compares the head of a checkpoint with those of other members. They end their turns at different points of the next entry, which must
    /// not show.
    pub fn meta(&mut self, member: u64, meta: &Meta, history: &mut History) {
        // If a cluster grew from one member, and that one starts again with an empty disk, it founds another cluster.
        if !self.lost.contains(&member)
            && self.metas.entry(meta.applied).or_insert_with(|| meta.clone()) != meta
        {
            history.findings.push(Finding::StatesDiffer { applied: meta.applied });
        }
    }

    /// Compares the hash of a state with those of other members at the same applied index.
    pub fn digest(&mut self, history: &mut History, applied: u64, digest: impl FnOnce() -> u64) {
        let digest = digest();
        if *self.digests.entry(applied).or_insert(digest) != digest {
            history.findings.push(Finding::StatesDiffer { applied });
        }
    }
}

fn hash(entry: &LogEntry) -> u64 {
    let mut hash = Trace::default();
    hash.number(u64::from(entry.kind == EntryKind::Members));
    hash.bytes(&entry.data);
    hash.hash()
}

fn what(entry: &LogEntry) -> What {
    // Raft starts each term with an empty entry.
    if entry.data.is_empty() {
        return What::Other;
    }
    let Proposal { stamp, command, .. } = Proposal::decode(entry.data.clone()).expect("a replica made it");
    match command {
        Command::LeaseStep(_) => What::Stamp(stamp.expect("a lease step has a stamp").clock),
        Command::TakeOver { .. } => What::TakeOver,
        Command::Write(Write::Member(change)) => What::Change(change),
        _ => What::Other,
    }
}
