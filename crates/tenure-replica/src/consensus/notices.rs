//! Suppresses the responses to *notices*: empty appends that only tell a follower of a commit. These responses would be a quarter of the
//! messages for a write.
//!
//! To Raft, such a response is lost, which is always safe. It says nothing new, unless an earlier one was lost too. The leader then asks
//! again after the next heartbeat. Older members ignore the mark, and respond.

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};
use raft::{ProgressState, ProgressTracker};

/// Raft does not use the context of an append.
const MARK: Bytes = Bytes::from_static(b"commit");

/// Marks the notices among the messages of a leader whose commit index has just advanced.
pub(super) fn mark(messages: &mut [Message], followers: &ProgressTracker) {
    for message in messages {
        let is_empty_append = message.get_msg_type() == MessageType::MsgAppend && message.entries.is_empty();
        // In the other states, the leader waits for the response.
        if is_empty_append && followers.get(message.to).is_some_and(|to| to.state == ProgressState::Replicate)
        {
            message.context = MARK;
        }
    }
}

/// The term of a notice, or `None` for other messages.
pub(super) fn term_of(message: &Message) -> Option<u64> {
    (message.get_msg_type() == MessageType::MsgAppend && message.context == MARK).then_some(message.term)
}

/// Whether this response to a notice can be dropped. The leader must learn of a gap in the log, and of a newer term.
pub(super) fn is_needless(response: &Message, notice_term: u64) -> bool {
    !response.reject && response.term == notice_term
}
