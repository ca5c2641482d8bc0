//! The *hub*, which serves all watches of keys. It sends new events when they are applied, older ones from history, and progress
//! notifications. For flow control, each watcher has *credit*: the bytes that it may be sent before its client must read.
//!
//! A watcher is in one of three states. *Synced* watchers have received all their events, and get new ones as they happen. *Behind*
//! watchers read from history, a limited part in each turn, and those at the same revision read together. *Waiting* watchers have no
//! credit, because their client has not read what it was sent. Only the revision that they need next is kept for them. When they get
//! credit, they continue as *behind*. So a slow client costs the others nothing. It gets every event, or an error if the revision that it
//! needs was compacted.
//!
//! The events of a watcher are ordered, unique and without gaps, because the hub keeps the next revision for each watcher and sends only
//! complete revisions. [`Hub::publish`] must be called right after apply, before any other method. So synced watchers have received
//! everything up to the hub's current revision, unless it is still publishing.

mod catch_up;
mod group;
mod index;
mod pacing;
mod permissions;
mod publish;
mod run;
mod stream;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use slab::Slab;
use tenure_state::State;
use tenure_state::bugs::Bugs;
use tenure_state::effort::Effort;
use tenure_state::ids::{Nanos, Revision};

use self::catch_up::Scan;
use self::group::{EventFilter, Groups};
use self::index::GroupKey;
use self::publish::Publishing;
use self::run::Run;
use self::stream::Stream;
use crate::effect::{WatchOutput, WatchRefusal, WatchStats};
use crate::ids::StreamId;
use crate::input::{WatchCreate, WatchInput};

type WatcherKey = usize;

/// Messages to streams, in order.
pub type Outputs = Vec<(StreamId, WatchOutput)>;

/// The limit of watchers that one scan of history serves, or that one turn cancels, notifies or drops. Each takes 100 ns to 1 µs, so a turn
/// takes at most a few milliseconds. It is low in tests, so that they reach it.
const WATCHERS_PER_TURN: usize = if cfg!(test) { 3 } else { 4096 };

/// How many events one turn may match with groups, or send to watchers. Each takes less time than the change of a key.
fn effort_of_turn(state: &State) -> Effort {
    Effort::new(4 * state.slice_max())
}

#[derive(Clone, Debug)]
pub struct WatchConfig {
    /// The limit of bytes that a watch was sent and its client has not read.
    pub credit_bytes: u64,
    /// The same limit for all watches together. Above it, each watch can still have [`WatchConfig::credit_floor`] in flight.
    pub credit_total: u64,
    /// The number of bytes that a watch can always be sent if it has nothing in flight. So clients that do not read cannot block those that
    /// do. A single revision can be larger.
    pub credit_floor: u64,
    /// A watch with progress notifications gets one after this time without events.
    pub progress_interval: Nanos,
    /// The number of changes that one scan reads from history, unless one revision has more. Must be at most 1,000, as otherwise a response could contain more
    /// revisions than one of etcd.
    pub replay_limit: usize,
}

impl Default for WatchConfig {
    fn default() -> WatchConfig {
        WatchConfig {
            credit_bytes: 1 << 20,
            credit_total: 64 << 20,
            credit_floor: 64 << 10,
            progress_interval: Nanos::from_secs(600),
            replay_limit: 1000,
        }
    }
}

