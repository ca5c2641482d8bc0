//! Forwards writes and renewals to the leader if it is another member, and handles those that a leader sends back.

use bytes::Bytes;
use tenure_state::ids::{MemberId, Nanos};

use crate::entry;
use crate::ids::ProposalId;
use crate::leases::renewals::Renewals;
use crate::message::{Message, Why};
use crate::writes::proposals::Proposals;

/// Writes that the leader sent back because it cannot propose them now are sent again after this.
const RETRY_AFTER: Nanos = Nanos::from_millis(10);
/// One message carries about this many bytes of writes.
const MESSAGE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct Forwarding {
    /// No writes are sent before this.
    retry_at: Nanos,
}

/// Writes of one member that a leader does not propose, for one reason.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) member: MemberId,
    pub(crate) life: u64,
    pub(crate) numbers: Vec<u64>,
    pub(crate) why: Why,
}

impl Forwarding {
    pub(crate) fn new(now: Nanos) -> Forwarding {
        Forwarding { retry_at: now }
    }

    /// The leader cannot take writes now.
    pub(crate) fn postpone(&mut self, now: Nanos) {
        self.retry_at = now + RETRY_AFTER;
    }

    /// What to send to the leader.
    pub(crate) fn messages(
        &self,
        now: Nanos,
        renewals: &mut Renewals,
        proposals: &mut Proposals,
    ) -> Vec<Message> {
        let mut messages = renewals.send(now);
        if now < self.retry_at || !proposals.has_outgoing() {
            return messages;
        }
        let mut entries = Vec::new();
        let mut bytes = 0;
        for data in proposals.forward() {
            bytes += data.len();
            entries.push(data);
            if bytes >= MESSAGE_BYTES {
                messages.push(Message::Forward { entries: std::mem::take(&mut entries) });
                bytes = 0;
            }
        }
        if !entries.is_empty() {
            messages.push(Message::Forward { entries });
        }
        messages
    }

    /// When writes may be sent.
    pub(crate) fn retry_at(&self) -> Nanos {
        self.retry_at
    }
}

/// The writes in a message of another member that a leader may propose. The log must not get any others: they would stop every member.
pub(crate) fn accept(from: MemberId, entries: Vec<Bytes>) -> Vec<(ProposalId, Bytes)> {
    let mut accepted = Vec::with_capacity(entries.len());
    for data in entries {
        match entry::forwarded(&data) {
            Ok(id) if id.member == from => accepted.push((id, data)),
            Ok(_) => tracing::error!(%from, "ignored a request that a member forwarded for another member"),
            // From a newer version, or a bug.
            Err(error) => {
                tracing::error!(%from, %error, "ignored an invalid write that a member forwarded")
            }
        }
    }
    accepted
}

/// Groups refused writes by the process that must be notified, and by the reason.
pub(crate) fn group(mut refused: Vec<(ProposalId, Why)>) -> Vec<Refused> {
    refused.sort_by_key(|(id, why)| (id.member, id.life, *why as u8, id.number));
    let is_same = |(a, a_why): &(ProposalId, Why), (b, b_why): &(ProposalId, Why)| {
        (a.member, a.life, a_why) == (b.member, b.life, b_why)
    };
    let groups = refused.chunk_by(is_same);
    groups
        .map(|group| {
            let (ProposalId { member, life, .. }, why) = group[0];
            Refused { member, life, numbers: group.iter().map(|(id, _)| id.number).collect(), why }
        })
        .collect()
}
