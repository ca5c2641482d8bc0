//! Runs the commands of a script: it has a state, the rows of its checkpoint, and the clock and term of a leader.
//!
//! In addition to the commands for the log (see `language.rs`), there are settings: `at TIME` and `term N` for the leader's stamps,
//! `entry-term N` for the term of entries in the log (until the next `term`), `quota N` and `slices N`.
//!
//! These commands read: `get`, `read-txn`, `check OPS_MAX TXN`, `lease ID`, `leases`, `ended`, `members`, `replay REV`, `hash REV`, `stats`,
//! `reload`. `cluster ID=URL …` starts a new cluster with these members.

use std::collections::BTreeMap;
use std::sync::Arc;

use tenure_state::applied::{Applied, Change, EndedLease, LeaseRow, Progress};
use tenure_state::command::{Command, Entry, Stamp, Write};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision, RevisionAt};
use tenure_state::members::Member;
use tenure_state::record::Record;
use tenure_state::{HashKv, State};

use super::language::{self, Parsed, Words};
use super::print;

pub struct Session {
    state: State,
    records: BTreeMap<RevisionAt, Arc<Record>>,
    leases: BTreeMap<LeaseId, LeaseRow>,
    ended: Vec<Arc<EndedLease>>,
    /// `None` if the member was removed.
    members: BTreeMap<MemberId, Option<Member>>,
    stamp: Stamp,
    entry_term: u64,
    quota_bytes: u64,
    /// Hashes in the order of their first appearance. Scripts call them A, B, C, because their values have no meaning.
    hashes: Vec<u32>,
}

impl Session {
    pub fn new() -> Session {
        Session {
            state: State::new(),
            records: BTreeMap::new(),
            leases: BTreeMap::new(),
            ended: Vec::new(),
            members: BTreeMap::new(),
            stamp: Stamp { term: 1, clock: Nanos::ZERO },
            entry_term: 1,
            quota_bytes: 0,
            hashes: Vec::new(),
        }
    }

    pub fn run(&mut self, line: &str) -> Parsed<Vec<String>> {
        let mut words = Words::new(line);
        let verb = words.next()?;
        let lines = match language::command(&verb, &mut words)? {
            Some(command) => {
                words.end()?;
                self.apply(command)
            }
            None => self.ask(&verb, &mut words)?,
        };
        words.end()?;
        Ok(lines)
    }

    fn apply(&mut self, command: Command) -> Vec<String> {
        let index = self.state.meta().applied + 1;
        let stamp = match &command {
            Command::Write(Write::Grant(_) | Write::GrantAll(_) | Write::Renew(_))
            | Command::LeaseStep(_) => Some(self.stamp),
            Command::TakeOver { .. } => Some(Stamp { clock: Nanos::ZERO, ..self.stamp }),
            _ => None,
        };
        let entry =
            Entry { quota_bytes: self.quota_bytes, stamp, ..Entry::new(index, self.entry_term, command) };
        let mut turns = 1;
        let mut progress = self.state.apply(&entry);
        let applied = loop {
            match progress {
                Progress::Done(applied) => break applied,
                Progress::Unfinished => {
                    self.state.assert_invariants();
                    turns += 1;
                    progress = self.state.resume();
                }
            }
        };
        self.state.assert_invariants();
        self.fold(&applied);
        let mut lines = match &applied.reply {
            Ok(reply) => print::reply(reply),
            Err(refusal) => vec![format!("refused: {refusal}")],
        };
        if turns > 1 {
            lines.push(format!("took {turns} turns"));
        }
        lines.extend(applied.events.iter().map(print::event));
        lines.extend(applied.changes.iter().filter_map(print::change));
        lines
    }

    fn fold(&mut self, applied: &Applied) {
        let mut told = applied.events.iter().map(|event| &event.record);
        for change in &applied.changes {
            match change {
                Change::Record(record) => {
                    assert_eq!(told.next(), Some(record), "each new record stands in an event");
                    self.records.insert(record.at, Arc::clone(record));
                }
                Change::RecordGone(at) => {
                    self.records.remove(at);
                }
                Change::Lease(row) => {
                    self.leases.insert(row.terms.id, row.clone());
                }
                Change::LeaseGone(id) => {
                    self.leases.remove(id);
                }
                Change::LeaseEnded(lease) => self.ended.push(Arc::clone(lease)),
                Change::Member(member) => {
                    self.members.insert(member.id, Some(member.clone()));
                }
                Change::MemberGone(id) => {
                    self.members.insert(*id, None);
                }
                Change::Receipt(_) => panic!("no write has an ID"),
                Change::Event(_) | Change::EventGone(_) => panic!("the format has no timeline"),
                Change::Archived(_) | Change::ArchivedGone(_) | Change::EndedGone(_) => {
                    panic!("no script ends so many leases")
                }
                Change::Auth(_) => panic!("no script changes users or roles"),
            }
        }
        assert_eq!(told.next(), None, "each event stands for a new record");
    }

