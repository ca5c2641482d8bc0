//! Records the events that follow from the keys of recipes: overrides of configuration items, and failed runs of jobs.
//!
//! Members evict different values. So an earlier value is read only if it is too small for that. Otherwise, the last event of the key
//! says what it was.

use alloc::sync::Arc;

use bytes::Bytes;

use super::run;
use crate::State;
use crate::applied::{EventKind, TimelineEvent};
use crate::effort;
use crate::ended::override_of;
use crate::ids::Nanos;
use crate::key::KeyRange;
use crate::record::Record;
use crate::write::Draft;

/// Recipes write no longer keys.
const KEY_BYTES_MAX: usize = 1024;
/// Larger values of overrides are omitted, and larger values of runs are not read.
const VALUE_BYTES_MAX: usize = 4096;

impl State {
    /// Call it after each put, when the key is on its new lease. `before` is its previous version.
    pub(crate) fn record_put(&mut self, record: &Record, before: Option<&Record>, draft: &mut Draft) {
        if !self.has_timeline() || record.key.len() > KEY_BYTES_MAX {
            return;
        }
        // A new value is in memory.
        let value = || record.value.get().filter(|value| value.len() <= VALUE_BYTES_MAX);
        if let Some(set) = overridden_set(&record.key) {
            let end = self.leases.timing(record.lease).map_or(Nanos::ZERO, |row| row.deadline);
            let event = TimelineEvent {
                lease: self.describe_living(record.lease, draft),
                duration: end.saturating_sub(self.clock()),
                ..event_of(EventKind::OverrideSet, set, record, value())
            };
            self.record_event(event, draft);
        } else if let Some(job) = run::job_of(&record.key)
            && value().is_some_and(|value| run::has_failed(&value))
            && !before.is_some_and(|before| self.had_failed(before))
        {
            self.record_event(event_of(EventKind::JobFailed, job, record, value()), draft);
        }
    }

    /// Call it before a key is overwritten or deleted. Does nothing unless the key is an override.
    pub(crate) fn record_override_end(&mut self, key: &[u8], reason: &str, draft: &mut Draft) {
        let Some(set) = overridden_set(key).filter(|_| self.has_timeline()) else { return };
        let Some(record) = self.mvcc.latest(key) else { return };
        let value = match record.value.small() {
            Some(value) => Some(Bytes::copy_from_slice(value)),
            None => self.timeline.last_of(key).and_then(|event| event.value.clone()),
        };
        // A small tree that expires leaves the lease table before its keys are deleted.
        let expired =
            || draft.described.back().filter(|lease| lease.terms.id == record.lease).cloned().map(Arc::new);
        let event = TimelineEvent {
            lease: self.describe_living(record.lease, draft).or_else(expired),
            reason: reason.into(),
            ..event_of(EventKind::OverrideEnded, set, record, value)
        };
        self.record_event(event, draft);
    }

    /// Call it before a deletion. That of `/config-overrides/SET/.forget/ITEM` erases the recorded values of the item, such as a password.
    /// Continues after the event `last`, and returns whether it is done.
    pub(crate) fn forget_overrides(&mut self, deleted: &KeyRange, last: &mut u64, draft: &mut Draft) -> bool {
        let KeyRange::One(key) = deleted else { return true };
        let Some((set, rest)) = override_of(key) else { return true };
        let Some(item) = rest.strip_prefix(b".forget/") else { return true };
        loop {
            let Some(event) = self.events_after(*last).next().cloned() else { return true };
            *last = event.number;
            let has_item = override_of(&event.key).is_some_and(|(its_set, its_item)| {
                its_set == set && (is_within(item, its_item) || is_within(its_item, item))
            });
            if has_item && event.value.is_some() {
                self.timeline.erase_value(&event, &mut draft.changes);
            }
            draft.effort.spend(effort::of_key(event.bytes() as usize));
            if draft.effort.is_spent() {
                return false;
            }
        }
    }

    fn had_failed(&self, run: &Record) -> bool {
        match run.value.small() {
            Some(value) => run::has_failed(value),
            None => self.timeline.last_of(&run.key).is_some_and(|event| event.revision >= run.create),
        }
    }
}

/// The item `db.password` is within itself and within `db`.
fn is_within(inner: &[u8], outer: &[u8]) -> bool {
    matches!(inner.strip_prefix(outer), Some([] | [b'.', ..]))
}

/// `None` also for the key that marks an item as new.
fn overridden_set(key: &[u8]) -> Option<&[u8]> {
    let (set, item) = override_of(key).filter(|_| key.len() <= KEY_BYTES_MAX)?;
    (!key[..key.len() - item.len()].ends_with(b"/.new/")).then_some(set)
}

fn event_of(kind: EventKind, name: &[u8], record: &Record, value: Option<Bytes>) -> TimelineEvent {
    let name = Bytes::copy_from_slice(name);
    TimelineEvent {
        name,
        key: record.key.clone(),
        value,
        revision: record.at.main,
        ..TimelineEvent::new(kind)
    }
}
