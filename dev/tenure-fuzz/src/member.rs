//! A fuzz target for a whole member: requests, watches, a slow or full disk, restarts, and jumps of the clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tenure_replica::effect::{Answer, Append, Effect};
use tenure_replica::ids::{StreamId, Ticket};
use tenure_replica::input::{Consistency, Input, LeaseCursor, Pace, Read, WatchInput};
use tenure_replica::{Config, Replica, Start};
use tenure_server::fuzzing::{Asked, METHODS};
use tenure_state::ids::{MemberId, Nanos};
use tenure_state::members::Member;

use crate::cursor::Cursor;
use crate::requests;

const MEMBER: MemberId = MemberId(1);
const STEPS_MAX: usize = 200;
/// The ticket of a watcher of all leases.
const WATCHER: Ticket = Ticket(u64::MAX);

/// No input makes a member panic. Each request gets one response. A crash loses nothing that was applied. A watcher of the lease table hears
/// of all leases that end.
pub(crate) fn member(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let quota_bytes = u64::from(cursor.u8()) * 256;
    let mut world = World::start(quota_bytes);
    for _ in 0..STEPS_MAX {
        if cursor.is_empty() {
            break;
        }
        world.happen(&mut cursor);
    }
    world.settle();
    assert_eq!(world.watched.ended, world.replica.state().last_ended(), "a lease ended unnoticed");
}

struct World {
    replica: Replica,
    quota_bytes: u64,
    life: u64,
    now: Nanos,
    appended: Vec<Append>,
    synced: usize,
    /// The requests without a response. `true`: the response may come in pages.
    waiting: BTreeMap<u64, bool>,
    /// Cancelled requests. Writes are answered anyway.
    forgotten: BTreeSet<u64>,
    next_ticket: u64,
    /// The applied index of the newest checkpoint.
    applied: u64,
    /// Where the watcher is.
    watched: LeaseCursor,
}

fn config(life: u64, quota_bytes: u64) -> Config {
    Config { quota_bytes, ..Config::of(MEMBER, life) }
}

fn members() -> Vec<Member> {
    let me = Member {
        id: MEMBER,
        name: "one".into(),
        peer_urls: vec!["http://127.0.0.1:2380".into()],
        client_urls: Vec::new(),
        is_learner: false,
    };
    vec![me]
}

impl World {
    fn start(quota_bytes: u64) -> World {
        let now = Nanos::from_secs(100);
        let mut world = World {
            replica: Replica::new(config(1, quota_bytes), Start::fresh(members()), now),
            quota_bytes,
            life: 1,
            now,
            appended: Vec::new(),
            synced: 0,
            waiting: BTreeMap::new(),
            forgotten: BTreeSet::new(),
            next_ticket: 1,
            applied: 0,
            watched: LeaseCursor::default(),
        };
        // An empty member answers no read.
        world.turn(Vec::new());
        world.settle();
        world.turn(vec![world.watch()]);
        world
    }

    fn happen(&mut self, cursor: &mut Cursor<'_>) {
        match cursor.u8() {
            method @ 0..=199 => {
                let message = Bytes::copy_from_slice(cursor.long());
                let Some(asked) = requests::decode(method, message) else { return };
                let input = self.input(asked, StreamId(u64::from(method / METHODS % 3) + 3 * self.life));
                self.turn(vec![input]);
            }
            200..=214 => self.sync(),
            215..=229 => {
                self.now = self.now + Nanos(u64::from(cursor.u8()) << (cursor.u8() % 36));
                self.turn(Vec::new());
            }
            230..=234 => self.turn(vec![Input::DiskSpace { full: cursor.u8() & 1 == 1 }]),
            235..=239 => {
                let stream = StreamId(u64::from(cursor.u8() % 3) + 3 * self.life);
                let id = cursor.i64();
                let bytes = cursor.u32() as usize;
                let request = if bytes == 0 { WatchInput::Close } else { WatchInput::Credit { id, bytes } };
                self.turn(vec![Input::Watch { stream, request }]);
            }
            240..=244 => {
                let ticket = cursor.u64().min(WATCHER.0 - 1);
                if self.waiting.remove(&ticket).is_some() {
                    self.forgotten.insert(ticket);
                }
                self.turn(vec![Input::Forget { ticket: Ticket(ticket) }]);
            }
            245..=249 => self.settle(),
            250..=252 => self.turn(vec![Input::Checkpointed { applied: self.applied.min(self.durable()) }]),
            _ => self.crash(),
        }
    }

    fn input(&mut self, asked: Asked, stream: StreamId) -> Input {
        let ticket = Ticket(self.next_ticket);
        let mut wait = |in_pages| {
            self.waiting.insert(ticket.0, in_pages);
            self.next_ticket += 1;
        };
        match asked {
            Asked::Write(write) => {
                wait(false);
                Input::Write { ticket, write }
            }
            Asked::Renew(mut ids) => {
                wait(false);
                ids.extend(ids.first().copied());
                Input::Renew { ticket, ids, pace: Pace::arbitrary(ticket.0), only_exceptions: false }
            }
            Asked::Read(read, consistency) => {
                wait(true);
                Input::Read { ticket, read, consistency }
            }
            Asked::Watch(request) => Input::Watch { stream, request },
        }
    }

