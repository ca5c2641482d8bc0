//! Reads from the cluster's timeline when the leases of instances became late or recovered. These changes have no revision, but their
//! dates are replicated.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use tenure_client::{
    Client, ClientError,
    events::{ListEventsRequest, TimelineEntry},
};
use tokio::{
    sync::{Mutex, Notify, watch},
    task::JoinSet,
    time::{Instant, timeout, timeout_at},
};

use super::{POLL_EVERY, RETRY_PAUSE, service_of};
use crate::copies::index::Positions;

/// A member can report a late lease shortly before the leader has recorded it. The pause doubles with each request.
const FIRST_PAUSE: Duration = Duration::from_millis(15);

/// An event waits this long for the copy. The timeline may lack the event that reversed it.
const HOLD_MAX: Duration = Duration::from_secs(30);

const KINDS: [&str; 2] = ["late", "recovered"];

/// A search for the newest event passes all events of other kinds. With these frequent ones, it ends early.
const OTHER_KINDS: [&str; 5] =
    ["override_set", "override_ended", "job_failed", "lock_broken", "leader_changed"];

/// The services of an agent retry their reads one at a time, so that a slow cluster can finish them.
pub(crate) type RetryLock = Arc<Mutex<()>>;

pub(super) struct Lateness {
    state: watch::Sender<State>,
    must_read: Arc<Notify>,
    _task: JoinSet<()>,
}

#[derive(Default)]
struct State {
    /// `None` until the cluster has answered.
    has_timeline: Option<bool>,
    /// The events that were not taken yet, the oldest first. [`HOLD_MAX`] limits them.
    events: VecDeque<Event>,
    last_position: u64,
    floor: u64,
}

struct Event {
    lease: i64,
    is_late: bool,
    services: Vec<String>,
    position: u64,
    read_at: Instant,
}

impl Lateness {
    /// `news` changes whenever the timeline may have new events for this prefix.
    pub(super) fn start(
        client: &Client,
        prefix: &str,
        news: watch::Receiver<()>,
        retry_lock: &RetryLock,
    ) -> Lateness {
        let state = watch::Sender::default();
        let must_read = Arc::default();
        let mut task = JoinSet::new();
        task.spawn(follow(
            client.clone(),
            prefix.to_owned(),
            state.clone(),
            Arc::clone(&must_read),
            news,
            Arc::clone(retry_lock),
        ));
        Lateness { state, must_read, _task: task }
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
                event.services.iter().for_each(|service| found.add(Some(service), event.position));
            }
            events.shrink_to_fit();
            found.floor = *floor;
            false
        });
        found
    }
}

impl State {
    fn add(&mut self, entry: &TimelineEntry, prefix: &str) {
        let Some(lease) = entry.leases.first() else { return };
        // Events can have the same date, and the clock of a new leader can be behind.
        self.last_position = entry.at_unix_ms.cast_unsigned().max(self.last_position + 1);
        let keys = lease.keys.iter().filter(|key| key.starts_with(prefix.as_bytes()));
        self.events.push_back(Event {
            lease: lease.id,
            is_late: entry.kind == "late",
            services: keys.filter_map(|key| service_of(key)).map(str::to_owned).collect(),
            position: self.last_position,
            read_at: Instant::now(),
        });
    }
}

async fn follow(
    client: Client,
    prefix: String,
    state: watch::Sender<State>,
    must_read: Arc<Notify>,
    mut news: watch::Receiver<()>,
    retry_lock: RetryLock,
) {
    let mut after = String::new();
    let mut poll_at = Instant::now();
    let mut pause = RETRY_PAUSE;
    let mut is_retry = false;
    loop {
        let is_poll = poll_at <= Instant::now();
        let locked = if is_retry { Some(retry_lock.lock().await) } else { None };
        let result = Box::pin(read(&client, &prefix, &mut after, is_poll, &state)).await;
        drop(locked);
        match result {
            Err(error) if error.is_transient() => {
                tracing::debug!(%error, "cannot read the timeline of late leases");
                pause.wait().await;
                is_retry = true;
                continue;
            }
            result => state.send_modify(|state| state.has_timeline = Some(result.is_ok())),
        }
        is_retry = false;
        pause.reset();
        if is_poll {
            poll_at = Instant::now() + POLL_EVERY;
        }
        while timeout_at(poll_at, must_read.notified()).await.is_err() {
            // While a heartbeat is overdue, the cluster is down or busy, so the news wait.
            let has_news = client.heartbeat().is_some() && news.borrow_and_update().has_changed();
            let Some(heartbeat) = client.recent_heartbeat().filter(|_| !has_news) else { break };
            state.send_modify(|state| state.floor = heartbeat.lateness_lost_until_unix_ms);
            poll_at = Instant::now() + POLL_EVERY;
        }
    }
}

/// Reads the events that follow `after`, and moves it to the end of the timeline. A poll also reads the floor.
async fn read(
    client: &Client,
    prefix: &str,
    after: &mut String,
    is_poll: bool,
    state: &watch::Sender<State>,
) -> Result<(), ClientError> {
    let kinds = KINDS.map(str::to_owned).into();
    let newest = ListEventsRequest { kinds, ungrouped: true, limit: 1, ..ListEventsRequest::default() };
    let mut has_more = true;
    if let Some(heartbeat) = client.heartbeat() {
        state.send_modify(|state| state.floor = heartbeat.lateness_lost_until_unix_ms);
    } else if is_poll {
        // Only a request without a position reports all gaps.
        let kinds = KINDS.into_iter().chain(OTHER_KINDS).map(str::to_owned).collect();
        let head = client.list_events(ListEventsRequest { kinds, ..newest.clone() }).await?;
        let gaps = head.gaps.iter().filter(|gap| gap.kinds.iter().any(|kind| KINDS.contains(&kind.as_str())));
        let lost = gaps.filter(|gap| matches!(&*gap.cause, "dropped" | "restored"));
        let floor = lost.map(|gap| gap.until_unix_ms.cast_unsigned()).max().unwrap_or(0);
        state.send_modify(|state| state.floor = floor);
        has_more = !head.entries.is_empty() && head.position != *after;
    }
    while has_more {
        let request = ListEventsRequest {
            key_prefix: prefix.to_owned().into(),
            after: after.clone(),
            oldest_first: true,
            limit: 1000,
            ..newest.clone()
        };
        let page = client.list_events(request).await?;
        state.send_modify(|state| page.entries.iter().for_each(|entry| state.add(entry, prefix)));
        has_more = !page.next_page.is_empty();
        *after = page.position;
    }
    Ok(())
}
