//! The rows of the timeline's events, and its part of the header row.

use bytes::Bytes;
use tenure_state::ids::{COUNT_MAX, Nanos, Revision};
use tenure_state::timeline::{EventKind, TimelineEvent, TimelineHead};

use super::lease::put_ended;
use super::parts::{Content, put_bytes, put_i64, put_u64};

pub(super) fn put_timeline_head(out: &mut Vec<u8>, mut head: TimelineHead) {
    head.visit(|number| put_u64(out, *number));
}

pub(super) fn put_event(out: &mut Vec<u8>, event: &TimelineEvent) {
    let TimelineEvent {
        number: _,
        last_ended,
        at,
        unix_ms,
        kind,
        lease,
        name,
        key,
        value,
        revision,
        duration,
        reason,
        user,
        previous,
    } = event;
    out.push(*kind as u8);
    for number in [*last_ended, at.0, *unix_ms, duration.0] {
        put_u64(out, number);
    }
    put_i64(out, revision.0);
    for text in [&name[..], key, reason.as_bytes(), user.as_bytes(), previous.as_bytes()] {
        put_bytes(out, text);
    }
    out.push(value.is_some().into());
    if let Some(value) = value {
        put_bytes(out, value);
    }
    if let Some(lease) = lease {
        put_ended(out, lease);
    }
}

impl Content<'_> {
    pub(super) fn timeline_head(&mut self) -> Option<TimelineHead> {
        let mut head = TimelineHead::default();
        let mut is_whole = true;
        head.visit(|number| match self.u64() {
            Some(stored) => *number = stored,
            None => is_whole = false,
        });
        (is_whole && head.last <= COUNT_MAX).then_some(head)
    }

    pub(super) fn event(&mut self, number: u64) -> Option<TimelineEvent> {
        let [kind] = self.number()?;
        Some(TimelineEvent {
            number,
            kind: *EventKind::ALL.get(usize::from(kind))?,
            last_ended: self.count()?,
            at: Nanos(self.u64()?),
            unix_ms: self.u64()?,
            duration: Nanos(self.u64()?),
            revision: Revision(self.signed_count()?),
            name: Bytes::copy_from_slice(self.bytes()?),
            key: Bytes::copy_from_slice(self.bytes()?),
            reason: self.text()?,
            user: self.text()?,
            previous: self.text()?,
            value: if self.flag()? { Some(Bytes::copy_from_slice(self.bytes()?)) } else { None },
            lease: if self.0.is_empty() { None } else { Some(self.ended()?.into()) },
        })
    }
}
