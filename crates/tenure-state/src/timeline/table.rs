//! The table of events. Each *class* of events has its own limits, so that a flood of one class does not push out the others. All members
//! must agree on the limits and sizes, so a change needs a new format of entries.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::RangeBounds;

use bytes::Bytes;

use crate::applied::{Change, Dropped, EventKind, TimelineEvent, TimelineHead};
use crate::fingerprint::{Mix, Sum, feed_texts};

/// The kinds of each class, and its limits in events and in bytes.
const CLASSES: [(&[EventKind], usize, u64); 6] = [
    (&[EventKind::Late, EventKind::Recovered], 20_000, 20 << 20),
    (&[EventKind::OverrideSet, EventKind::OverrideEnded], 10_000, 12 << 20),
    (&[EventKind::JobFailed], 5_000, 4 << 20),
    (&[EventKind::LockBroken], 2_000, 2 << 20),
    (&[EventKind::LeaderChanged, EventKind::QuorumLost], 2_000, 1 << 20),
    (&[EventKind::AlarmRaised, EventKind::AlarmCleared], 2_000, 1 << 20),
];

/// The limit for the failures of one job.
const JOB_EVENTS_MAX: usize = 500;

/// The size of an event without its texts and its lease, and with its entries in the indexes.
const EVENT_BYTES: usize = 320;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Timeline {
    pub head: TimelineHead,
    events: BTreeMap<u64, Arc<TimelineEvent>>,
    classes: [Class; CLASSES.len()],
    /// The numbers of each job's events, oldest first.
    by_job: BTreeMap<Bytes, VecDeque<u64>>,
    /// The number of the last event of each run and each override.
    by_key: BTreeMap<Bytes, u64>,
    fingerprint: Sum,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Class {
    numbers: BTreeSet<u64>,
    bytes: u64,
}

impl Timeline {
    /// The rows may have any order.
    pub fn load(head: TimelineHead, mut rows: Vec<Arc<TimelineEvent>>) -> Result<Timeline, &'static str> {
        rows.sort_unstable_by_key(|event| event.number);
        if !rows.is_sorted_by(|a, b| a.number < b.number && a.last_ended <= b.last_ended)
            || !rows.iter().all(|event| (1..=head.last).contains(&event.number))
        {
            return Err("the events of the timeline are out of order");
        }
        let mut timeline = Timeline { head, ..Timeline::default() };
        for event in rows {
            timeline.insert(&event);
            if timeline.excess(&event).is_some() {
                return Err("the timeline has too many events");
            }
        }
        Ok(timeline)
    }

    /// Gives an event its number, and drops the events that no longer fit.
    pub fn add(&mut self, event: TimelineEvent, changes: &mut Vec<Change>) {
        self.head.last += 1;
        let event = Arc::new(TimelineEvent { number: self.head.last, ..event });
        self.insert(&event);
        changes.push(Change::Event(Arc::clone(&event)));
        while let Some(number) = self.excess(&event) {
            self.remove(number);
            changes.push(Change::EventGone(number));
        }
    }

    /// `event` must be in the table.
    pub fn erase_value(&mut self, event: &TimelineEvent, changes: &mut Vec<Change>) {
        let erased = Arc::new(TimelineEvent { value: None, ..event.clone() });
        self.classes[event.class()].bytes -= event.bytes() - erased.bytes();
        self.fingerprint.remove(event.fingerprint());
        self.fingerprint.add(erased.fingerprint());
        changes.push(Change::Event(Arc::clone(&erased)));
        self.events.insert(event.number, erased);
    }

    pub fn range(
        &self,
        numbers: impl RangeBounds<u64>,
    ) -> impl DoubleEndedIterator<Item = &Arc<TimelineEvent>> {
        self.events.range(numbers).map(|(_, event)| event)
    }

    /// The last event of a run or an override.
    pub fn last_of(&self, key: &[u8]) -> Option<&TimelineEvent> {
        self.by_key.get(key).map(|number| &*self.events[number])
    }

    pub fn bytes(&self) -> u64 {
        self.classes.iter().map(|class| class.bytes).sum()
    }

    /// Passes the head and the fingerprint of the events to a hash.
    pub fn feed(&self, feed: &mut dyn FnMut(&[u8])) {
        let mut head = self.head;
        head.visit(|number| feed(&number.to_le_bytes()));
        feed(&self.fingerprint.0.to_le_bytes());
    }

    /// Panics if a restart would build another table.
    pub fn assert_invariants(&self) {
        assert_eq!(Timeline::load(self.head, self.range(..).cloned().collect()).as_ref(), Ok(self));
    }

    /// The oldest event of the same job or class, if that exceeds a limit.
    fn excess(&self, added: &TimelineEvent) -> Option<u64> {
        if let Some(numbers) = self.by_job.get(&added.name).filter(|numbers| numbers.len() > JOB_EVENTS_MAX) {
            return numbers.front().copied();
        }
        let (_, count_max, bytes_max) = CLASSES[added.class()];
        let Class { numbers, bytes } = &self.classes[added.class()];
        numbers.first().copied().filter(|_| numbers.len() > count_max || *bytes > bytes_max)
    }

    fn insert(&mut self, event: &Arc<TimelineEvent>) {
        let class = &mut self.classes[event.class()];
        class.numbers.insert(event.number);
        class.bytes += event.bytes();
        if event.kind == EventKind::JobFailed {
            self.by_job.entry(event.name.clone()).or_default().push_back(event.number);
        }
        if matches!(event.kind, EventKind::JobFailed | EventKind::OverrideSet | EventKind::OverrideEnded) {
            self.by_key.insert(event.key.clone(), event.number);
        }
        self.fingerprint.add(event.fingerprint());
        self.events.insert(event.number, Arc::clone(event));
    }

    fn remove(&mut self, number: u64) {
        let event = self.events.remove(&number).expect("the indexes have only kept events");
        let class = &mut self.classes[event.class()];
        class.numbers.remove(&number);
        class.bytes -= event.bytes();
        if event.kind == EventKind::JobFailed {
            let numbers = self.by_job.get_mut(&event.name).expect("the job has this event");
            numbers.pop_front();
            if numbers.is_empty() {
                self.by_job.remove(&event.name);
            }
        }
        if self.by_key.get(&event.key) == Some(&number) {
            self.by_key.remove(&event.key);
        }
        self.fingerprint.remove(event.fingerprint());
        let dropped = &mut self.head.dropped[event.kind as usize];
        *dropped = Dropped { number, unix_ms: event.unix_ms }.max(*dropped);
    }
}