struct Watcher {
    /// Who may lose the permission to see this range.
    user: Option<Arc<str>>,
    stream: StreamId,
    id: i64,
    group: GroupKey,
    sync_state: SyncState,
    /// The requested start. There are no progress notifications before it.
    start: Revision,
    /// All earlier events were sent, or will never be.
    next: Revision,
    /// Bytes and events that were sent but not read by the client.
    sent_bytes: u64,
    sent_events: u32,
    /// The time of the next progress notification, if the watch has them.
    due: Option<Nanos>,
    /// Whether there were no events since the last progress notification was due.
    quiet: bool,
    /// See [`WatchInput::Pace`].
    is_paced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncState {
    /// Contains the watcher's position in the `synced` list of its group.
    Synced(u32),
    Behind,
    Waiting,
    Paused,
}

#[derive(Default)]
pub struct Hub {
    config: WatchConfig,
    /// The current revision. Everything up to it was published, except for `publishing`.
    revision: Revision,
    publishing: Option<Publishing>,
    watchers: Slab<Watcher>,
    by_id: BTreeMap<(StreamId, i64), WatcherKey>,
    streams: BTreeMap<StreamId, Stream>,
    groups: Groups,
    /// Watchers that read from history, by the revision that they need next.
    behind: BTreeSet<(Revision, WatcherKey)>,
    /// Watchers without credit, by stream. When a client has read data of a cancelled watch, the others on its stream may continue.
    waiting: BTreeSet<(StreamId, WatcherKey)>,
    /// Paced watchers that have had their batch, by stream. They cost nothing until they resume, and then share a scan of history.
    paused: BTreeSet<(StreamId, WatcherKey)>,
    /// The position of the sweep through history, and whether the last scan was part of it. See [`Hub::scan`].
    swept: (Revision, WatcherKey),
    sweeping: bool,
    /// The scan that continues in the next turn, and how many have begun.
    scan: Option<Scan>,
    scan_count: u64,
    /// Watchers that start at a future revision, for [`Hub::answer_progress`].
    future: BTreeSet<(StreamId, Revision, WatcherKey)>,
    notes: BTreeSet<(Nanos, WatcherKey)>,
    /// Closed streams that still have watchers to drop.
    closed: BTreeSet<StreamId>,
    /// Users or roles have changed. The permissions of the watchers from this one on must be checked again.
    unchecked: Option<WatcherKey>,
    synced_count: u64,
    sent_bytes: u64,
    sent_events: u64,
    events_total: u64,
    bugs: Bugs,
}

impl Hub {
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn set_bugs(&mut self, bugs: Bugs) {
        self.bugs = bugs;
    }

    pub fn new(config: WatchConfig) -> Hub {
        assert!(
            config.replay_limit > 0 && config.progress_interval > Nanos::ZERO,
            "a hub that never gets on"
        );
        Hub { config, ..Hub::default() }
    }

    /// Handles a request of a client. Requests of a stream are answered in their order.
    pub fn request(
        &mut self,
        state: &State,
        now: Nanos,
        stream: StreamId,
        user: Option<Arc<str>>,
        request: WatchInput,
        out: &mut Outputs,
    ) {
        self.check_present(state);
        match request {
            WatchInput::Create(create) => self.create(state, now, stream, user, create, out),
            WatchInput::Cancel { id } => {
                if let Some(key) = self.by_id.get(&(stream, id)) {
                    let told = WatchOutput::Cancelled { id, revision: self.revision };
                    self.end(*key, told, out);
                }
            }
            WatchInput::Progress | WatchInput::Heartbeat => {
                if let Some(asked) = self.streams.get_mut(&stream) {
                    asked.has_heartbeats |= matches!(request, WatchInput::Heartbeat);
                    asked.progress_asked = true;
                    self.resume_paused(stream);
                    self.answer_progress(stream, out);
                }
            }
            WatchInput::Pace { id } => {
                if let Some(key) = self.by_id.get(&(stream, id)) {
                    self.watchers[*key].is_paced = true;
                }
            }
            WatchInput::Credit { id, bytes } => self.credit(stream, id, bytes as u64),
            WatchInput::Close => {
                self.closed.insert(stream);
                self.drop_closed();
            }
        }
    }

    /// A snapshot replaced the state, so the events in between were not published. Synced watchers read them from history, or get an error
    /// if they were compacted.
    pub fn jumped(&mut self, state: &State, out: &mut Outputs) {
        let mut missed = self.revision.next();
        let mut progress_asked = BTreeSet::new();
        if let Some(publishing) = self.publishing.take() {
            missed = publishing.from;
            progress_asked = publishing.progress_asked;
        }
        self.revision = state.revision();
        assert!(missed <= self.revision.next(), "a snapshot took the present back");
        let keys: Vec<WatcherKey> = self.watchers.iter().map(|(key, _)| key).collect();
        for key in keys {
            let watcher = &mut self.watchers[key];
            if matches!(watcher.sync_state, SyncState::Synced(_)) {
                watcher.next = watcher.next.max(missed);
                if watcher.next <= self.revision {
                    self.fall_behind(key);
                }
            }
        }
        progress_asked.into_iter().for_each(|stream| self.answer_progress(stream, out));
    }

