//! Messages between members, as data and as bytes. Snapshots use connections of their own.
//!
//! Messages between two members arrive in order or not at all. Each can be lost, so a member that gets no answer asks again. The Raft
//! library does not parse what comes from the network: its messages have a format of ours, and are checked when they are decoded.

use bytes::Bytes;
use prost::Message as _;
use tenure_proto::peer as pb;
pub use tenure_proto::peer::{Raft, RaftKind};
use tenure_state::ids::{COUNT_MAX, HistoryId, LeaseId, Nanos, Revision};
use thiserror::Error;

use crate::entry::{self, EntryKind, LogEntry};

/// The largest message that is read or written. An append carries about 1 MiB of entries, or a single larger one.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// A message of the Raft library. Snapshots are sent over their own connections. When a snapshot is complete, the receiver creates
    /// Raft's message for it.
    Raft(Raft),
    /// Writes for the leader. Each is a complete log entry, except for the values that only the leader knows. The sender learns the result
    /// when it applies the entry, or from [`Message::NotProposed`].
    Forward { entries: Vec<Bytes> },
    /// These writes were not proposed, and never will be.
    NotProposed { life: u64, numbers: Vec<u64>, why: Why },
    /// A batch of renewals, with sorted and unique IDs. The sender learns the result when it applies the step that lists the batch. The
    /// leader may delay it for `wait`.
    Renew { life: u64, number: u64, ids: Vec<LeaseId>, wait: Option<Nanos> },
    /// Asks for the applied index from which on a read sees all writes that were acknowledged until now.
    ReadIndex { life: u64, context: u64 },
    /// `clock` is the leader's lease clock at the time of the question.
    ReadIndexAnswer { life: u64, context: u64, index: u64, clock: Nanos },
    /// Send the fingerprint of your state at this index to all members.
    Compare { index: u64 },
    /// The fingerprint of the sender's state at an index. `form` is the version of the computation.
    Fingerprint { index: u64, form: u32, fingerprint: u64 },
    /// The last entry in the sender's log, and its history ID if it knows one. Sent first on each connection, when the ID changes, and by
    /// members that are believed to have lost log entries.
    Log { term: u64, index: u64, history_id: Option<HistoryId> },
    /// The receiver had acknowledged entries up to this one, but its log ends before it. It must exit.
    LostLog { term: u64, index: u64 },
    /// Whether the sender's checkpoint is so far behind that no data may be added.
    Behind { behind: bool },
    /// The sender's [capacity](crate::space_limit); 0 is no limit.
    Memory { bytes: u64 },
    /// What strict caches have confirmed to the sender: the renewal IDs of their leases, with revisions. Never empty.
    Confirmed(Vec<(LeaseId, Revision)>),
}

/// Why a leader does not propose a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    NotLeader,
    TooMany,
    /// A membership change while the leader does not hear from all voters.
    Unhealthy,
    /// The change would leave too few members that were ever started.
    NotEnoughStarted,
    /// The learner is too far behind to vote.
    LearnerNotReady,
    /// Another membership change is pending.
    ChangePending,
}

/// Bytes that are not a valid message. The connection that they came from must be closed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MessageError {
    #[error("a message from a member cannot be decoded: {0}")]
    Malformed(String),
    #[error("a message from a member has a type that this version does not support")]
    UnknownKind,
}

impl From<prost::DecodeError> for MessageError {
    fn from(error: prost::DecodeError) -> MessageError {
        MessageError::Malformed(error.to_string())
    }
}

impl From<entry::EntryError> for MessageError {
    fn from(error: entry::EntryError) -> MessageError {
        MessageError::Malformed(error.to_string())
    }
}

