//! Handles checkpoints that cannot keep up with the applied entries. Rows that wait for the checkpoint stay in memory, and so does the log
//! after it.
//!
//! This member refuses writes that add data while its own checkpoint is behind, or if the voters whose checkpoints keep up are no majority:
//! every member has to store the added data, and renewals must not wait for that. The others do not wait for a slow minority. If a member's
//! checkpoint is very far behind, it accepts no log entries. It gets them, or a snapshot, once it has caught up.

use std::collections::BTreeSet;

use tenure_state::State;
use tenure_state::ids::MemberId;

use crate::membership::quorum;
use crate::message::Message;

#[derive(Default)]
pub(crate) struct SlowCheckpoints {
    /// The checkpoint is behind, so this member refuses writes that add data.
    is_behind: bool,
    /// The checkpoint is so far behind that this member accepts no log entries.
    is_full: bool,
    /// Other members whose checkpoints are behind.
    others: BTreeSet<MemberId>,
}

impl SlowCheckpoints {
    pub(crate) fn set_behind(&mut self, behind: bool) {
        self.is_behind = behind;
    }

    pub(crate) fn set_full(&mut self, full: bool) {
        self.is_full = full;
    }

    /// What to send on a new connection. The receiver of a new connection assumes that the checkpoint keeps up.
    pub(crate) fn connected(&self) -> Option<Message> {
        self.is_behind.then_some(Message::Behind { behind: true })
    }

    pub(crate) fn heard(&mut self, from: MemberId, behind: bool) {
        if behind {
            self.others.insert(from);
        } else {
            self.others.remove(&from);
        }
    }

    pub(crate) fn refuses_writes(&self, state: &State) -> bool {
        let behind = state.voters().filter(|voter| self.others.contains(&voter.id)).count();
        let voters = state.voters().count();
        self.is_behind || (behind > 0 && voters - behind < quorum(voters))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }
}