    /// The revision jumped to `compacted`, over revisions of a lost history. Synced watchers that asked for an earlier start may come from
    /// there, so they get the error that it was compacted. Call this before [`Hub::publish`].
    pub fn history_lost(&mut self, compacted: Revision) {
        let keys: Vec<WatcherKey> = self.watchers.iter().map(|(key, _)| key).collect();
        for key in keys {
            let Watcher { sync_state, start, .. } = self.watchers[key];
            if matches!(sync_state, SyncState::Synced(_)) && start != Revision::ZERO && start < compacted {
                self.fall_behind(key);
            }
        }
    }

    /// Makes a synced watcher continue from history.
    fn fall_behind(&mut self, key: WatcherKey) {
        self.leave_synced(key);
        self.count_unsynced(key);
        self.watchers[key].sync_state = SyncState::Behind;
        self.behind.insert((self.watchers[key].next, key));
    }

    /// Does a limited part of the waiting work: serves watchers that are behind, and sends progress notifications that are due. Returns
    /// whether there is more.
    pub fn turn(&mut self, state: &State, now: Nanos, out: &mut Outputs) -> bool {
        self.check_present(state);
        self.drop_closed();
        self.check_permissions(state, out);
        self.keep_publishing(state, out);
        if self.cancel_compacted(state, out) {
            self.scan(state, out);
        }
        // A progress notification must follow all events up to its revision.
        let notes_left = self.is_publishing() || self.note_progress(now, out);
        notes_left || !self.behind.is_empty() || !self.closed.is_empty() || self.unchecked.is_some()
    }

    /// When the next progress notification is due. Call [`Hub::turn`] by then, and again at once as long as it returns true.
    pub fn next_deadline(&self) -> Option<Nanos> {
        self.notes.first().map(|(due, _)| *due)
    }

    pub fn stats(&self) -> WatchStats {
        let watchers = self.watchers.len() as u64;
        let internal = self.streams.range(StreamId::FIRST_INTERNAL..);
        WatchStats {
            streams: (self.streams.len() - internal.clone().count()) as u64,
            watchers: watchers - internal.map(|(_, stream)| stream.watchers as u64).sum::<u64>(),
            slow_watchers: watchers - self.synced_count - self.paused.len() as u64,
            events: self.events_total,
            pending_events: self.sent_events,
        }
    }

    /// Asserts that everything that was applied is published.
    fn check_present(&mut self, state: &State) {
        if self.watchers.is_empty() {
            // Without watchers, nothing needs to be published. So a member need not publish its whole history when it starts.
            self.revision = state.revision();
        }
        assert_eq!(self.revision, state.revision(), "what was applied is published before anything else");
    }

    fn create(
        &mut self,
        state: &State,
        now: Nanos,
        stream: StreamId,
        user: Option<Arc<str>>,
        create: WatchCreate,
        out: &mut Outputs,
    ) {
        let revision = self.revision;
        let why = if let Err(refusal) = state.may_read(user.as_deref(), &create.range) {
            if create.range.is_empty() {
                // Clients ping a stream in this way. It is not worth a report.
                state.take_denial();
            }
            Some(WatchRefusal::Forbidden(refusal))
        } else if create.range.is_empty() {
            Some(WatchRefusal::EmptyRange)
        } else if create.start < 0 {
            Some(WatchRefusal::NegativeStart)
        } else if create.id != 0 && self.by_id.contains_key(&(stream, create.id)) {
            Some(WatchRefusal::DuplicateId)
        } else {
            None
        };
        if let Some(why) = why {
            out.push((stream, WatchOutput::Refused { why, revision }));
            return;
        }

        let on = self.streams.entry(stream).or_default();
        let id =
            if create.id == 0 { on.draw_id(|id| self.by_id.contains_key(&(stream, id))) } else { create.id };
        on.watchers += 1;

        let filter = EventFilter { puts: create.puts, deletes: create.deletes, prev: create.prev };
        let start = Revision(create.start);
        let key = self.watchers.insert(Watcher {
            user,
            stream,
            id,
            group: self.groups.join(&create.range, filter),
            sync_state: SyncState::Behind,
            start,
            next: if create.start == 0 { revision.next() } else { start },
            sent_bytes: 0,
            sent_events: 0,
            due: None,
            quiet: true,
            is_paced: false,
        });
        self.by_id.insert((stream, id), key);
        if start > revision {
            self.future.insert((stream, start, key));
        }
        if create.progress {
            self.schedule_note(key, now);
        }
        out.push((stream, WatchOutput::Created { id, revision }));
        if self.watchers[key].next > revision {
            self.join_synced(key);
        } else {
            self.count_unsynced(key);
            self.behind.insert((start, key));
        }
    }