    fn watch(&self) -> Input {
        let read = Read::LeaseChanges { cursor: self.watched, ids: Arc::default(), key_prefix: None };
        Input::Read { ticket: WATCHER, read, consistency: Consistency::Serializable }
    }

    fn turn(&mut self, inputs: Vec<Input>) {
        let mut more = inputs;
        loop {
            let mut next = Vec::new();
            for effect in self.replica.step(self.now, more) {
                match effect {
                    Effect::Append(append) => self.appended.push(append),
                    Effect::Answer { ticket: WATCHER, answer, .. } => {
                        let Ok(Answer::LeaseChanges(changes)) = answer else { panic!("{answer:?}") };
                        assert!(!changes.is_lost, "the watcher misses something");
                        self.watched = changes.cursor;
                        next.push(self.watch());
                    }
                    Effect::Answer { ticket, answer, .. } => {
                        let unfinished = match &answer {
                            Ok(Answer::Page(page)) => page.count.is_none(),
                            Ok(Answer::Txn(page)) => !page.done,
                            _ => false,
                        };
                        if unfinished {
                            assert!(self.waiting.contains_key(&ticket.0), "a page that nobody waits for");
                            next.push(Input::NextPage { ticket });
                        } else {
                            let is_expected =
                                self.waiting.remove(&ticket.0).is_some() || self.forgotten.remove(&ticket.0);
                            assert!(
                                is_expected,
                                "{ticket:?} is answered twice, or was never asked: {answer:?}"
                            );
                        }
                    }
                    Effect::Checkpoint(checkpoint) => self.applied = checkpoint.meta.applied,
                    Effect::Watch { .. }
                    | Effect::FlushCheckpoint
                    | Effect::Denied(..)
                    | Effect::LeasesEnded(_)
                    | Effect::CachesAwaited(_)
                    | Effect::Auth(_)
                    | Effect::CutLog { .. }
                    | Effect::Members(_) => {}
                    Effect::Send { .. }
                    | Effect::SendSnapshot { .. }
                    | Effect::InstallSnapshot { .. }
                    | Effect::FetchValues { .. }
                    | Effect::KeepValues(_)
                    | Effect::DropSnapshot
                    | Effect::Halt(_) => panic!("it is alone and sound"),
                }
            }
            if next.is_empty() {
                return;
            }
            more = next;
        }
    }

    fn sync(&mut self) {
        self.synced = self.appended.len();
        if let Some(last) = self.appended.last() {
            let batch = last.batch;
            self.turn(vec![Input::Appended { batch }]);
        }
    }

    /// The index of the last durable entry.
    fn durable(&self) -> u64 {
        let entries = self.appended[..self.synced].iter().flat_map(|append| append.entries.last());
        entries.map(|entry| entry.index).max().unwrap_or(0)
    }

    /// Continues until all requests have responses.
    fn settle(&mut self) {
        let mut turns = 0;
        loop {
            self.sync();
            // Physical compactions wait for the checkpoint.
            self.turn(vec![Input::Checkpointed { applied: self.applied }]);
            let deadline = self.replica.next_deadline(self.now);
            if self.waiting.is_empty() && deadline > self.now && self.synced == self.appended.len() {
                break;
            }
            self.now = deadline.max(self.now);
            turns += 1;
            assert!(turns < 20_000, "questions without an answer: {:?}", self.waiting);
        }
        self.replica.state().assert_invariants();
    }

    /// Restarts the member with its synced entries. All open requests are lost.
    fn crash(&mut self) {
        let mut start = Start::fresh(members());
        for append in &self.appended[..self.synced] {
            for entry in &append.entries {
                start.entries.retain(|kept| kept.index < entry.index);
                start.entries.push(entry.clone());
            }
            start.hard_state = append.hard_state.unwrap_or(start.hard_state);
        }
        let applied = self.replica.state().applied();
        let last = start.entries.last().map_or(start.state.applied(), |entry| entry.index);
        assert!(last >= applied, "what was not durable was applied");
        self.life += 1;
        self.waiting.clear();
        self.forgotten.clear();
        self.applied = 0;
        // The new process counts its batches from the start.
        let hard_state = Some(start.hard_state);
        self.appended = vec![Append { batch: 0, entries: start.entries.clone(), hard_state }];
        self.synced = 1;
        self.replica = Replica::new(config(self.life, self.quota_bytes), start, self.now);
        self.settle();
        assert!(self.replica.state().applied() >= applied, "what was applied is not any more");
        // The watcher continues after the last lease that it knows.
        self.watched.change = None;
        self.turn(vec![self.watch()]);
    }
}