impl Message {
    pub fn encode(self) -> Bytes {
        use pb::message::Message as M;
        let message = match self {
            Message::Raft(raft) => M::Raft(raft),
            Message::Forward { entries } => M::Forward(pb::Forward { entries }),
            Message::NotProposed { life, numbers, why } => {
                M::NotProposed(pb::NotProposed { life, numbers, why: why.to_pb().into() })
            }
            Message::Renew { life, number, ids, wait } => {
                let wait = wait.map(|wait| wait.0);
                M::Renew(pb::Renew { life, number, ids: entry::ids_to_bytes(&ids), wait })
            }
            Message::ReadIndex { life, context } => M::ReadIndex(pb::ReadIndex { life, context }),
            Message::ReadIndexAnswer { life, context, index, clock } => {
                M::ReadIndexAnswer(pb::ReadIndexAnswer { life, context, index, clock: clock.0 })
            }
            Message::Compare { index } => M::Compare(pb::Compare { index }),
            Message::Fingerprint { index, form, fingerprint } => {
                M::Fingerprint(pb::Fingerprint { index, form, fingerprint })
            }
            Message::Log { term, index, history_id } => {
                M::Log(pb::Log { term, index, history_id: history_id.map(|id| id.0) })
            }
            Message::LostLog { term, index } => M::LostLog(pb::LostLog { term, index }),
            Message::Behind { behind } => M::Behind(pb::Behind { behind }),
            Message::Memory { bytes } => M::Memory(pb::Memory { bytes }),
            Message::Confirmed(confirmed) => {
                let confirmation =
                    |(LeaseId(renewal_id), Revision(revision))| pb::Confirmation { renewal_id, revision };
                let confirmations = confirmed.into_iter().map(confirmation).collect();
                return pb::Message { confirmations, ..pb::Message::default() }.encode_to_vec().into();
            }
        };
        pb::Message { message: Some(message), ..pb::Message::default() }.encode_to_vec().into()
    }

    /// Entries share the memory of `bytes`.
    pub fn decode(bytes: Bytes) -> Result<Message, MessageError> {
        use pb::message::Message as M;
        let pb::Message { message, confirmations } = pb::Message::decode(bytes)?;
        if !confirmations.is_empty() {
            let pair = |one: pb::Confirmation| (LeaseId(one.renewal_id), Revision(one.revision));
            return Ok(Message::Confirmed(confirmations.into_iter().map(pair).collect()));
        }
        Ok(match message.ok_or(MessageError::UnknownKind)? {
            M::Raft(raft) => Message::Raft(check(raft)?),
            M::Forward(forward) => Message::Forward { entries: forward.entries },
            M::NotProposed(not) => {
                Message::NotProposed { life: not.life, why: Why::from_pb(not.why())?, numbers: not.numbers }
            }
            M::Renew(renew) => Message::Renew {
                life: renew.life,
                number: renew.number,
                ids: entry::ids_from_bytes(renew.ids)?,
                wait: renew.wait.map(Nanos),
            },
            M::ReadIndex(read) => Message::ReadIndex { life: read.life, context: read.context },
            M::ReadIndexAnswer(answer) => Message::ReadIndexAnswer {
                life: answer.life,
                context: answer.context,
                index: answer.index,
                clock: Nanos(answer.clock),
            },
            M::Memory(pb::Memory { bytes }) => Message::Memory { bytes },
            M::Compare(compare) => Message::Compare { index: compare.index },
            M::Fingerprint(pb::Fingerprint { index, form, fingerprint }) => {
                Message::Fingerprint { index, form, fingerprint }
            }
            M::Log(log) => {
                Message::Log { term: log.term, index: log.index, history_id: log.history_id.map(HistoryId) }
            }
            M::LostLog(log) => Message::LostLog { term: log.term, index: log.index },
            M::Behind(pb::Behind { behind }) => Message::Behind { behind },
        })
    }
}

impl Why {
    fn to_pb(self) -> pb::Why {
        match self {
            Why::NotLeader => pb::Why::NotLeader,
            Why::TooMany => pb::Why::TooMany,
            Why::Unhealthy => pb::Why::Unhealthy,
            Why::NotEnoughStarted => pb::Why::NotEnoughStarted,
            Why::LearnerNotReady => pb::Why::LearnerNotReady,
            Why::ChangePending => pb::Why::ChangePending,
        }
    }

