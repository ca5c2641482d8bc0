//! Acknowledges a membership change once a majority has persisted that it is committed.
//!
//! A member counts votes by the membership that it has applied, not by that in its log. Suppose that a member was removed, and those who
//! know it crash right after one of them acknowledged the removal. The others would still count the removed member for their quorum, and
//! might never elect a leader again. So a leader that applies a change proposes a seal behind it: an entry that does nothing. A member
//! that has persisted the seal has persisted with it that the change is committed, and the seal is committed by a majority of the
//! current voters. Requests for the change are answered when the seal is applied. If the leader changes before that, the next one
//! proposes a seal.

use tenure_state::State;
use tenure_state::ids::{MemberId, Nanos};

use crate::effect::{Answer, Failure};
use crate::ids::Ticket;

#[derive(Debug, Default)]
pub(crate) struct MembershipAcks {
    /// Requests for applied changes whose seal is not applied.
    waiting: Vec<Waiting>,
    /// This member applied a change, and has neither proposed nor applied its seal.
    needs_seal: bool,
}

#[derive(Debug)]
struct Waiting {
    index: u64,
    ticket: Ticket,
    until: Nanos,
    answer: Answer,
}

impl MembershipAcks {
    /// A change that affects votes was applied.
    pub(crate) fn changed(&mut self) {
        self.needs_seal = true;
    }

    /// While this is true, no other change is proposed: a seal is for all changes before it.
    pub(crate) fn needs_seal(&self) -> bool {
        self.needs_seal
    }

    pub(crate) fn seal_proposed(&mut self) {
        self.needs_seal = false;
    }

    /// Keeps the answer to a change until its seal is applied. Returns it if there is nothing to wait for: the change was refused, no
    /// minority is left that could be lost, or this member is removed and will not apply the seal.
    pub(crate) fn wait(
        &mut self,
        index: u64,
        ticket: Ticket,
        until: Nanos,
        answer: Result<Answer, Failure>,
        state: &State,
        member: MemberId,
    ) -> Option<Result<Answer, Failure>> {
        let waits = state.voters().count() > 2 && state.member(member).is_some();
        match answer {
            Ok(answer) if waits => {
                self.waiting.push(Waiting { index, ticket, until, answer });
                None
            }
            answer => Some(answer),
        }
    }

    /// The seal at `index` is applied. Returns the answers to all changes before it.
    pub(crate) fn sealed(&mut self, index: u64) -> Vec<(Ticket, Answer)> {
        self.needs_seal = false;
        let sealed = self.waiting.extract_if(.., |waiting| waiting.index < index);
        sealed.map(|waiting| (waiting.ticket, waiting.answer)).collect()
    }

    /// The requests whose time is over. A leader that has restarted since the change proposes no seal.
    pub(crate) fn expire(&mut self, now: Nanos) -> impl Iterator<Item = Ticket> {
        self.waiting.extract_if(.., move |waiting| waiting.until <= now).map(|waiting| waiting.ticket)
    }

    /// Removes and returns the waiting requests, because there may be no leader that proposes the seal.
    pub(crate) fn give_up(&mut self) -> impl Iterator<Item = Ticket> + use<> {
        std::mem::take(&mut self.waiting).into_iter().map(|waiting| waiting.ticket)
    }
}