    /// Sends `told` and removes the watcher.
    fn end(&mut self, key: WatcherKey, told: WatchOutput, out: &mut Outputs) {
        let stream = self.watchers[key].stream;
        out.push((stream, told));
        self.remove(key);
        // A progress request on the stream may have waited for this watcher.
        self.answer_progress(stream, out);
    }

    fn remove(&mut self, key: WatcherKey) {
        match self.watchers[key].sync_state {
            SyncState::Synced(_) => self.leave_synced(key),
            SyncState::Behind => {
                self.behind.remove(&(self.watchers[key].next, key));
                self.count_resynced(key);
            }
            SyncState::Waiting | SyncState::Paused => {
                self.waiting.remove(&(self.watchers[key].stream, key));
                self.paused.remove(&(self.watchers[key].stream, key));
                self.count_resynced(key);
            }
        }
        let watcher = self.watchers.remove(key);
        self.by_id.remove(&(watcher.stream, watcher.id));
        self.future.remove(&(watcher.stream, watcher.start, key));
        if let Some(due) = watcher.due {
            self.notes.remove(&(due, key));
        }
        self.groups.leave(watcher.group);
        self.sent_events -= u64::from(watcher.sent_events);
        let stream = self.streams.get_mut(&watcher.stream).expect("a watcher is on a stream");
        stream.watchers -= 1;
        // The client has not read these bytes yet, so they still count. Otherwise, a client that creates and cancels watches in turns could
        // fill the queue without limit.
        stream.orphaned += watcher.sent_bytes;
    }

    fn drop_closed(&mut self) {
        let mut budget = WATCHERS_PER_TURN;
        while let Some(stream) = self.closed.first().copied() {
            let of_stream = (stream, i64::MIN)..=(stream, i64::MAX);
            let keys: Vec<_> = self.by_id.range(of_stream).take(budget).map(|(_, key)| *key).collect();
            budget -= keys.len();
            keys.into_iter().for_each(|key| self.remove(key));
            if budget == 0 {
                return;
            }
            self.closed.pop_first();
            if let Some(gone) = self.streams.remove(&stream) {
                self.sent_bytes -= gone.orphaned;
            }
        }
    }

    /// Sends the events of a run that the watcher needs and has credit for. `header` is the revision in the response header, by default
    /// that of the last event. Returns the first revision that was not sent.
    fn send(
        &mut self,
        key: WatcherKey,
        run: &mut Run,
        header: Option<Revision>,
        out: &mut Outputs,
    ) -> Option<Revision> {
        let watcher = &mut self.watchers[key];
        let under_way = watcher.sent_bytes + self.streams[&watcher.stream].orphaned;
        let own = self.config.credit_bytes.saturating_sub(under_way);
        let shared = self.config.credit_total.saturating_sub(self.sent_bytes);
        let idle = under_way == 0;
        let floor = if idle { self.config.credit_floor } else { 0 };
        let (part, rest) = run.part(watcher.next, own.min(shared).max(floor), idle);
        if let Some(part) = part {
            let events = part.batch.events.len();
            watcher.next = part.last.next();
            watcher.quiet = false;
            watcher.sent_bytes += part.bytes;
            watcher.sent_events = watcher.sent_events.saturating_add(events as u32);
            self.sent_bytes += part.bytes;
            self.sent_events += events as u64;
            self.events_total += events as u64;
            let output = WatchOutput::Events {
                id: watcher.id,
                revision: header.unwrap_or(part.last),
                batch: part.batch,
                prev: self.groups[watcher.group].filter.prev,
                bytes: part.bytes as usize,
            };
            out.push((watcher.stream, output));
        }
        rest
    }

