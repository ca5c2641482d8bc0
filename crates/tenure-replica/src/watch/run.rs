//! A *run*: the consecutive events for one group of watchers. Each watcher gets a part of the run that consists of whole revisions.
//! Watchers with the same part share its encoded form.

use std::collections::BTreeMap;
use std::sync::Arc;

use tenure_state::ids::Revision;
use tenure_state::record::{Event, Record};

use super::index::GroupKey;
use crate::effect::WatchBatch;

/// The size of an event without its keys and values: pointers in memory and framing on the wire.
const EVENT_OVERHEAD_BYTES: u64 = 64;

pub(super) type Runs = BTreeMap<GroupKey, Run>;

#[derive(Default)]
pub(super) struct Run {
    /// The events move to `whole` when the first part is taken. So a very large revision is not copied.
    events: Vec<Event>,
    whole: Option<Arc<WatchBatch>>,
    /// One for each revision, in ascending order.
    cuts: Vec<Cut>,
    /// The parts that were already created, by their first and last cut.
    packed: BTreeMap<(usize, usize), Arc<WatchBatch>>,
}

/// The end of one revision in a run.
struct Cut {
    revision: Revision,
    /// The number of events and bytes up to here.
    count: usize,
    bytes: u64,
}

/// The part of a run that a watcher gets.
pub(super) struct Part {
    pub batch: Arc<WatchBatch>,
    pub bytes: u64,
    pub last: Revision,
}

impl Run {
    /// Adds the next event. `prev`: the group gets previous versions.
    pub(super) fn push(&mut self, event: Event, prev: bool) {
        let revision = event.record.at.main;
        let count = self.events.len() + 1;
        let bytes = self.cuts.last().map_or(0, |cut| cut.bytes) + cost(&event, prev);
        self.cuts.pop_if(|cut| cut.revision == revision);
        self.cuts.push(Cut { revision, count, bytes });
        self.events.push(event);
    }

    /// Returns the complete revisions from `next` on that fit into `room`, and the first revision that does not fit. With `force`, the
    /// first revision is included even if it does not fit.
    pub(super) fn part(
        &mut self,
        next: Revision,
        room: u64,
        force: bool,
    ) -> (Option<Part>, Option<Revision>) {
        let from = self.cuts.partition_point(|cut| cut.revision < next);
        let (count_before, bytes_before) =
            from.checked_sub(1).map_or((0, 0), |before| (self.cuts[before].count, self.cuts[before].bytes));
        let mut to =
            self.cuts.partition_point(|cut| cut.bytes <= bytes_before.saturating_add(room)).max(from);
        if to == from && force {
            to = (from + 1).min(self.cuts.len());
        }
        let rest = self.cuts.get(to).map(|cut| cut.revision);
        if to == from {
            return (None, rest);
        }
        let end = &self.cuts[to - 1];
        let whole =
            self.whole.get_or_insert_with(|| Arc::new(WatchBatch::new(std::mem::take(&mut self.events))));
        let copy = || Arc::new(WatchBatch::new(whole.events[count_before..end.count].to_vec()));
        let is_whole = to - from == self.cuts.len();
        let batch = if is_whole { &*whole } else { self.packed.entry((from, to)).or_insert_with(copy) };
        let part = Part { batch: Arc::clone(batch), bytes: end.bytes - bytes_before, last: end.revision };
        (Some(part), rest)
    }
}

fn cost(event: &Event, prev: bool) -> u64 {
    let bytes = |record: &Record| (record.key.len() + record.value.len()) as u64;
    let before = event.prev.as_deref().filter(|_| prev);
    EVENT_OVERHEAD_BYTES + bytes(&event.record) + before.map_or(0, bytes)
}