    fn from_pb(why: pb::Why) -> Result<Why, MessageError> {
        Ok(match why {
            pb::Why::Unknown => return Err(MessageError::UnknownKind),
            pb::Why::NotLeader => Why::NotLeader,
            pb::Why::TooMany => Why::TooMany,
            pb::Why::Unhealthy => Why::Unhealthy,
            pb::Why::NotEnoughStarted => Why::NotEnoughStarted,
            pb::Why::LearnerNotReady => Why::LearnerNotReady,
            pb::Why::ChangePending => Why::ChangePending,
        })
    }
}

impl From<LogEntry> for pb::Entry {
    fn from(entry: LogEntry) -> pb::Entry {
        let kind = match entry.kind {
            EntryKind::Command => pb::EntryKind::Command,
            EntryKind::Members => pb::EntryKind::Members,
        };
        pb::Entry { term: entry.term, index: entry.index, kind: kind.into(), data: entry.data }
    }
}

impl From<pb::Entry> for LogEntry {
    fn from(entry: pb::Entry) -> LogEntry {
        let kind = match entry.kind() {
            pb::EntryKind::Command => EntryKind::Command,
            pb::EntryKind::Members => EntryKind::Members,
        };
        LogEntry { term: entry.term, index: entry.index, kind, data: entry.data }
    }
}