    /// The client has read `bytes` that were sent for watch `id`. If this is more than the watch was sent, the rest belongs to cancelled
    /// watches with the same ID.
    fn credit(&mut self, stream: StreamId, id: i64, bytes: u64) {
        let Some(on) = self.streams.get_mut(&stream) else { return };
        let key = self.by_id.get(&(stream, id)).copied();
        let mut left = bytes;
        if let Some(key) = key {
            let watcher = &mut self.watchers[key];
            let taken = left.min(watcher.sent_bytes);
            left -= taken;
            // Clients do not report the number of events, so it is estimated from the bytes.
            let events_left = match watcher.sent_bytes - taken {
                0 => 0,
                rest => (u64::from(watcher.sent_events) * rest).div_ceil(watcher.sent_bytes) as u32,
            };
            self.sent_events -= u64::from(watcher.sent_events - events_left);
            watcher.sent_events = events_left;
            watcher.sent_bytes -= taken;
            self.sent_bytes -= taken;
        }
        let orphaned = left.min(on.orphaned);
        on.orphaned -= orphaned;
        self.sent_bytes -= orphaned;

        if orphaned > 0 {
            // The unread data of a cancelled watch blocked all watches on the stream.
            let of_stream = (stream, 0)..=(stream, WatcherKey::MAX);
            let keys: Vec<_> = self.waiting.range(of_stream).map(|(_, key)| *key).collect();
            keys.into_iter().for_each(|key| self.wake(key));
        } else if let Some(key) = key {
            self.wake(key);
        }
    }

    /// Continues a waiting watcher once half of its credit is free. Earlier, it would read history in tiny parts.
    fn wake(&mut self, key: WatcherKey) {
        let watcher = &mut self.watchers[key];
        if watcher.sync_state != SyncState::Waiting {
            return;
        }
        let under_way = watcher.sent_bytes + self.streams[&watcher.stream].orphaned;
        let room = self.sent_bytes < self.config.credit_total;
        if under_way == 0 || (room && under_way <= self.config.credit_bytes / 2) {
            watcher.sync_state = SyncState::Behind;
            self.waiting.remove(&(watcher.stream, key));
            self.behind.insert((watcher.next, key));
        }
    }

    fn join_synced(&mut self, key: WatcherKey) {
        let watcher = &mut self.watchers[key];
        let synced = &mut self.groups[watcher.group].synced;
        watcher.sync_state = SyncState::Synced(synced.len() as u32);
        synced.push(key);
        self.synced_count += 1;
    }

    fn leave_synced(&mut self, key: WatcherKey) {
        let SyncState::Synced(slot) = self.watchers[key].sync_state else {
            panic!("only a synced watcher has a slot")
        };
        let synced = &mut self.groups[self.watchers[key].group].synced;
        synced.swap_remove(slot as usize);
        if let Some(moved) = synced.get(slot as usize) {
            self.watchers[*moved].sync_state = SyncState::Synced(slot);
        }
        self.synced_count -= 1;
    }

    /// Makes a watcher wait for credit. Only the next revision is kept for it.
    fn wait(&mut self, key: WatcherKey, next: Revision) {
        let watcher = &mut self.watchers[key];
        watcher.sync_state = SyncState::Waiting;
        watcher.next = next;
        self.waiting.insert((watcher.stream, key));
    }

    fn count_unsynced(&mut self, key: WatcherKey) {
        let stream = self.watchers[key].stream;
        self.streams.get_mut(&stream).expect("a watcher is on a stream").unsynced += 1;
    }

    fn count_resynced(&mut self, key: WatcherKey) {
        let stream = self.watchers[key].stream;
        self.streams.get_mut(&stream).expect("a watcher is on a stream").unsynced -= 1;
    }
}