    fn ask(&mut self, verb: &str, words: &mut Words) -> Parsed<Vec<String>> {
        Ok(match verb {
            "at" => {
                self.stamp.clock = language::time(&words.next()?)?;
                Vec::new()
            }
            "term" => {
                self.stamp.term = language::number(&words.next()?)? as u64;
                self.entry_term = self.stamp.term;
                Vec::new()
            }
            "entry-term" => {
                self.entry_term = language::number(&words.next()?)? as u64;
                Vec::new()
            }
            "quota" => {
                self.quota_bytes = language::number(&words.next()?)? as u64;
                Vec::new()
            }
            "slices" => {
                self.state.set_slice_max(language::number(&words.next()?)? as usize);
                Vec::new()
            }
            "get" => answer(self.state.range(&language::range(words)?), print::range),
            "read-txn" => answer(self.state.read_txn(&language::txn(words)?), print::txn),
            "check" => {
                let ops_max = language::number(&words.next()?)? as usize;
                let checked = language::txn(words)?.validate(ops_max);
                vec![checked.map_or_else(|error| format!("error: {error}"), |_| "ok".to_string())]
            }
            "lease" => self.lease(language::lease_id(&words.next()?)?),
            "leases" => {
                let ids = self.state.leases();
                let rows = ids.iter().filter_map(|id| self.state.lease(*id));
                rows.map(|row| print::lease(&row)).collect()
            }
            "ended" => self.state.ended_after(0).map(|lease| print::ended(lease)).collect(),
            "cluster" => {
                *self = Session::new();
                self.state = State::first(language::first_members(words)?);
                self.members = self.state.members().map(|member| (member.id, Some(member.clone()))).collect();
                vec![format!("applied {}", self.state.applied())]
            }
            "members" => self.state.members().map(print::member).collect(),
            "replay" => {
                let events = crate::model::events_from(&self.state, language::number(&words.next()?)?);
                answer(events, |events| events.iter().map(print::event).collect())
            }
            "hash" => {
                let at = Revision(language::number(&words.next()?)?);
                let hashed = self.state.hash_kv(
                    HashKv { at, ..HashKv::default() },
                    usize::MAX,
                    &mut Default::default(),
                );
                answer(hashed, |hash| {
                    let known = self.hashes.iter().position(|known| *known == hash.hash);
                    let place = known.unwrap_or_else(|| {
                        self.hashes.push(hash.hash);
                        self.hashes.len() - 1
                    });
                    let letter = char::from(b'A' + u8::try_from(place).expect("few hashes a script"));
                    vec![format!("hash {letter} at {} compacted {}", hash.at, hash.compacted)]
                })
            }
            "stats" => {
                let (stats, meta) = (self.state.stats(), self.state.meta());
                vec![
                    format!(
                        "{} keys, {} records, {} leases, {} bytes",
                        stats.keys, stats.records, stats.leases, stats.logical_bytes
                    ),
                    format!(
                        "rev={} compacted={} scrubbed={} clock={}",
                        meta.revision,
                        meta.compacted,
                        meta.scrubbed,
                        print::time(meta.clock)
                    ),
                ]
            }
            "reload" => {
                self.state = self.rebuilt();
                Vec::new()
            }
            _ => return Err(format!("{verb} is no command")),
        })
    }

    fn lease(&self, id: LeaseId) -> Vec<String> {
        let Some(row) = self.state.lease(id) else { return vec!["not found".to_string()] };
        let mut lines = vec![print::lease(&row)];
        lines.extend(self.state.lease_keys(id).iter().map(|key| format!("key {}", print::text(key))));
        lines
    }

    fn rebuilt(&self) -> State {
        let mut loader = State::load(self.state.meta());
        for record in self.records.values() {
            loader.record(Record::clone(record));
        }
        for row in self.leases.values() {
            loader.lease(row.clone());
        }
        for lease in &self.ended {
            loader.ended_lease(EndedLease::clone(lease));
        }
        for (id, member) in &self.members {
            match member {
                Some(member) => loader.member(member.clone()),
                None => loader.member_gone(*id),
            }
        }
        loader.finish().expect("the rows of a sound state load")
    }

    /// Checks that the changed rows of all entries make the same state.
    pub fn check_rebuilt(&self) {
        let rebuilt = self.rebuilt();
        rebuilt.assert_invariants();
        assert_eq!(rebuilt.digest(), self.state.digest());
    }
}

fn answer<T>(
    answer: Result<T, tenure_state::refusal::Refusal>,
    print: impl FnOnce(&T) -> Vec<String>,
) -> Vec<String> {
    match answer {
        Ok(answer) => print(&answer),
        Err(refusal) => vec![format!("refused: {refusal}")],
    }
}
