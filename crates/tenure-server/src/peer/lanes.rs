//! Prioritizes the messages on a connection to another member, with two queues, or *lanes*. Log entries and forwarded writes can be
//! long, and use the slow lane. All other messages, such as heartbeats, votes, acknowledgements and lease renewals, overtake them, even
//! in the middle of a message. Otherwise a healthy leader would seem dead if the link is slower than the rate of writes.
//!
//! This is safe, because Raft accepts messages in any order, and appends and forwarded writes stay in order.

use std::collections::VecDeque;

use bytes::{Buf as _, Bytes};
use tenure_replica::message::{MESSAGE_BYTES_MAX, Message, RaftKind};

use super::frame;
use crate::driver::outgoing::{QueuePermit, Queued};

/// Size of a write. An urgent message may have to wait for one, which takes 64 ms on a link of 16 Mbit/s.
pub(super) const WRITE_BYTES: usize = 128 << 10;
/// The size of the pieces in which long messages are sent.
const PIECE_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Lanes {
    fast: VecDeque<Queued>,
    slow: VecDeque<Queued>,
    /// The rest of a long message whose first pieces were sent.
    begun: Option<(Bytes, QueuePermit)>,
}

/// The result of [`Lanes::fill`].
#[derive(Default)]
pub(super) struct Filled {
    /// The queue space of the messages that are complete with this write. It is released after the write.
    pub(super) permits: Vec<QueuePermit>,
    /// The size of a message that was dropped because it is too large.
    pub(super) too_large: Option<usize>,
}

fn is_slow(message: &Message) -> bool {
    match message {
        Message::Forward { .. } => true,
        Message::Raft(raft) => raft.kind() == RaftKind::Append,
        _ => false,
    }
}

impl Lanes {
    pub(super) fn push(&mut self, queued: Queued) {
        if is_slow(&queued.message) { self.slow.push_back(queued) } else { self.fast.push_back(queued) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fast.is_empty() && self.slow.is_empty() && self.begun.is_none()
    }

    /// Appends the next messages to `out`, up to [`WRITE_BYTES`] and at most one piece or small message more.
    pub(super) fn fill(&mut self, out: &mut Vec<u8>) -> Filled {
        let mut filled = Filled::default();
        while out.len() < WRITE_BYTES {
            if let Some(queued) = self.fast.pop_front() {
                frame::put(out, &queued.message.encode());
                filled.permits.push(queued.permit);
            } else if let Some((rest, _)) = &mut self.begun {
                let is_last = rest.len() <= PIECE_BYTES;
                frame::put_piece(out, &rest[..rest.len().min(PIECE_BYTES)], is_last);
                rest.advance(rest.len().min(PIECE_BYTES));
                if is_last && let Some((_, permit)) = self.begun.take() {
                    filled.permits.push(permit);
                }
            } else if let Some(Queued { message, permit }) = self.slow.pop_front() {
                let body = message.encode();
                if body.len() <= PIECE_BYTES {
                    frame::put(out, &body);
                    filled.permits.push(permit);
                } else if body.len() <= MESSAGE_BYTES_MAX {
                    self.begun = Some((body, permit));
                } else {
                    filled.too_large = Some(body.len());
                }
            } else {
                break;
            }
        }
        filled
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use prometheus::IntGauge;
    use tenure_replica::message::Raft;

    use super::*;
    use crate::driver::outgoing::{Outgoing, queue};

    fn write(bytes: usize) -> Message {
        Message::Forward { entries: vec![Bytes::from(vec![7; bytes])] }
    }

    fn raft(kind: RaftKind) -> Message {
        Message::Raft(Raft { kind: kind.into(), term: 3, ..Raft::default() })
    }

    /// Lanes, and a function that adds messages.
    fn lanes() -> (Lanes, impl FnMut(&mut Lanes, Message), IntGauge) {
        let gauge = IntGauge::new("g", "g").unwrap();
        let (outgoing, mut waiting): (Outgoing, _) = queue(gauge.clone(), std::sync::Weak::new());
        let push = move |lanes: &mut Lanes, message| {
            outgoing.offer(message, 1);
            lanes.push(waiting.try_recv().unwrap());
        };
        (Lanes::default(), push, gauge)
    }

    #[test]
    fn a_heartbeat_overtakes_a_long_message_in_the_middle() {
        let (mut lanes, mut push, gauge) = lanes();
        push(&mut lanes, write(1 << 20));
        push(&mut lanes, write(10));
        push(&mut lanes, raft(RaftKind::Append));
        let mut pieces = frame::Pieces::default();
        let mut arrived = BytesMut::new();
        let mut taken = Vec::new();
        let mut writes = 0;
        while !lanes.is_empty() {
            if writes == 3 {
                push(&mut lanes, raft(RaftKind::Heartbeat));
                push(&mut lanes, Message::Renew { life: 1, number: 1, ids: Vec::new(), wait: None });
            }
            let mut out = Vec::new();
            let filled = lanes.fill(&mut out);
            assert!(out.len() <= WRITE_BYTES + PIECE_BYTES + 100);
            assert!(
                writes > 0 || filled.permits.is_empty(),
                "its room is free only when all of it is written"
            );
            arrived.extend_from_slice(&out);
            while let Some(body) = pieces.take(&mut arrived, MESSAGE_BYTES_MAX).unwrap() {
                taken.push(Message::decode(body).unwrap());
            }
            writes += 1;
        }
        let renew = Message::Renew { life: 1, number: 1, ids: Vec::new(), wait: None };
        let heartbeat = raft(RaftKind::Heartbeat);
        assert_eq!(taken, [heartbeat, renew, write(1 << 20), write(10), raft(RaftKind::Append)]);
        assert_eq!(gauge.get(), 0);
    }

    #[test]
    fn a_message_that_is_too_large_is_dropped_and_reported() {
        let (mut lanes, mut push, gauge) = lanes();
        push(&mut lanes, write(MESSAGE_BYTES_MAX + 1));
        let mut out = Vec::new();
        let filled = lanes.fill(&mut out);
        assert!(filled.too_large.is_some_and(|bytes| bytes > MESSAGE_BYTES_MAX));
        assert!(out.is_empty() && filled.permits.is_empty() && lanes.is_empty());
        push(&mut lanes, write(10));
        drop(lanes.fill(&mut out));
        assert!(!out.is_empty());
        assert_eq!(gauge.get(), 0);
    }
}
