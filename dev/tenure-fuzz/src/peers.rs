//! Fuzz targets for the protocol between members: frames, messages, and the reaction of a cluster to messages that no member would send.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tenure_replica::effect::{Effect, Halt};
use tenure_replica::ids::Ticket;
use tenure_replica::input::{Consistency, Input, Read};
use tenure_replica::message::Message;
use tenure_replica::{Config, Replica, Start, formats};
use tenure_server::fuzzing::{answered, called, frame};
use tenure_state::ids::{LeaseId, MemberId, Nanos};
use tenure_state::members::Member;

use crate::cursor::Cursor;

/// A decoded message stays the same when it is encoded and decoded again.
pub(crate) fn message(data: &[u8]) {
    if let Ok(message) = Message::decode(Bytes::copy_from_slice(data)) {
        assert_eq!(Message::decode(message.clone().encode()), Ok(message));
    }
}

/// Reads the stream of a caller (a Hello, then messages) or that of a called member (answers). The result does not depend on how the stream
/// is split.
pub(crate) fn stream(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let how = cursor.u8();
    let piece = 1 + usize::from(cursor.u8());
    let stream = if how & 2 == 0 {
        // Frames with the correct length and checksum.
        let mut framed = Vec::new();
        while !cursor.is_empty() {
            frame(&mut framed, cursor.long());
        }
        framed
    } else {
        cursor.rest().to_vec()
    };
    if how & 1 == 0 {
        assert_eq!(called(&stream, piece), called(&stream, stream.len().max(1)));
    } else {
        assert_eq!(answered(&stream, piece), answered(&stream, stream.len().max(1)));
    }
}

const STEPS_MAX: usize = 100;
const MEMBERS: [MemberId; 3] = [MemberId(1), MemberId(2), MemberId(3)];

/// A cluster receives any messages except those of Raft, which are trusted. No member panics. Members exit only if they are told to.
/// Members with the same applied index have the same state.
pub(crate) fn members(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let mut cluster = Cluster::start();
    for _ in 0..STEPS_MAX {
        if cursor.is_empty() {
            break;
        }
        cluster.happen(&mut cursor);
    }
    cluster.run(200);
    cluster.assert_alike();
}

struct Cluster {
    now: Nanos,
    replicas: BTreeMap<MemberId, Replica>,
    wire: VecDeque<(MemberId, MemberId, Message)>,
    /// Members that were told to exit.
    told: Vec<MemberId>,
    next_ticket: u64,
}

fn member(id: MemberId) -> Member {
    Member {
        id,
        name: format!("n{}", id.0),
        peer_urls: vec![format!("http://n{}:2380", id.0)],
        client_urls: Vec::new(),
        is_learner: false,
    }
}

impl Cluster {
    /// Starts a cluster and waits for a leader.
    fn start() -> Cluster {
        let now = Nanos::from_secs(100);
        let mut cluster = Cluster {
            now,
            replicas: BTreeMap::new(),
            wire: VecDeque::new(),
            told: Vec::new(),
            next_ticket: 1,
        };
        for id in MEMBERS {
            let config = Config { quota_bytes: 4096, ..Config::of(id, 1) };
            let start = Start::fresh(MEMBERS.map(member).to_vec());
            cluster.replicas.insert(id, Replica::new(config, start, now));
        }
        for (to, from) in MEMBERS.into_iter().flat_map(|to| MEMBERS.map(|from| (to, from))) {
            if to != from {
                cluster.connect(to, from);
            }
        }
        cluster.run(400);
        let has_leader = cluster.replicas.values().any(Replica::is_active_leader);
        assert!(has_leader, "three sound members elect one of them");
        cluster
    }

    fn happen(&mut self, cursor: &mut Cursor<'_>) {
        let kind = cursor.u8();
        let to = MEMBERS[usize::from(kind % 3)];
        let from = MEMBERS[usize::from(kind / 3 % 3)];
        match kind {
            0..=199 => {
                let Ok(message) = Message::decode(Bytes::copy_from_slice(cursor.long())) else { return };
                if matches!(message, Message::Raft(_)) || from == to {
                    return;
                }
                if matches!(message, Message::LostLog { .. }) {
                    self.told.push(to);
                }
                if let Message::Log { .. } = message {
                    // This message may say that its sender lost acknowledged entries. Then that member is told to exit.
                    self.told.push(from);
                }
                self.turn(to, vec![Input::Peer { from, message }]);
            }
            200..=219 => self.run(1 + usize::from(cursor.u8())),
            220..=234 => {
                let refused = cursor.u8() & 1 == 1;
                self.turn(to, vec![Input::PeerLost { member: from, refused }]);
                self.connect(to, from);
            }
            _ => {
                let ticket = Ticket(self.next_ticket);
                self.next_ticket += 1;
                let input = if kind & 1 == 0 {
                    Input::MoveLeader { ticket, to: from }
                } else {
                    let id = LeaseId(cursor.i64());
                    let read = Read::TimeToLive { id, keys: true };
                    Input::Read { ticket, read, consistency: Consistency::Linearizable }
                };
                self.turn(to, vec![input]);
            }
        }
    }

    fn connect(&mut self, to: MemberId, from: MemberId) {
        self.turn(
            to,
            vec![Input::PeerConnected { member: from, entry_format: formats::NEWEST, holds_formats: false }],
        );
    }

    fn turn(&mut self, id: MemberId, inputs: Vec<Input>) {
        let mut more = inputs;
        while let Some(replica) = self.replicas.get_mut(&id) {
            let mut next = Vec::new();
            for effect in replica.step(self.now, more) {
                match effect {
                    // Each sync finishes at once.
                    Effect::Append(append) => next.push(Input::Appended { batch: append.batch }),
                    Effect::Send { to, message } => self.wire.push_back((id, to, message)),
                    Effect::Halt(why) => {
                        let is_told = self.told.contains(&id) || why == Halt::Removed;
                        assert!(is_told, "member {id} stops by itself: {why}");
                        self.replicas.remove(&id);
                        return;
                    }
                    Effect::InstallSnapshot { .. } | Effect::DropSnapshot => {
                        panic!("nobody was sent a snapshot")
                    }
                    _ => {}
                }
            }
            if next.is_empty() {
                return;
            }
            more = next;
        }
    }

    /// Advances the clock by 10 ms `times` times, and delivers all messages.
    fn run(&mut self, times: usize) {
        for _ in 0..times {
            for id in MEMBERS {
                if self.replicas.get(&id).is_some_and(|replica| replica.next_deadline(self.now) <= self.now) {
                    self.turn(id, Vec::new());
                }
            }
            for _ in 0..self.wire.len() {
                let Some((from, to, message)) = self.wire.pop_front() else { break };
                let message = Message::decode(message.encode()).expect("our own messages decode");
                self.turn(to, vec![Input::Peer { from, message }]);
            }
            self.now = self.now + Nanos::from_millis(10);
        }
    }

    fn assert_alike(&self) {
        let mut digests = BTreeMap::new();
        for replica in self.replicas.values() {
            let state = replica.state();
            state.assert_invariants();
            let digest = digests.entry(state.applied()).or_insert_with(|| state.digest());
            assert_eq!(*digest, state.digest(), "members that applied the same are not the same");
        }
    }
}
