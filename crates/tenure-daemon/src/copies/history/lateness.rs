//! When the leases of one copy's instances became late or recovered. These changes have no revision, but their dates are replicated.
//! `timeline.rs` reads them from the cluster.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use tenure_client::events::TimelineEntry;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use super::service_of;
use crate::copies::index::Positions;

/// A member can report a late lease shortly before the leader has recorded it. The pause doubles with each request.
const FIRST_PAUSE: Duration = Duration::from_millis(15);

/// An event waits this long for the copy. The timeline may lack the event that reversed it.
const HOLD_MAX: Duration = Duration::from_secs(30);

/// How far the clock of a new leader can be behind, so that the positions of a service still grow.
const CLOCK_STEP_MAX_MS: u64 = 3_600_000;

pub(super) struct Lateness {
    state: watch::Sender<State>,
    /// The timeline is read for this copy as long as this exists.
    seen: watch::Receiver<State>,
    must_read: Arc<Notify>,
}

#[derive(Default)]
pub(super) struct State {
    /// `None` until the cluster has answered.
    has_timeline: Option<bool>,
    /// The events that were not taken yet, the oldest first. [`HOLD_MAX`] limits them.
    events: VecDeque<Event>,
    last_position: u64,
    /// Events of other services do not count for these, because a partial copy does not get them.
    last_by_service: BTreeMap<String, u64>,
    floor: u64,
}

struct Event {
    lease: i64,
    is_late: bool,
    /// With the position of the event in each.
    services: Vec<(String, u64)>,
    position: u64,
    read_at: Instant,
}

impl Lateness {
    pub(super) fn new(state: watch::Sender<State>, must_read: Arc<Notify>) -> Lateness {
        Lateness { seen: state.subscribe(), state, must_read }
    }

    pub(super) fn note_seen(&mut self) {
        self.seen.mark_unchanged();
    }

    /// Waits for a change since [`Lateness::note_seen`].
    pub(super) async fn until_news(&mut self) {
        self.seen.changed().await.expect("`self` has a sender");
    }

    pub(super) fn has_timeline(&self) -> Option<bool> {
        self.state.borrow().has_timeline
    }

    /// Waits for the events of these leases. Each comes with whether it has become late.
    pub(super) async fn look_up(&self, mut missing: BTreeSet<(i64, bool)>) {
        let mut state = self.state.subscribe();
        let mut is_done = |state: &State| {
            state.events.iter().for_each(|event| _ = missing.remove(&(event.lease, event.is_late)));
            state.has_timeline.is_some_and(|has_timeline| !has_timeline || missing.is_empty())
        };
        let mut pause = FIRST_PAUSE;
        while !is_done(&state.borrow()) {
            // Until then, the first read is on its way.
            if self.has_timeline().is_some() {
                self.must_read.notify_one();
            }
            let _ = timeout(pause, state.wait_for(&mut is_done)).await;
            pause *= 2;
        }
    }

    /// Takes the events up to the first one that the copy does not show yet. `shows_late` returns `None` for a lease without instances.
    /// It already reports the changes in `next_batch`, which the copy lacks.
    pub(super) fn take(
        &self,
        shows_late: impl Fn(i64) -> Option<bool>,
        next_batch: &BTreeSet<(i64, bool)>,
    ) -> Positions {
        let mut found = Positions::default();
        self.state.send_if_modified(|State { events, floor, .. }| {
            let last: BTreeMap<_, _> = events.iter().map(|event| (event.lease, event.position)).collect();
            let is_ahead = |event: &Event| {
                next_batch.contains(&(event.lease, event.is_late))
                    || last[&event.lease] == event.position
                        && shows_late(event.lease) == Some(!event.is_late)
                        && event.read_at.elapsed() < HOLD_MAX
            };
            for event in events.drain(..events.iter().position(is_ahead).unwrap_or(events.len())) {
                found.add(None, event.position);
                event.services.iter().for_each(|(service, position)| found.add(Some(service), *position));
            }
            events.shrink_to_fit();
            found.floor = *floor;
            false
        });
        found
    }
}

impl State {
    /// Takes in the entries for this prefix. Returns whether there are any.
    pub(super) fn add_all(&mut self, entries: &[TimelineEntry], prefix: &str) -> bool {
        let count = self.events.len();
        entries.iter().for_each(|entry| self.add(entry, prefix));
        self.last_by_service.retain(|_, last| *last + CLOCK_STEP_MAX_MS > self.last_position);
        self.events.len() > count
    }

    /// Returns whether this is a change.
    pub(super) fn set_extent(&mut self, has_timeline: bool, floor: u64) -> bool {
        let before = (self.has_timeline.replace(has_timeline), std::mem::replace(&mut self.floor, floor));
        before != (self.has_timeline, floor)
    }

    fn add(&mut self, entry: &TimelineEntry, prefix: &str) {
        let Some(lease) = entry.leases.first() else { return };
        let mut keys = lease.keys.iter().filter(|key| key.starts_with(prefix.as_bytes())).peekable();
        if keys.peek().is_none() {
            return;
        }
        // Events can have the same date, and the clock of a new leader can be behind.
        let advance = |last: &mut u64| {
            *last = entry.at_unix_ms.cast_unsigned().max(*last + 1);
            *last
        };
        let services =
            BTreeSet::from_iter(keys.filter_map(|key| service_of(key))).into_iter().map(str::to_owned);
        let services =
            services.map(|name| (name.clone(), advance(self.last_by_service.entry(name).or_default())));
        self.events.push_back(Event {
            lease: lease.id,
            is_late: entry.kind == "late",
            services: services.collect(),
            position: advance(&mut self.last_position),
            read_at: Instant::now(),
        });
    }
}
