//! Applies `Write::Break`, which takes a lock away from its holder: deletes the claim, and notes who did it and why.

use bytes::Bytes;

use crate::State;
use crate::applied::{Change, EventKind, Reply, TimelineEvent};
use crate::claim::claim_key;
use crate::command::{Break, Broken};
use crate::refusal::Refusal;
use crate::write::Draft;

impl State {
    pub(crate) fn apply_break(
        &mut self,
        claim: &Break,
        user: Option<&str>,
        draft: &mut Draft,
    ) -> Result<Reply, Refusal> {
        let Break { resource, lease, token, reason, reason_lease } = claim;
        let record = self.key(&claim_key(resource, *lease)).filter(|record| record.create == *token).cloned();
        if let Some(record) = &record {
            // A refusal must come before the first change.
            self.leases.check_attach(*reason_lease)?;
            let event = TimelineEvent {
                lease: self.describe_living(record.lease, draft),
                name: record.key.slice(..resource.len()),
                key: record.key.clone(),
                revision: *token,
                reason: reason.clone(),
                ..TimelineEvent::new(EventKind::LockBroken)
            };
            self.record_event(event, draft);
            self.delete(record, draft);
            if let Some(notice) = claim.notice() {
                self.try_put(&notice, draft)?.expect("a notice has a value");
            }
            // A copy, because the resource would keep the whole entry in memory.
            let resource = Bytes::copy_from_slice(resource);
            let by = user.unwrap_or_default().into();
            let broken = Broken { resource, token: *token, reason: reason.clone(), by, at: self.clock() };
            draft.changes.extend(self.leases.note_broken(record.lease, broken).map(Change::Lease));
        }
        Ok(Reply::Break { is_broken: record.is_some(), revision: draft.revision() })
    }
}
