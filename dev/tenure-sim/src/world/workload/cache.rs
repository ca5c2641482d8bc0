//! A client with a strict cache. It follows the rules of tenure-client (`cache/strict.rs`). It stores only the revision of its copy,
//! because the oracles can look up the keys of that revision in the history.

use std::collections::VecDeque;

use tenure_replica::effect::{Answer, WatchOutput};
use tenure_replica::ids::StreamId;
use tenure_replica::input::{Consistency, LeaseQuery, Read, WatchCreate, WatchInput};
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::claim::queue_of;
use tenure_state::command::{LeaseDetails, Range};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::key::KeyRange;

use super::{Cx, RETRY, deadline, is_granted, release};
use crate::history::{Ask, CACHED, CacheView, Watch};

/// The IDs of timers: for the next request about the lease, and for the oldest events that are not in the copy yet.
const NEXT_STEP: u64 = 0;
const APPLY: u64 = 1;

pub struct Cache {
    ttl: u64,
    /// How long it may take to apply an event. Some caches take longer than their TTL, but keep renewing.
    lag: u64,
    bugs: Bugs,
    lease: LeaseId,
    step: Step,
    /// The request of the current step.
    waiting: Option<usize>,
    /// The revision of the copy. `None` until it was loaded under the current lease.
    revision: Option<i64>,
    /// The revisions that have arrived, but are not in the copy yet.
    arrived: VecDeque<i64>,
    watch: Option<(StreamId, usize)>,
    /// The last renewal gives this deadline to a copy that has reached this revision.
    offer: (Nanos, i64),
    /// Until when it answers from the copy, by its own clock.
    until: Nanos,
    /// The index of the current view in the history.
    view: Option<usize>,
}

#[derive(Clone, Copy)]
enum Step {
    Grant,
    Load,
    Renew,
    /// The server reads the lease after it has renewed it, and sends that as its response to the renewal with this index.
    Describe(usize),
    Release,
}

impl Cache {
    pub fn new(ttl: u64, lag: u64, bugs: Bugs) -> Cache {
        Cache {
            ttl,
            lag,
            bugs,
            lease: LeaseId::NONE,
            step: Step::Grant,
            waiting: None,
            revision: None,
            arrived: VecDeque::new(),
            watch: None,
            offer: (Nanos::ZERO, 0),
            until: Nanos::ZERO,
            view: None,
        }
    }

    pub fn wake(&mut self, cx: &mut Cx<'_>, token: u64) {
        if token == APPLY {
            return self.apply(cx);
        }
        if cx.is_over() {
            return self.stop_watching(cx);
        }
        self.watch(cx);
        let ask = self.request(cx);
        self.waiting = cx.world.ask(cx.client, ask, 1, self.ttl);
        if self.waiting.is_none() {
            cx.sleep_as(RETRY, NEXT_STEP);
        }
    }

    fn request(&mut self, cx: &mut Cx<'_>) -> Ask {
        match self.step {
            Step::Grant => {
                self.lease = cx.lease_id();
                cx.grant_holder_only(
                    self.lease,
                    self.ttl,
                    LeaseDetails { cache_prefix: Some(CACHED.into()), ..LeaseDetails::default() },
                )
            }
            Step::Load => Ask::Read(Read::Range(Range::plain(keys())), Consistency::Linearizable),
            Step::Describe(renewal)
                if cx.op(renewal).connection == cx.world.clients[cx.client].connection =>
            {
                let query = LeaseQuery { ids: vec![self.lease], limit: 1, ..LeaseQuery::default() };
                Ask::Read(Read::LeaseTable(Box::new(query)), Consistency::Serializable)
            }
            Step::Renew | Step::Describe(_) => {
                self.step = Step::Renew;
                Ask::Renew(vec![self.lease])
            }
            Step::Release => release(self.lease),
        }
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        if self.waiting.take_if(|waiting| *waiting == op).is_none() {
            return;
        }
        let pause;
        (self.step, pause) = match (self.step, cx.op(op).ok().map(|(_, answer)| answer)) {
            (Step::Grant, _) if is_granted(cx.op(op)) => (Step::Load, 0),
            (Step::Grant | Step::Release, _) => (Step::Grant, 5 * RETRY),
            (Step::Load, Some(Answer::Page(page))) => {
                self.revision = Some(page.at.0);
                (Step::Renew, 0)
            }
            (Step::Load, _) => (Step::Load, RETRY),
            (Step::Renew, Some(Answer::Renewed(renewed))) => match renewed[0].remaining {
                Some(_) => (Step::Describe(op), 0),
                None => (self.give_up(cx, Step::Grant), 0),
            },
            (Step::Describe(renewal), Some(Answer::LeaseTable(page))) if !page.live.is_empty() => {
                let lease = &page.live[0];
                let sent = cx.clock().at(cx.op(renewal).send);
                self.offer =
                    (deadline(sent, lease.usable_until.saturating_sub(page.clock).0), lease.cache_revision.0);
                self.settle(cx);
                match cx.rng().below(40) {
                    0 => (self.give_up(cx, Step::Release), 0),
                    _ => (Step::Renew, self.ttl / 3),
                }
            }
            (Step::Renew | Step::Describe(_), _) => (Step::Renew, RETRY),
        };
        cx.sleep_as(pause, NEXT_STEP);
    }

