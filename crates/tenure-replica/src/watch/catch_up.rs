//! Serves watchers that are behind from history, and sends progress notifications.

use std::ops::Bound;

use tenure_state::State;
use tenure_state::bugs::Bug;
use tenure_state::ids::{Nanos, Revision, RevisionAt};

use super::run::Runs;
use super::{Hub, Outputs, SyncState, WATCHERS_PER_TURN, WatcherKey, effort_of_turn};
use crate::effect::WatchOutput;
use crate::ids::StreamId;

/// Looking at this many keys costs less than reading a part of history.
const SKIP_KEYS_MAX: usize = 128;

/// Watchers of only deletions can usually skip all history, so more of them try in one turn. An agent has two for each new service.
const SKIPPING_WITHOUT_PUTS_MAX: usize = 256;

/// A part of history that is being read. It has whole revisions.
pub(super) struct Scan {
    from: Revision,
    /// The revision after the part.
    end: Revision,
    /// Where to continue.
    next: RevisionAt,
    /// The watchers that it serves, as in [`Hub::behind`].
    served: Vec<(Revision, WatcherKey)>,
    /// Whether any of them does. If not, puts need no search for their watchers.
    wants_puts: bool,
    runs: Runs,
}

impl Hub {
    /// Ends the watchers whose next revision was compacted. Returns false if there are more of them.
    pub(super) fn cancel_compacted(&mut self, state: &State, out: &mut Outputs) -> bool {
        let compacted = state.compacted();
        for _ in 0..WATCHERS_PER_TURN {
            match self.behind.first().copied() {
                Some((next, key)) if next < compacted && self.bugs.has(Bug::EventLostAtCompaction) => {
                    self.behind.remove(&(next, key));
                    self.behind.insert((compacted, key));
                    self.watchers[key].next = compacted;
                }
                Some((next, key)) if next < compacted => {
                    let id = self.watchers[key].id;
                    self.end(key, WatchOutput::Compacted { id, compacted }, out);
                }
                _ => return true,
            }
        }
        false
    }

    /// Reads a part of history for all watchers that need it. If there are very many events, the next calls continue with it.
    pub(super) fn scan(&mut self, state: &State, out: &mut Outputs) {
        let unfinished = self.scan.take().filter(|scan| scan.from >= state.compacted());
        let Some(mut scan) = unfinished.or_else(|| self.begin_scan(state)) else { return };
        let records = state.history(scan.next).expect("the scan is not below the compact revision");
        let mut effort = effort_of_turn(state);
        for record in records.take_while(|record| record.at.main < scan.end) {
            if effort.is_spent() {
                self.scan = Some(Scan { next: record.at, ..scan });
                return;
            }
            if !scan.wants_puts && !record.is_tombstone() {
                effort.spend(1);
                continue;
            }
            let event = || state.event_of(record);
            let number = self.scan_count;
            self.groups.add(record, event, |group| group.scan == number, &mut scan.runs, &mut effort);
        }
        self.finish_scan(scan, state, out);
    }

    /// Every other call continues a sweep from the oldest needed revision to the current one. The sweep serves all watchers that it meets,
    /// so many watchers at different revisions cost no more than the one that is furthest behind. The calls in between serve the watchers
    /// that are closest to the current revision, so that they need not wait for the sweep.
    fn begin_scan(&mut self, state: &State) -> Option<Scan> {
        self.sweeping = !self.sweeping;
        let place = if self.sweeping {
            let rest = (Bound::Excluded(self.swept), Bound::Unbounded);
            self.behind.range(rest).next().or(self.behind.first())
        } else {
            self.behind.last()
        };
        let (from, _) = place.copied()?;
        let next = RevisionAt { main: from, sub: 0 };
        let records = state.history(next).expect("watchers that need compacted revisions are cancelled");
        let mut revisions = records.map(|record| record.at.main);
        let first = revisions.next();
        let beyond = revisions.nth(self.config.replay_limit - 1);
        // A revision with more changes than the limit is a part by itself.
        let end = first.zip(beyond).map_or(self.revision.next(), |(first, beyond)| beyond.max(first.next()));
        assert!(end > from, "a part of history without a revision");

        let served: Vec<(Revision, WatcherKey)> =
            self.behind.range((from, 0)..(end, 0)).take(WATCHERS_PER_TURN).copied().collect();
        if self.sweeping {
            self.swept = match served.last() {
                Some(last) if served.len() == WATCHERS_PER_TURN => *last,
                _ => (end.before(), WatcherKey::MAX),
            };
        }
        self.scan_count += 1;
        let mut wants_puts = false;
        for (_, key) in &served {
            let group = &mut self.groups[self.watchers[*key].group];
            group.scan = self.scan_count;
            wants_puts |= group.filter.puts;
        }
        Some(Scan { from, end, next, served, wants_puts, runs: Runs::new() })
    }