impl TimelineEvent {
    /// About how much memory it takes.
    pub fn bytes(&self) -> u64 {
        let texts: usize = self.texts().iter().map(|text| text.len()).sum();
        (EVENT_BYTES + texts) as u64 + self.lease.as_ref().map_or(0, |lease| lease.bytes())
    }

    fn class(&self) -> usize {
        CLASSES.iter().position(|(kinds, ..)| kinds.contains(&self.kind)).expect("each kind has a class")
    }

    fn texts(&self) -> [&[u8]; 6] {
        let value = self.value.as_deref().unwrap_or_default();
        [&self.name, &self.key, value, self.reason.as_bytes(), self.user.as_bytes(), self.previous.as_bytes()]
    }

    fn fingerprint(&self) -> u64 {
        let mut mix = Mix::new();
        for number in [
            self.number,
            self.last_ended,
            self.at.0,
            self.unix_ms,
            self.kind as u64,
            self.value.is_some().into(),
            self.revision.0.cast_unsigned(),
            self.duration.0,
        ] {
            mix.word(number);
        }
        feed_texts(self.texts(), &mut |bytes| mix.bytes(bytes));
        if let Some(lease) = &self.lease {
            lease.feed(&mut |bytes| mix.bytes(bytes));
        }
        mix.finish()
    }
}