/// Refuses what the Raft library would panic on.
fn check(raft: Raft) -> Result<Raft, MessageError> {
    if raft.kind() == RaftKind::Unknown {
        return Err(MessageError::UnknownKind);
    }
    // A member writes these numbers to its log, and recovery refuses a log with larger ones.
    let numbers = [
        raft.term,
        raft.log_term,
        raft.index,
        raft.commit,
        raft.commit_term,
        raft.reject_hint,
        raft.request_snapshot,
    ];
    let entries = raft.entries.iter().flat_map(|entry| [entry.term, entry.index]);
    if let Some(number) = numbers.into_iter().chain(entries).find(|number| *number > COUNT_MAX) {
        return Err(MessageError::Malformed(format!("impossible log index {number}")));
    }
    for (entry, follows) in raft.entries.iter().zip(raft.index + 1..) {
        if entry.index != follows {
            let what = format!("entry {} instead of {follows}", entry.index);
            return Err(MessageError::Malformed(what));
        }
        if pb::EntryKind::try_from(entry.kind).is_err() {
            return Err(MessageError::UnknownKind);
        }
    }
    Ok(raft)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64) -> pb::Entry {
        let kind = pb::EntryKind::Members.into();
        pb::Entry { term: 3, index, kind, data: Bytes::from_static(b"data") }
    }

    #[test]
    fn every_message_comes_back_as_it_was() {
        let raft = Raft {
            kind: RaftKind::Append.into(),
            term: 4,
            log_term: 3,
            index: 6,
            entries: vec![entry(7), pb::Entry { kind: pb::EntryKind::Command.into(), ..entry(8) }],
            commit: 5,
            commit_term: 2,
            reject: true,
            reject_hint: 9,
            request_snapshot: 10,
            context: Bytes::from_static(b"context"),
        };
        let kinds = [
            RaftKind::AppendResponse,
            RaftKind::Vote,
            RaftKind::VoteResponse,
            RaftKind::PreVote,
            RaftKind::PreVoteResponse,
            RaftKind::Heartbeat,
            RaftKind::HeartbeatResponse,
            RaftKind::TimeoutNow,
        ];
        let whys = [
            Why::NotLeader,
            Why::TooMany,
            Why::Unhealthy,
            Why::NotEnoughStarted,
            Why::LearnerNotReady,
            Why::ChangePending,
        ];
        let messages = [
            Message::Raft(raft),
            Message::Forward { entries: vec![Bytes::from_static(b"one"), Bytes::new()] },
            Message::Renew { life: 1, number: 2, ids: vec![LeaseId(-3), LeaseId(5)], wait: None },
            Message::Renew { life: 1, number: 2, ids: vec![LeaseId(5)], wait: Some(Nanos::ZERO) },
            Message::ReadIndex { life: 1, context: 2 },
            Message::ReadIndexAnswer { life: 1, context: 2, index: 3, clock: Nanos(4) },
            Message::Compare { index: 1 },
            Message::Fingerprint { index: 1, form: 2, fingerprint: u64::MAX },
            Message::Log { term: 1, index: 2, history_id: None },
            Message::Log { term: 1, index: 2, history_id: Some(HistoryId(0)) },
            Message::LostLog { term: 1, index: 2 },
            Message::Behind { behind: true },
            Message::Behind { behind: false },
            Message::Memory { bytes: 1 << 40 },
            Message::Confirmed(vec![(LeaseId(-3), Revision(7))]),
        ]
        .into_iter()
        .chain(kinds.map(|kind| Message::Raft(Raft { kind: kind.into(), ..Raft::default() })))
        .chain(whys.map(|why| Message::NotProposed { life: 1, numbers: vec![2, 3], why }));
        for message in messages {
            assert_eq!(Message::decode(message.clone().encode()), Ok(message));
        }
    }

    #[test]
    fn what_raft_would_panic_on_is_refused() {
        let raft = Raft { kind: RaftKind::Append.into(), index: 6, ..Raft::default() };
        for entries in [vec![entry(6)], vec![entry(8)], vec![entry(7), entry(9)], vec![entry(7), entry(7)]] {
            let message = Message::Raft(Raft { entries, ..raft.clone() });
            assert!(matches!(Message::decode(message.encode()), Err(MessageError::Malformed(_))));
        }
        for over in [COUNT_MAX + 1, u64::MAX] {
            let entry_of = |term, index| pb::Entry { term, ..entry(index) };
            for raft in [
                Raft { term: over, ..raft.clone() },
                Raft { log_term: over, ..raft.clone() },
                Raft { index: over, ..raft.clone() },
                Raft { index: over, entries: vec![entry(over.wrapping_add(1))], ..raft.clone() },
                Raft { commit: over, ..raft.clone() },
                Raft { commit_term: over, ..raft.clone() },
                Raft { reject_hint: over, ..raft.clone() },
                Raft { request_snapshot: over, ..raft.clone() },
                Raft { entries: vec![entry_of(over, 7)], ..raft.clone() },
                Raft { index: COUNT_MAX, entries: vec![entry(COUNT_MAX + 1)], ..raft.clone() },
            ] {
                let decoded = Message::decode(Message::Raft(raft).encode());
                assert!(matches!(decoded, Err(MessageError::Malformed(_))), "{decoded:?}");
            }
        }
        let most = Message::Raft(Raft { term: COUNT_MAX, commit: COUNT_MAX, ..raft });
        assert_eq!(Message::decode(most.clone().encode()), Ok(most));
    }

    #[test]
    fn what_is_no_message_is_refused() {
        assert_eq!(Message::decode(Bytes::new()), Err(MessageError::UnknownKind));
        assert!(matches!(Message::decode(Bytes::from_static(&[0xff])), Err(MessageError::Malformed(_))));
        let unknown = pb::Message {
            confirmations: Vec::new(),
            message: Some(pb::message::Message::Raft(pb::Raft { kind: 99, ..Default::default() })),
        };
        assert_eq!(Message::decode(unknown.encode_to_vec().into()), Err(MessageError::UnknownKind));
        let not_ascending = pb::Message {
            confirmations: Vec::new(),
            message: Some(pb::message::Message::Renew(pb::Renew {
                ids: Bytes::from_static(&[2, 0]),
                ..Default::default()
            })),
        };
        assert!(matches!(
            Message::decode(not_ascending.encode_to_vec().into()),
            Err(MessageError::Malformed(_))
        ));
    }
}