    fn finish_scan(&mut self, scan: Scan, state: &State, out: &mut Outputs) {
        let Scan { end, served, mut runs, .. } = scan;
        for (place, (next, key)) in served.into_iter().enumerate() {
            // In an earlier turn, the watcher may have left, and another one may have got its key.
            let is_scanned = self
                .watchers
                .get(key)
                .is_some_and(|watcher| self.groups[watcher.group].scan == self.scan_count);
            if !is_scanned || !self.behind.remove(&(next, key)) {
                continue;
            }
            let run = runs.get_mut(&self.watchers[key].group);
            let rest = run.and_then(|run| self.send(key, run, Some(self.revision), out));
            // Only a few watchers, so that the turn stays short.
            let wants_puts = self.groups[self.watchers[key].group].filter.puts;
            let skipping_max = if wants_puts { 1 } else { SKIPPING_WITHOUT_PUTS_MAX };
            let may_skip = place < skipping_max && rest.is_none() && end <= self.revision;
            let end = if may_skip { self.skip(key, end, state) } else { end };
            let watcher = &mut self.watchers[key];
            watcher.next = end;
            if let Some(rest) = rest {
                self.wait(key, rest);
            } else if end <= self.revision {
                self.behind.insert((end, key));
            } else {
                let stream = watcher.stream;
                self.count_resynced(key);
                self.join_synced(key);
                self.answer_progress(stream, out);
            }
        }
    }

    /// Where a watcher continues. If it has few keys, their versions show which revisions it need not read.
    fn skip(&self, key: WatcherKey, from: Revision, state: &State) -> Revision {
        let group = &self.groups[self.watchers[key].group];
        state
            .next_change(&group.range(), from, SKIP_KEYS_MAX, |record| group.filter.admits(record))
            .unwrap_or(from)
    }

    /// Answers the progress request of a stream once all its watchers are synced, so that no event up to the current revision can follow.
    /// As on etcd, there is no response if the stream has no watchers, or one that starts in the future.
    pub(super) fn answer_progress(&mut self, stream: StreamId, out: &mut Outputs) {
        let Some(on) = self.streams.get_mut(&stream) else { return };
        if !on.progress_asked || on.unsynced > 0 {
            return;
        }
        if let Some(publishing) = &mut self.publishing {
            publishing.progress_asked.insert(stream);
            return;
        }
        on.progress_asked = false;
        let watched = on.watchers > 0;
        // A watch usually starts after the revision of a read. In a quiet cluster, it would never get a heartbeat.
        let start_max = Revision(self.revision.0 + i64::from(on.has_heartbeats));
        if watched && self.all_start_by(stream, start_max) {
            out.push((stream, WatchOutput::Progress { id: -1, revision: self.revision }));
        }
    }

    fn all_start_by(&mut self, stream: StreamId, start_max: Revision) -> bool {
        let of_stream = (stream, Revision(i64::MIN), 0)..=(stream, Revision(i64::MAX), WatcherKey::MAX);
        while let Some(last) = self.future.range(of_stream.clone()).next_back().copied() {
            if last.1 > start_max {
                return false;
            }
            self.future.remove(&last);
        }
        true
    }

    /// Sends the progress notifications that are due. Returns whether there are more.
    pub(super) fn note_progress(&mut self, now: Nanos, out: &mut Outputs) -> bool {
        for _ in 0..WATCHERS_PER_TURN {
            match self.notes.first().copied() {
                Some((due, key)) if due <= now => {
                    let watcher = &mut self.watchers[key];
                    let synced =
                        matches!(watcher.sync_state, SyncState::Synced(_)) && watcher.start <= self.revision;
                    let synced = synced || self.bugs.has(Bug::NoteBeforeEvents);
                    if std::mem::replace(&mut watcher.quiet, true) && synced {
                        let note = WatchOutput::Progress { id: watcher.id, revision: self.revision };
                        out.push((watcher.stream, note));
                    }
                    self.schedule_note(key, now);
                }
                _ => return false,
            }
        }
        true
    }

    /// Schedules the next notification after one interval and up to a tenth more. The addition differs between streams, so that the
    /// notifications are spread out if many clients reconnect at once.
    pub(super) fn schedule_note(&mut self, key: WatcherKey, now: Nanos) {
        let interval = self.config.progress_interval;
        let watcher = &mut self.watchers[key];
        let scattered = watcher.stream.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 54;
        let due = now + interval + Nanos(interval.0 / 10 / 1024 * scattered);
        if let Some(due) = watcher.due.replace(due) {
            self.notes.remove(&(due, key));
        }
        self.notes.insert((due, key));
    }
}