    /// Stops answering from the copy, and drops it.
    fn give_up(&mut self, cx: &mut Cx<'_>, next: Step) -> Step {
        self.revision = None;
        self.offer = (Nanos::ZERO, 0);
        self.until = Nanos::ZERO;
        self.arrived.clear();
        self.stop_watching(cx);
        self.end_view(cx);
        next
    }

    fn apply(&mut self, cx: &mut Cx<'_>) {
        if let Some(revision) = self.arrived.pop_front() {
            // If two pauses of a client overlap, the simulator can reorder what waits for their end.
            self.revision = self.revision.max(Some(revision));
            self.settle(cx);
        }
    }

    /// Lets the last renewal count if the copy has got far enough, records what readers see from now on, and confirms it.
    fn settle(&mut self, cx: &mut Cx<'_>) {
        let Some(revision) = self.revision else { return };
        if revision >= self.offer.1 || self.bugs.has(Bug::RenewalCountsAtOnce) {
            self.until = self.until.max(self.offer.0);
        }
        self.end_view(cx);
        if self.until > cx.now() {
            let view = CacheView {
                client: cx.client,
                revision,
                from: cx.world.h,
                until: cx.clock().when(self.until),
            };
            self.view = Some(cx.world.history.cache_views.len());
            cx.world.history.cache_views.push(view);
        }
        cx.ask(Ask::Confirm(self.lease, revision));
    }

    fn end_view(&mut self, cx: &mut Cx<'_>) {
        if let Some(view) = self.view.take() {
            let view = &mut cx.world.history.cache_views[view];
            view.until = view.until.min(cx.world.h);
        }
    }

    /// Starts the watch, unless it runs.
    fn watch(&mut self, cx: &mut Cx<'_>) {
        let (None, Some(last)) = (self.watch, self.arrived.back().copied().or(self.revision)) else { return };
        let create = WatchCreate {
            id: 0,
            range: keys(),
            start: last + 1,
            puts: true,
            deletes: true,
            prev: false,
            progress: false,
        };
        let watch = Watch {
            client: cx.client,
            create,
            sent: cx.world.h,
            seen: Vec::new(),
            resumes: None,
            keeps_up: true,
            over: None,
        };
        self.watch = cx.world.watch(cx.client, watch);
    }

    pub fn watched(&mut self, cx: &mut Cx<'_>, watch: usize, output: &WatchOutput) {
        let Some((stream, _)) = self.watch.filter(|(_, current)| *current == watch) else { return };
        let WatchOutput::Events { id, batch, bytes, .. } = output else { return };
        cx.world.watch_request(cx.client, stream, WatchInput::Credit { id: *id, bytes: *bytes });
        let Some(revision) = batch.events.last().map(|event| event.record.at.main.0) else { return };
        if self.bugs.has(Bug::ConfirmedEarly) {
            cx.ask(Ask::Confirm(self.lease, revision));
        }
        self.arrived.push_back(revision);
        let lag = cx.world.rng.below(self.lag);
        cx.sleep_as(lag, APPLY);
    }

    pub fn broken(&mut self, cx: &mut Cx<'_>) {
        if let Some((_, watch)) = self.watch.take() {
            cx.world.history.watches[watch].over.get_or_insert(cx.world.h);
        }
    }

    fn stop_watching(&mut self, cx: &mut Cx<'_>) {
        if let Some((stream, watch)) = self.watch.take() {
            cx.world.history.watches[watch].over = Some(cx.world.h);
            cx.world.watch_request(cx.client, stream, WatchInput::Close);
        }
    }
}

/// All keys with the prefix.
fn keys() -> KeyRange {
    queue_of(&CACHED[..CACHED.len() - 1])
}
